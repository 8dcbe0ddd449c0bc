"""Reads the documented members of a Kotlin class."""

import re
from dataclasses import dataclass
from pathlib import Path

import syntax
import tree_sitter_kotlin
from syntax import children, comma_separated, text
from tree_sitter import Node

TYPES = ("user_type", "nullable_type", "function_type")
# The grammar takes a call of `open` or `suspend` for the modifier of that name, so such names get
# a suffix while a file is parsed.
MODIFIER_AS_NAME = re.compile(rb"\b(open|suspend)(?=\()")
SUFFIX = "__name"


@dataclass
class Parameter:
    name: str
    type: str
    default: str | None = None
    is_vararg: bool = False

    def __str__(self) -> str:
        vararg = "vararg " if self.is_vararg else ""
        default = f" = {self.default}" if self.default else ""
        return f"{vararg}{self.name}: {self.type}{default}"


@dataclass
class Member:
    """A function or a property."""

    name: str
    comment: str  # its KDoc as written, from `/**` to `*/`
    modifiers: list[str]
    generics: str  # "<T> " or ""
    parameters: list[Parameter] | None  # None for a property
    result: str

    @property
    def doc(self) -> str:
        """The text of the comment."""
        lines = self.comment.removeprefix("/**").removesuffix("*/")
        return re.sub(r"(?m)^ *\* ?", "", lines).strip()


def code(node: Node) -> str:
    return text(node).replace(SUFFIX, "")


def read_class(path: Path, name: str) -> list[Member]:
    source = MODIFIER_AS_NAME.sub(rb"\1" + SUFFIX.encode(), path.read_bytes())
    root = syntax.parse(tree_sitter_kotlin.language(), path, source)
    classes = children(root, "class_declaration")
    [declaration] = [each for each in classes if code(each.child_by_field_name("name")) == name]
    [body] = children(declaration, "class_body")
    members = []
    for node in children(body, "function_declaration", "property_declaration"):
        comment = code(last_token(node.prev_sibling))
        if comment.startswith("/**"):
            members.append(read_member(node, comment))
    return members


def last_token(node: Node) -> Node:
    """A comment can be parsed as the end of the declaration before it."""
    while node.children:
        node = node.children[-1]
    return node


def read_member(node: Node, comment: str) -> Member:
    modifiers = [code(each) for group in children(node, "modifiers") for each in group.children]
    generics = "".join(f"{code(each)} " for each in children(node, "type_parameters"))
    if node.type == "property_declaration":
        [signature] = children(node, "variable_declaration")
        parameters = None
    else:
        signature = node
        [brackets] = children(node, "function_value_parameters")
        parameters = [read_parameter(nodes) for nodes in comma_separated(brackets.children)]
    name = code(children(signature, "identifier")[0])
    results = children(signature, *TYPES)
    result = code(results[-1]) if results else "Unit"
    return Member(name, comment, modifiers, generics, parameters, result)


def read_parameter(nodes: list[Node]) -> Parameter:
    """`nodes` are the modifiers if there are any, the name with its type, and any `= default`."""
    [declared] = [node for node in nodes if node.type == "parameter"]
    return Parameter(
        name=code(declared.children[0]),
        type=code(declared.children[-1]),
        default=None if nodes[-1] == declared else code(nodes[-1]),
        is_vararg=code(nodes[0]) == "vararg",
    )

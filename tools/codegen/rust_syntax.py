"""Reads the items of a Rust file: their names, types, doc comments and attributes."""

from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

import syntax
import tree_sitter_rust
from syntax import children, comma_separated, descendants, text
from tree_sitter import Node

# `#[name(flag, key = "text", list = (a, b))]` has the arguments
# {"flag": None, "key": "text", "list": {"a": None, "b": None}}.
Arguments = dict[str, "str | Arguments | None"]


@dataclass(frozen=True)
class RustType:
    """A type without its path and lifetimes.

    The name of a reference is "&", that of a slice "[]", and that of a tuple "()". `impl Trait`
    has the name of the trait, and its associated types count as arguments.
    """

    name: str
    arguments: tuple[RustType, ...] = ()

    def __str__(self) -> str:
        arguments = ", ".join(map(str, self.arguments))
        if self.name == "&":
            return f"&{arguments}"
        if self.name in ("()", "[]"):
            return f"{self.name[0]}{arguments}{self.name[1]}"
        return f"{self.name}<{arguments}>" if arguments else self.name

    def unwrap(self, *wrappers: str) -> RustType:
        """The first argument if this type is one of `wrappers`, and otherwise the type itself."""
        return self.arguments[0] if self.name in wrappers else self


UNIT = RustType("()")


@dataclass
class Item:
    name: str
    doc: str  # without the slashes
    attributes: dict[str, Arguments]
    is_public: bool


@dataclass
class Member(Item):
    """A struct's field, an enum's variant, or a constant."""

    type: RustType | None  # None for a variant without data


@dataclass
class Function(Item):
    parameters: dict[str, RustType]  # without `self`
    result: RustType
    is_async: bool
    calls: set[str]  # the paths that its body calls, such as "Call::now"
    initializers: dict[str, str]  # the code for each field in its body's struct expressions


@dataclass
class Block(Item):
    """A struct, an enum, or an `impl` without a trait."""

    members: list[Member]
    functions: list[Function]


@dataclass
class Module:
    """The items at the top level of some files."""

    structs: dict[str, Block] = field(default_factory=dict)
    enums: dict[str, Block] = field(default_factory=dict)
    impls: list[Block] = field(default_factory=list)
    functions: list[Function] = field(default_factory=list)
    macro_calls: dict[str, Node] = field(default_factory=dict)  # the tokens, by the macro's name

    def methods(self, type_name: str) -> list[Function]:
        impls = [impl for impl in self.impls if impl.name == type_name]
        return [function for impl in impls for function in impl.functions]


def read(*paths: Path) -> Module:
    module = Module()
    for path in paths:
        for node in syntax.parse(tree_sitter_rust.language(), path).children:
            if node.type == "struct_item":
                block = read_block(node)
                module.structs[block.name] = block
            elif node.type == "enum_item":
                block = read_block(node)
                module.enums[block.name] = block
            elif node.type == "impl_item" and not node.child_by_field_name("trait"):
                module.impls.append(read_block(node))
            elif node.type == "function_item":
                module.functions.append(read_function(node))
            elif node.type == "macro_invocation":
                module.macro_calls[text(node.child_by_field_name("macro"))] = node.children[-1]
    return module


def preamble(node: Node) -> list[Node]:
    """The comments and attributes before an item."""
    found = []
    while (node := node.prev_sibling) and node.type in ("line_comment", "attribute_item"):
        found.insert(0, node)
    return found


def doc_comment(node: Node) -> str:
    lines = [line for line in preamble(node) if line.child_by_field_name("outer")]
    return "".join(text(line.child_by_field_name("doc")).removeprefix(" ") for line in lines)


def read_item(node: Node) -> dict[str, object]:
    """The fields of `Item`."""
    attributes = {}
    for line in preamble(node):
        for attribute in children(line, "attribute"):
            arguments = attributes.setdefault(text(attribute.children[0]), {})
            for tokens in children(attribute, "token_tree"):
                arguments.update(read_arguments(tokens))
    if node.type == "impl_item":
        name = read_type(node.child_by_field_name("type")).name
    else:
        name = text(node.child_by_field_name("name"))
    return {
        "name": name,
        "doc": doc_comment(node),
        "attributes": attributes,
        "is_public": "pub" in map(text, children(node, "visibility_modifier")),
    }


def read_arguments(tokens: Node) -> Arguments:
    arguments = {}
    for name, *rest in comma_separated(tokens.children):
        if not rest:
            value = None
        elif rest[-1].type == "token_tree":
            value = read_arguments(rest[-1])
        else:
            value = text(rest[-1]).strip('"')
        arguments[text(name)] = value
    return arguments


def read_block(node: Node) -> Block:
    block = Block(**read_item(node), members=[], functions=[])
    if body := node.child_by_field_name("body"):
        for member in children(body, "field_declaration", "enum_variant", "const_item"):
            block.members.append(Member(**read_item(member), type=member_type(member)))
        block.functions.extend(map(read_function, children(body, "function_item")))
    return block


def member_type(member: Node) -> RustType | None:
    if declared := member.child_by_field_name("type"):
        return read_type(declared)
    if data := member.child_by_field_name("body"):
        return RustType(text(data))
    return None


def read_function(node: Node) -> Function:
    parameters = {}
    for parameter in children(node.child_by_field_name("parameters"), "parameter"):
        name = text(parameter.child_by_field_name("pattern"))
        if name != "self":
            parameters[name] = read_type(parameter.child_by_field_name("type"))
    result = node.child_by_field_name("return_type")
    modifiers = children(node, "function_modifiers")
    calls = descendants(node, "call_expression")
    return Function(
        **read_item(node),
        parameters=parameters,
        result=read_type(result) if result else UNIT,
        is_async=any(children(modifier, "async") for modifier in modifiers),
        calls={text(call.child_by_field_name("function")) for call in calls},
        initializers=dict(read_initializers(node)),
    )


def read_initializers(function: Node) -> Iterator[tuple[str, str]]:
    for initializer in descendants(function, "field_initializer"):
        name = initializer.child_by_field_name("field")
        yield text(name), text(initializer.child_by_field_name("value"))


def read_type(node: Node) -> RustType:
    def part(name: str) -> RustType:
        return read_type(node.child_by_field_name(name))

    def listed(brackets: Node) -> tuple[RustType, ...]:
        types = [group[0] for group in comma_separated(brackets.children)]
        return tuple(read_type(each) for each in types if each.type != "lifetime")

    match node.type:
        case "reference_type":
            return RustType("&", (part("type"),))
        case "array_type":
            return RustType("[]", (part("element"),))
        case "tuple_type" | "unit_type":
            return RustType("()", listed(node))
        case "generic_type":
            return RustType(part("type").name, listed(node.child_by_field_name("type_arguments")))
        case "scoped_type_identifier":
            return part("name")
        case "abstract_type":  # impl Trait
            return part("trait")
        case "type_binding":  # Item = T
            return part("type")
        case "bounded_type":  # Trait + Send
            return read_type(node.children[0])
    return RustType(text(node))

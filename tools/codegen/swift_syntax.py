"""Reads the documented internal methods of a Swift file."""

from dataclasses import dataclass
from pathlib import Path

import syntax
import tree_sitter_swift
from syntax import children, comma_separated, descendants, text
from tree_sitter import Node


@dataclass
class Parameter:
    label: str  # "_" if callers give none
    name: str
    type: str
    code: str  # the whole declaration, with any default


@dataclass
class Method:
    name: str
    comment: list[str]  # the lines, with their slashes
    attributes: list[str]
    generics: str  # "<T>" or ""
    parameters: list[Parameter]
    effects: list[str]  # "async" and "throws"
    result: str | None


def read_internal_methods(path: Path) -> list[Method]:
    root = syntax.parse(tree_sitter_swift.language(), path)
    methods = []
    for node in descendants(root, "function_declaration"):
        modifiers = [each for group in children(node, "modifiers") for each in group.children]
        is_internal = all(modifier.type == "attribute" for modifier in modifiers)
        if is_internal and doc_comment(node):
            methods.append(read_method(node, [text(modifier) for modifier in modifiers]))
    return methods


def doc_comment(node: Node) -> list[str]:
    lines = []
    while (node := node.prev_sibling) and node.type == "comment" and text(node).startswith("///"):
        lines.insert(0, text(node).rstrip())
    return lines


def read_method(node: Node, attributes: list[str]) -> Method:
    types = [child.type for child in node.children]
    brackets = node.children[types.index("(") : types.index(")") + 1]
    return Method(
        name=text(node.child_by_field_name("name")),
        comment=doc_comment(node),
        attributes=attributes,
        generics="".join(map(text, children(node, "type_parameters"))),
        parameters=[read_parameter(nodes) for nodes in comma_separated(brackets)],
        effects=[text(effect) for effect in children(node, "async", "throws")],
        result=text(node.children[types.index("->") + 1]) if "->" in types else None,
    )


def read_parameter(nodes: list[Node]) -> Parameter:
    """`nodes` are the names with the type, and any `= default`."""
    names = children(nodes[0], "simple_identifier")
    return Parameter(
        label=text(names[0]),
        name=text(names[-1]),
        type=text(nodes[0].children[-1]),
        code=" ".join(map(text, nodes)),
    )

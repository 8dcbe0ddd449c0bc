"""Parses source files with tree-sitter, which needs no compiler for their language."""

import sys
from collections.abc import Iterator
from pathlib import Path

from paths import ROOT
from tree_sitter import Language, Node, Parser


def parse(grammar: object, path: Path, source: bytes | None = None) -> Node:
    """The syntax tree of a file. An error stops the generator, so that no item is lost."""
    if source is None:
        source = path.read_bytes()
    root = Parser(Language(grammar)).parse(source).root_node
    if root.has_error:
        line = first_error(root).start_point.row + 1
        sys.exit(f"{path.relative_to(ROOT).as_posix()}:{line}: cannot parse this line")
    return root


def first_error(node: Node) -> Node:
    for child in node.children:
        if child.has_error:
            return first_error(child)
    return node


def text(node: Node) -> str:
    return node.text.decode().replace("\r\n", "\n")


def children(node: Node, *types: str) -> list[Node]:
    return [child for child in node.children if child.type in types]


def descendants(node: Node, of_type: str) -> Iterator[Node]:
    for child in node.children:
        if child.type == of_type:
            yield child
        yield from descendants(child, of_type)


def comma_separated(brackets: list[Node]) -> list[list[Node]]:
    """Groups the nodes between an opening and a closing bracket by the commas among them."""
    groups = [[]]
    for node in brackets[1:-1]:
        if node.type == ",":
            groups.append([])
        elif not node.is_extra:  # a comment
            groups[-1].append(node)
    return [group for group in groups if group]

"""Reads the error codes from their definition in Rust, and finds those that nothing uses."""

import re
import sys
from collections.abc import Iterator
from dataclasses import dataclass

import rust_syntax
from definitions import paragraphs
from paths import ROOT
from syntax import children, text

DEFINITION = "core/engine/base/src/error/code.rs"
DOC = "The values of an error's `code`. SQLite's own `SQLITE_...` codes occur as well."
# The codes of SQLite that have more causes here, and are therefore listed, with their usual kinds.
SQLITE_KINDS = {"SQLITE_FULL": "Sql", "SQLITE_BUSY": "Busy"}
SOURCES = ["core/src", "core/*/src", "core/*/*/src", "bindings-*/src", "bindings-python/python"]


@dataclass
class Code:
    name: str
    rust_name: str
    kind: str
    doc: str  # what has happened
    advice: str  # what to do


def make_code(name: str, rust_name: str, kind: str, comment: str) -> Code:
    parts = paragraphs(comment)
    if len(parts) != 2:
        sys.exit(f"{DEFINITION}: {name} needs two paragraphs: what has happened, and what to do")
    return Code(name, rust_name, kind, *parts)


def read() -> Iterator[Code]:
    module = rust_syntax.read(ROOT / DEFINITION)
    # The macro's tokens have the form `Kind { Variant = "NAME", ... } ...`.
    groups = module.macro_calls["error_codes"]
    kinds = children(groups, "identifier")
    for kind, group in zip(kinds, children(groups, "token_tree"), strict=True):
        variants = children(group, "identifier")
        for variant, name in zip(variants, children(group, "string_literal"), strict=True):
            comment = rust_syntax.doc_comment(variant)
            yield make_code(text(name).strip('"'), text(variant), text(kind), comment)

    constants = {member.name: member for impl in module.impls for member in impl.members}
    for name, kind in SQLITE_KINDS.items():
        yield make_code(name, name, kind, constants[name].doc)


CODES = list(read())


def sources() -> Iterator[str]:
    """Hand-written code outside tests, apart from the definition."""
    for path in sorted(path for folder in SOURCES for path in ROOT.glob(f"{folder}/**/*")):
        name = path.relative_to(ROOT).as_posix()
        is_test = re.search(r"tests(/|\.rs)|^core/sim/", name)
        if path.suffix not in (".rs", ".py") or is_test or name == DEFINITION:
            continue
        source = path.read_text("utf-8").split("#[cfg(test)]\nmod tests {")[0]
        if "@generated" not in source:
            yield source


def find_unused() -> Iterator[str]:
    """The compiler cannot report an unused variant of a public enum."""
    source = "\n".join(sources())
    variants = set(re.findall(r"ErrorCode::(\w+)", source))
    for code in CODES:
        if code.rust_name not in variants and f'"{code.name}"' not in source:
            yield f"{DEFINITION}: no source uses {code.name}"

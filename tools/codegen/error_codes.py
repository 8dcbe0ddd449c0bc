"""Reads the tables of docs/errors.md, which define the error codes, and checks the sources."""

import re
from collections.abc import Iterator
from dataclasses import dataclass

from definitions import ROOT, summary

DOC = "The values of an error's `code`. SQLite's own `SQLITE_...` codes occur as well."
SOURCES = ["core/src", "core/*/src", "bindings-*/src", "bindings-python/python"]

CODE = r"([A-Z][A-Z0-9_]*)"
CONSTRUCTOR = re.compile(rf'\bError::new\(\s*(?:\w+::)*ErrorKind::(\w+),\s*"{CODE}"')
HELPERS = {"Error::config": "Config", "node_error": "Unavailable"}
PREFIXED = re.compile(r'"((?:BUSY|CONFIG|CORRUPTION|FORBIDDEN|SQL)_[A-Z0-9_]+)"')


@dataclass
class Code:
    name: str
    kind: str  # the first word of its section
    doc: str


def read() -> Iterator[Code]:
    for section in (ROOT / "docs/errors.md").read_text("utf-8").split("\n## "):
        for names, meaning in re.findall(r"(?m)^\| (`.*?) \| (.*?) \|", section):
            for name in re.findall(f"`{CODE}`", names):
                yield Code(name, re.split(r"\W", section)[0], summary(meaning))


CODES = list(read())


def sources() -> Iterator[tuple[str, str]]:
    """Hand-written code outside tests."""
    for path in sorted(path for folder in SOURCES for path in ROOT.glob(f"{folder}/**/*")):
        name = path.relative_to(ROOT).as_posix()
        if path.suffix in (".rs", ".py") and not re.search(r"tests(/|\.rs)|^core/sim/", name):
            text = path.read_text("utf-8").split("#[cfg(test)]\nmod tests {")[0]
            if "@generated" not in text:
                yield name, text


def compare_with_sources() -> Iterator[str]:
    """Reports codes that are unlisted, listed under another kind, or unused."""
    listed = {code.name: code.kind for code in CODES}
    unused = set(listed)
    for name, text in sources():
        unused -= set(re.findall(f'"{CODE}"', text))
        used = {(None, code) for code in PREFIXED.findall(text)} | set(CONSTRUCTOR.findall(text))
        for helper, kind in HELPERS.items():
            used |= {(kind, code) for code in re.findall(rf'\b{helper}\(\s*"{CODE}"', text)}
        for kind, code in used:
            if code.startswith("SQLITE_"):
                continue
            if code not in listed:
                yield f"{name}: add {code} to docs/errors.md"
            elif kind not in (None, listed[code]):
                yield f"{name}: {code} is {kind}, but docs/errors.md lists it under {listed[code]}"
    for code in sorted(unused):
        yield f"docs/errors.md: no source uses {code}"

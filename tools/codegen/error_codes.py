"""Reads the tables of docs/errors.md, which define the error codes, and checks the sources."""

import re
from collections.abc import Iterator
from dataclasses import dataclass

from definitions import paragraphs
from paths import ROOT

DOC = "The values of an error's `code`. SQLite's own `SQLITE_...` codes occur as well."
SOURCES = ["core/src", "core/*/src", "bindings-*/src", "bindings-python/python"]

CODE = r"([A-Z][A-Z0-9_]*)"


@dataclass
class Code:
    name: str
    kind: str  # the first word of its section
    doc: str

    @property
    def variant(self) -> str:
        """Its name in Rust."""
        return self.name.title().replace("_", "")


def read() -> Iterator[Code]:
    for section in (ROOT / "docs/errors.md").read_text("utf-8").split("\n## "):
        for names, meaning in re.findall(r"(?m)^\| (`.*?) \| (.*?) \|", section):
            for name in re.findall(f"`{CODE}`", names):
                yield Code(name, re.split(r"\W", section)[0], paragraphs(meaning)[0])


CODES = list(read())


def sources() -> Iterator[str]:
    """Hand-written code outside tests."""
    for path in sorted(path for folder in SOURCES for path in ROOT.glob(f"{folder}/**/*")):
        name = path.relative_to(ROOT).as_posix()
        if path.suffix in (".rs", ".py") and not re.search(r"tests(/|\.rs)|^core/sim/", name):
            text = path.read_text("utf-8").split("#[cfg(test)]\nmod tests {")[0]
            if "@generated" not in text:
                yield text


def find_unused() -> Iterator[str]:
    """Reports the codes that no source uses. The compiler reports those that are not listed."""
    text = "\n".join(sources())
    for code in CODES:
        if not re.search(rf'ErrorCode::({code.variant}|{code.name})\b|"{code.name}"', text):
            yield f"docs/errors.md: no source uses {code.name}"

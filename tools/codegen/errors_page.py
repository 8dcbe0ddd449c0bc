"""Markdown: the tables of codes in docs/reference/errors.md. The rest is written by hand."""

import posixpath
import re
import sys

from error_codes import CODES, DEFINITION, Code
from paths import ROOT

PAGE = "docs/reference/errors.md"
TABLE = re.compile(rf"(<!-- Generated from {DEFINITION}: (\w+) -->).*?(<!-- End -->)", re.DOTALL)
# These arise in the bindings, where they have kinds that Rust lacks.
BINDING_CODES = {"FORKED", "NO_EVENT_LOOP", "INTERNAL_PANIC"}


def section_of(code: Code) -> str:
    if code.name.startswith("HTTP_"):
        return "HTTP"
    return "Bindings" if code.name in BINDING_CODES else code.kind


def anchor(heading: str) -> str:
    return re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-")


def link(target: str) -> str:
    """A link to a page in docs/ or to one of its sections, with the heading as its text."""
    page, _, section = target.partition("#")
    for heading in re.findall(r"(?m)^#+ (.*)", (ROOT / "docs" / page).read_text("utf-8")):
        if section in ("", anchor(heading)):
            return f"[{heading}]({posixpath.relpath(target, 'reference')})"
    sys.exit(f"{DEFINITION}: docs/{target} does not exist")


def row(code: Code) -> str:
    advice = re.sub(r"`docs/([^`]+)`", lambda path: link(path[1]), code.advice)
    return f"| `{code.name}` | {code.doc} | {advice} |"


def table(found: re.Match[str]) -> str:
    start, section, end = found.groups()
    rows = [row(code) for code in CODES if section_of(code) == section]
    return "\n".join(
        [start, "", "| Code | What happened | What to do |", "|---|---|---|", *rows, "", end]
    )


def updated() -> str:
    page = TABLE.sub(table, (ROOT / PAGE).read_text("utf-8"))
    for code in CODES:
        if f"| `{code.name}` |" not in page:
            sys.exit(f"{PAGE} has no table for the section {section_of(code)}")
    return page

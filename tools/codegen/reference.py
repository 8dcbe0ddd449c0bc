"""Markdown: the reference page for options and status."""

from definitions import INPUTS, OUTPUTS, Field, read_enum
from style import Style

STYLE = Style(lambda name: name, "None")
INTRODUCTION = """\
# Options and status

This page lists the [options of `open`](#config), the [fields of `status()`](#status) and other
results. A standalone node needs only `dir`. A member of a cluster usually adds `listen`, `peers`
and `secret`. For the methods, see [Queries](../guides/queries.md) and your language's page.

Names are spelled as in Rust and Python. Node.js, Kotlin and Swift use camel case (`nodeId`).
Durations are seconds in Python, Swift and on the command line, milliseconds in Node.js
(`timeoutMs`), and a `Duration` in Rust, Kotlin and Java."""


def type_of(field: Field) -> str:
    if field.kind == "struct":
        name = f"[{field.type}](#{field.type.lower()})"
    elif field.kind == "enum":
        name = ", ".join(f"`{choice}`" for choice in field.choices)
    elif field.kind in ("u32", "u64", "i64"):
        name = "integer"
    else:
        name = field.kind
    return f"list of {name}" if field.repeated else name


def problem_codes():
    codes = read_enum("ProblemCode", "engine/base/src/problem.rs")
    yield f"\n### Problem codes\n\n{STYLE.doc(codes)}\n"
    yield "| code | severity and meaning |\n|---|---|"
    for code in codes.fields:
        yield f"| `{code.name.upper()}` | {STYLE.text(code.doc)} |"


def page():
    yield INTRODUCTION
    for struct in (INPUTS | OUTPUTS).values():
        yield f"\n## {struct.name}\n\n{STYLE.doc(struct)}\n"
        yield "| name | type | description |\n|---|---|---|"
        for field in struct.fields:
            yield f"| `{field.name}` | {type_of(field)} | {STYLE.doc(field)}{field.default_note} |"
        if struct.name == "Problem":
            yield from problem_codes()


FILES = {"docs/reference/options.md": page}

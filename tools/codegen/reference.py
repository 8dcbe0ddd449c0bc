"""Markdown: the reference page for options and status."""

from definitions import INPUTS, OUTPUTS
from style import Style

STYLE = Style(lambda name: name, "None")
INTRODUCTION = """\
# Options and status

This page lists the [options of `open`](#config), the [fields of `status()`](#status) and other
results. A standalone node needs only `dir`. A member of a cluster usually adds `listen`, `peers`
and `secret`. For the methods, see the [API reference](api-reference.md).

Names are spelled as in Rust and Python. Node.js, Kotlin and Swift use camel case (`nodeId`).
Durations are seconds in Python, Swift and on the command line, milliseconds in Node.js
(`timeoutMs`), and a `Duration` in Rust, Kotlin and Java."""


def page():
    yield INTRODUCTION
    for name, struct in (INPUTS | OUTPUTS).items():
        yield f"\n## {name}\n\n{STYLE.doc(struct)}\n\n| name | type | description |\n|---|---|---|"
        for f in struct.fields:
            kind = f"[{f.type}](#{f.type.lower()})" if f.kind == "struct" else f.kind
            kind = ", ".join(f"`{choice}`" for choice in f.choices) if f.kind == "enum" else kind
            kind = "integer" if kind in ("u32", "u64", "i64") else kind
            doc = STYLE.doc(f) + f.default_note
            yield f"| `{f.name}` | {'list of ' * f.repeated}{kind} | {doc} |"


FILES = {"docs/reference.md": page}

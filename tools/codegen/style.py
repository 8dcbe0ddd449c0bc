"""Translates names, types and doc comments from Rust's conventions to another language's."""

import re
import textwrap
from collections.abc import Callable
from dataclasses import dataclass

from definitions import CALLS, ENUMS, INPUTS, LABELS, OUTPUTS, Field, Type, Verb, snake
from rust_syntax import UNIT, RustType

# The names that a doc comment can refer to.
FIELDS = {
    field.name: field for struct in (CALLS | OUTPUTS | INPUTS).values() for field in struct.fields
}
FIELDS["expires"] = Field("expires", "", "Duration")


def camel(name: str) -> str:
    return re.sub(r"_(.)", lambda letter: letter[1].upper(), name)


def lower_first(name: str) -> str:
    return name[0].lower() + name[1:]


def translate(rust: RustType, templates: dict[str, str]) -> str:
    """Spells a type with `templates`, which have {} for its arguments. Others keep their name."""
    if rust == UNIT:
        return templates["unit"]
    if rust.name == "&":
        return translate(rust.unwrap("&"), templates)
    arguments = ", ".join(translate(argument, templates) for argument in rust.arguments)
    # An omitted argument is `()`, as in `Call`.
    return templates.get(rust.name, rust.name).format(arguments or templates["unit"])


def wrap(text: str, first: str, rest: str | None = None, width: int = 96) -> str:
    """Wraps paragraphs. Their first lines begin with `first`, and the others with `rest`."""
    if rest is None:
        rest = first
    wrapper = textwrap.TextWrapper(width, first, rest, break_on_hyphens=False)
    return f"\n{rest.rstrip()}\n".join(map(wrapper.fill, text.split("\n\n")))


def block_comment(text: str, indent: str = "") -> str:
    if len(indent + text) < 92 and "\n" not in text:
        return f"{indent}/** {text} */"
    return f"{indent}/**\n{wrap(text, f'{indent} * ')}\n{indent} */"


def rename_error_kinds(text: str, rename: Callable[[str], str]) -> str:
    """Replaces each name such as `Timeout`, with its backticks, in a list of errors."""
    return re.sub(r"`((?:[A-Z][a-z]+)+)`", lambda kind: rename(kind[1]), text)


@dataclass
class Style:
    rename: Callable[[str], str]  # spells a field
    null: str
    unit: str | None = None  # of durations, if the language passes them as numbers
    config: str = "Config."  # what precedes the name of an option of `open`
    variant: Callable[[str], str] = str  # spells a variant of an enum

    def text(self, text: str) -> str:
        """Respells the names that `text` has in backticks."""
        return re.sub(r"`(?:(\w+)::)?(\w+)`", lambda path: f"`{self._name(*path.groups())}`", text)

    def doc(self, item: Field | Type | Verb) -> str:
        text = self.text(item.doc)
        if isinstance(item, Verb) and self.unit and {"timeout", "expires"} & {*item.parameters}:
            text += f"\n\nDurations are in {self.unit}."
        if isinstance(item, Field) and item.kind == "duration" and self.unit:
            text += f" Given in {self.unit}."
        if isinstance(item, Field) and item.type in LABELS:
            text += f" One of {', '.join(f'`{choice}`' for choice in item.choices)}."
        return text

    def _name(self, owner: str | None, name: str) -> str:
        if owner in ENUMS:
            return self.variant(snake(name))
        if owner in LABELS:
            return snake(name)
        if owner == "Config":
            return self.config + self.rename(name)
        if owner:
            return f"{owner}.{self.rename(name)}"
        if name == "None":
            return self.null
        return self.rename(name) if name in FIELDS else name

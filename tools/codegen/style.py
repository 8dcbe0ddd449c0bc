"""Translates names and doc comments from Rust's conventions to another language's."""

import re
import textwrap
from collections.abc import Callable
from dataclasses import dataclass

from definitions import CALLS, ENUMS, INPUTS, LABELS, OUTPUTS, Field, Type, Verb, snake

FIELDS = {f.name: f for struct in (CALLS | OUTPUTS | INPUTS).values() for f in struct.fields}
FIELDS["expires"] = Field("expires", "", "Duration")


def camel(name: str) -> str:
    return re.sub(r"_(.)", lambda letter: letter[1].upper(), name)


def wrap(text: str, first: str, rest: str | None = None, width: int = 96) -> str:
    rest = first if rest is None else rest
    wrapper = textwrap.TextWrapper(width, first, rest, break_on_hyphens=False)
    return f"\n{rest.rstrip()}\n".join(map(wrapper.fill, text.split("\n\n")))


def block_comment(text: str, indent: str = "") -> str:
    if len(indent + text) < 92 and "\n" not in text:
        return f"{indent}/** {text} */"
    return f"{indent}/**\n{wrap(text, f'{indent} * ')}\n{indent} */"


@dataclass
class Style:
    rename: Callable[[str], str]
    null: str
    unit: str | None = None  # of durations, if the language passes them as numbers
    config: str = "Config."  # what precedes the name of an option of `open`
    variant: Callable[[str], str] = str  # spells a variant of an enum

    def text(self, text: str) -> str:
        return re.sub(r"`(?:(\w+)::)?(\w+)`", self._reference, text)

    def doc(self, item: Field | Type | Verb) -> str:
        text = self.text(item.doc)
        if isinstance(item, Verb) and self.unit and {"timeout", "expires"} & {*item.parameters}:
            text += f"\n\nDurations are in {self.unit}."
        if isinstance(item, Field) and item.kind == "duration" and self.unit:
            text += f" Given in {self.unit}."
        if isinstance(item, Field) and item.type in LABELS:
            text += f" One of {', '.join(f'`{choice}`' for choice in item.choices)}."
        return text

    def _reference(self, found: re.Match[str]) -> str:
        owner, name = found.groups()
        if owner in LABELS | ENUMS:
            return f"`{self.variant(snake(name)) if owner in ENUMS else snake(name)}`"
        if owner:
            return f"`{self.config if owner == 'Config' else f'{owner}.'}{self.rename(name)}`"
        return f"`{self.null if name == 'None' else self.rename(name) if name in FIELDS else name}`"

"""Rust: copies of the core's structs with another derive macro, and their conversions.

The code that these functions yield has no layout, because rustfmt formats it.
"""

from collections.abc import Callable, Iterable
from dataclasses import dataclass

from definitions import CALLS, CONFIG, ENUMS, INPUTS, LABELS, OUTPUTS, Field, Type

# Rust types by kind. A kind that is missing keeps the name that it has in the core.
WITH_ENUMS = {
    "text": "String",
    "path": "String",
    "duration": "f64",
    "time": "f64",
    "map": "std::collections::HashMap<String, String>",
}
PLAIN = WITH_ENUMS | {"enum": "String"}


@dataclass
class Copies:
    """Says how a group of structs is copied."""

    head: str  # the attributes and the visibility
    types: dict[str, str]
    attribute: Callable[[Field], str] = lambda field: ""
    core: str = "quorumlite"  # the path of the originals

    def declare(self, struct: Type):
        yield f"\n{self.head} struct {struct.name} {{"
        for field in struct.fields:
            rust = self.types.get(field.kind, field.type)
            if field.repeated:
                rust = f"Vec<{rust}>"
            if field.optional or (struct.name in INPUTS | CALLS and not field.required):
                rust = f"Option<{rust}>"
            yield f"{self.attribute(field)} pub {field.name}: {rust},"
        yield "}"

    def outputs(self, names: Iterable[str]):
        """Structs that the core returns."""
        for name in names:
            yield from self.declare(OUTPUTS[name])
            yield from impl_from(OUTPUTS[name], f"{self.core}::{name}", name, self._from_core)

    def inputs(self, values: dict[str, str]):
        """The options of `open`. `values` converts a variable `v` of each kind."""
        common = {"map": "v.into_iter().collect()", "time": "time(v)", "struct": "v.try_into()?"}
        for name, struct in INPUTS.items():
            first, *options = struct.fields
            yield from self.declare(struct)
            yield f"\nimpl TryFrom<{name}> for {self.core}::{name} {{"
            yield f"type Error = {self.core}::Error;"
            yield f"\nfn try_from(from: {name}) -> {self.core}::Result<Self> {{"
            yield f"let mut out = Self::new(from.{first.name});"
            for option in options:
                yield self._assign(struct, option, common | values)
            if struct is CONFIG:
                yield f"let out = {self.core}::driver::apply_url(out)?;"
                yield "out.validate()?;"
            yield "Ok(out) }}"

    def calls(self, names: Iterable[str], values: dict[str, str]):
        """The options of single calls. `values` converts a variable `v` of each kind."""
        for name in names:
            struct = CALLS[name]
            original = f"{self.core}::{name}"
            body = f"let mut out = {original}::default();"
            body += "".join(self._assign(struct, option, values) for option in struct.fields)
            yield from self.declare(struct)
            if "?" in body:
                yield f"\nimpl TryFrom<{name}> for {original} {{ type Error = {self.core}::Error;\n"
                yield f"fn try_from(from: {name}) -> {self.core}::Result<Self> {{"
                yield f"{body} Ok(out) }}}}"
            else:
                yield f"\nimpl From<{name}> for {original} {{"
                yield f"fn from(from: {name}) -> Self {{ {body} out }}}}"

    def _assign(self, struct: Type, option: Field, values: dict[str, str]) -> str:
        given = f"from.{option.name}"
        if option.kind == "duration" and self.types["duration"] == "f64":
            given = f'seconds("{option.name}", {given})?'
        return assign(struct, option, given, values.get(option.kind, "v"))

    def _from_core(self, field: Field) -> str:
        target = self.types.get(field.kind, field.type)
        if field.type in ENUMS | LABELS and target == "String":
            return "{}.as_str().to_owned()"
        if target == "f64":
            return "{} as f64"
        if field.kind in ("struct", "enum") or target != field.type:
            return "Into::into"
        return ""


def assign(struct: Type, option: Field, given: str, value: str = "v") -> str:
    """Sets an option on `out` if the expression `given` is `Some(v)`."""
    if struct is CONFIG:
        return f"if let Some(v) = {given} {{ out = out.{option.name}({value}); }}"
    if option.optional:
        value = f"Some({value})"
    return f"if let Some(v) = {given} {{ out.{option.name} = {value}; }}"


def impl_from(struct: Type, source: str, target: str, conversion: Callable[[Field], str]):
    """`conversion` gives a field's conversion: a function's name, a template, or "" for none."""
    yield f"\nimpl From<{source}> for {target} {{ fn from(from: {source}) -> Self {{ Self {{"
    for field in struct.fields:
        yield f"{field.name}: {converted(field, conversion(field))},"
    yield "}}}"


def converted(field: Field, conversion: str) -> str:
    value = f"from.{field.name}"
    if not conversion:
        return value
    is_template = "{}" in conversion
    function = f"|v| {conversion.format('v')}" if is_template else conversion
    if field.repeated:
        return f"{value}.into_iter().map({function}).collect()"
    if field.optional:
        return f"{value}.map({function})"
    return conversion.format(value) if is_template else f"{conversion}({value})"

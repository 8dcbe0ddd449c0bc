"""Rust: the options and results of the three native modules."""

from definitions import CALLS, ENUMS, INPUTS, OUTPUTS, Field, Type, snake
from rust_structs import PLAIN, WITH_ENUMS, Copies, assign

# The functions that check a Python value, by `Field.check`. The others are in `options`.
PYTHON_CHECKS = {
    "text": "convert::required_text",
    "url": "convert::required_text",
    "path": "convert::path",
    "addresses": "convert::addresses",
    "bool": "convert::boolean",
    "enum": "options::parsed",
}
# These accept None, and return an `Option`.
PYTHON_NULLABLE_CHECKS = {
    "u32": "convert::count",
    "bytes": "convert::byte_count",
    "duration": "convert::seconds",
}


def uniffi_enum(enum: Type):
    variants = [variant.name.title().replace("_", "") for variant in enum.fields]
    yield "\n#[derive(Debug, Clone, Copy, PartialEq, Eq, uniffi::Enum)]"
    yield f"pub enum {enum.name} {{ {', '.join(variants)} }}"
    original = f"quorumlite::{enum.name}"
    for source, target in [(enum.name, original), (original, enum.name)]:
        arms = ", ".join(f"{source}::{variant} => Self::{variant}" for variant in variants)
        yield f"\nimpl From<{source}> for {target} {{"
        yield f"fn from(from: {source}) -> Self {{ match from {{ {arms} }} }} }}"


def uniffi():
    yield '#![allow(missing_docs, reason = "the core documents these types")]\n'
    yield "use crate::config::{seconds, time};"
    for enum in ENUMS.values():
        yield from uniffi_enum(enum)
    values = {"enum": "v.into()"}
    # Options hold secrets, so they do not derive Debug.
    inputs = Copies("#[derive(Clone, Default, uniffi::Record)] pub", WITH_ENUMS)
    yield from inputs.inputs(values)
    outputs = Copies("#[derive(Debug, Clone, PartialEq, uniffi::Record)] pub", WITH_ENUMS)
    yield from outputs.outputs(OUTPUTS)
    calls = Copies(
        "#[derive(Debug, Clone, Default, uniffi::Record)] pub",
        WITH_ENUMS,
        attribute=lambda field: "#[uniffi(default = None)]",
    )
    yield from calls.calls(CALLS, values)


def node():
    yield "use napi_derive::napi;\n\nuse crate::config::{seconds, time};"
    types = PLAIN | {"u64": "f64", "i64": "f64"}
    values = {"enum": "v.parse()?", "u64": "v as u64"}
    arguments = Copies("#[napi(object, object_to_js = false)] pub", types)
    yield from arguments.inputs(values)
    yield from arguments.calls(CALLS, values)
    results = Copies("#[napi(object, object_from_js = false, use_nullable = true)] pub", types)
    yield from results.outputs(OUTPUTS)


def python_check(option: Field) -> str:
    checks = PYTHON_CHECKS | PYTHON_NULLABLE_CHECKS
    return checks.get(option.check, f"options::{option.check}")


def python_input(struct: Type):
    """A function that reads the options from an object's attributes."""
    yield f"\npub(crate) fn {snake(struct.name)}(from: &Bound<'_, PyAny>)"
    yield f"-> PyResult<quorumlite::{struct.name}> {{"
    for option in struct.fields:
        arguments = f'from, "{option.name}", {python_check(option)}'
        if option.required:
            yield f"let mut out = quorumlite::{struct.name}::new(options::get({arguments})?);"
        elif option.kind == "struct":
            given = f'options::attributes(from, "{option.name}", "{option.type}")?'
            yield assign(struct, option, given, f"{snake(option.type)}(&v)?")
        elif option.check in PYTHON_NULLABLE_CHECKS:
            yield assign(struct, option, f"options::get({arguments})?")
        elif option.kind == "bool":  # None is a TypeError
            yield assign(struct, option, f"options::get({arguments}).map(Some)?")
        else:
            yield assign(struct, option, f"options::optional({arguments})?")
    yield "Ok(out) }"


def python_call(struct: Type):
    """A function that reads the options from keyword arguments."""
    yield f"\npub(crate) fn {snake(struct.name)}(from: &Bound<'_, PyDict>)"
    yield f"-> PyResult<quorumlite::{struct.name}> {{"
    yield f"let mut out = quorumlite::{struct.name}::default();"
    # Iterating avoids creating a Python string for each name on every call.
    yield "for (name, v) in from { match name.extract()? {"
    for option in struct.fields:
        checked = f'{python_check(option)}("{option.name}", &v)'
        if option.check in PYTHON_NULLABLE_CHECKS:
            yield f'"{option.name}" => {{ {assign(struct, option, f"{checked}?")} }}'
            continue
        if option.optional:
            checked = f"(!v.is_none()).then(|| {checked}).transpose()"
        yield f'"{option.name}" => out.{option.name} = {checked}?,'
    yield "name => return Err(options::unknown(name)), }} Ok(out) }"


def python_dictionary(struct: Type):
    # pyo3's derive macro interns the keys, which can release the GIL (see calls.rs).
    yield f"\nimpl<'py> IntoPyObject<'py> for {struct.name} {{"
    yield "type Target = PyDict; type Output = Bound<'py, PyDict>; type Error = PyErr;\n"
    yield "fn into_pyobject(self, py: Python<'py>) -> PyResult<Self::Output> {"
    yield "let dict = PyDict::new(py);"
    for field in struct.fields:
        yield f'dict.set_item("{field.name}", self.{field.name})?;'
    yield "Ok(dict) }}"


def python():
    yield "use pyo3::prelude::*;\nuse pyo3::types::PyDict;\n\nuse crate::{convert, options};"
    for struct in INPUTS.values():
        yield from python_input(struct)
    for struct in CALLS.values():
        yield from python_call(struct)
    yield from Copies("pub(crate)", PLAIN).outputs(OUTPUTS)
    for struct in OUTPUTS.values():
        yield from python_dictionary(struct)


FILES = {
    "bindings-uniffi/src/generated.rs": uniffi,
    "bindings-node/src/generated.rs": node,
    "bindings-python/src/generated.rs": python,
}

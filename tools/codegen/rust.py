"""Rust: the conversions of the three native modules, the command line tool and the protocol.

Each of them gets a copy of the core's structs with the derive macro that it needs.
"""

import subprocess
import zlib

import error_codes
from definitions import (
    CALLS,
    CONFIG,
    ENUMS,
    INPUTS,
    LABELS,
    OPTIONS,
    OUTPUTS,
    ROOT,
    Field,
    Type,
    snake,
)
from style import Style, wrap

STATUS = ["Status", "Member", "SnapshotProgress", "FeedInfo", "TokenInfo"]
# Rust types by kind. A kind that is missing keeps the name that it has in the core.
UNIFFI = {"text": "String", "path": "String", "duration": "f64", "time": "f64"}
UNIFFI |= {"map": "std::collections::HashMap<String, String>"}
PLAIN = UNIFFI | {"enum": "String"}
NAPI = PLAIN | {"u64": "f64", "i64": "f64"}


def formatted(text: str) -> str:
    command = ["rustfmt", "--edition", "2024"]
    return subprocess.check_output(command, input=text, encoding="utf-8", cwd=ROOT)


def declare(struct: Type, derive: str, types: dict[str, str], attribute=lambda f: ""):
    yield f"\n{derive} struct {struct.name} {{"
    for f in struct.fields:
        rust = types.get(f.kind, f.type)
        rust = f"Vec<{rust}>" if f.repeated else rust
        optional = f.optional or (struct.name in INPUTS | CALLS and not f.required)
        yield f"{attribute(f)} pub {f.name}: {f'Option<{rust}>' if optional else rust},"
    yield "}"


def convert(struct: Type, source: str, target: str, conversion):
    """`impl From`. `conversion` gives a function's name, a template, or "" for a field."""
    yield f"\nimpl From<{source}> for {target} {{ fn from(from: {source}) -> Self {{ Self {{"
    for f in struct.fields:
        value, how = f"from.{f.name}", conversion(f)
        function = f"|v| {how.format('v')}" if "{}" in how else how
        if how and f.repeated:
            value += f".into_iter().map({function}).collect()"
        elif how and f.optional:
            value += f".map({function})"
        elif how:
            value = how.format(value) if "{}" in how else f"{how}({value})"
        yield f"{f.name}: {value},"
    yield "}}}"


def outputs(names, derive: str, types: dict[str, str], core="quorumlite", attribute=lambda f: ""):
    def conversion(f: Field) -> str:
        target = types.get(f.kind, f.type)
        if f.type in ENUMS | LABELS and target == "String":
            return "{}.as_str().to_owned()"
        if target == "f64":
            return "{} as f64"
        return "Into::into" if f.kind in ("struct", "enum") or target != f.type else ""

    for name in names:
        yield from declare(OUTPUTS[name], derive, types, attribute)
        yield from convert(OUTPUTS[name], f"{core}::{name}", name, conversion)


def assign(struct: Type, f: Field, given: str, value: str = "v") -> str:
    """Sets an option on `out` if the expression `given` is `Some(v)`."""
    if struct is CONFIG:
        return f"if let Some(v) = {given} {{ out = out.{f.name}({value}); }}"
    value = f"Some({value})" if f.optional else value
    return f"if let Some(v) = {given} {{ out.{f.name} = {value}; }}"


def inputs(derive: str, types: dict[str, str], values: dict[str, str]):
    values |= {"map": "v.into_iter().collect()", "time": "time(v)", "struct": "v.try_into()?"}
    for name, struct in INPUTS.items():
        yield from declare(struct, derive, types)
        yield f"\nimpl TryFrom<{name}> for quorumlite::{name} {{ type Error = quorumlite::Error;"
        yield f"\nfn try_from(from: {name}) -> quorumlite::Result<Self> {{"
        yield f"let mut out = Self::new(from.{struct.fields[0].name});"
        for f in struct.fields[1:]:
            given = f"from.{f.name}"
            given = f'seconds("{f.name}", {given})?' if f.kind == "duration" else given
            yield assign(struct, f, given, values.get(f.kind, "v"))
        yield "out.validate()?; Ok(out) }}" if struct is CONFIG else "Ok(out) }}"


def calls(names, derive: str, types, value, attribute=lambda f: "", core="quorumlite"):
    for struct in map(CALLS.get, names):
        yield from declare(struct, derive, types, attribute)
        name = struct.name
        body = f"let mut out = {core}::{name}::default();"
        for f in struct.fields:
            given, is_seconds = f"from.{f.name}", f.kind == "duration" and types[f.kind] == "f64"
            given = f'seconds("{f.name}", {given})?' if is_seconds else given
            body += assign(struct, f, given, value(f))
        if "?" in body:
            yield f"\nimpl TryFrom<{name}> for {core}::{name} {{ type Error = {core}::Error;\n"
            yield f"fn try_from(from: {name}) -> {core}::Result<Self> {{ {body} Ok(out) }}}}"
        else:
            yield f"\nimpl From<{name}> for {core}::{name} {{"
            yield f"fn from(from: {name}) -> Self {{ {body} out }}}}"


def uniffi():
    yield '#![allow(missing_docs, reason = "the core documents these types")]\n'
    yield "use crate::config::{seconds, time};"
    for name, enum in ENUMS.items():
        variants = [f.name.title().replace("_", "") for f in enum.fields]
        yield "\n#[derive(Debug, Clone, Copy, PartialEq, Eq, uniffi::Enum)]"
        yield f"pub enum {name} {{ {', '.join(variants)} }}"
        for source, target in [(name, f"quorumlite::{name}"), (f"quorumlite::{name}", name)]:
            arms = ", ".join(f"{source}::{v} => Self::{v}" for v in variants)
            yield f"\nimpl From<{source}> for {target} {{"
            yield f"fn from(from: {source}) -> Self {{ match from {{ {arms} }} }} }}"
    # Options hold secrets, so they do not derive Debug.
    yield from inputs("#[derive(Clone, Default, uniffi::Record)] pub", UNIFFI, {"enum": "v.into()"})
    yield from outputs(OUTPUTS, "#[derive(Debug, Clone, PartialEq, uniffi::Record)] pub", UNIFFI)
    yield from calls(
        CALLS,
        "#[derive(Debug, Clone, Default, uniffi::Record)] pub",
        UNIFFI,
        lambda f: "v.into()" if f.kind == "enum" else "v",
        lambda f: "#[uniffi(default = None)]",
    )


def node():
    yield "use napi_derive::napi;\n\nuse crate::config::{seconds, time};"
    values = {"enum": "v.parse()?", "u64": "v as u64"}
    derive = "#[napi(object, object_to_js = false)] pub"
    yield from inputs(derive, NAPI, values)
    yield from calls(CALLS, derive, NAPI, lambda f: values.get(f.kind, "v"))
    derive = "#[napi(object, object_from_js = false, use_nullable = true)] pub"
    yield from outputs(OUTPUTS, derive, NAPI)


def python():
    yield "use pyo3::prelude::*;\nuse pyo3::types::PyDict;\n\nuse crate::{convert, options};"
    checks = {
        "text": "convert::required_text",
        "url": "convert::required_text",
        "path": "convert::path",
        "addresses": "convert::addresses",
        "bool": "convert::boolean",
        "enum": "options::parsed",
    }
    nullable = {"u32": "count", "bytes": "byte_count", "duration": "seconds"}
    for name, struct in INPUTS.items():
        yield f"\npub(crate) fn {snake(name)}(from: &Bound<'_, PyAny>)"
        yield f"-> PyResult<quorumlite::{name}> {{"
        for f in struct.fields:
            arguments = f'(from, "{f.name}", {checks.get(f.check, f"options::{f.check}")})?'
            if f.required:
                yield f"let mut out = quorumlite::{name}::new(options::get{arguments});"
            elif f.kind == "struct":
                given = f'options::attributes(from, "{f.name}", "{f.type}")?'
                yield assign(struct, f, given, f"{snake(f.type)}(&v)?")
            elif f.check in nullable:
                given = f'options::get(from, "{f.name}", convert::{nullable[f.check]})?'
                yield assign(struct, f, given)
            elif f.kind == "bool":  # None is a TypeError
                yield assign(struct, f, f"options::get{arguments[:-1]}.map(Some)?")
            else:
                yield assign(struct, f, f"options::optional{arguments}")
        yield "Ok(out) }"
    for name, struct in CALLS.items():
        # Iterating avoids creating a Python string for each name on every call.
        yield f"\npub(crate) fn {snake(name)}(from: &Bound<'_, PyDict>)"
        yield f"-> PyResult<quorumlite::{name}> {{ let mut out = quorumlite::{name}::default();"
        yield "for (name, v) in from { match name.extract()? {"
        for f in struct.fields:
            if f.check in nullable:
                given = f'convert::{nullable[f.check]}("{f.name}", &v)?'
                yield f'"{f.name}" => {{ {assign(struct, f, given)} }}'
                continue
            value = f'{checks.get(f.check, f"options::{f.check}")}("{f.name}", &v)'
            value = f"(!v.is_none()).then(|| {value}).transpose()" if f.optional else value
            yield f'"{f.name}" => out.{f.name} = {value}?,'
        yield "name => return Err(options::unknown(name)), }} Ok(out) }"
    yield from outputs(OUTPUTS, "pub(crate)", PLAIN)
    # pyo3's derive macro interns the keys, which can release the GIL (see calls.rs).
    for name, struct in OUTPUTS.items():
        yield f"\nimpl<'py> IntoPyObject<'py> for {name} {{"
        yield "type Target = PyDict; type Output = Bound<'py, PyDict>; type Error = PyErr;\n"
        yield "fn into_pyobject(self, py: Python<'py>) -> PyResult<Self::Output> {"
        yield "let dict = PyDict::new(py);"
        yield from (f'dict.set_item("{f.name}", self.{f.name})?;' for f in struct.fields)
        yield "Ok(dict) }}"


def cli():
    # core/cli/src/node_options.rs declares these, because the tool treats them specially.
    special = {"secret", "ca", "cert", "key", "role", "consistency", "timeout", "credentials"}
    special |= {"accepted_secrets", "token", "database"}
    flags = [f for f in OPTIONS if f.name not in special and f.kind != "struct"]
    style = Style(lambda name: name, "null", config="")
    names = {"path": "FILE", "u32": "COUNT", "duration": "SECONDS", "bytes": "BYTES"}
    given = {}
    yield "use std::path::PathBuf;\nuse std::time::Duration;\n\nuse crate::duration::seconds;"
    yield "\n#[derive(Debug, Default, PartialEq, clap::Args)] pub struct Flags {"
    for f in flags:
        name, rust, doc = f.name, f"Option<{f.type}>", style.doc(f)
        settings = f', value_name = "{names[f.check]}"' if f.check in names else ""
        settings += ", value_parser = seconds" if f.kind == "duration" else ""
        if (f.repeated and "addresses" in f.doc.lower()) or "`host:port`" in f.doc:
            settings = ', value_name = "HOST:PORT"'
        given[f.name] = f"&self.{name}" if f.kind in ("text", "path") else f"self.{name}"
        if f.repeated:
            rust, settings = f"Option<Vec<{f.type}>>", settings + ", value_delimiter = ','"
        elif f.default == "false":
            rust, given[f.name] = "bool", f"self.{name}.then_some(true)"
        elif f.default == "true":
            name, doc = f"no_{name}", f"Turns off `{name}`: {doc}"
            rust, given[f.name] = "bool", f"self.{name}.then_some(false)"
        yield wrap(doc, "/// ", width=92)
        yield f"#[arg(long{settings}, hide_short_help = true)] pub {name}: {rust},"
    yield "}\n\nimpl Flags {"
    yield "pub fn add_to(&self, mut out: quorumlite::Config) -> quorumlite::Config {"
    yield from (assign(CONFIG, f, given[f.name]) for f in flags)
    yield "out }}"
    reports = [*STATUS, "CheckReport", "Finding", "Recovery"]
    yield from outputs(reports, "#[derive(serde::Serialize)] pub", PLAIN)


def http():
    yield from outputs(STATUS, "#[derive(serde::Serialize)] pub", PLAIN)


def protocol():
    def attribute(f: Field) -> str:
        types = {"bool": "bool", "u32": "uint32", "u64": "uint64", "i64": "sint64"}
        types["duration"] = "uint64"  # microseconds
        wire = "message" if f.kind == "struct" else types.get(f.kind, "string")
        wire += ", repeated" if f.repeated else ", optional" if f.optional else ""
        # A tag depends only on the name, so adding or moving a field does not confuse a client of
        # another version. Protobuf reserves tags just below 20,000; prost rejects duplicates.
        return f'#[prost({wire}, tag = "{20_000 + zlib.crc32(f.name.encode()) % 10**8}")]'

    def conversion(f: Field) -> str:
        special = {"&'static str": "intern", "Role": "{}.parse().unwrap_or(Role::Learner)"}
        special["Rights"] = "{}.parse().unwrap_or(Rights::Write)"
        return "Into::into" if f.kind == "struct" else special.get(f.type, "")

    core = "quorumlite_base::status"
    yield "use quorumlite_base::role::Role;\nuse quorumlite_base::token::Rights;"
    yield "\nuse super::intern;\nuse crate::ipc::protocol::{from_micros, to_micros};"
    derive = "#[derive(Clone, PartialEq, prost::Message)] pub(crate)"
    yield from outputs(STATUS, derive, PLAIN, core, attribute)
    for name in STATUS:
        yield from convert(OUTPUTS[name], name, f"{core}::{name}", conversion)
        yield f"\nimpl super::Record for {core}::{name} {{ type Wire = {name}; }}"
    read, types = CALLS["ReadOptions"], PLAIN | {"duration": "u64"}
    values = {"enum": "v.parse()?", "duration": "from_micros(v)"}
    yield from calls(
        [read.name], derive, types, lambda f: values.get(f.kind, "v"), attribute, "crate"
    )
    sent = {"enum": "{}.as_str().to_owned()", "duration": "to_micros"}
    yield from convert(read, f"crate::{read.name}", read.name, lambda f: sent.get(f.kind, ""))


def url():
    # To SQLite drivers, `timeout` means the busy timeout.
    options = [f for f in OPTIONS if f.kind not in ("struct", "map") and f.name != "timeout"]
    yield "use super::url_value::{UrlValue, count, seconds};\nuse crate::{Config, Result};\n"
    yield "/// The name and kind of each option that a URL may set."
    yield "pub(super) const URL_OPTIONS: &[(&str, &str)] = &["
    for f in options:
        yield f'("{f.name}", "{"list" if f.repeated else f.kind}"),'
    yield "];"
    variants = {"bool": "Bool", "u32": "Integer", "u64": "Integer", "duration": "Seconds"}
    values = {"enum": "v.parse()?", "u32": "count(name, v)?", "duration": "seconds(name, v)?"}
    yield "\n/// Sets one of [`URL_OPTIONS`] to a value of its kind."
    yield "pub(super) fn set(config: Config, name: &str, value: UrlValue) -> Result<Config> {"
    yield "Ok(match (name, value) {"
    for f in options:
        variant, value = "List" if f.repeated else variants.get(f.kind, "Text"), values.get(f.kind)
        yield f'("{f.name}", UrlValue::{variant}(v)) => config.{f.name}({value or "v"}),'
    yield "_ => config })}"


def codes():
    own = [code for code in error_codes.CODES if not code.name.startswith("SQLITE_")]
    yield "use crate::error_kind::ErrorKind;\nuse crate::sqlite_codes;\n"
    doc = "What has happened in an [`Error`](crate::error::Error)."
    yield f"/// {doc} Codes are stable, unlike messages."
    yield "#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)] #[non_exhaustive]"
    yield "pub enum ErrorCode {"
    yield "/// One of SQLite's extended result codes (<https://www.sqlite.org/rescode.html>)."
    yield "Sqlite(i32),"
    yield from (f"{wrap(code.doc, '/// ', width=92)}\n{code.variant}," for code in own)
    yield "}\n\nimpl ErrorCode {"
    yield "/// The name in all languages, such as `NO_LEADER` or `SQLITE_FULL`."
    yield "pub fn as_str(self) -> &'static str { match self {"
    yield 'Self::Sqlite(code) => sqlite_codes::name(code).unwrap_or("SQLITE_UNKNOWN"),'
    yield from (f'Self::{code.variant} => "{code.name}",' for code in own)
    yield "}}\n"
    yield "/// The code with this name. One that only another version knows becomes `Internal`."
    yield "pub fn from_name(name: &str) -> Self { match name {"
    yield from (f'"{code.name}" => Self::{code.variant},' for code in own)
    yield "_ => sqlite_codes::number(name).map_or(Self::Internal, Self::Sqlite) }}"
    yield "\npub(crate) fn kind(self) -> ErrorKind { match self {"
    yield "Self::Sqlite(_) => ErrorKind::Sql,"
    for code in own:
        kind = "Unavailable" if code.kind in ("HTTP", "Bindings") else code.kind
        yield f"Self::{code.variant} => ErrorKind::{kind},"
    yield "}}}"


FILES = {
    "core/base/src/error_code.rs": codes,
    "core/src/api/driver/generated.rs": url,
    "bindings-uniffi/src/generated.rs": uniffi,
    "bindings-node/src/generated.rs": node,
    "bindings-python/src/generated.rs": python,
    "core/cli/src/generated.rs": cli,
    "core/http/src/cluster/generated.rs": http,
    "core/src/ipc/protocol/status/generated.rs": protocol,
}

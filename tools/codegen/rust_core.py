"""Rust: the options of the command line tool and of URLs, and the local protocol."""

import zlib
from dataclasses import replace

from definitions import CALLS, CONFIG, OPTIONS, OUTPUTS, Field
from rust_structs import PLAIN, Copies, assign, impl_from
from style import Style, wrap

STATUS = ["Status", "Problem", "Member", "SnapshotProgress", "FeedInfo", "TokenInfo"]

# core/tool/cli/src/node_options.rs declares these, because the tool treats them specially.
OWN_FLAGS = {
    "accepted_secrets",
    "ca",
    "cert",
    "consistency",
    "credentials",
    "database",
    "key",
    "role",
    "secret",
    "timeout",
    "token",
}
ADDRESS_FLAGS = {"advertise", "http", "join", "listen", "peers"}
VALUE_NAMES = {"path": "FILE", "u32": "COUNT", "duration": "SECONDS", "bytes": "BYTES"}
HELP = Style(lambda name: name, "null", config="")

# Durations are sent in microseconds.
PROTOBUF_TYPES = {
    "bool": "bool",
    "u32": "uint32",
    "u64": "uint64",
    "i64": "sint64",
    "duration": "uint64",
    "struct": "message",
}
FROM_PROTOBUF = {
    "&str": "intern",
    "Role": "{}.parse().unwrap_or(Role::Learner)",
    "ProblemSeverity": "ProblemSeverity::from_name(&{}).unwrap_or(ProblemSeverity::Warning)",
    "Rights": "{}.parse().unwrap_or(Rights::Write)",
}


def flag_settings(option: Field) -> str:
    settings = ["long"]
    if option.name in ADDRESS_FLAGS:
        settings.append('value_name = "HOST:PORT"')
    elif option.check in VALUE_NAMES:
        settings.append(f'value_name = "{VALUE_NAMES[option.check]}"')
    if option.kind == "duration":
        settings.append("value_parser = seconds")
    elif option.check == "bytes":
        settings.append("value_parser = bytes")
    if option.repeated:
        settings.append("value_delimiter = ',', value_parser = item::<String>")
    return ", ".join([*settings, "hide_short_help = true"])


def flag(option: Field):
    doc = HELP.doc(option)
    if option.default == "true":
        doc = f"Turns off `{option.name}`: {doc}"
        declared = f"no_{option.name}: bool"
    elif option.default == "false":
        declared = f"{option.name}: bool"
    elif option.repeated:
        declared = f"{option.name}: Option<Vec<{option.type}>>"
    else:
        declared = f"{option.name}: Option<{option.type}>"
    yield wrap(doc, "/// ", width=92)
    yield f"#[arg({flag_settings(option)})] pub {declared},"


def flag_value(option: Field) -> str:
    """An expression that is `Some` if the flag was given."""
    if option.default == "true":
        return f"self.no_{option.name}.then_some(false)"
    if option.default == "false":
        return f"self.{option.name}.then_some(true)"
    if option.kind in ("text", "path"):
        return f"&self.{option.name}"
    return f"self.{option.name}"


def cli():
    options = [each for each in OPTIONS if each.name not in OWN_FLAGS and each.kind != "struct"]
    yield "use std::path::PathBuf;\nuse std::time::Duration;\n\nuse crate::duration::seconds;"
    yield "use crate::list::item;\nuse crate::size::bytes;"
    yield "\n#[derive(Debug, Default, PartialEq, clap::Args)] pub struct Flags {"
    for option in options:
        yield from flag(option)
    yield "}\n\nimpl Flags {"
    yield "pub fn add_to(&self, mut out: quorumlite::Config) -> quorumlite::Config {"
    for option in options:
        yield assign(CONFIG, option, flag_value(option))
    yield "out }}"


def prost_attribute(field: Field) -> str:
    wire = PROTOBUF_TYPES.get(field.kind, "string")
    if field.repeated:
        wire += ", repeated"
    elif field.optional:
        wire += ", optional"
    # A tag depends only on the name, so adding or moving a field does not confuse a client of
    # another version. Protobuf reserves tags just below 20,000; prost rejects duplicates.
    tag = 20_000 + zlib.crc32(field.name.encode()) % 10**8
    return f'#[prost({wire}, tag = "{tag}")]'


def from_protobuf(field: Field) -> str:
    return "Into::into" if field.kind == "struct" else FROM_PROTOBUF.get(field.type, "")


def to_protobuf(field: Field) -> str:
    return {"enum": "{}.as_str().to_owned()", "duration": "to_micros"}.get(field.kind, "")


def optional_prost_attribute(field: Field) -> str:
    """Every option of a call may be absent, even one whose type in the core has a default."""
    return prost_attribute(replace(field, optional=True))


def option_to_protobuf(field: Field) -> str:
    return to_protobuf(field) if field.optional else "Some"


def protocol():
    yield "use quorumlite_base::problem::ProblemSeverity;"
    yield "use quorumlite_base::role::Role;\nuse quorumlite_base::token::Rights;"
    yield "\nuse super::intern;\nuse crate::ipc::protocol::{from_micros, to_micros};"
    head = "#[derive(Clone, PartialEq, prost::Message)] pub(crate)"
    status = Copies(head, PLAIN, prost_attribute, core="quorumlite_base::status")
    yield from status.outputs(STATUS)
    for name in STATUS:
        yield from impl_from(OUTPUTS[name], name, f"{status.core}::{name}", from_protobuf)
        yield f"\nimpl super::Record for {status.core}::{name} {{ type Wire = {name}; }}"

    options = replace(status, types=PLAIN | {"duration": "u64"}, core="crate")
    options = replace(options, attribute=optional_prost_attribute)
    yield from options.calls(["ReadOptions"], {"enum": "v.parse()?", "duration": "from_micros(v)"})
    yield from impl_from(
        CALLS["ReadOptions"], "crate::ReadOptions", "ReadOptions", option_to_protobuf
    )


def url():
    options = [option for option in OPTIONS if option.kind not in ("struct", "map")]
    # To SQLite drivers, `timeout` means the busy timeout.
    options = [option for option in options if option.name != "timeout"]
    yield "use super::url_value::{UrlValue, count, seconds};\nuse crate::{Config, Result};\n"
    yield "/// The name and kind of each option that a URL may set."
    yield "pub(super) const URL_OPTIONS: &[(&str, &str)] = &["
    for option in options:
        yield f'("{option.name}", "{"list" if option.repeated else option.kind}"),'
    yield "];"

    variants = {"bool": "Bool", "u32": "Integer", "u64": "Integer", "duration": "Seconds"}
    values = {"enum": "v.parse()?", "u32": "count(name, v)?", "duration": "seconds(name, v)?"}
    yield "\n/// Sets one of [`URL_OPTIONS`] to a value of its kind."
    yield "pub(super) fn set(config: Config, name: &str, value: UrlValue) -> Result<Config> {"
    yield "Ok(match (name, value) {"
    for option in options:
        variant = "List" if option.repeated else variants.get(option.kind, "Text")
        value = values.get(option.kind, "v")
        yield f'("{option.name}", UrlValue::{variant}(v)) => config.{option.name}({value}),'
    yield "_ => config })}"


FILES = {
    "core/src/api/driver/generated.rs": url,
    "core/tool/cli/src/generated.rs": cli,
    "core/src/ipc/protocol/status/generated.rs": protocol,
}

"""Rust: `ErrorCode`."""

import error_codes
from style import wrap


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


FILES = {"core/base/src/error_code.rs": codes}

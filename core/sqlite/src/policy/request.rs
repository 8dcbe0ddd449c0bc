//! The input of the authorizer's rules.

use std::borrow::Cow;
use std::ffi::c_int;

/// The purpose of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    /// Applies commands. Only deterministic statements are allowed.
    Writer,
    /// Answers queries. Writes are refused.
    Reader,
}

/// One authorizer call (<https://www.sqlite.org/c3ref/c_alter_table.html>). Invalid UTF-8 is
/// replaced.
pub(crate) struct Request<'a> {
    pub(crate) code: c_int,
    pub(crate) first: Cow<'a, str>,
    pub(crate) second: Option<Cow<'a, str>>,
    pub(crate) database: Option<Cow<'a, str>>,
    /// The action comes from a trigger or a view.
    pub(crate) on_behalf: bool,
}

//! The input of the authorizer's rules.

use std::borrow::Cow;
use std::ffi::c_int;

/// What a connection is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// Applies commands: only what gives the same result on each replica.
    Writer,
    /// Answers queries: whatever reads. It is opened read-only; a statement that would write is
    /// told so by [`write_in_query`].
    Reader,
}

/// What SQLite asks about: <https://www.sqlite.org/c3ref/c_alter_table.html> says what the two
/// arguments are for each code. Names that are not UTF-8 are repaired: none of ours looks so.
pub(crate) struct Request<'a> {
    pub(crate) code: c_int,
    pub(crate) first: Cow<'a, str>,
    pub(crate) second: Option<Cow<'a, str>>,
    pub(crate) database: Option<Cow<'a, str>>,
    /// The trigger or view on whose behalf; none for what the statement's text itself does, and for
    /// what SQLite does by itself because of it.
    pub(crate) on_behalf: bool,
}

//! [`CallbackRegistry`]: a session's user-defined functions, collations and hooks.

use std::cmp::Ordering;
use std::num::NonZeroU32;
use std::sync::Arc;

use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::value::Value;

/// Most builds of SQLite lack these, so applications define their own, which take precedence.
pub(crate) const OVERRIDABLE: &[&str] = &[
    "lpad",
    "md5",
    "median",
    "percentile",
    "percentile_cont",
    "percentile_disc",
    "regexp",
    "repeat",
    "reverse",
    "rpad",
    "sha1",
    "sha224",
    "sha256",
    "sha384",
    "sha512",
];

#[derive(Clone, Default)]
pub struct CallbackRegistry {
    /// A later function overrides an earlier one with the same name and arity.
    pub functions: Vec<Function>,
    pub collations: Vec<(String, Arc<Compare>)>,
    pub authorizer: Option<Arc<Authorize>>,
    pub progress: Option<(NonZeroU32, Arc<Progress>)>,
    /// One of `functions` has a name in [`OVERRIDABLE`].
    pub(crate) overrides: bool,
}

impl CallbackRegistry {
    /// Resolves `name` for a number of arguments.
    pub(crate) fn function(&self, name: &str, arguments: u8) -> Option<&Function> {
        let of = |arity| {
            self.functions.iter().rfind(|f| f.arity == arity && f.name.eq_ignore_ascii_case(name))
        };
        of(Some(arguments)).or_else(|| of(None))
    }
}

type Compute = dyn Fn(Vec<Value>) -> Result<Value> + Send + Sync;

pub(crate) type Begin = dyn Fn() -> Result<Box<dyn Aggregate>> + Send + Sync;

type Compare = dyn Fn(&str, &str) -> Result<Ordering> + Send + Sync;

type Authorize = dyn Fn(&Action<'_>) -> Authorization + Send + Sync;

type Progress = dyn Fn() -> bool + Send + Sync;

#[derive(Clone)]
pub struct Function {
    pub name: String,
    pub arity: Option<u8>,
    pub body: Body,
    /// Writes may not call it.
    pub only_reads: bool,
}

#[derive(Clone)]
pub enum Body {
    Scalar { compute: Arc<Compute>, deterministic: bool },
    Aggregate { begin: Arc<Begin>, window: bool, also_empty: bool },
}

/// The state of an aggregate function for one group of rows
/// (<https://www.sqlite.org/windowfunctions.html#udfwinfunc>). An error fails the statement.
pub trait Aggregate: Send {
    /// Adds a row.
    fn step(&mut self, arguments: Vec<Value>) -> Result<()>;

    /// The result; nothing is called after it.
    fn finalize(&mut self) -> Result<Value>;

    /// For a window function: removes the oldest row.
    fn inverse(&mut self, _arguments: Vec<Value>) -> Result<()> {
        Err(failure("the window function has no inverse()"))
    }

    /// For a window function: returns the current result.
    fn value(&mut self) -> Result<Value> {
        Err(failure("the window function has no value()"))
    }
}

/// An action to authorize (<https://www.sqlite.org/c3ref/c_alter_table.html>).
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Action<'a> {
    /// SQLite's action code.
    pub code: i32,
    /// The arguments, which depend on the code: for example a table and a column.
    pub names: [Option<&'a str>; 2],
    /// The database name, such as `main`, if applicable.
    pub database: Option<&'a str>,
    /// The trigger or view that causes the action.
    pub on_behalf_of: Option<&'a str>,
}

/// An authorizer's decision.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Authorization {
    /// Allows the action, unless the node itself forbids it.
    Allow,
    /// The statement fails with `SQLITE_AUTH`.
    Deny,
    /// The column reads as NULL. A statement that writes is refused (`FORBIDDEN_CALLBACK`).
    Ignore,
}

pub fn forbidden_in_write(what: &str) -> Error {
    Error::new(
        ErrorKind::Forbidden,
        "FORBIDDEN_CALLBACK",
        format!(
            "{what} exists only on this connection, but a write runs on every node: use it in a \
             SELECT, and pass the result to the write as parameters"
        ),
    )
}

/// The error with which SQLite reports a failed function.
pub(crate) fn failure(message: impl Into<String>) -> Error {
    Error::new(ErrorKind::Sql, "SQLITE_ERROR", message).with_sqlite_code(1)
}

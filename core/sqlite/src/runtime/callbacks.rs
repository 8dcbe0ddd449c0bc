//! [`Callbacks`]: a session's user-defined functions, collations and hooks.

use std::cmp::Ordering;
use std::fmt;
use std::num::NonZeroU32;
use std::sync::Arc;

use quorumlite_base::error::{Error, Result};
use quorumlite_base::value::Value;

use crate::runtime::active_read::ActiveRead;
use crate::runtime::callback_registry;
pub use crate::runtime::callback_registry::{
    Action, Aggregate, Authorization, Body, forbidden_in_write,
};
use crate::runtime::callback_registry::{CallbackRegistry, Function, OVERRIDABLE};

/// User-defined functions, collations, an authorizer and a progress handler, for
/// `Session::set_callbacks`. They run only on this node.
///
/// **Writes may call scalar functions**, also through indexes, triggers, views and
/// DEFAULTs. The write runs speculatively on this node, and the function results are replicated
/// with it. If a concurrent write changes the arguments, the commit is a `Conflict`; outside a
/// transaction the statement is retried. Aggregates and collations are refused in writes
/// (`FORBIDDEN_CALLBACK`). All are refused in generated columns and CHECK constraints.
///
/// **Reads may call all of them**, and see their transaction's writes. Other nodes cannot repeat
/// such a read, so the commit is a `Conflict` if a table that it depends on may have been written
/// meanwhile.
///
/// Built-in functions take precedence, unless [`Callbacks::can_override`] says otherwise.
///
/// Callbacks run on the node's threads, possibly more often than the result shows, and must not
/// wait for their own session.
#[derive(Clone, Default)]
pub struct Callbacks(#[doc(hidden)] pub Option<Arc<CallbackRegistry>>);

impl Callbacks {
    /// Adds a function of `arity` arguments, or of any number. `deterministic`: SQLite may use a result more than once,
    /// and indexes may call it. Writes may call it if its name is made of ASCII letters, digits and `_`.
    #[must_use]
    pub fn function(
        self,
        name: impl Into<String>,
        arity: Option<u8>,
        deterministic: bool,
        compute: impl Fn(Vec<Value>) -> Result<Value> + Send + Sync + 'static,
    ) -> Self {
        let body = Body::Scalar { compute: Arc::new(compute), deterministic };
        self.with_function(Function { name: name.into(), arity, body, only_reads: false })
    }

    /// Adds a function of a loadable extension, which writes may not call.
    #[doc(hidden)]
    #[must_use]
    pub fn read_function(
        self,
        name: impl Into<String>,
        arity: Option<u8>,
        compute: impl Fn(Vec<Value>) -> Result<Value> + Send + Sync + 'static,
    ) -> Self {
        let body = Body::Scalar { compute: Arc::new(compute), deterministic: false };
        self.with_function(Function { name: name.into(), arity, body, only_reads: true })
    }

    /// Adds the functions and collations of `others`, at a lower priority.
    #[doc(hidden)]
    #[must_use]
    pub fn or(self, others: &Callbacks) -> Self {
        let Some(others) = &others.0 else { return self };
        self.with(|all| {
            all.overrides |= others.overrides;
            all.functions.splice(..0, others.functions.iter().cloned());
            all.collations.splice(..0, others.collations.iter().cloned());
        })
    }

    /// Adds an aggregate function. `begin` is called at the first row of each group; an empty group
    /// gives NULL. `window` allows use with OVER.
    #[must_use]
    pub fn aggregate(
        self,
        name: impl Into<String>,
        arity: Option<u8>,
        window: bool,
        begin: impl Fn() -> Result<Box<dyn Aggregate>> + Send + Sync + 'static,
    ) -> Self {
        let body = Body::Aggregate { begin: Arc::new(begin), window, also_empty: false };
        self.with_function(Function { name: name.into(), arity, body, only_reads: false })
    }

    /// As [`Callbacks::aggregate`], but also begins and finalizes empty groups, like `count()`.
    #[must_use]
    pub fn fold(
        self,
        name: impl Into<String>,
        arity: Option<u8>,
        window: bool,
        begin: impl Fn() -> Result<Box<dyn Aggregate>> + Send + Sync + 'static,
    ) -> Self {
        let body = Body::Aggregate { begin: Arc::new(begin), window, also_empty: true };
        self.with_function(Function { name: name.into(), arity, body, only_reads: false })
    }

    /// Adds a collation.
    #[must_use]
    pub fn collation(
        self,
        name: impl Into<String>,
        compare: impl Fn(&str, &str) -> Result<Ordering> + Send + Sync + 'static,
    ) -> Self {
        self.with(|all| all.collations.push((name.into(), Arc::new(compare))))
    }

    /// Calls `authorize` for each action of a statement, every time before it runs. Writes then run
    /// speculatively on this node first.
    #[must_use]
    pub fn authorizer(
        self,
        authorize: impl Fn(&Action<'_>) -> Authorization + Send + Sync + 'static,
    ) -> Self {
        self.with(|all| all.authorizer = Some(Arc::new(authorize)))
    }

    /// Calls `should_continue` about every `instructions` virtual machine instructions. For small
    /// values it is called at the start and then every few hundred. Returning false fails the
    /// statement with `SQLITE_INTERRUPT`. Writes then run speculatively on this node first.
    #[must_use]
    pub fn progress(
        self,
        instructions: NonZeroU32,
        should_continue: impl Fn() -> bool + Send + Sync + 'static,
    ) -> Self {
        self.with(|all| all.progress = Some((instructions, Arc::new(should_continue))))
    }

    /// Whether a user-defined function overrides the built-in one called `name`, such as `regexp`
    /// or `median`. A write fails with `FORBIDDEN_CALLBACK` if their results may differ.
    pub fn can_override(name: &str) -> bool {
        OVERRIDABLE.iter().any(|known| known.eq_ignore_ascii_case(name))
    }

    /// Whether the current statement was cancelled or timed out. Blocking callbacks should poll it.
    pub fn should_stop() -> bool {
        ActiveRead::has_ended()
    }

    /// The error with which SQLite reports that a function has failed.
    pub fn failure(message: impl Into<String>) -> Error {
        callback_registry::failure(message)
    }

    fn with_function(self, function: Function) -> Self {
        self.with(|all| {
            all.overrides |= Callbacks::can_override(&function.name);
            all.functions.push(function);
        })
    }

    fn is_only_for_reads(&self, name: &str) -> bool {
        (0..=u8::MAX).filter_map(|n| self.0.as_ref()?.function(name, n)).any(|f| f.only_reads)
    }

    fn with(mut self, change: impl FnOnce(&mut CallbackRegistry)) -> Self {
        change(Arc::make_mut(self.0.get_or_insert_default()));
        self
    }

    #[doc(hidden)]
    pub fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// Whether a statement may call back although SQLite reports nothing as missing.
    #[doc(hidden)]
    pub fn has_hooks(&self) -> bool {
        self.0
            .as_ref()
            .is_some_and(|all| all.authorizer.is_some() || all.progress.is_some() || all.overrides)
    }

    /// The callback that `error` reports as missing.
    #[doc(hidden)]
    pub fn missing_callback(&self, error: &Error) -> Option<Missing> {
        let all = self.0.as_ref().filter(|_| error.code().starts_with("SQLITE_ERROR"))?;
        if let Some(name) = missing_function(error) {
            let found = all.functions.iter().find(|f| f.name.eq_ignore_ascii_case(name))?;
            return Some(Missing::Function(found.name.to_ascii_lowercase()));
        }
        let (_, name) = error.message().split_once("no such collation sequence: ")?;
        let (found, _) = all.collations.iter().find(|(n, _)| n.eq_ignore_ascii_case(name))?;
        Some(Missing::Collation(found.to_ascii_lowercase()))
    }

    /// The lower-case name of the function that `error` reports as missing, if writes may call it.
    #[doc(hidden)]
    pub fn missing_write_function(&self, error: &Error) -> Option<String> {
        let Missing::Function(name) = self.missing_callback(error)? else { return None };
        let all = self.0.as_ref()?;
        let mut overloads = (0..=u8::MAX).filter_map(|arguments| all.function(&name, arguments));
        let may = overloads.any(|f| matches!(f.body, Body::Scalar { .. }));
        (may && !self.is_only_for_reads(&name)).then_some(name)
    }

    /// Whether every scalar function called `name` is deterministic.
    pub(crate) fn is_deterministic(&self, name: &str) -> bool {
        let mut overloads = (0..=u8::MAX).filter_map(|n| self.0.as_ref()?.function(name, n));
        !overloads.any(|f| matches!(f.body, Body::Scalar { deterministic: false, .. }))
    }

    /// Explains the error of a write that used a callback not allowed in writes.
    #[doc(hidden)]
    pub fn explain(&self, error: Error) -> Error {
        match self.missing_callback(&error) {
            Some(Missing::Function(name)) if self.is_only_for_reads(&name) => {
                forbidden_in_write(&format!("the extension's function {name}()"))
            }
            Some(Missing::Function(name)) => forbidden_function(&name),
            Some(Missing::Collation(name)) => forbidden_in_write(&format!("the collation {name}")),
            None => error,
        }
    }
}

/// A missing callback, by lower-case name.
#[derive(PartialEq)]
pub enum Missing {
    Function(String),
    Collation(String),
}

/// The function that `error` reports as missing from a statement, an index or a DEFAULT.
pub(crate) fn missing_function(error: &Error) -> Option<&str> {
    let after = |words| error.message().split_once(words).map(|(_, name)| name);
    let name =
        after("no such function: ").or_else(|| after("unknown function: ")?.strip_suffix("()"));
    name.filter(|_| error.code().starts_with("SQLITE_ERROR"))
}

pub(crate) fn forbidden_function(name: &str) -> Error {
    let error = forbidden_in_write(&format!("the function {name}()"));
    let message = format!(
        "{}. Writes can call only scalar functions whose names have ASCII letters, digits and _",
        error.message()
    );
    error.with_message(message)
}

impl fmt::Debug for Callbacks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Callbacks").finish_non_exhaustive()
    }
}

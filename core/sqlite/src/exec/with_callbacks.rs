//! Installs a session's callbacks on a shared connection for one statement.
//!
//! A function or collation is defined only when SQLite reports it missing, and removed afterwards.
//! So none overrides a built-in, and unused ones cost nothing. The writer never runs callbacks: it
//! uses [`super::recorded_calls`].

use std::cell::{Cell, RefCell};
use std::cmp::Ordering;
use std::ffi::c_int;
use std::rc::Rc;

use quorumlite_base::error::Result;
use quorumlite_base::value::Value;
use rusqlite::Connection;
use rusqlite::functions::{Context, FunctionFlags};

use crate::functions::user_defined::{AggregateAdapter, arguments, to_sql};
use crate::policy::authorizer;
use crate::policy::request::Role;
use crate::runtime::active_read::ActiveRead;
use crate::runtime::callback_hooks::{interrupted, invoke};
use crate::runtime::callback_registry::{Body, Function};
use crate::runtime::callbacks::{Callbacks, Missing, forbidden_function};
use crate::runtime::context::{CallbackScope, Purpose};
use crate::runtime::error::Failure;
use crate::runtime::limits::MAX_ARGUMENTS;
use crate::runtime::{context, error};

/// How callbacks affected a statement. The last applicable variant counts.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum CallbackEffect {
    #[default]
    None,
    /// The statement was denied or interrupted, and returned nothing.
    Stopped,
    /// The statement used a function or a collation.
    Computed,
    /// The authorizer returned IGNORE, which virtual tables cache until the schema is reloaded.
    Masked,
}

/// Removes the callbacks from the context when dropped.
struct Entered;

impl Drop for Entered {
    fn drop(&mut self) {
        context::with(|c| c.callbacks.take());
    }
}

impl CallbackScope {
    /// Runs `statement` on `conn`, defining each missing callback and retrying.
    ///
    /// After a [`Failure::Node`], callbacks may remain on the connection.
    pub(crate) fn run<T>(
        conn: &Connection,
        callbacks: &Callbacks,
        purpose: Purpose,
        mut statement: impl FnMut() -> Result<T, Failure>,
    ) -> (Result<T, Failure>, CallbackEffect) {
        let Some(all) = callbacks.0.clone() else { return (statement(), CallbackEffect::None) };
        let scope = Rc::new(CallbackScope {
            all,
            purpose,
            failure: RefCell::default(),
            stopped: Cell::default(),
            masked: Cell::default(),
            overrode: Cell::default(),
            instructions: Cell::default(),
        });
        context::with(|c| {
            c.callbacks.replace((purpose != Purpose::Compile).then(|| scope.clone()))
        });
        let entered = Entered;
        if scope.all.authorizer.is_some() && purpose != Purpose::Compile {
            // The authorizer runs only during compilation. Reinstalling it makes virtual tables
            // recompile too.
            conn.flush_prepared_statement_cache();
            let role = if purpose == Purpose::Read { Role::Reader } else { Role::Writer };
            if let Err(error) = authorizer::install(conn, role) {
                return (Err(Failure::Node(error)), CallbackEffect::None);
            }
        }
        let mut defined = Vec::new();
        let mut result = match CallbackScope::interrupts() {
            true => Err(Failure::Statement(interrupted())),
            false => statement(),
        };
        while purpose != Purpose::SpeculativeWrite
            && let Err(Failure::Statement(error)) = &result
            && let Some(missing) =
                callbacks.missing_callback(error).filter(|m| !defined.contains(m))
        {
            result = scope.define(conn, &missing).map_err(node_failure).and_then(|()| statement());
            defined.push(missing);
        }
        drop(entered);
        if scope.masked.get() || !defined.is_empty() {
            conn.flush_prepared_statement_cache();
        }
        let removed = defined.iter().try_for_each(|name| scope.remove(conn, name));
        let callback_effect = match () {
            () if scope.masked.get() => CallbackEffect::Masked,
            () if !defined.is_empty() || scope.overrode.get() => CallbackEffect::Computed,
            () if scope.stopped.get() => CallbackEffect::Stopped,
            () => CallbackEffect::None,
        };
        // The result of a cancelled callback is meaningless.
        if callback_effect != CallbackEffect::None && ActiveRead::has_ended() {
            return (Err(Failure::Node(interrupted())), callback_effect);
        }
        let result = match (result, scope.failure.take()) {
            (Err(Failure::Node(e)), _) if e.code() != "SQLITE_INTERRUPT" => Err(Failure::Node(e)),
            (_, Some(error)) => Err(Failure::Statement(error)),
            (result, None) => result,
        };
        (removed.map_err(node_failure).and(result), callback_effect)
    }

    /// Calls the function `name` for a write, unless its result is `known`, and hands the result to
    /// `keep`.
    pub(crate) fn compute(
        name: &str,
        context: &Context<'_>,
        known: Option<Value>,
        keep: impl FnOnce(&Value) -> Result<()>,
    ) -> rusqlite::Result<Value> {
        let all = CallbackScope::current().map(|scope| scope.all.clone()).unwrap_or_default();
        invoke(|| match u8::try_from(context.len()).ok().and_then(|n| all.function(name, n)) {
            Some(Function { body: Body::Scalar { compute, .. }, .. }) => {
                let value = known.map_or_else(|| compute(arguments(context)?), Ok)?;
                keep(&value).map(|()| value)
            }
            Some(_) => Err(forbidden_function(name)),
            None => {
                Err(Callbacks::failure(format!("wrong number of arguments to function {name}()")))
            }
        })
    }

    /// The definition of `name` for each arity. A variadic one would be hidden by the entries that
    /// removed functions leave behind.
    fn functions<'a>(&'a self, name: &'a str) -> impl Iterator<Item = (&'a Function, c_int)> {
        (0..=MAX_ARGUMENTS).filter_map(move |n| Some((self.all.function(name, n)?, n.into())))
    }

    fn define(&self, conn: &Connection, missing: &Missing) -> rusqlite::Result<()> {
        match missing {
            Missing::Function(name) => {
                self.functions(name).try_for_each(|(function, arity)| define(conn, function, arity))
            }
            Missing::Collation(name) => {
                let last = self.all.collations.iter().rfind(|(n, _)| n.eq_ignore_ascii_case(name));
                let Some((_, compare)) = last.cloned() else { return Ok(()) };
                conn.create_collation(&**name, move |a, b| {
                    invoke(|| compare(a, b)).unwrap_or(Ordering::Equal)
                })
            }
        }
    }

    fn remove(&self, conn: &Connection, missing: &Missing) -> rusqlite::Result<()> {
        match missing {
            Missing::Function(name) => {
                self.functions(name).try_for_each(|(_, arity)| conn.remove_function(&**name, arity))
            }
            Missing::Collation(name) => conn.remove_collation(&**name),
        }
    }
}

fn define(conn: &Connection, function: &Function, arity: c_int) -> rusqlite::Result<()> {
    let (name, mut flags) = (&*function.name, FunctionFlags::SQLITE_UTF8);
    match function.body.clone() {
        Body::Scalar { compute, deterministic } => {
            flags.set(FunctionFlags::SQLITE_DETERMINISTIC, deterministic);
            conn.create_scalar_function(name, arity, flags, move |context| {
                invoke(|| compute(arguments(context)?)).map(to_sql)
            })
        }
        Body::Aggregate { begin, window: false, also_empty } => {
            conn.create_aggregate_function(name, arity, flags, AggregateAdapter(begin, also_empty))
        }
        Body::Aggregate { begin, window: true, also_empty } => {
            conn.create_window_function(name, arity, flags, AggregateAdapter(begin, also_empty))
        }
    }
}

/// A failure after which the connection must not be reused.
fn node_failure(error: rusqlite::Error) -> Failure {
    Failure::Node(error::internal(error).context("defining a function or a collation"))
}

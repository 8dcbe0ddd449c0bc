//! Reports each statement to the function of [`Node::on_statement`](crate::Node::on_statement).
//!
//! The bindings have hooks of their own, because a tracer needs the context of the calling thread
//! or task, which a call from the core's threads would not have.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use quorumlite_base::env;
use quorumlite_base::error::{Error, Result};
use quorumlite_base::statement::Statement;
use quorumlite_base::sync::Mutex;

use super::Backend;

/// A finished statement. It has no parameters, because those may be secret.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct StatementEvent<'a> {
    /// The text. That of a batch has each of its statements, separated by `"; "`.
    pub sql: &'a str,
    /// The name of the database.
    pub database: &'a str,
    /// How long the call took, including its waits for the write lock and for other nodes.
    pub duration: Duration,
    /// Why it failed, if it did.
    pub error: Option<&'a Error>,
}

type Function = Arc<dyn Fn(StatementEvent<'_>) + Send + Sync>;

#[derive(Default)]
pub(crate) struct StatementHook {
    /// Keeps concurrent reads from contending for the mutex while there is no function.
    is_set: AtomicBool,
    function: Mutex<Option<Function>>,
}

impl StatementHook {
    pub(crate) fn set(&self, function: Function) {
        *self.function.lock() = Some(function);
        self.is_set.store(true, Ordering::Release);
    }

    fn get(&self) -> Option<Function> {
        self.is_set.load(Ordering::Acquire).then(|| self.function.lock().clone())?
    }
}

/// A statement that is running. It is empty if there is no hook.
pub(crate) struct Trace(Option<Box<Running>>);

struct Running {
    hook: Function,
    sql: String,
    database: Arc<str>,
    began: Instant,
}

impl Backend {
    pub(crate) fn trace(&self, sql: &str) -> Trace {
        self.begin_trace(|| sql.to_owned())
    }

    pub(crate) fn trace_batch(&self, statements: &[Statement]) -> Trace {
        self.begin_trace(|| {
            Vec::from_iter(statements.iter().map(|statement| statement.sql.as_str())).join("; ")
        })
    }

    fn begin_trace(&self, sql: impl FnOnce() -> String) -> Trace {
        Trace(self.sql.hook.get().map(|hook| {
            let database = self.sql.database.clone();
            Box::new(Running { hook, sql: sql(), database, began: env::now() })
        }))
    }
}

impl Trace {
    /// Reports the statement, and returns `result`.
    pub(crate) fn finish<T>(self, result: Result<T>) -> Result<T> {
        if let Some(running) = self.0 {
            (running.hook)(StatementEvent {
                sql: &running.sql,
                database: &running.database,
                duration: env::since(running.began),
                error: result.as_ref().err(),
            });
        }
        result
    }
}

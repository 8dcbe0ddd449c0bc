//! The functions, collations and extensions that an application adds to its session.

use std::cmp::Ordering;
use std::panic::AssertUnwindSafe;

use quorumlite_base::error::{Error, Result};
use quorumlite_base::value::Value;
use rusqlite::LoadExtensionGuard;
use rusqlite::functions::{self, Context, FunctionFlags};
use rusqlite::types::{Value as SqlValue, ValueRef};

use crate::connection::Connection;
use crate::error::convert;

/// The state of an aggregate function for one group of rows.
pub trait Aggregate: Send + 'static {
    /// Adds the arguments of one row. An error fails the statement.
    fn step(&mut self, arguments: Vec<Value>) -> Result<()>;

    /// The result for the group, which may have had no rows. An error fails the statement.
    fn finish(self) -> Result<Value>;
}

struct Adapter<F>(F);

impl<A: Aggregate, F: Fn() -> A> functions::Aggregate<AssertUnwindSafe<A>, SqlValue>
    for Adapter<F>
{
    fn init(&self, _: &mut Context<'_>) -> rusqlite::Result<AssertUnwindSafe<A>> {
        Ok(AssertUnwindSafe(self.0()))
    }

    fn step(
        &self,
        context: &mut Context<'_>,
        group: &mut AssertUnwindSafe<A>,
    ) -> rusqlite::Result<()> {
        group.step(arguments(context)).map_err(failure)
    }

    fn finalize(
        &self,
        _: &mut Context<'_>,
        group: Option<AssertUnwindSafe<A>>,
    ) -> rusqlite::Result<SqlValue> {
        group.map_or_else(&self.0, |group| group.0).finish().map(to_sql).map_err(failure)
    }
}

impl Connection {
    pub fn create_function(
        &mut self,
        name: &str,
        arity: Option<u8>,
        is_deterministic: bool,
        compute: impl Fn(Vec<Value>) -> Result<Value> + Send + 'static,
    ) -> Result<()> {
        let mut flags = FunctionFlags::SQLITE_UTF8;
        flags.set(FunctionFlags::SQLITE_DETERMINISTIC, is_deterministic);
        let function =
            move |context: &Context<'_>| compute(arguments(context)).map(to_sql).map_err(failure);
        // Before version 0.42, rusqlite passes a shared reference.
        self.sqlite
            .create_scalar_function(name, arity.map_or(-1, i32::from), flags, move |context| {
                function(context)
            })
            .map_err(convert)
    }

    pub fn create_aggregate<A: Aggregate>(
        &mut self,
        name: &str,
        arity: Option<u8>,
        begin: impl Fn() -> A + Send + 'static,
    ) -> Result<()> {
        self.sqlite
            .create_aggregate_function(
                name,
                arity.map_or(-1, i32::from),
                FunctionFlags::SQLITE_UTF8,
                Adapter(begin),
            )
            .map_err(convert)
    }

    pub fn create_collation(
        &mut self,
        name: &str,
        compare: impl Fn(&str, &str) -> Ordering + Send + 'static,
    ) -> Result<()> {
        self.sqlite.create_collation(name, compare).map_err(convert)
    }

    pub fn load_extension(&mut self, path: &str, entry_point: Option<&str>) -> Result<()> {
        // SAFETY: the application vouches for the library, and no SQL runs while loading is
        // enabled.
        unsafe {
            let _enabled = LoadExtensionGuard::new(&self.sqlite).map_err(convert)?;
            self.sqlite.load_extension(path, entry_point).map_err(convert)
        }
    }
}

fn arguments(context: &Context<'_>) -> Vec<Value> {
    let argument = |position| match context.get_raw(position) {
        ValueRef::Null => Value::Null,
        ValueRef::Integer(integer) => Value::Integer(integer),
        ValueRef::Real(real) => Value::Real(real),
        ValueRef::Text(text) => Value::Text(String::from_utf8_lossy(text).into_owned()),
        ValueRef::Blob(blob) => Value::Blob(blob.to_vec()),
    };
    (0..context.len()).map(argument).collect()
}

fn to_sql(value: Value) -> SqlValue {
    match value {
        Value::Null => SqlValue::Null,
        Value::Integer(integer) => SqlValue::Integer(integer),
        Value::Real(real) => SqlValue::Real(real),
        Value::Text(text) => SqlValue::Text(text),
        Value::Blob(blob) => SqlValue::Blob(blob),
    }
}

fn failure(error: Error) -> rusqlite::Error {
    rusqlite::Error::UserFunctionError(error.message().into())
}

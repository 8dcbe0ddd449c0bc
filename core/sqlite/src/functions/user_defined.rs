//! Adapts user-defined functions to rusqlite, and lets them override some built-in ones.

use std::panic::{AssertUnwindSafe, RefUnwindSafe, UnwindSafe};
use std::sync::Arc;

use quorumlite_base::error::Result;
use quorumlite_base::value::Value;
use rusqlite::functions::{self, Context};
use rusqlite::types::{Value as SqlValue, ValueRef};

use crate::runtime::callback_hooks::invoke;
use crate::runtime::callback_registry::{Aggregate, Begin, Body, forbidden_in_write};
use crate::runtime::callbacks::Callbacks;
use crate::runtime::context::{CallbackScope, Purpose};
use crate::runtime::memory;

/// Adapts an aggregate function to rusqlite. The flag says whether it is called for empty groups.
pub(crate) struct AggregateAdapter(pub(crate) Arc<Begin>, pub(crate) bool);
type Group = AssertUnwindSafe<Box<dyn Aggregate>>;

impl functions::Aggregate<Group, SqlValue> for AggregateAdapter {
    fn init(&self, _: &mut Context<'_>) -> rusqlite::Result<Group> {
        invoke(&*self.0).map(AssertUnwindSafe)
    }

    fn step(&self, context: &mut Context<'_>, group: &mut Group) -> rusqlite::Result<()> {
        invoke(|| group.step(arguments(context)?))
    }

    fn finalize(&self, _: &mut Context<'_>, group: Option<Group>) -> rusqlite::Result<SqlValue> {
        match group {
            Some(mut group) => invoke(|| group.finalize()),
            None if self.1 => invoke(|| self.0()?.finalize()),
            None => Ok(Value::Null),
        }
        .map(to_sql)
    }
}

impl functions::WindowAggregate<Group, SqlValue> for AggregateAdapter {
    fn value(&self, group: Option<&mut Group>) -> rusqlite::Result<SqlValue> {
        // The first frames may be empty.
        invoke(|| group.map_or_else(|| self.0()?.value(), |group| group.value())).map(to_sql)
    }

    fn inverse(&self, context: &mut Context<'_>, group: &mut Group) -> rusqlite::Result<()> {
        invoke(|| group.inverse(arguments(context)?))
    }
}

pub(crate) fn arguments(context: &Context<'_>) -> Result<Vec<Value>> {
    let no_text = |_| Callbacks::failure("an argument is not valid UTF-8: CAST it AS BLOB");
    let argument = |i| {
        Ok(match memory::without_limit(|| context.get_raw(i)) {
            ValueRef::Null => Value::Null,
            ValueRef::Integer(v) => Value::Integer(v),
            ValueRef::Real(v) => Value::Real(v),
            ValueRef::Text(v) => Value::Text(str::from_utf8(v).map_err(no_text)?.to_owned()),
            ValueRef::Blob(v) => Value::Blob(v.to_vec()),
        })
    };
    (0..context.len()).map(argument).collect()
}

pub(crate) fn to_sql(value: Value) -> SqlValue {
    match value {
        Value::Null => SqlValue::Null,
        Value::Integer(v) => SqlValue::Integer(v),
        Value::Real(v) => SqlValue::Real(v),
        Value::Text(v) => SqlValue::Text(v),
        Value::Blob(v) => SqlValue::Blob(v),
    }
}

/// Calls the session's scalar function `name` if there is one, and `built_in` otherwise. Replicas
/// apply a write with the built-in function, so a write needs both to agree.
pub(super) fn call_or(
    name: &str,
    context: &Context<'_>,
    built_in: impl FnOnce() -> rusqlite::Result<SqlValue>,
) -> rusqlite::Result<SqlValue> {
    let Some(scope) = CallbackScope::current() else { return built_in() };
    let function = u8::try_from(context.len()).ok().and_then(|n| scope.all.function(name, n));
    let Some(Body::Scalar { compute, .. }) = function.map(|f| &f.body) else { return built_in() };
    let value = to_sql(invoke(|| compute(arguments(context)?))?);
    if scope.purpose != Purpose::SpeculativeWrite {
        scope.overrode.set(true);
    } else if built_in().ok().as_ref() != Some(&value) {
        let what = format!("this {name}(), which differs from the built-in one,");
        return invoke(|| Err(forbidden_in_write(&what)));
    }
    Ok(value)
}

/// A built-in aggregate that calls the session's function of the same name, if there is one.
/// Connections are shared, so the choice is made for each group.
pub(super) struct Overridable<A> {
    pub(super) name: &'static str,
    pub(super) arity: u8,
    pub(super) built_in: A,
}

pub(super) enum State<S> {
    BuiltIn(S),
    UserDefined(Group),
}

impl<A> Overridable<A> {
    fn user_defined(&self) -> rusqlite::Result<Option<AggregateAdapter>> {
        let Overridable { name, arity, .. } = *self;
        let Some(scope) = CallbackScope::current() else { return Ok(None) };
        let Some(function) = scope.all.function(name, arity) else { return Ok(None) };
        invoke(|| match &function.body {
            Body::Scalar { .. } => Err(Callbacks::failure(format!(
                "{name}() is a built-in aggregate: give the scalar function another name"
            ))),
            _ if scope.purpose == Purpose::SpeculativeWrite => {
                Err(forbidden_in_write(&format!("the user-defined function {name}()")))
            }
            Body::Aggregate { begin, also_empty, .. } => {
                scope.overrode.set(true);
                Ok(Some(AggregateAdapter(begin.clone(), *also_empty)))
            }
        })
    }
}

impl<S, A> functions::Aggregate<State<S>, SqlValue> for Overridable<A>
where
    S: RefUnwindSafe + UnwindSafe,
    A: functions::Aggregate<S, Option<f64>>,
{
    fn init(&self, context: &mut Context<'_>) -> rusqlite::Result<State<S>> {
        match self.user_defined()? {
            Some(function) => function.init(context).map(State::UserDefined),
            None => self.built_in.init(context).map(State::BuiltIn),
        }
    }

    fn step(&self, context: &mut Context<'_>, state: &mut State<S>) -> rusqlite::Result<()> {
        match state {
            State::BuiltIn(state) => self.built_in.step(context, state),
            State::UserDefined(group) => invoke(|| group.step(arguments(context)?)),
        }
    }

    fn finalize(
        &self,
        context: &mut Context<'_>,
        state: Option<State<S>>,
    ) -> rusqlite::Result<SqlValue> {
        match state {
            Some(State::BuiltIn(state)) => Ok(self.built_in.finalize(context, Some(state))?.into()),
            Some(State::UserDefined(mut group)) => invoke(|| group.finalize()).map(to_sql),
            None => self.user_defined()?.map_or(Ok(SqlValue::Null), |f| f.finalize(context, None)),
        }
    }
}

impl<S, A> functions::WindowAggregate<State<S>, SqlValue> for Overridable<A>
where
    S: RefUnwindSafe + UnwindSafe,
    A: functions::WindowAggregate<S, Option<f64>>,
{
    fn value(&self, state: Option<&mut State<S>>) -> rusqlite::Result<SqlValue> {
        match state {
            Some(State::BuiltIn(state)) => Ok(self.built_in.value(Some(state))?.into()),
            Some(State::UserDefined(group)) => invoke(|| group.value()).map(to_sql),
            None => self.user_defined()?.map_or(Ok(SqlValue::Null), |f| f.value(None)),
        }
    }

    fn inverse(&self, context: &mut Context<'_>, state: &mut State<S>) -> rusqlite::Result<()> {
        match state {
            State::BuiltIn(state) => self.built_in.inverse(context, state),
            State::UserDefined(group) => invoke(|| group.inverse(arguments(context)?)),
        }
    }
}

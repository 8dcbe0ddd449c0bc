//! The calls that run a single statement. They are the most frequent ones, so they take its
//! parameters as [arguments](crate::variadic).

use napi::bindgen_prelude::{FromNapiValue, Object};
use napi::{Error, Result};
use napi_derive::napi;
use quorumlite::Statement;
use quorumlite_ffi::SqlHandle;

use crate::convert::{Parameter, Text, params};
use crate::generated::{ReadOptions, WriteOptions};
use crate::operation::{Call, Cancel, block};
use crate::outcome::Lazy;
use crate::results::executed;
use crate::rows::rows;
use crate::statements::{NativeStatements, or_default};
use crate::stream::NativeStream;
use crate::ts;
use crate::variadic::{self, Arguments, Body};

static CALLS: [(&str, Body); 5] = [
    ("query", query),
    ("queryFirst", query_first),
    ("querySync", query_sync),
    ("execute", execute),
    ("executeUnlimited", execute_unlimited),
];

#[napi]
pub fn single_calls() -> ts::NativeSingleCalls {
    Lazy::new(|env| {
        let mut calls = Object::new(env)?;
        for (name, body) in &CALLS {
            calls.set(name, variadic::function(env, name, body)?)?;
        }
        Ok(calls)
    })
}

/// The arguments of a `NativeSingleCall` of `ts/native-types.ts`.
struct Single<'a, Options> {
    on: NativeStatements,
    statement: Statement,
    options: Option<Options>,
    cancel: Cancel<'a>,
}

impl<'a, Options: FromNapiValue> Single<'a, Options> {
    fn read(mut arguments: Arguments<'a>) -> Result<Self> {
        let on = arguments.take()?;
        let options = arguments.take()?;
        let cancel = arguments.take()?;
        let Text(sql) = arguments.take()?;
        let names = arguments.take()?;
        let params = if arguments.has_array()? {
            let values: Vec<Parameter> = arguments.take()?;
            params(names, values.into_iter().map(Ok))?
        } else {
            params(names, (0..arguments.len()).map(|_| arguments.take()))?
        };
        Ok(Single { on, statement: Statement::new(sql, params), options, cancel })
    }
}

fn query(arguments: Arguments<'_>) -> Result<Call<ts::NativeRows>> {
    Single::read(arguments).map(start_query)
}

fn query_first(arguments: Arguments<'_>) -> Result<Call<ts::NativeRows>> {
    let single = Single::read(arguments)?;
    Ok(start_query(Single { statement: single.statement.for_first_row(), ..single }))
}

fn start_query(single: Single<'_, ReadOptions>) -> Call<ts::NativeRows> {
    let Single { on, statement, options, cancel } = single;
    Call::abandoned(cancel, async move {
        Ok(rows(on.handle.query(statement, or_default(options)?).await?, on.bigint))
    })
}

fn query_sync(arguments: Arguments<'_>) -> Result<Call<ts::NativeRows>> {
    let Single { on, statement, options, .. } = Single::<ReadOptions>::read(arguments)?;
    Ok(Call::now(|| Ok(rows(block(on.handle.query(statement, or_default(options)?))?, on.bigint))))
}

fn execute(arguments: Arguments<'_>) -> Result<Call<ts::NativeResult>> {
    let Single { on, statement, options, cancel } = Single::<WriteOptions>::read(arguments)?;
    Ok(Call::pending(cancel, on.abandons_writes(), async move {
        Ok(executed(on.handle.execute(statement, or_default(options)?).await?, on.bigint))
    }))
}

/// Runs a statement of a session, whose result may have any size.
fn execute_unlimited(arguments: Arguments<'_>) -> Result<Call<ts::NativeUnlimited>> {
    let Single { on, statement, cancel, .. } = Single::<()>::read(arguments)?;
    let SqlHandle::Session(session) = &on.handle else {
        return Err(Error::from_reason("not a session"));
    };
    let session = session.clone();
    let bigint = on.bigint;
    Ok(Call::abandoned(cancel, async move {
        let (result, rest) = session.execute_streaming(statement.sql, statement.params).await?;
        let result = executed(result.into(), bigint);
        let Some(rest) = rest else { return Ok(result) };
        Ok(Lazy::object(move |o| {
            o.set("result", result)?;
            o.set("rest", NativeStream::new(rest, bigint))
        }))
    }))
}

//! Placeholders for user-defined functions, so that files with indexes on them can be copied and
//! checked.

use quorumlite_base::error::Result;
use rusqlite::Connection;
use rusqlite::functions::{Context, FunctionFlags};

use crate::runtime::callbacks::missing_function;
use crate::runtime::error;

/// Retries `work`, defining each missing function as one that fails when called.
pub(crate) fn with_placeholders<T>(
    conn: &Connection,
    mut work: impl FnMut() -> Result<T>,
) -> Result<T> {
    let mut defined = Vec::new();
    loop {
        let result = work();
        let missed = result.as_ref().err().and_then(missing_function).map(str::to_owned);
        let Some(name) = missed.filter(|name| !defined.contains(name)) else { return result };
        let flags = FunctionFlags::SQLITE_UTF8
            | FunctionFlags::SQLITE_DETERMINISTIC
            | FunctionFlags::SQLITE_INNOCUOUS;
        let message = format!("only the application knows the function {name}()");
        let fails = move |_: &mut Context<'_>| -> rusqlite::Result<i64> {
            Err(rusqlite::Error::UserFunctionError(message.clone().into()))
        };
        conn.create_scalar_function(&*name, -1, flags, fails).map_err(error::internal)?;
        defined.push(name);
    }
}

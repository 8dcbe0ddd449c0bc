//! Binds parameters by position or by name.

use std::collections::HashMap;

use foldhash::fast::RandomState;
use quorumlite_base::error::{Error, ErrorKind};
use quorumlite_base::statement::Params;
use quorumlite_base::value::Value;
use rusqlite::types::{Assign, ValueRef};
use rusqlite::{CachedStatement, ToSql};

use crate::runtime::budget;
use crate::runtime::budget::too_long;

/// The number of names that SQLite scans in the time of one instruction.
const NAMES_PER_STEP: u64 = 16;

/// Why parameters could not be bound.
pub(crate) enum BindError {
    /// The parameters do not match the statement.
    Parameters(Error),
    /// SQLite rejected a value.
    Sqlite(rusqlite::Error),
}

impl From<rusqlite::Error> for BindError {
    fn from(error: rusqlite::Error) -> Self {
        BindError::Sqlite(error)
    }
}

impl From<String> for BindError {
    fn from(message: String) -> Self {
        BindError::Parameters(Error::new(ErrorKind::Sql, "SQL_PARAMETERS", message))
    }
}

/// Binds `params`, which must be exactly those of the statement.
pub(crate) fn bind(prepared: &mut CachedStatement<'_>, params: &Params) -> Result<(), BindError> {
    let expected = prepared.parameter_count();
    match params {
        Params::Positional(values) => bind_positional(prepared, values, expected)?,
        Params::Named(values) => bind_named(prepared, values, expected)?,
    }
    Ok(())
}

fn bind_positional(
    prepared: &mut CachedStatement<'_>,
    values: &[Value],
    expected: usize,
) -> Result<(), BindError> {
    let wrong_number = |expected: usize| {
        format!("the statement takes {expected} parameters, but {} were given", values.len())
    };
    // SQLite looks up a name by linear search.
    const MAX_LINEAR_SEARCH: usize = 16;
    let is_plain = (1..=expected).all(|i| match prepared.parameter_name(i) {
        None => true,
        Some(name) => expected <= MAX_LINEAR_SEARCH && name.starts_with('?'),
    });
    let names = if is_plain { Vec::new() } else { names(prepared, expected)? };
    let Some(name) = names.iter().find_map(|name| bare(*name)) else {
        if values.len() != expected {
            return Err(wrong_number(expected).into());
        }
        for (i, value) in values.iter().enumerate() {
            prepared.raw_bind_parameter(i + 1, Bound(value))?;
        }
        return Ok(());
    };
    // SQLite treats `$1` as a name, but users of other databases mean a position.
    let positions = names.iter().map(|name| position(*name)).collect::<Option<Vec<usize>>>();
    let Some(positions) = positions else {
        let error = format!("the statement has named parameters (:{name}): pass them by name");
        return Err(error.into());
    };
    let last = positions.iter().copied().max().unwrap_or(0);
    if values.len() != last {
        return Err(wrong_number(last).into());
    }
    for (i, position) in positions.into_iter().enumerate() {
        let value = values.get(position - 1).ok_or_else(|| wrong_number(last))?;
        prepared.raw_bind_parameter(i + 1, Bound(value))?;
    }
    Ok(())
}

fn bind_named(
    prepared: &mut CachedStatement<'_>,
    values: &[(String, Value)],
    expected: usize,
) -> Result<(), BindError> {
    // The first position and the count of each name.
    let mut given = HashMap::with_capacity_and_hasher(values.len(), RandomState::default());
    for (at, (name, _)) in values.iter().enumerate() {
        given.entry(name.as_str()).or_insert((at, 0)).1 += 1;
    }
    let mut used = vec![false; values.len()];
    let mut positions = Vec::with_capacity(expected);
    for (i, full) in names(prepared, expected)?.into_iter().enumerate() {
        let Some(name) = bare(full) else {
            return Err(format!(
                "parameter {} of the statement has no name (?), but parameters were given by \
                 name: pass a list, or write :name",
                i + 1
            )
            .into());
        };
        let found = [Some(name), full].into_iter().flatten().filter_map(|name| given.get(name));
        let (position, times) =
            found.fold((0, 0), |(_, before), (at, times)| (*at, before + times));
        match times {
            0 => return Err(format!("the statement's parameter {name} was not given").into()),
            1 => {}
            _ => return Err(format!("parameter {name} was given twice").into()),
        }
        used[position] = true;
        positions.push(position);
    }
    if let Some(unknown) = used.iter().position(|used| !used) {
        let name = &values[unknown].0;
        return Err(
            format!("parameter {name} was given, but the statement has none of that name").into()
        );
    }
    for (i, position) in positions.into_iter().enumerate() {
        prepared.raw_bind_parameter(i + 1, Bound(&values[position].1))?;
    }
    Ok(())
}

/// The parameter names with their prefixes; `None` for `?`. Charges for SQLite's linear search per
/// name.
fn names<'a>(
    prepared: &'a CachedStatement<'_>,
    expected: usize,
) -> Result<Vec<Option<&'a str>>, BindError> {
    let names: Vec<_> = (1..=expected).map(|i| prepared.parameter_name(i)).collect();
    let named = names.iter().flatten().count() as u64;
    if !budget::charge(named * expected as u64 / NAMES_PER_STEP) {
        return Err(BindError::Parameters(too_long()));
    }
    Ok(names)
}

/// A name without its prefix; none for `?` and `?NNN`.
fn bare(name: Option<&str>) -> Option<&str> {
    name?.strip_prefix([':', '@', '$'])
}

/// The one-based position in a name such as `$2`.
fn position(name: Option<&str>) -> Option<usize> {
    let name = bare(name)?;
    let digits = name.bytes().all(|b| b.is_ascii_digit()) && !name.starts_with('0');
    name.parse().ok().filter(|_| digits)
}

/// Binds a [`Value`] without copying it first.
struct Bound<'a>(&'a Value);

impl ToSql for Bound<'_> {
    fn to_sql(&self, to: Assign) -> rusqlite::Result<()> {
        let value = match self.0 {
            Value::Null => ValueRef::Null,
            Value::Integer(v) => ValueRef::Integer(*v),
            Value::Real(v) => ValueRef::Real(*v),
            Value::Text(v) => ValueRef::Text(v.as_bytes()),
            Value::Blob(v) => ValueRef::Blob(v),
        };
        value.to_sql(to)
    }
}

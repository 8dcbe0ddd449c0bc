//! Binds parameters by position or by name.

use std::collections::BTreeMap;

use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::statement::Params;
use quorumlite_base::value::Value;

use crate::prepared::{Binding, Prepared};

/// Binds copies of `params`, which must be exactly those of the statement.
pub(crate) fn bind(prepared: &mut Prepared, params: &Params) -> Result<()> {
    // SAFETY: SQLite keeps no pointer.
    unsafe { bind_as(prepared, params, Binding::Copy) }
}

/// # Safety
/// As [`Prepared::bind`], for each of `params`.
pub(crate) unsafe fn bind_as(
    prepared: &mut Prepared,
    params: &Params,
    binding: Binding,
) -> Result<()> {
    let bind_one = |prepared: &mut Prepared, (index, value): (usize, &Value)| {
        // SAFETY: see above.
        unsafe { prepared.bind(index, value, binding) }
    };
    let names = &prepared.parameters;
    let values = match params {
        Params::Positional(values)
            if values.len() == names.len() && names.iter().all(|name| bare(name).is_none()) =>
        {
            return values.iter().enumerate().try_for_each(|value| bind_one(prepared, value));
        }
        Params::Positional(values) => by_number(names, values),
        Params::Named(values) => by_name(names, values),
    };
    let values = values.map_err(|message| Error::new(ErrorCode::SqlParameters, message))?;
    values.into_iter().enumerate().try_for_each(|value| bind_one(prepared, value))
}

/// SQLite treats `$1` as a name, but users of other databases mean a position.
fn by_number<'a>(names: &[Option<String>], values: &'a [Value]) -> Result<Vec<&'a Value>, String> {
    let wrong_count =
        |count| format!("the statement takes {count} parameters, but {} were given", values.len());
    let name = names.iter().find_map(bare).ok_or_else(|| wrong_count(names.len()))?;
    let positions = names.iter().map(position).collect::<Option<Vec<_>>>();
    let positions = positions.ok_or_else(|| {
        format!("the statement has named parameters (:{name}): pass them by name")
    })?;
    let last = positions.iter().copied().max().unwrap_or(0);
    if last != values.len() {
        return Err(wrong_count(last));
    }
    Ok(positions.into_iter().map(|position| &values[position - 1]).collect())
}

fn by_name<'a>(
    names: &[Option<String>],
    values: &'a [(String, Value)],
) -> Result<Vec<&'a Value>, String> {
    // The first position and the count of each name.
    let mut given = BTreeMap::new();
    for (at, (name, _)) in values.iter().enumerate() {
        given.entry(name.as_str()).or_insert((at, 0)).1 += 1;
    }
    let mut used = vec![false; values.len()];
    let mut bound = Vec::with_capacity(names.len());
    for (number, full) in (1..).zip(names) {
        let name = bare(full).ok_or_else(|| {
            format!(
                "parameter {number} of the statement has no name (?), but parameters were \
                     given by name: pass a list, or write :name"
            )
        })?;
        let found = [Some(name), full.as_deref()]
            .into_iter()
            .flatten()
            .filter_map(|spelling| given.get(spelling));
        match found.fold((0, 0), |(_, before), (at, times)| (*at, before + times)) {
            (_, 0) => return Err(format!("the statement's parameter {name} was not given")),
            (at, 1) => {
                used[at] = true;
                bound.push(&values[at].1);
            }
            _ => return Err(format!("parameter {name} was given twice")),
        }
    }
    match used.iter().position(|is_used| !is_used) {
        Some(at) => Err(format!(
            "parameter {} was given, but the statement has none of that name",
            values[at].0
        )),
        None => Ok(bound),
    }
}

/// A name without its prefix; none for `?` and `?NNN`.
fn bare(name: &Option<String>) -> Option<&str> {
    name.as_ref()?.strip_prefix([':', '@', '$'])
}

/// The one-based position in a name such as `$2`.
fn position(name: &Option<String>) -> Option<usize> {
    let name = bare(name)?;
    let digits = name.bytes().all(|b| b.is_ascii_digit()) && !name.starts_with('0');
    name.parse().ok().filter(|_| digits)
}

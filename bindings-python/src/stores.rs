//! The options `backups` and `restore`, out of the classes of `_stores.py`.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use pyo3::exceptions::{PyTypeError, PyValueError};
use pyo3::prelude::*;
use pyo3::types::{PyBool, PyDict};
use quorumlite::{Backups, Restore};

use crate::convert::{boolean, count, optional_text, required_text, seconds};

type Any<'a, 'py> = &'a Bound<'py, PyAny>;

/// Whether `v`, the option `name`, is given.
///
/// # Errors
/// It is of another class than `class`.
fn is_given(name: &str, v: Any<'_, '_>, class: &str) -> PyResult<bool> {
    if v.is_none() {
        return Ok(false);
    }
    if v.is_instance(&v.py().import("quorumlite._stores")?.getattr(class)?)? {
        return Ok(true);
    }
    let found = v.get_type().name()?;
    Err(PyTypeError::new_err(format!("{name} must be quorumlite.{class}(url), not {found}")))
}

fn field<T>(
    v: Any<'_, '_>,
    name: &str,
    convert: fn(&str, Any<'_, '_>) -> PyResult<T>,
) -> PyResult<T> {
    convert(name, &v.getattr(name)?)
}

fn texts(name: &str, v: Any<'_, '_>) -> PyResult<BTreeMap<String, String>> {
    let pair = |(key, value)| {
        let key = required_text(&format!("each name in {name}"), &key)?;
        let value = required_text(&format!("{name}[{key:?}]"), &value)?;
        Ok((key, value))
    };
    v.cast::<PyDict>()?.copy()?.iter().map(pair).collect()
}

fn index(name: &str, v: Any<'_, '_>) -> PyResult<Option<u64>> {
    let index = v.extract().ok().filter(|_| !v.is_instance_of::<PyBool>());
    index.ok_or_else(|| PyTypeError::new_err(format!("{name} must be a log index (int, from 0)")))
}

fn time(name: &str, v: Any<'_, '_>) -> PyResult<Option<SystemTime>> {
    if v.is_none() {
        return Ok(None);
    }
    if !v.is_instance(&v.py().import("datetime")?.getattr("datetime")?)? {
        return Err(PyTypeError::new_err(format!("{name} must be a datetime")));
    }
    if v.call_method0("utcoffset")?.is_none() {
        let advice = "astimezone() gives it that of this machine";
        return Err(PyValueError::new_err(format!("{name} needs a time zone: {advice}")));
    }
    let seconds: f64 = v.call_method0("timestamp")?.extract()?;
    // A float has these to a quarter. `as` saturates.
    Ok(Some(UNIX_EPOCH + Duration::from_micros((seconds * 1e6).round() as u64)))
}

pub(crate) fn backups(v: Any<'_, '_>) -> PyResult<Option<Backups>> {
    if !is_given("backups", v, "Backups")? {
        return Ok(None);
    }
    let usual = Backups::new(field(v, "url", required_text)?);
    Ok(Some(Backups {
        options: field(v, "options", texts)?,
        key: field(v, "key", optional_text)?,
        interval: field(v, "interval", seconds)?.unwrap_or(usual.interval),
        continuous: field(v, "continuous", seconds)?.unwrap_or(usual.continuous),
        keep: field(v, "keep", count)?.unwrap_or(usual.keep),
        only_if_changed: field(v, "only_if_changed", boolean)?,
        timestamped: field(v, "timestamped", boolean)?,
        compress: field(v, "compress", boolean)?,
        url: usual.url,
    }))
}

pub(crate) fn restore(v: Any<'_, '_>) -> PyResult<Option<Restore>> {
    if !is_given("restore", v, "Restore")? {
        return Ok(None);
    }
    Ok(Some(Restore {
        url: field(v, "url", required_text)?,
        options: field(v, "options", texts)?,
        key: field(v, "key", optional_text)?,
        to_index: field(v, "to_index", index)?,
        to_time: field(v, "to_time", time)?,
        cluster: field(v, "cluster", optional_text)?,
        or_empty: field(v, "or_empty", boolean)?,
    }))
}

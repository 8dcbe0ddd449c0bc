//! Reads the options of `open` from dictionaries, for `generated.rs`.

use std::collections::BTreeMap;
use std::str::FromStr;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use pyo3::exceptions::{PyTypeError, PyValueError};
use pyo3::prelude::*;
use pyo3::types::{PyBool, PyDict};

use crate::convert::{Any, required_text};
use crate::errors::to_py;

type Convert<T> = fn(&str, Any<'_, '_>) -> PyResult<T>;

/// Converts the option `name`. The Python package passes every option, defaults included.
pub(crate) fn get<T>(from: Any<'_, '_>, name: &str, convert: Convert<T>) -> PyResult<T> {
    convert(name, &from.get_item(name)?)
}

/// Converts the option `name` unless it is `None`.
pub(crate) fn optional<T>(
    from: Any<'_, '_>,
    name: &str,
    convert: Convert<T>,
) -> PyResult<Option<T>> {
    let v = from.get_item(name)?;
    if v.is_none() { Ok(None) } else { convert(name, &v).map(Some) }
}

/// The attributes of the option `name`, which must be `None` or an instance of `class`.
pub(crate) fn attributes<'py>(
    from: Any<'_, 'py>,
    name: &str,
    class: &str,
) -> PyResult<Option<Bound<'py, PyAny>>> {
    let v = from.get_item(name)?;
    if v.is_none() {
        return Ok(None);
    }
    if v.is_instance(&v.py().import("quorumlite._generated")?.getattr(class)?)? {
        return v.getattr("__dict__").map(Some);
    }
    let found = v.get_type().name()?;
    Err(PyTypeError::new_err(format!("{name} must be quorumlite.{class}(url), not {found}")))
}

pub(crate) fn unknown(name: &str) -> PyErr {
    PyTypeError::new_err(format!("this call got an unexpected keyword argument '{name}'"))
}

pub(crate) fn parsed<T: FromStr<Err = quorumlite::Error>>(
    name: &str,
    v: Any<'_, '_>,
) -> PyResult<T> {
    required_text(name, v)?.parse().map_err(|e| to_py(v.py(), e))
}

pub(crate) fn map(name: &str, v: Any<'_, '_>) -> PyResult<BTreeMap<String, String>> {
    let pair = |(key, value)| {
        let key = required_text(&format!("each name in {name}"), &key)?;
        let value = required_text(&format!("{name}[{key:?}]"), &value)?;
        Ok((key, value))
    };
    if !v.hasattr("keys")? {
        let found = v.get_type().name()?;
        return Err(PyTypeError::new_err(format!("{name} must be a mapping, not {found}")));
    }
    let copy = PyDict::new(v.py());
    copy.call_method1("update", (v,))?;
    copy.iter().map(pair).collect()
}

pub(crate) fn index(name: &str, v: Any<'_, '_>) -> PyResult<u64> {
    let index = v.extract().ok().filter(|_| !v.is_instance_of::<PyBool>());
    index.ok_or_else(|| PyTypeError::new_err(format!("{name} must be a log index (int, from 0)")))
}

pub(crate) fn time(name: &str, v: Any<'_, '_>) -> PyResult<SystemTime> {
    if !v.is_instance(&v.py().import("datetime")?.getattr("datetime")?)? {
        return Err(PyTypeError::new_err(format!("{name} must be a datetime")));
    }
    if v.call_method0("utcoffset")?.is_none() {
        let advice = "call astimezone() to use the local one";
        return Err(PyValueError::new_err(format!("{name} needs a time zone: {advice}")));
    }
    let seconds: f64 = v.call_method0("timestamp")?.extract()?;
    // A float is precise to a quarter of a microsecond here. `as` saturates.
    Ok(UNIX_EPOCH + Duration::from_micros((seconds * 1e6).round() as u64))
}

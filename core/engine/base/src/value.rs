//! [`Value`]: the five types that SQLite stores, and conversions from Rust's own.

use std::time::SystemTime;

use crate::datetime;

/// A value as SQLite stores it (<https://www.sqlite.org/datatype3.html>). Times, UUIDs and float
/// vectors convert to the same stored form in every language (`docs/guides/queries.md`).
#[derive(Debug, Clone, PartialEq, Default)]
pub enum Value {
    /// NULL.
    #[default]
    Null,
    /// A 64-bit signed integer.
    Integer(i64),
    /// A 64-bit float. SQLite stores NaN as NULL.
    Real(f64),
    /// UTF-8 text.
    Text(String),
    /// Bytes.
    Blob(Vec<u8>),
}

impl Value {
    /// The name that SQLite's `typeof()` gives to the type.
    pub fn type_name(&self) -> &'static str {
        match self {
            Value::Null => "null",
            Value::Integer(_) => "integer",
            Value::Real(_) => "real",
            Value::Text(_) => "text",
            Value::Blob(_) => "blob",
        }
    }

    /// The integer, if it is one.
    pub fn as_i64(&self) -> Option<i64> {
        match self {
            Value::Integer(v) => Some(*v),
            _ => None,
        }
    }

    /// The float, if it is one.
    pub fn as_f64(&self) -> Option<f64> {
        match self {
            Value::Real(v) => Some(*v),
            _ => None,
        }
    }

    /// The text, if it is text.
    pub fn as_str(&self) -> Option<&str> {
        match self {
            Value::Text(v) => Some(v),
            _ => None,
        }
    }

    /// The bytes, if it is a BLOB.
    pub fn as_blob(&self) -> Option<&[u8]> {
        match self {
            Value::Blob(v) => Some(v),
            _ => None,
        }
    }

    /// Whether it is NULL.
    pub fn is_null(&self) -> bool {
        matches!(self, Value::Null)
    }

    /// The size in bytes that counts towards limits: an upper bound on the encoded size.
    #[doc(hidden)]
    pub fn size(&self) -> usize {
        match self {
            Value::Null => 2,
            Value::Integer(_) | Value::Real(_) => 13,
            Value::Text(v) => v.len() + 12,
            Value::Blob(v) => v.len() + 12,
        }
    }
}

macro_rules! from_integer {
    ($($t:ty),*) => {$(
        impl From<$t> for Value {
            fn from(v: $t) -> Self {
                Value::Integer(i64::from(v))
            }
        }
    )*};
}
from_integer!(i8, i16, i32, i64, u8, u16, u32, bool);

macro_rules! from_into {
    ($($t:ty => $variant:ident),*) => {$(
        impl From<$t> for Value {
            fn from(v: $t) -> Self {
                Value::$variant(v.into())
            }
        }
    )*};
}
from_into!(f32 => Real, f64 => Real, &str => Text, String => Text, &String => Text,
           &[u8] => Blob, Vec<u8> => Blob);

impl<const N: usize> From<&[u8; N]> for Value {
    fn from(v: &[u8; N]) -> Self {
        Value::Blob(v.to_vec())
    }
}

/// TEXT in UTC, such as `2027-01-04 12:30:00.250`, which sorts by time and compares with
/// `CURRENT_TIMESTAMP`. A time outside the years 0 to 9999 becomes the nearest one within them.
impl From<SystemTime> for Value {
    fn from(time: SystemTime) -> Self {
        Value::Text(datetime::format(time))
    }
}

/// A BLOB of little-endian floats, which is the format of sqlite-vec.
impl From<&[f32]> for Value {
    fn from(vector: &[f32]) -> Self {
        Value::Blob(vector.iter().flat_map(|float| float.to_le_bytes()).collect())
    }
}

/// A BLOB of little-endian floats, which is the format of sqlite-vec.
impl From<Vec<f32>> for Value {
    fn from(vector: Vec<f32>) -> Self {
        vector.as_slice().into()
    }
}

/// Lower-case TEXT with hyphens, as the SQL function `uuid()` returns it.
#[cfg(feature = "uuid")]
impl From<uuid::Uuid> for Value {
    fn from(id: uuid::Uuid) -> Self {
        Value::Text(id.to_string())
    }
}

impl<T: Into<Value>> From<Option<T>> for Value {
    fn from(v: Option<T>) -> Self {
        v.map_or(Value::Null, Into::into)
    }
}

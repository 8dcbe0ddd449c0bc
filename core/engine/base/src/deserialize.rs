//! Converts rows to the application's types with serde (<https://serde.rs/impl-deserializer.html>).

use std::time::UNIX_EPOCH;

use serde::de::value::{BorrowedStrDeserializer, Error as Invalid, SeqDeserializer};
use serde::de::{self, Deserialize, DeserializeSeed, Deserializer, Error as _, Visitor};
use serde::forward_to_deserialize_any;

use crate::datetime;
use crate::error::{Error, ErrorCode, ErrorKind, Result};
use crate::statement::{Row, Rows};
use crate::value::Value;

impl Rows {
    /// Converts every row, as [`Row::deserialize`] does.
    ///
    /// # Errors
    /// That of the first row that does not fit.
    pub fn deserialize<'a, T: Deserialize<'a>>(&'a self) -> Result<Vec<T>> {
        self.iter().map(Row::deserialize).collect()
    }

    #[doc(hidden)]
    pub fn first_row<'a, T: Deserialize<'a>>(&'a self) -> Result<Option<T>> {
        self.get(0).map(Row::deserialize).transpose()
    }

    /// `None` if there is no row, or its first column is NULL.
    #[doc(hidden)]
    pub fn first_value<'a, T: Deserialize<'a>>(&'a self) -> Result<Option<T>> {
        let Some(row) = self.get(0) else { return Ok(None) };
        Columns { row, next: 0 }.read(Option::<T>::deserialize).map_err(mismatch::<T>)
    }
}

impl<'a> Row<'a> {
    /// Converts the row with serde. A struct or a map takes the columns by name, and a tuple by
    /// position. Any other type takes the only column.
    ///
    /// NULL needs an `Option`. A `bool` comes from an integer, a `Vec<u8>` or `Vec<f32>` from a
    /// BLOB, a `SystemTime` from ISO 8601 text, and an enum from the name of a variant. A `&str`
    /// borrows from the row.
    ///
    /// # Errors
    /// `Sql` (`SQLITE_MISMATCH`) if a column is missing, or its value does not fit. The message
    /// names it.
    pub fn deserialize<T: Deserialize<'a>>(self) -> Result<T> {
        T::deserialize(Columns { row: self, next: 0 }).map_err(mismatch::<T>)
    }
}

fn mismatch<T>(reason: Invalid) -> Error {
    let message = format!("cannot convert the row to {}: {reason}", std::any::type_name::<T>());
    Error::of_kind(ErrorKind::Sql, ErrorCode::SQLITE_MISMATCH, message)
}

/// The columns of a row that have not been read yet.
struct Columns<'a> {
    row: Row<'a>,
    next: usize,
}

impl<'a> Columns<'a> {
    fn read<T>(
        &mut self,
        convert: impl FnOnce(Cell<'a>) -> Result<T, Invalid>,
    ) -> Result<T, Invalid> {
        let column = self.row.columns.iter().zip(self.row.values).nth(self.next);
        let (name, value) = column.ok_or_else(|| Invalid::custom("a column is missing"))?;
        self.next += 1;
        convert(Cell(value))
            .map_err(|reason| Invalid::custom(format_args!("column {name}: {reason}")))
    }

    fn expect(self, wanted: usize) -> Result<Self, Invalid> {
        match self.row.values.len() {
            found if found == wanted => Ok(self),
            found => {
                Err(Invalid::custom(format_args!("it has {found} columns instead of {wanted}")))
            }
        }
    }
}

/// Methods that convert the only column.
macro_rules! from_only_column {
    ($($method:ident($($argument:ident: $type:ty),*))*) => {$(
        fn $method<V: Visitor<'a>>(
            self,
            $($argument: $type,)*
            visitor: V,
        ) -> Result<V::Value, Invalid> {
            self.expect(1)?.read(|cell| cell.$method($($argument,)* visitor))
        }
    )*};
}

impl<'a> Deserializer<'a> for Columns<'a> {
    type Error = Invalid;

    fn deserialize_any<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value, Invalid> {
        visitor.visit_map(self)
    }

    /// A `Vec<u8>` looks like any other list, so a single BLOB is taken for one.
    fn deserialize_seq<V: Visitor<'a>>(mut self, visitor: V) -> Result<V::Value, Invalid> {
        match self.row.values {
            [Value::Blob(_)] => self.read(|cell| cell.deserialize_seq(visitor)),
            _ => visitor.visit_seq(self),
        }
    }

    fn deserialize_tuple<V: Visitor<'a>>(
        self,
        len: usize,
        visitor: V,
    ) -> Result<V::Value, Invalid> {
        visitor.visit_seq(self.expect(len)?)
    }

    fn deserialize_tuple_struct<V: Visitor<'a>>(
        self,
        _: &str,
        len: usize,
        visitor: V,
    ) -> Result<V::Value, Invalid> {
        self.deserialize_tuple(len, visitor)
    }

    fn deserialize_newtype_struct<V: Visitor<'a>>(
        self,
        _: &str,
        visitor: V,
    ) -> Result<V::Value, Invalid> {
        visitor.visit_newtype_struct(self)
    }

    from_only_column! {
        deserialize_bool() deserialize_char() deserialize_f32() deserialize_f64()
        deserialize_i8() deserialize_i16() deserialize_i32() deserialize_i64() deserialize_i128()
        deserialize_u8() deserialize_u16() deserialize_u32() deserialize_u64() deserialize_u128()
        deserialize_str() deserialize_string() deserialize_bytes() deserialize_byte_buf()
        deserialize_option()
        deserialize_enum(name: &'static str, variants: &'static [&'static str])
    }

    forward_to_deserialize_any! {
        <V: Visitor<'a>> unit unit_struct map struct identifier ignored_any
    }
}

impl<'a> de::MapAccess<'a> for Columns<'a> {
    type Error = Invalid;

    fn next_key_seed<K: DeserializeSeed<'a>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, Invalid> {
        let name = self.row.columns.get(self.next);
        name.map(|name| seed.deserialize(BorrowedStrDeserializer::new(name))).transpose()
    }

    fn next_value_seed<V: DeserializeSeed<'a>>(&mut self, seed: V) -> Result<V::Value, Invalid> {
        self.read(|cell| seed.deserialize(cell))
    }
}

impl<'a> de::SeqAccess<'a> for Columns<'a> {
    type Error = Invalid;

    fn next_element_seed<T: DeserializeSeed<'a>>(
        &mut self,
        seed: T,
    ) -> Result<Option<T::Value>, Invalid> {
        if self.next >= self.row.values.len() {
            return Ok(None);
        }
        self.read(|cell| seed.deserialize(cell)).map(Some)
    }
}

struct Cell<'a>(&'a Value);

impl<'a> Deserializer<'a> for Cell<'a> {
    type Error = Invalid;

    fn deserialize_any<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value, Invalid> {
        match self.0 {
            Value::Null => visitor.visit_none(),
            Value::Integer(value) => visitor.visit_i64(*value),
            Value::Real(value) => visitor.visit_f64(*value),
            Value::Text(value) => visitor.visit_borrowed_str(value),
            Value::Blob(value) => visitor.visit_borrowed_bytes(value),
        }
        .map_err(|reason| {
            if self.0.is_null() { Invalid::custom("it is NULL: use an Option") } else { reason }
        })
    }

    fn deserialize_option<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value, Invalid> {
        if self.0.is_null() { visitor.visit_none() } else { visitor.visit_some(self) }
    }

    fn deserialize_bool<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value, Invalid> {
        match self.0 {
            Value::Integer(value) => visitor.visit_bool(*value != 0),
            _ => self.deserialize_any(visitor),
        }
    }

    fn deserialize_seq<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value, Invalid> {
        match self.0 {
            Value::Blob(bytes) => {
                let mut elements = Elements(bytes);
                let list = visitor.visit_seq(&mut elements)?;
                if elements.0.is_empty() {
                    Ok(list)
                } else {
                    Err(Invalid::custom("it is too long"))
                }
            }
            _ => self.deserialize_any(visitor),
        }
    }

    /// serde reads a `SystemTime` as a struct of seconds and nanoseconds since 1970.
    fn deserialize_struct<V: Visitor<'a>>(
        self,
        name: &str,
        _: &[&str],
        visitor: V,
    ) -> Result<V::Value, Invalid> {
        let ("SystemTime", Value::Text(text)) = (name, self.0) else {
            return self.deserialize_any(visitor);
        };
        let since_epoch =
            datetime::parse(text).and_then(|time| time.duration_since(UNIX_EPOCH).ok());
        let since_epoch =
            since_epoch.ok_or_else(|| Invalid::custom("it is not a time since 1970"))?;
        let parts = [since_epoch.as_secs(), since_epoch.subsec_nanos().into()];
        SeqDeserializer::new(parts.into_iter()).deserialize_any(visitor)
    }

    fn deserialize_tuple<V: Visitor<'a>>(self, _: usize, visitor: V) -> Result<V::Value, Invalid> {
        self.deserialize_seq(visitor)
    }

    fn deserialize_newtype_struct<V: Visitor<'a>>(
        self,
        _: &str,
        visitor: V,
    ) -> Result<V::Value, Invalid> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_enum<V: Visitor<'a>>(
        self,
        _: &str,
        _: &[&str],
        visitor: V,
    ) -> Result<V::Value, Invalid> {
        match self.0 {
            Value::Text(variant) => visitor.visit_enum(BorrowedStrDeserializer::new(variant)),
            _ => self.deserialize_any(visitor),
        }
    }

    forward_to_deserialize_any! {
        <V: Visitor<'a>> i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes
        byte_buf unit unit_struct tuple_struct map identifier ignored_any
    }
}

/// The rest of a BLOB, which is read as bytes or as little-endian 32-bit floats.
struct Elements<'a>(&'a [u8]);

impl Elements<'_> {
    fn take<const N: usize>(&mut self) -> Result<[u8; N], Invalid> {
        let incomplete = || Invalid::custom("it is not a vector of 32-bit floats");
        let (element, rest) = self.0.split_first_chunk().ok_or_else(incomplete)?;
        self.0 = rest;
        Ok(*element)
    }
}

impl<'a> de::SeqAccess<'a> for Elements<'a> {
    type Error = Invalid;

    fn next_element_seed<T: DeserializeSeed<'a>>(
        &mut self,
        seed: T,
    ) -> Result<Option<T::Value>, Invalid> {
        if self.0.is_empty() { Ok(None) } else { seed.deserialize(self).map(Some) }
    }
}

impl<'a> Deserializer<'a> for &mut Elements<'a> {
    type Error = Invalid;

    fn deserialize_any<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value, Invalid> {
        visitor.visit_u8(u8::from_le_bytes(self.take()?))
    }

    fn deserialize_f32<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value, Invalid> {
        visitor.visit_f32(f32::from_le_bytes(self.take()?))
    }

    fn deserialize_f64<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value, Invalid> {
        self.deserialize_f32(visitor)
    }

    forward_to_deserialize_any! {
        <V: Visitor<'a>> bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 char str string bytes byte_buf
        option unit unit_struct newtype_struct seq tuple tuple_struct map struct enum identifier
        ignored_any
    }
}

/// Takes a column of any type.
impl<'a> Deserialize<'a> for Value {
    fn deserialize<D: Deserializer<'a>>(deserializer: D) -> Result<Value, D::Error> {
        deserializer.deserialize_any(AnyValue)
    }
}

struct AnyValue;

impl Visitor<'_> for AnyValue {
    type Value = Value;

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("one SQLite value")
    }

    fn visit_none<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_i64<E>(self, value: i64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_f64<E>(self, value: f64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_str<E>(self, value: &str) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_bytes<E>(self, value: &[u8]) -> Result<Value, E> {
        Ok(value.into())
    }
}

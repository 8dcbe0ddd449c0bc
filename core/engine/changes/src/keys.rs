//! Unique and foreign keys, as hashes of rows.
//!
//! Rows whose keys SQLite finds equal have the same hash. The reverse need not hold: a needless
//! match only adds a dependency between two changes. No expression is evaluated.

use std::borrow::Cow;
use std::hash::{DefaultHasher, Hash, Hasher};

use quorumlite_base::value::Value;

use crate::layout::{Affinity, Layout, Term};
use crate::row::{Collation, Pair, Row};
use crate::sql::{after, has, is, name, split, tokens, unquote};

#[derive(Clone, Copy)]
struct Part {
    column: usize,
    /// What is applied to the value before it is compared.
    affinity: Affinity,
    collation: Collation,
}

/// A test of one column in the WHERE clause of a partial index.
enum Condition {
    Null,
    NotNull,
    True,
    Equal(Value),
}

#[derive(Default)]
pub(crate) struct Key {
    /// The same for both sides of a foreign key, and otherwise distinct.
    pub id: u64,
    parts: Vec<Part>,
    /// The columns whose update may change the key.
    inputs: Vec<usize>,
    conditions: Vec<(usize, Condition)>,
}

impl Key {
    fn new(id: impl Hash, parts: Vec<Part>) -> Key {
        let mut hasher = DefaultHasher::new();
        id.hash(&mut hasher);
        let inputs = parts.iter().map(|part| part.column).collect();
        Key { id: hasher.finish(), parts, inputs, conditions: Vec::new() }
    }

    /// A PRIMARY KEY or UNIQUE constraint.
    pub(crate) fn of_constraint(id: impl Hash, layout: &Layout, terms: &[Term]) -> Key {
        let part = |term: &Term| {
            Some(Part { column: term.column?, affinity: Affinity::Blob, collation: term.collation })
        };
        let mut key = Key::new(id, terms.iter().filter_map(part).collect());
        if key.parts.len() < terms.len() {
            key.inputs = (0..layout.columns.len()).collect();
        }
        key
    }

    /// The key of `CREATE UNIQUE INDEX`. Terms and conditions that are not recognized are left out.
    pub(crate) fn of_index(id: impl Hash, layout: &Layout, sql: &str) -> Key {
        let body = after(sql, "(");
        let (terms, rest) = split(body, ",");
        let mut key = Key::new(id, terms.iter().filter_map(|term| part(layout, term)).collect());
        let named = tokens(body).filter_map(|token| layout.places.get(&name(token)).copied());
        key.inputs = named.collect::<Option<_>>().unwrap_or((0..layout.columns.len()).collect());
        key.inputs.sort_unstable();
        key.inputs.dedup();
        let mut filter = after(rest, "WHERE");
        if tokens(filter).next() == Some("(")
            && let (inner, rest) = split(after(filter, "("), ",")
            && tokens(rest).next().is_none()
        {
            filter = inner[0];
        }
        if !has(filter, "OR BETWEEN CASE") {
            let terms = split(filter, "AND").0;
            key.conditions = terms.iter().filter_map(|term| condition(layout, term)).collect();
        }
        key
    }

    /// One side of a foreign key: `columns`, compared as the columns `to` of `parent`.
    pub(crate) fn of_reference(
        table: usize,
        parent: &Layout,
        to: &[usize],
        columns: &[usize],
    ) -> Key {
        let part = |(&to, &column): (&usize, &usize)| {
            let to = &parent.columns[to];
            Part { column, affinity: to.affinity, collation: to.collation }
        };
        Key::new((table, to), to.iter().zip(columns).map(part).collect())
    }

    /// `None` if the key constrains nothing in `row`. With an unknown collation, any two texts
    /// match if `is_cautious`, and otherwise only identical ones.
    pub(crate) fn hash(&self, row: &Row, is_cautious: bool) -> Option<u64> {
        if self.conditions.iter().any(|(column, test)| test.excludes(&row.values[*column])) {
            return None;
        }
        let mut hasher = DefaultHasher::new();
        self.id.hash(&mut hasher);
        for part in &self.parts {
            let value = convert(&row.values[part.column], part.affinity);
            // A BLOB may be text that is not valid.
            let bytes = match &*value {
                Value::Null => return None,
                Value::Integer(integer) => &integer.to_le_bytes()[..],
                Value::Real(real) if real.fract() == 0.0 => &(*real as i64).to_le_bytes(),
                Value::Real(real) => &real.to_le_bytes(),
                Value::Text(text) => text.as_bytes(),
                Value::Blob(bytes) => bytes,
            };
            match part.collation {
                _ if matches!(*value, Value::Integer(_) | Value::Real(_)) => {
                    bytes.hash(&mut hasher)
                }
                Collation::NoCase => bytes.to_ascii_lowercase().hash(&mut hasher),
                Collation::RTrim => bytes.trim_ascii_end().hash(&mut hasher),
                Collation::Unknown if is_cautious => {}
                _ => bytes.hash(&mut hasher),
            }
        }
        Some(hasher.finish())
    }

    /// The hashes that `pair` gives up and takes.
    pub(crate) fn change(&self, pair: &Pair, is_cautious: bool) -> [Option<u64>; 2] {
        if pair.both().is_some_and(|(old, new)| !old.differs(new, self.inputs.iter().copied())) {
            return [None, None];
        }
        [&pair.old, &pair.new].map(|row| self.hash(row.as_ref()?, is_cautious))
    }
}

impl Condition {
    /// Whether the test is certain to fail.
    fn excludes(&self, value: &Value) -> bool {
        match (self, value) {
            (Condition::Null, value) => !value.is_null(),
            (_, Value::Null) | (Condition::True, Value::Integer(0)) => true,
            (Condition::Equal(Value::Integer(a)), Value::Integer(b)) => a != b,
            (Condition::Equal(Value::Text(a)), Value::Text(b)) => a != b,
            _ => false,
        }
    }
}

fn convert(value: &Value, affinity: Affinity) -> Cow<'_, Value> {
    let converted = match (value, affinity) {
        (Value::Integer(integer), Affinity::Text) => Some(integer.to_string().into()),
        (Value::Real(real), Affinity::Text) => Some(format!("{real:?}").into()),
        (Value::Text(text), Affinity::Numeric | Affinity::Real) => {
            let text = text.trim_ascii();
            text.parse().map(Value::Integer).or_else(|_| text.parse().map(Value::Real)).ok()
        }
        _ => None,
    };
    converted.map_or(Cow::Borrowed(value), Cow::Owned)
}

/// The stored column that `token` names in an expression.
fn column(layout: &Layout, token: &str) -> Option<usize> {
    let is_literal = matches!(token.as_bytes(), [b'\'' | b'0'..=b'9', ..]) || is(token, "NULL");
    layout.place(&name(token)).filter(|_| !is_literal)
}

fn part(layout: &Layout, term: &str) -> Option<Part> {
    let words: Vec<_> = tokens(term).filter(|word| !is(word, "ASC DESC")).collect();
    let (token, affinity, collation) = match words[..] {
        [token] => (token, Affinity::Blob, layout.columns[column(layout, token)?].collation),
        [token, keyword, collation] if is(keyword, "COLLATE") => {
            (token, Affinity::Blob, Collation::named(&name(collation)))
        }
        [function, "(", token, ")"] if is(function, "LOWER UPPER") => {
            (token, Affinity::Text, Collation::NoCase)
        }
        _ => return None,
    };
    Some(Part { column: column(layout, token)?, affinity, collation })
}

fn condition(layout: &Layout, term: &str) -> Option<(usize, Condition)> {
    let (token, condition) = match tokens(term).collect::<Vec<_>>()[..] {
        [token] => (token, Condition::True),
        [not, token] if is(not, "NOT") => (token, Condition::Equal(0.into())),
        [token, a, b] if is(a, "IS") && is(b, "NULL") => (token, Condition::Null),
        [token, a, b, c] if is(a, "IS") && is(b, "NOT") && is(c, "NULL") => {
            (token, Condition::NotNull)
        }
        [token, "=", literal] | [token, "=", "=", literal] => {
            let is_binary = layout.columns[column(layout, token)?].collation == Collation::Binary;
            let value = match literal {
                _ if literal.starts_with('\'') && is_binary => unquote(literal).into_owned().into(),
                _ if is(literal, "TRUE FALSE") => is(literal, "TRUE").into(),
                _ => Value::Integer(literal.parse().ok()?),
            };
            (token, Condition::Equal(value))
        }
        _ => return None,
    };
    Some((column(layout, token)?, condition))
}

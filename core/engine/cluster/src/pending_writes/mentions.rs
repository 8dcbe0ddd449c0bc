//! [`Mentions`]: the names and the values that occur in a write, in its SQL or as parameters.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;

use quorumlite_base::statement::{Params, Statement};
use quorumlite_base::value::Value;
use quorumlite_sqlite::{TokenKind, Verb, inserted_table, is_one_of, lex, unquote};
use serde_json::Value as Json;

/// A longer text or blob is not taken for a key.
const MAX_KEY_BYTES: usize = 4096;
/// A number after one of these is an amount.
const BEFORE_AMOUNTS: [&str; 7] = ["+", "-", "*", "/", "%", "LIMIT", "OFFSET"];
const ROWID_NAMES: [&str; 3] = ["rowid", "_rowid_", "oid"];

/// A value, reduced so that those are equal which a column's affinity or collation could make equal.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Key {
    Integer(i64),
    /// A text in lower case, or a blob in hexadecimal, as in its literal.
    Text(String),
}

impl Key {
    pub(super) fn of(value: &Value) -> Option<Key> {
        match value {
            Value::Null => None,
            Value::Integer(integer) => Some(Key::Integer(*integer)),
            Value::Real(real) => Some(Key::of_text(&real.to_string())),
            _ if value.size() > MAX_KEY_BYTES => None,
            Value::Text(text) => Some(Key::of_text(text)),
            Value::Blob(blob) => {
                let mut hex = String::new();
                for byte in blob.iter() {
                    _ = write!(hex, "{byte:02x}");
                }
                Some(Key::of_text(&hex))
            }
        }
    }

    fn of_text(text: &str) -> Key {
        text.trim().parse().map_or_else(|_| Key::Text(text.to_ascii_lowercase()), Key::Integer)
    }
}

/// All names are in lower case, and include keywords.
#[derive(Default)]
pub(super) struct Mentions {
    pub(super) values: BTreeMap<Key, Value>,
    /// Those in the statements that change rows.
    names: BTreeSet<String>,
    /// Those of `names` that follow a SELECT.
    subquery_names: BTreeSet<String>,
    /// The targets of its INSERT statements.
    pub(super) inserted_tables: BTreeSet<String>,
    /// A statement is an UPDATE or a DELETE.
    changes_old_rows: bool,
    /// The texts that look like JSON, until it is known whether a function reads them.
    json: Vec<Value>,
}

impl Mentions {
    pub(super) fn of(statements: &[Statement]) -> Mentions {
        let mut mentions = Mentions::default();
        // A batch often runs one statement for many rows.
        for run in statements.chunk_by(|earlier, later| earlier.sql == later.sql) {
            mentions.add_sql(&run[0].sql);
        }
        for statement in statements {
            match &statement.params {
                Params::Positional(values) => values.iter().for_each(|it| mentions.add_value(it)),
                Params::Named(values) => values.iter().for_each(|(_, it)| mentions.add_value(it)),
            }
        }
        if mentions.names.iter().any(|name| name.starts_with("json")) {
            let texts = std::mem::take(&mut mentions.json);
            for json in texts.iter().filter_map(|text| serde_json::from_str(text.as_str()?).ok()) {
                mentions.add_json(&json);
            }
        }
        mentions.json.clear();
        mentions
    }

    fn add_json(&mut self, json: &Json) {
        match json {
            Json::Null | Json::Bool(_) => {}
            Json::Number(number) => self.add_value(&number.to_string().into()),
            Json::String(text) => self.add_value(&text.as_str().into()),
            Json::Array(items) => items.iter().for_each(|item| self.add_json(item)),
            Json::Object(members) => {
                for (name, member) in members {
                    self.add_value(&name.as_str().into());
                    self.add_json(member);
                }
            }
        }
    }

    fn add_sql(&mut self, sql: &str) {
        let is_change = Verb::of(sql) == Verb::Change;
        match inserted_table(sql) {
            Some(table) => _ = self.inserted_tables.insert(table.to_ascii_lowercase()),
            None => self.changes_old_rows |= is_change,
        }
        let mut is_in_subquery = false;
        let mut previous = "";
        for (kind, token) in lex(sql).filter(|(kind, _)| !kind.is_blank()) {
            match (kind, token.parse()) {
                // The number of a parameter, as in `?1`, is a token of its own.
                (TokenKind::Word, Ok(_)) if previous == "?" => {}
                (TokenKind::Word, Ok(_)) if is_one_of(previous, &BEFORE_AMOUNTS) => {}
                (TokenKind::Word, Ok(integer)) => self.add_value(&Value::Integer(integer)),
                (TokenKind::String, _) => self.add_value(&unquote(token).as_ref().into()),
                (TokenKind::Word | TokenKind::QuotedName, _) if is_change => {
                    let name = unquote(token).to_ascii_lowercase();
                    if is_in_subquery {
                        self.subquery_names.insert(name.clone());
                    }
                    is_in_subquery |= is_one_of(token, &["SELECT"]);
                    self.names.insert(name);
                }
                _ => {}
            }
            previous = token;
        }
    }

    fn add_value(&mut self, value: &Value) {
        if value.as_str().is_some_and(|text| text.trim_start().starts_with(['[', '{'])) {
            self.json.push(value.clone());
        }
        if let Some(key) = Key::of(value) {
            self.values.entry(key).or_insert_with(|| value.clone());
        }
    }

    pub(super) fn integers(&self) -> impl Iterator<Item = i64> {
        self.values.keys().map_while(|key| match key {
            Key::Integer(integer) => Some(*integer),
            Key::Text(_) => None,
        })
    }

    pub(super) fn has_values(&self, values: &[Key]) -> bool {
        values.iter().all(|value| self.values.contains_key(value))
    }

    pub(super) fn has_name(&self, name: &str) -> bool {
        self.names.contains(name)
    }

    /// Whether it names the rowid or one of `columns`.
    pub(super) fn names_key(&self, columns: &[String]) -> bool {
        columns.iter().map(String::as_str).chain(ROWID_NAMES).any(|name| self.has_name(name))
    }

    /// Whether a subquery names `table`, and its rowid or one of `columns`.
    pub(super) fn selects(&self, table: &str, columns: &[String]) -> bool {
        let mut columns = columns.iter().map(String::as_str).chain(ROWID_NAMES);
        self.subquery_names.contains(table) && columns.any(|it| self.subquery_names.contains(it))
    }

    /// Whether it may compute new values of `columns` from the rows that `table` has.
    pub(super) fn continues_sequence(&self, table: &str, columns: &[String]) -> bool {
        let has = |name: &str| self.subquery_names.contains(name);
        has("max") && self.selects(table, columns) || has("count") && has(table)
    }

    /// Whether it does nothing but add rows with given values to `table`.
    pub(super) fn only_appends_to(&self, table: &str) -> bool {
        self.inserted_tables.iter().eq([table])
            && !self.changes_old_rows
            && !["select", "replace", "conflict"].iter().any(|keyword| self.has_name(keyword))
    }
}

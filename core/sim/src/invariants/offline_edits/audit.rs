//! [`Audit`]: every state that a database has had, computed from the log that its triggers write.

use std::collections::{BTreeMap, BTreeSet};

use quorumlite::Value;

/// The columns beside the key, in the order of the log. A table that lacks one logs NULL.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Column {
    Title,
    State,
    Hours,
    /// It is declared as last-wins.
    Stamp,
}

impl Column {
    pub const ALL: [Column; 4] = [Column::Title, Column::State, Column::Hours, Column::Stamp];

    pub fn name(self) -> &'static str {
        ["title", "state", "hours", "stamp"][self as usize]
    }
}

/// The rows of all tables by their keys, which no two tables share.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct State(pub BTreeMap<String, Vec<Value>>);

impl State {
    pub fn has(&self, row: &str) -> bool {
        self.0.contains_key(row)
    }

    /// `None` if there is no such row.
    pub fn get(&self, row: &str, column: Column) -> Option<&Value> {
        self.0.get(row).map(|values| &values[column as usize])
    }
}

/// The states around one edit.
#[derive(Debug, Clone)]
pub struct Effect {
    pub before: State,
    pub after: State,
}

impl Effect {
    /// The rows that exist before or after it.
    pub fn rows(&self) -> BTreeSet<&str> {
        self.before.0.keys().chain(self.after.0.keys()).map(String::as_str).collect()
    }

    /// The value before it, and after it.
    pub fn values(&self, row: &str, column: Column) -> (Option<&Value>, Option<&Value>) {
        (self.before.get(row, column), self.after.get(row, column))
    }

    pub fn changes(&self, row: &str) -> bool {
        self.before.0.get(row) != self.after.0.get(row)
    }

    /// How much it adds to the hours of `row`, which are 0 while that does not exist.
    pub fn added_hours(&self, row: &str) -> i64 {
        let hours = |value: Option<&Value>| value.and_then(Value::as_i64).unwrap_or(0);
        let (before, after) = self.values(row, Column::Hours);
        hours(after) - hours(before)
    }
}

/// The edits that one copy of the database has, in the order in which they ran.
#[derive(Debug, PartialEq)]
pub struct Audit {
    pub numbers: Vec<i64>,
    /// The state before each edit, and the one after the last.
    pub states: Vec<State>,
}

impl Audit {
    /// Each `log` entry is `[edit, id, is_deleted, values…]`. One with `edit` begins that edit, and
    /// any other has a row's new values.
    pub fn of(log: &[Vec<Value>]) -> Audit {
        let mut numbers = Vec::new();
        let mut states = Vec::new();
        let mut state = State::default();
        for entry in log {
            match &entry[..] {
                [Value::Integer(number), ..] => {
                    numbers.push(*number);
                    states.push(state.clone());
                }
                [_, Value::Text(row), Value::Integer(1), ..] => _ = state.0.remove(row),
                [_, Value::Text(row), _, values @ ..] => {
                    state.0.insert(row.clone(), values.to_vec());
                }
                _ => panic!("no trigger logs {entry:?}"),
            }
        }
        states.push(state);
        Audit { numbers, states }
    }

    pub fn now(&self) -> &State {
        &self.states[self.numbers.len()]
    }

    /// The effect of the edit that follows `step` others.
    pub fn effect(&self, step: usize) -> Effect {
        Effect { before: self.states[step].clone(), after: self.states[step + 1].clone() }
    }

    /// The effect of the edit `number`, if that is all that has happened since `earlier`.
    pub fn only_change_since(&self, earlier: &Audit, number: i64) -> Option<Effect> {
        let is_next = self.numbers.split_last() == Some((&number, &earlier.numbers[..]));
        let is_only = is_next && self.states.starts_with(&earlier.states);
        is_only.then(|| self.effect(earlier.numbers.len()))
    }
}

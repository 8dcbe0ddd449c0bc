//! [`Collector`]: the function that receives the rows from the triggers of watches, and what a
//! connection keeps of those.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use quorumlite_base::sync::Mutex;
use quorumlite_base::value::Value;
use rusqlite::functions::Context;
use rusqlite::types::ValueRef;

use super::fingerprint::{digest, row_id};
use super::plan::Plan;
use super::triggers::{BEGUN, DELETED, DISPLACED, INSERTED, NAME, REFERRED, UPDATED};
use super::{MAX_CHANGED_ROWS, RowChange};
use crate::authorizer::Action;

/// The limit on the values of one write's rows in memory, in bytes.
pub(crate) const MAX_VALUE_BYTES: usize = 256 << 20;

/// The part of a connection that runs the statements of devices.
#[derive(Default)]
pub(crate) struct Watching {
    /// By SQL. They hold only while the schema cannot change.
    pub(crate) plans: BTreeMap<String, Rc<Plan>>,
    /// Present once the function exists, which shares it.
    pub(crate) collector: Option<Arc<Mutex<Collector>>>,
    pub(crate) may_have_triggers: bool,
}

/// What the watches of one statement have seen.
#[derive(Default)]
pub(crate) struct Seen {
    /// In their order. [`RowChange::table`] is the position of the watch.
    pub(crate) rows: Vec<RowChange>,
    /// The IDs of the rows to which the new values refer.
    pub(crate) referred: Vec<u128>,
    /// The memory of the values.
    pub(crate) bytes: usize,
}

#[derive(Default)]
pub(crate) struct Collector {
    /// The ID of each watch of the running statement, and for each column whether a digest will do.
    watches: Vec<(i64, Vec<bool>)>,
    /// The values of an event that needs more calls.
    values: Vec<Value>,
    /// By watch, the rows in the way of each insert or update that has begun. A foreign key action
    /// may begin another within it. One that is skipped stays below the later ones.
    displaced: BTreeMap<usize, Vec<Vec<Vec<Value>>>>,
    pub(crate) seen: Seen,
}

impl Action<'_> {
    /// Whether it comes from one of the triggers, and so is no part of what its statement does.
    pub(crate) fn is_in_watch(&self) -> bool {
        let only_reads = !self.changes_rows();
        only_reads && self.accessor.is_some_and(|name| name.starts_with(NAME))
    }

    pub(crate) fn is_call_of_watch(&self) -> bool {
        self.second == Some(NAME) && self.is_in_watch()
    }
}

impl Watching {
    /// Call this when the schema may have changed.
    pub(crate) fn forget_plans(&mut self) {
        self.plans.clear();
    }
}

impl Seen {
    pub(crate) fn is_too_much(&self) -> bool {
        self.rows.len() > MAX_CHANGED_ROWS || self.bytes > MAX_VALUE_BYTES
    }
}

impl Collector {
    /// See the field `watches`.
    pub(crate) fn new(watches: Vec<(i64, Vec<bool>)>) -> Collector {
        Collector { watches, ..Collector::default() }
    }

    /// Returns whether the call comes from a watch of the running statement.
    pub(crate) fn add(&mut self, call: &Context<'_>) -> rusqlite::Result<bool> {
        if call.len() < 2 {
            return Ok(false);
        }
        let id: i64 = call.get(0)?;
        let Some(table) = self.watches.iter().position(|(its, _)| *its == id) else {
            return Ok(false);
        };
        let mut is_digested = self.watches[table].1.iter().cycle().skip(self.values.len());
        for position in 2..call.len() {
            let mut value = value_of(call.get_raw(position));
            if is_digested.next() == Some(&true) {
                value = digest(&value);
            }
            self.seen.bytes += size_of::<Value>() + value.size();
            self.values.push(value);
        }
        self.end_event(table, call.get(1)?);
        if self.seen.is_too_much() {
            return Err(rusqlite::Error::UserFunctionError("too many changes".into()));
        }
        Ok(true)
    }

    /// Does nothing if `event` still lacks values.
    fn end_event(&mut self, table: usize, event: i64) {
        let width = self.watches[table].1.len();
        let count = self.values.len();
        let mut take = |start| Some(self.values.split_off(start));
        let (new, old) = match event {
            INSERTED if count == width => (take(0), None),
            UPDATED if count == 2 * width => (take(width), take(0)),
            DELETED if count == width => (None, take(0)),
            BEGUN => {
                self.displaced.entry(table).or_default().push(Vec::new());
                self.seen.bytes += size_of::<Vec<Value>>();
                return;
            }
            DISPLACED if count == width => {
                let values = take(0);
                if let Some(rows) = self.displaced.get_mut(&table).and_then(|all| all.last_mut()) {
                    rows.extend(values);
                }
                return;
            }
            REFERRED => {
                if let [Value::Text(parent), key @ ..] = &std::mem::take(&mut self.values)[..] {
                    self.seen.referred.push(row_id(parent, key.iter()));
                }
                return;
            }
            _ => return,
        };
        let change = |old, new| RowChange { table, old, new, ..RowChange::default() };
        if new.is_some() {
            let replaced = self.displaced.get_mut(&table).and_then(Vec::pop).unwrap_or_default();
            self.seen.rows.extend(replaced.into_iter().map(|old| change(Some(old), None)));
        }
        self.seen.rows.push(change(old, new));
    }
}

/// Text that is not UTF-8 becomes a BLOB, so that no byte is lost.
pub(crate) fn value_of(value: ValueRef<'_>) -> Value {
    match value {
        ValueRef::Null => Value::Null,
        ValueRef::Integer(integer) => Value::Integer(integer),
        ValueRef::Real(real) => Value::Real(real),
        ValueRef::Text(text) => str::from_utf8(text).map_or_else(|_| text.into(), Value::from),
        ValueRef::Blob(blob) => blob.into(),
    }
}

//! [`Watching`]: installs the temporary triggers of a statement, and collects the rows that they report.
//!
//! Creating them makes SQLite compile all statements again, so they stay for as long as writes from
//! outboxes follow each other. They must be gone before the schema changes, or anybody else uses
//! the connection. Those of another statement fire in vain.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use quorumlite_base::error::Result;
use quorumlite_base::statement::Statement;
use quorumlite_base::sync::Mutex;
use quorumlite_base::value::Value;
use rusqlite::functions::{Context, FunctionFlags};
use rusqlite::types::ValueRef;

use super::fingerprint::{digest, row_id};
use super::plan::{Plan, Purpose};
use super::triggers::{BEGUN, DELETED, DISPLACED, INSERTED, NAME, REFERRED, UPDATED, Watch};
use super::{Column, MAX_CHANGED_ROWS, RowChange};
use crate::authorizer::Action;
use crate::connection::{Connection, Limits};
use crate::error::convert;

const TRIGGERS: &str = "SELECT name FROM temp.sqlite_schema WHERE name GLOB 'quorumlite_watch*'";
/// Beyond this many different statements, the triggers of the earlier ones are dropped.
const MAX_PLANS: usize = 64;
/// The limit on the values of one write's rows in memory, in bytes.
pub(super) const MAX_VALUE_BYTES: usize = 256 << 20;

/// The part of a connection that runs the statements of devices.
#[derive(Default)]
pub(crate) struct Watching {
    /// By SQL. They hold only while the schema cannot change.
    plans: BTreeMap<String, Rc<Plan>>,
    /// Present once the function exists, which shares it.
    collector: Option<Arc<Mutex<Collector>>>,
    may_have_triggers: bool,
}

/// What the watches of one statement have seen.
#[derive(Default)]
pub(super) struct Seen {
    /// In their order. [`RowChange::table`] is the position of the watch.
    pub(super) rows: Vec<RowChange>,
    /// The IDs of the rows to which the new values refer.
    pub(super) referred: Vec<u128>,
    /// The memory of the values.
    pub(super) bytes: usize,
}

#[derive(Default)]
struct Collector {
    /// The ID of each watch of the running statement, and for each column whether a digest will do.
    watches: Vec<(i64, Vec<bool>)>,
    /// The values of an event that needs more calls.
    values: Vec<Value>,
    /// By watch, the rows in the way of each insert or update that has begun. A foreign key action
    /// may begin another within it. One that is skipped stays below the later ones.
    displaced: BTreeMap<usize, Vec<Vec<Vec<Value>>>>,
    seen: Seen,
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

impl Connection {
    pub(super) fn cached_plan(
        &mut self,
        statement: &Statement,
        purpose: Purpose,
        limits: &Limits,
    ) -> Result<Rc<Plan>> {
        let fits =
            |plan: &&Rc<Plan>| (plan.purpose, plan.own_settings) == (purpose, statement.settings);
        if let Some(plan) = self.watching.plans.get(&statement.sql).filter(fits) {
            return Ok(plan.clone());
        }
        if self.watching.plans.len() >= MAX_PLANS {
            self.drop_watches()?;
        }
        let plan = Rc::new(self.plan(statement, purpose, limits)?);
        self.watching.plans.insert(statement.sql.clone(), plan.clone());
        Ok(plan)
    }

    /// Runs `work`, which executes the statement of `plan`. That fails once it has seen too much.
    pub(super) fn watch<T>(
        &mut self,
        plan: &Plan,
        work: impl FnOnce(&mut Connection) -> T,
    ) -> Result<(T, Seen)> {
        if plan.watches.is_empty() {
            return Ok((work(self), Seen::default()));
        }
        let collector = self.collector()?;
        self.watching.may_have_triggers = true;
        for sql in plan.watches.iter().flat_map(|watch| &watch.triggers) {
            self.run(sql, &Limits::none())?;
        }
        let is_digested = |column: &Column| plan.purpose == Purpose::Compare && !column.is_key;
        let describe = |it: &Watch| (it.id, it.table.columns.iter().map(is_digested).collect());
        let watches = plan.watches.iter().map(describe).collect();
        *collector.lock() = Collector { watches, ..Collector::default() };
        let result = work(self);
        let seen = std::mem::take(&mut *collector.lock()).seen;
        Ok((result, seen))
    }

    /// As [`Connection::drop_watches`], but at no cost if there are none. It must not be called within
    /// a savepoint, whose rollback would bring them back.
    pub(crate) fn end_watches(&mut self) -> Result<()> {
        self.watching.forget_plans();
        if self.watching.may_have_triggers {
            self.drop_watches()?;
            self.watching.may_have_triggers = false;
        }
        Ok(())
    }

    /// Drops the temporary triggers with which writes from outboxes have run.
    pub fn drop_watches(&mut self) -> Result<()> {
        self.watching.forget_plans();
        if self.watching.collector.is_none() {
            return Ok(());
        }
        for name in self.find_texts(TRIGGERS, [])? {
            self.run(&format!("DROP TRIGGER temp.{name}"), &Limits::none())?;
        }
        Ok(())
    }

    fn collector(&mut self) -> Result<Arc<Mutex<Collector>>> {
        if let Some(collector) = &self.watching.collector {
            return Ok(collector.clone());
        }
        let collector = Arc::<Mutex<Collector>>::default();
        let shared = collector.clone();
        // A temporary trigger may call such a function, but not one of the application's.
        let flags = FunctionFlags::SQLITE_UTF8 | FunctionFlags::SQLITE_DIRECTONLY;
        self.sqlite
            .create_scalar_function(NAME, -1, flags, move |call| shared.lock().add(call))
            .map_err(convert)?;
        Ok(self.watching.collector.insert(collector).clone())
    }
}

impl Seen {
    pub(super) fn is_too_much(&self) -> bool {
        self.rows.len() > MAX_CHANGED_ROWS || self.bytes > MAX_VALUE_BYTES
    }
}

impl Collector {
    /// Returns whether the call comes from a watch of the running statement.
    fn add(&mut self, call: &Context<'_>) -> rusqlite::Result<bool> {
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
pub(super) fn value_of(value: ValueRef<'_>) -> Value {
    match value {
        ValueRef::Null => Value::Null,
        ValueRef::Integer(integer) => Value::Integer(integer),
        ValueRef::Real(real) => Value::Real(real),
        ValueRef::Text(text) => str::from_utf8(text).map_or_else(|_| text.into(), Value::from),
        ValueRef::Blob(blob) => blob.into(),
    }
}

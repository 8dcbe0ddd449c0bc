//! Installs the temporary triggers of a statement, and drops them again.
//!
//! Creating them makes SQLite compile all statements again, so they stay for as long as writes from
//! outboxes follow each other. They must be gone before the schema changes, or anybody else uses
//! the connection. Those of another statement fire in vain.

use std::rc::Rc;
use std::sync::Arc;

use quorumlite_base::error::Result;
use quorumlite_base::statement::Statement;
use quorumlite_base::sync::Mutex;
use rusqlite::functions::FunctionFlags;

use crate::connection::{Connection, Limits};
use crate::error::convert;
use crate::row_changes::Column;
use crate::row_changes::collector::{Collector, Seen};
use crate::row_changes::plan::{Plan, Purpose};
use crate::row_changes::triggers::{NAME, Watch};

const TRIGGERS: &str = "SELECT name FROM temp.sqlite_schema WHERE name GLOB 'quorumlite_watch*'";
/// Beyond this many different statements, the triggers of the earlier ones are dropped.
const MAX_PLANS: usize = 64;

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
        *collector.lock() = Collector::new(watches);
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

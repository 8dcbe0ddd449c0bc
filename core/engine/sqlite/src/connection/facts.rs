//! What a connection knows about a statement beyond its [`Access`](crate::Access). That depends on
//! the schema and the settings, so it is kept only until SQLite has to compile statements again.

use quorumlite_base::error::Result;

use super::compile::SCHEMA_PROBE;
use super::{Connection, Limits};
use crate::guards::vector_tables::is_vector_table;
use crate::prepared::{Facts, Prepared};
use crate::program::Length;

impl Connection {
    /// Whether `sql` uses a table of sqlite-vec, which keeps a part of a row that it has refused.
    pub fn uses_vectors(&mut self, sql: &str, limits: &Limits) -> bool {
        let found = self.with_facts(sql, limits, |this, prepared| {
            let has_vectors = |table: &String| is_vector_table(&this.sqlite, "main", table);
            let find = || prepared.access.tables.iter().any(has_vectors);
            *prepared.facts.uses_vectors.get_or_insert_with(find)
        });
        found.unwrap_or(false)
    }

    /// How long `sql` may run. It is [`Length::Unknown`] if that does not compile.
    pub fn length(&mut self, sql: &str, limits: &Limits) -> Length {
        let found = self.with_facts(sql, limits, |this, prepared| {
            let find = || this.trusted(|this| Length::of(&this.sqlite, sql));
            *prepared.facts.length.get_or_insert_with(find)
        });
        found.unwrap_or(Length::Unknown)
    }

    /// Runs `work` on the statement `sql`, whose facts are current or missing.
    fn with_facts<T>(
        &mut self,
        sql: &str,
        limits: &Limits,
        work: impl FnOnce(&mut Connection, &mut Prepared) -> T,
    ) -> Result<T> {
        self.call(limits, |this| {
            // The probe would take the snapshot of a transaction that has yet to get the lock.
            let has_lock = this.native.as_mut().is_some_and(|native| native.has_lock());
            let generation = has_lock.then(|| this.trusted(Connection::generation)).transpose()?;
            this.with_prepared(sql, |this, prepared| {
                if generation.is_none() || generation != prepared.facts.generation {
                    prepared.facts = Facts { generation, ..Facts::default() };
                }
                Ok(work(this, prepared))
            })
        })
    }

    /// A number that changes whenever a statement may get another program.
    fn generation(&mut self) -> Result<i32> {
        let probe = match self.probe.take() {
            Some(probe) => probe,
            None => self.compile(SCHEMA_PROBE)?,
        };
        let probe = self.probe.insert(probe);
        let stepped = probe.step(false);
        probe.reset();
        stepped.map(|_| probe.recompilations())
    }
}

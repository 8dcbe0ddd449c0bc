//! What a connection knows about a statement beyond its [`Access`](crate::Access). That depends on
//! the schema and the settings, so it is kept only until SQLite has to compile statements again.

use quorumlite_base::error::Result;
use quorumlite_base::statement::Statement;

use super::compile::SCHEMA_PROBE;
use super::{Connection, Limits};
use crate::bind::bind;
use crate::guards::vector_tables::is_vector_table;
use crate::policy::Scope;
use crate::prepared::{Facts, Prepared};
use crate::program::Length;

impl Connection {
    /// Whether `sql` uses a table of sqlite-vec, which keeps a part of a row that it has refused.
    pub fn uses_vectors(&mut self, sql: &str, limits: &Limits) -> bool {
        if let Some(uses_vectors) = self.known_facts(sql).and_then(|facts| facts.uses_vectors) {
            return uses_vectors;
        }
        let found = self.with_facts(sql, limits, |this, prepared| {
            let has_vectors = |table: &String| is_vector_table(&this.sqlite, "main", table);
            let find = || prepared.access.tables.iter().any(has_vectors);
            *prepared.facts.uses_vectors.get_or_insert_with(find)
        });
        found.unwrap_or(false)
    }

    /// How long `statement` may run, which it must do next. It is [`Length::Unknown`] if it cannot.
    pub fn length(&mut self, statement: &Statement, limits: &Limits) -> Length {
        if let Some(length) = self.known_facts(&statement.sql).and_then(|facts| facts.length) {
            return length;
        }
        let found = self.with_facts(&statement.sql, limits, |this, prepared| {
            if prepared.facts.length.is_none() && bind(prepared, &statement.params).is_ok() {
                prepared.facts.length = this.find_length(&statement.sql);
            }
            prepared.facts.length
        });
        found.ok().flatten().unwrap_or(Length::Unknown)
    }

    /// Listing the program of a write sets `changes()` to 0, so one that reads that is not listed.
    /// Returns `None` after a failure, such as a timeout.
    fn find_length(&mut self, sql: &str) -> Option<Length> {
        let list = |this: &mut Connection| -> Result<Vec<_>> {
            let mut listing = this.compile(&format!("EXPLAIN {sql}"))?;
            if listing.access.reads_changes {
                return Ok(Vec::new());
            }
            std::iter::from_fn(|| listing.step(true).transpose()).collect()
        };
        Some(Length::of(&self.trusted(list).ok()?))
    }

    /// The facts of `sql`, if they are current without asking SQLite.
    fn known_facts(&mut self, sql: &str) -> Option<Facts> {
        let generation = self.generation.filter(|_| self.in_transaction())?;
        let cached = self.cached(sql)?;
        let prepared = cached.prepared.take()?;
        let facts = prepared.facts;
        cached.prepared.set(Some(prepared));
        (facts.generation == Some(generation)).then_some(facts)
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
            let may_probe = has_lock || this.hooks.policy.get().scope == Scope::Query;
            let generation =
                may_probe.then(|| this.trusted(Connection::probe_generation)).transpose()?;
            this.generation = generation.filter(|_| this.in_transaction());
            this.with_prepared(sql, |this, prepared| {
                if generation.is_none() || generation != prepared.facts.generation {
                    prepared.facts = Facts { generation, ..Facts::default() };
                }
                Ok(work(this, prepared))
            })
        })
    }

    /// A number that changes whenever a statement may get another program.
    fn probe_generation(&mut self) -> Result<i32> {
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

#[cfg(test)]
mod tests {
    use super::Length::{Long, Short, Unknown};
    use super::*;

    const SCHEMA: &str = "
        PRAGMA foreign_keys = ON;
        CREATE TABLE item(id INTEGER PRIMARY KEY, name TEXT UNIQUE, size INTEGER CHECK (size > 0));
        CREATE TABLE counted(id INTEGER PRIMARY KEY AUTOINCREMENT, at DEFAULT CURRENT_TIMESTAMP);
        CREATE TABLE parent(id INTEGER PRIMARY KEY);
        CREATE TABLE child(parent REFERENCES parent ON DELETE CASCADE);
        CREATE TABLE audited(id);
        CREATE TRIGGER audit AFTER INSERT ON audited BEGIN SELECT 1; END;
        CREATE VIRTUAL TABLE search USING fts5(body);
    ";

    #[test]
    fn facts_are_found_again_after_a_change_of_the_schema() {
        let mut connection =
            Connection::open_plain(":memory:".as_ref(), Default::default()).unwrap();
        let limits = &Limits::none();
        let query = Statement::from("SELECT * FROM item WHERE size = 1");
        let run = |connection: &mut Connection, sql| _ = connection.run(sql, limits).unwrap();
        connection.set_policy(Scope::Query, crate::Origin::Application);
        run(&mut connection, "CREATE TABLE item(size)");
        run(&mut connection, "BEGIN");
        assert_eq!(connection.length(&query, limits), Long);
        run(&mut connection, "INSERT INTO item VALUES (1)");
        assert!(connection.known_facts(&query.sql).is_some());
        run(&mut connection, "DROP TABLE item");
        run(&mut connection, "CREATE VIRTUAL TABLE item USING fts5(size)");
        assert_eq!(connection.length(&query, limits), Unknown);
        connection.roll_back().unwrap();
        assert_eq!(connection.length(&query, limits), Long);
    }

    #[test]
    fn only_statements_without_loops_are_short() {
        let mut connection =
            Connection::open_plain(":memory:".as_ref(), Default::default()).unwrap();
        connection.trusted(|this| this.sqlite.execute_batch(SCHEMA)).unwrap();
        for (sql, length) in [
            ("INSERT INTO item(name, size) VALUES (?, ?)", Short),
            ("INSERT INTO item(name) VALUES (lower(?)) RETURNING id, name", Short),
            ("INSERT INTO item(name) VALUES (?) ON CONFLICT(name) DO UPDATE SET size = 2", Short),
            ("INSERT INTO counted DEFAULT VALUES", Short),
            ("INSERT INTO child VALUES (?)", Short),
            ("UPDATE item SET size = size + 1 WHERE id = ?", Short),
            ("DELETE FROM item WHERE name = ?", Short),
            ("UPDATE item SET size = 1", Long),
            ("UPDATE item SET name = upper(name) WHERE id > ?", Long),
            ("DELETE FROM item", Long),
            ("DELETE FROM item WHERE size = ? RETURNING id", Long),
            ("INSERT INTO item(size) SELECT max(id) FROM counted WHERE at", Long),
            ("INSERT INTO item(name) VALUES (zeroblob(?))", Long),
            (
                "WITH n(i) AS (SELECT 1 UNION ALL SELECT i FROM n) INSERT INTO child SELECT * FROM n",
                Long,
            ),
            ("SELECT * FROM item", Long),
            ("SELECT count(*) FROM item", Unknown),
            ("DELETE FROM parent WHERE id = ?", Unknown),
            ("INSERT INTO audited VALUES (?)", Unknown),
            ("INSERT INTO search VALUES (?)", Unknown),
            ("SELECT * FROM search(?)", Unknown),
            ("INSERT INTO item(size) VALUES (changes())", Unknown),
            ("INSERT INTO missing VALUES (1)", Unknown),
        ] {
            assert_eq!(connection.find_length(sql).unwrap_or(Unknown), length, "{sql}");
        }
    }
}

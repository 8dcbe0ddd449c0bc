//! [`ReadSet`]: the tables that a transaction's reads depend on. If in doubt, a table counts as
//! written.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorumlite_base::env::InjectedBug;
use quorumlite_base::error::Result;
use quorumlite_base::statement::Statement;
use rusqlite::Connection;

use crate::exec::directives::directive;
use crate::exec::program::Program;
use crate::runtime::callbacks::Callbacks;
use crate::runtime::context::{CallbackScope, Purpose};
use crate::runtime::internal::reload_schema;
use crate::runtime::{error, internal};
use crate::state::active_settings::ActiveSettings;

/// For the table that owns root page `?1`, and for each of its indexes: the root page, whether the
/// table may be a shadow table, and the table's lowercase name.
pub(super) const RELATED: &str = "SELECT rootpage, EXISTS (SELECT 1 FROM sqlite_schema AS v \
     WHERE v.type = 'table' AND v.rootpage = 0 AND instr(lower(s.tbl_name), lower(v.name) || '_') = 1), \
     lower(tbl_name) FROM sqlite_schema AS s \
     WHERE tbl_name COLLATE NOCASE = (SELECT tbl_name FROM sqlite_schema WHERE rootpage = ?1)";

pub struct ReadSet {
    /// The reads and the preceding writes. They are compiled only once there is a concurrent write.
    texts: Option<[BTreeSet<String>; 2]>,
    callbacks: Callbacks,
    /// The root pages of the tables and of all their indexes, since the plan may change.
    pages: BTreeSet<i64>,
    /// One of the tables may be a shadow table.
    has_shadow_table: bool,
    index: u64,
}

impl ReadSet {
    /// The read set of `reads`, which ran after `writes` on a snapshot that includes the log index
    /// `index`.
    pub fn of(
        reads: Vec<&Statement>,
        writes: Vec<&Statement>,
        callbacks: Callbacks,
        index: u64,
    ) -> ReadSet {
        let texts = [reads, writes].map(|statements| {
            let own = statements.into_iter().filter(|s| directive(s).is_none());
            let texts: BTreeSet<&String> =
                own.map(|s| &s.sql).filter(|sql| !sql.is_empty()).collect();
            texts.into_iter().cloned().collect()
        });
        let pages = BTreeSet::new();
        ReadSet { texts: Some(texts), callbacks, pages, has_shadow_table: false, index }
    }

    /// Whether `writes` are known not to affect the results of `reads`.
    pub(crate) fn is_disjoint(
        conn: &Connection,
        reads: &BTreeSet<String>,
        writes: &[Statement],
    ) -> Result<bool> {
        let mut own = ReadSet::of(Vec::new(), writes.iter().collect(), Callbacks::default(), 0);
        let [_, writes] = own.texts.replace([reads.clone(), BTreeSet::new()]).unwrap_or_default();
        Ok(reads.is_empty()
            || writes.is_empty()
            || own.find_pages(conn)? && writes.iter().all(|sql| own.is_unaffected_by(conn, sql)))
    }

    /// The log index up to which none of the tables was written.
    pub fn index(&self) -> u64 {
        self.index
    }

    /// Whether none of `written` changes a table of the read set.
    pub(crate) fn survives(&mut self, conn: &Connection, written: &[Arc<str>]) -> Result<bool> {
        if written.is_empty() || InjectedBug::SkipReadSetCheck.is_active() {
            return Ok(true);
        }
        reload_schema(conn)?;
        Ok(self.find_pages(conn)? && written.iter().all(|sql| self.is_unaffected_by(conn, sql)))
    }

    /// Configures `conn` and computes `pages`. False if they cannot be determined.
    fn find_pages(&mut self, conn: &Connection) -> Result<bool> {
        ActiveSettings::configure_for_dependencies(conn)?;
        let Some([reads, writes]) = self.texts.take() else { return Ok(true) };
        let (Some(mut reached), Some(mut writes)) =
            (self.compile(conn, &reads)?, self.compile(conn, &writes)?)
        else {
            return Ok(false);
        };
        // A read that sees a write's rows or counters also depends on that write's reads.
        while let Some(program) = reached.pop() {
            if program.reads_virtual_table {
                return Ok(false);
            }
            program.opened.iter().try_for_each(|page| self.add_table_of(conn, *page))?;
            reached.extend(
                writes.extract_if(.., |write| program.reads_counters || self.is_written_by(write)),
            );
        }
        Ok(true)
    }

    fn compile(&self, conn: &Connection, texts: &BTreeSet<String>) -> Result<Option<Vec<Program>>> {
        let program = |sql: &String| {
            let compile = || Program::compile(conn, sql).map_err(error::failure);
            match CallbackScope::run(conn, &self.callbacks, Purpose::Compile, compile).0 {
                Err(error::Failure::Node(error)) => Err(error),
                compiled => Ok(compiled.ok().flatten()),
            }
        };
        texts.iter().map(program).collect()
    }

    fn add_table_of(&mut self, conn: &Connection, page: i64) -> Result<()> {
        if !self.pages.insert(page) {
            return Ok(());
        }
        internal::with(conn, RELATED, |related| {
            let mut rows = related.query([page])?;
            while let Some(row) = rows.next()? {
                self.pages.insert(row.get(0)?);
                self.has_shadow_table |= row.get::<_, bool>(1)?;
            }
            Ok(())
        })
    }

    fn is_written_by(&self, program: &Program) -> bool {
        program.writes_virtual_table && self.has_shadow_table
            || !program.written.is_disjoint(&self.pages)
    }

    fn is_unaffected_by(&self, conn: &Connection, sql: &str) -> bool {
        Program::of(conn, sql).is_some_and(|other| !self.is_written_by(&other))
    }
}

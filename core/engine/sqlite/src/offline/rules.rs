//! The rules that follow from a compiled statement, with its triggers and foreign keys.

use std::collections::BTreeSet;

use quorumlite_base::error::{Error, ErrorCode, ErrorKind, Result};
use rusqlite::ffi;

use crate::access::TableUse;
use crate::authorizer::APPEND_ONLY_TABLE;
use crate::connection::{Connection, Limits};
use crate::schema::TableKind;
use crate::sql::{
    Pragma, Verb, has_keyword, has_replace_clause, inserted_columns, is_one_of, only_statement,
    tokens, unquote,
};

const ROWID_NAMES: &[&str] = &["rowid", "_rowid_", "oid"];

/// What a statement that keeps the rules may insert.
#[derive(Default)]
pub(super) struct Inserts {
    /// The tables whose INTEGER PRIMARY KEY it must provide, each with that column.
    pub(super) keyed: Vec<(String, String)>,
    /// Its own target is an append-only table, whose key it leaves in `last_insert_rowid()`.
    pub(super) appends: bool,
    pub(super) reads_last_rowid: bool,
}

impl Connection {
    /// Checks a statement of an offline transaction before it runs. Returns whether
    /// [`Connection::clear_last_insert_rowid`] must follow it.
    ///
    /// # Errors
    /// `FORBIDDEN_OFFLINE_KEY`, `FORBIDDEN_APPEND_ONLY`. SQL that does not compile is no error.
    pub fn check_offline_statement(&mut self, sql: &str, limits: &Limits) -> Result<bool> {
        Ok(self.inserts_of(sql, limits)?.appends)
    }

    /// Sets `last_insert_rowid()` to 0.
    pub fn clear_last_insert_rowid(&mut self) {
        // SAFETY: the connection is open.
        unsafe { ffi::sqlite3_set_last_insert_rowid(self.sqlite.handle(), 0) };
    }

    /// As [`Connection::check_offline_statement`].
    pub(super) fn inserts_of(&mut self, sql: &str, limits: &Limits) -> Result<Inserts> {
        let verb = Verb::of(sql);
        // A PRAGMA may act when it is compiled.
        if verb == Verb::Other || Pragma::compiled_by(sql).is_some() {
            return Ok(Inserts::default());
        }
        // This also brings the connection's schema up to date.
        let append_only = self.declared_names(APPEND_ONLY_TABLE)?;
        if verb == Verb::Read && append_only.is_empty() {
            return Ok(Inserts::default());
        }
        let Some((uses, reads_last_rowid)) = self.uses_of(sql, limits)? else {
            return Ok(Inserts::default());
        };
        let mut inserts = Inserts { reads_last_rowid, ..Inserts::default() };
        for used in uses {
            if verb == Verb::Change && self.names_hidden_rowid(sql, &used)? {
                return Err(hidden_rowid(&used.table));
            }
            if append_only.iter().any(|table| table.eq_ignore_ascii_case(&used.table)) {
                self.check_append_only(sql, &used)?;
                inserts.appends |= used.code == ffi::SQLITE_INSERT && used.accessor.is_none();
            } else if used.code == ffi::SQLITE_INSERT
                && let Some(key) = self.integer_key(&used.table)?
            {
                inserts.keyed.push((used.table, key));
            }
        }
        Ok(inserts)
    }

    /// As [`Connection::uses_of`], on the schema that the open transaction has.
    pub(crate) fn current_uses_of(
        &mut self,
        sql: &str,
        limits: &Limits,
    ) -> Result<BTreeSet<TableUse>> {
        self.call(limits, |this| this.check_schema())?;
        Ok(self.uses_of(sql, limits)?.unwrap_or_default().0)
    }

    /// What `sql` uses, and whether it calls `last_insert_rowid()`. `None` if it does not compile.
    /// A cached statement would know nothing of a trigger that was created later.
    fn uses_of(
        &mut self,
        sql: &str,
        limits: &Limits,
    ) -> Result<Option<(BTreeSet<TableUse>, bool)>> {
        self.hooks.uses.replace(Some(BTreeSet::new()));
        let compiled = self.call(limits, |this| this.compile(only_statement(sql)?));
        let uses = self.hooks.uses.take().unwrap_or_default();
        match compiled {
            Ok(prepared) => Ok(Some((uses, prepared.access.reads_last_rowid))),
            Err(error) if matches!(error.kind(), ErrorKind::Sql | ErrorKind::Forbidden) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// A trigger gets its rowids from the rows of its statement, as those of a full-text index do.
    /// And `DELETE … LIMIT` is rewritten to use them.
    fn names_hidden_rowid(&mut self, sql: &str, used: &TableUse) -> Result<bool> {
        let is_name = |token| is_one_of(&unquote(token), ROWID_NAMES);
        if used.code == ffi::SQLITE_INSERT && used.accessor.is_none() {
            return self.inserts_hidden_rowid(sql, &used.table);
        }
        if used.column != "ROWID" {
            return Ok(false);
        }
        if let Some(accessor) = &used.accessor {
            return Ok(self.definition("trigger", accessor)?.is_none());
        }
        Ok(tokens(sql).any(is_name))
    }

    /// The authorizer does not report the columns of an INSERT. A full-text index takes the key of
    /// its content as its rowid, so only ordinary tables count.
    fn inserts_hidden_rowid(&mut self, sql: &str, table: &str) -> Result<bool> {
        let mut names = inserted_columns(sql).unwrap_or_default();
        names.retain(|name| is_one_of(name, ROWID_NAMES));
        if names.is_empty()
            || self.table_kind(table)? != TableKind::Rowid
            || self.integer_key(table)?.is_some()
        {
            return Ok(false);
        }
        let columns = self.stored_columns(table)?;
        Ok(names.iter().any(|name| !columns.iter().any(|it| it.name.eq_ignore_ascii_case(name))))
    }

    fn check_append_only(&mut self, sql: &str, used: &TableUse) -> Result<()> {
        let TableUse { table, code, column, accessor } = used;
        let problem = match *code {
            ffi::SQLITE_READ if self.integer_key(table)?.as_ref() == Some(column) => {
                "read its key, not even with *, in a trigger or for a foreign key"
            }
            ffi::SQLITE_READ => return Ok(()),
            ffi::SQLITE_INSERT if self.may_replace(sql, used)? => "replace its rows",
            ffi::SQLITE_INSERT if accessor.is_none() && has_keyword(sql, "RETURNING") => {
                "return its new rows"
            }
            ffi::SQLITE_INSERT => return Ok(()),
            _ => "update or delete its rows",
        };
        Err(append_only(&format!("{table} is append-only, so an offline write cannot {problem}")))
    }

    fn may_replace(&mut self, sql: &str, insert: &TableUse) -> Result<bool> {
        let statement = match &insert.accessor {
            Some(trigger) => self.definition("trigger", trigger)?,
            None => Some(sql.to_owned()),
        };
        let table = self.definition("table", &insert.table)?;
        Ok([statement, table].iter().flatten().any(|sql| has_replace_clause(sql)))
    }
}

pub(super) fn append_only(problem: &str) -> Error {
    let message = format!(
        "{problem}. Nothing was stored: do that on a server, or give the table keys from uuid7() \
         and remove it from {APPEND_ONLY_TABLE}"
    );
    Error::new(ErrorCode::ForbiddenAppendOnly, message)
}

fn hidden_rowid(table: &str) -> Error {
    let message = format!(
        "an offline write cannot name the rowid of {table}, which may be that of somebody else's \
         row on the cluster. Nothing was stored: use the primary key, such as one from uuid7()"
    );
    Error::new(ErrorCode::ForbiddenOfflineKey, message)
}

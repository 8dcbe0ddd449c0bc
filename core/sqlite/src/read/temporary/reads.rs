//! Finds the replicated tables that a statement on temporary objects reads, from its bytecode.
//!
//! Other nodes cannot rerun the statement. Its transaction records a proxy read of each table
//! instead, and conflicts if that table was written meanwhile.

use std::collections::BTreeSet;

use rusqlite::Connection;

use crate::policy::catalog;
use crate::runtime::budget::Budget;
use crate::runtime::callbacks::Callbacks;
use crate::runtime::context::{CallbackScope, Purpose};
use crate::runtime::error::Failure;
use crate::runtime::memory::MemoryLimit;
use crate::runtime::stack::with_deep_stack;
use crate::runtime::{error, internal};
use crate::sql::{begins_with, first_statement, quote};

/// The proxy for a dependency on the schema.
const SCHEMA: &str = "SELECT 1 FROM sqlite_schema LIMIT 1";
/// The proxy for a virtual table, which may read anything.
const ANY_TABLE: &str = "SELECT 1 FROM json_each(0)";
/// The virtual tables that depend at most on the schema.
const SCHEMA_ONLY: &str = "SELECT 1 FROM sqlite_schema, sqlite_master, json_each(0), json_tree(0), jsonb_each(0), \
     jsonb_tree(0), pragma_table_list, pragma_table_info(0), pragma_table_xinfo(0), pragma_index_list(0), \
     pragma_index_info(0), pragma_index_xinfo(0), pragma_foreign_key_list(0)";

#[derive(Default)]
struct Opened {
    /// Root pages in the main database.
    pages: BTreeSet<i64>,
    /// Identified by address.
    virtual_tables: BTreeSet<String>,
    uses_main: bool,
}

/// The proxy reads for `sql`.
///
/// # Errors
/// It does not compile.
pub(crate) fn proxy_reads(
    conn: &Connection,
    sql: &str,
    callbacks: &Callbacks,
) -> Result<BTreeSet<String>, Failure> {
    let (sql, _) = first_statement(sql);
    if begins_with(sql, &["EXPLAIN"]) {
        return Ok(BTreeSet::new());
    }
    let compile = || opened_by(conn, sql).map_err(error::failure);
    let opened = CallbackScope::run(conn, callbacks, Purpose::Compile, compile).0?;
    let mut found = BTreeSet::from_iter(opened.uses_main.then(|| SCHEMA.to_owned()));
    for page in opened.pages.into_iter().filter(|page| *page != 1) {
        let table = "SELECT tbl_name FROM main.sqlite_schema WHERE rootpage = ?";
        let table = internal::with(conn, table, |s| s.query_row([page], |row| row.get(0)));
        let table: String = table.map_err(Failure::Node)?;
        found.insert(format!("SELECT 1 FROM {} LIMIT 1", quote(&table)));
    }
    let are_harmless = |all: Opened| opened.virtual_tables.is_subset(&all.virtual_tables);
    if !opened.virtual_tables.is_empty() && !opened_by(conn, SCHEMA_ONLY).is_ok_and(are_harmless) {
        found.insert(ANY_TABLE.to_owned());
    }
    Ok(found)
}

fn opened_by(conn: &Connection, sql: &str) -> rusqlite::Result<Opened> {
    let _bounds = (Budget::suspend(), MemoryLimit::compiling());
    let sql = format!("EXPLAIN {}", catalog::rewrite(sql));
    let mut explained = with_deep_stack(|| conn.prepare(&sql))??;
    let mut instructions = explained.raw_query();
    let mut opened = Opened::default();
    while let Some(row) = instructions.next()? {
        let (p1, p2, p3): (i64, i64, i64) = (row.get(2)?, row.get(3)?, row.get(4)?);
        match row.get_ref(1)?.as_str()? {
            "OpenRead" | "ReopenIdx" if p3 == 0 => _ = opened.pages.insert(p2),
            "VOpen" => _ = opened.virtual_tables.insert(row.get(5)?),
            "Transaction" => opened.uses_main |= p1 == 0,
            _ => {}
        }
    }
    Ok(opened)
}

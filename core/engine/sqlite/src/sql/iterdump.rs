//! [`Iterdump`]: recognizes the `INSERT` statements that Python's `iterdump` writes directly after
//! the statement that creates their table.
//!
//! A script must treat them specially. Python orders the tables by name and relies on foreign keys
//! being off, so a row may precede its parent. It also dumps the rows of virtual tables. Those fail
//! in SQLite's shell, and are skipped here because the dumped shadow tables have the same data.

use super::{quote, tokens, unquote};

/// How the statement begins with which the dump creates a virtual table.
const DECLARATION: &str =
    "INSERT INTO sqlite_master(type,name,tbl_name,rootpage,sql)VALUES('table',";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Row {
    OfTable,
    OfVirtualTable,
}

#[derive(Default)]
pub(super) struct Iterdump {
    /// The script has had the `BEGIN TRANSACTION` with which a dump starts.
    has_begun: bool,
    /// The prefix of the `INSERT` statements for the table that was just created, and their kind.
    rows: Option<(String, Row)>,
}

impl Iterdump {
    /// Takes the next statement of a script, and says whether it is such a row.
    pub(super) fn classify(&mut self, sql: &str) -> Option<Row> {
        if let Some((_, row)) = self.rows.as_ref().filter(|(start, _)| sql.starts_with(start)) {
            return Some(*row);
        }
        self.has_begun |= sql == "BEGIN TRANSACTION";
        let table = [("CREATE TABLE ", Row::OfTable), (DECLARATION, Row::OfVirtualTable)]
            .into_iter()
            .find_map(|(start, row)| Some((tokens(sql.strip_prefix(start)?).next()?, row)));
        self.rows = table
            .filter(|_| self.has_begun)
            .map(|(name, row)| (format!("INSERT INTO {} VALUES(", quote(&unquote(name))), row));
        None
    }
}

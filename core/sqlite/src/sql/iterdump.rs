//! [`Iterdump`]: recognizes the rows in a dump by Python's `iterdump`, which follow their table.
//!
//! It orders the tables by name, and relies on foreign keys being off. It also lists the rows of
//! virtual tables, which fail in SQLite's shell. The shadow tables have their data.

use super::{quote, tokens, unquote};

const DECLARATION: &str =
    "INSERT INTO sqlite_master(type,name,tbl_name,rootpage,sql)VALUES('table',";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Row {
    OfTable,
    OfVirtualTable,
}

#[derive(Default)]
pub(super) struct Iterdump {
    has_begun: bool,
    /// How the rows of the table that was just created begin.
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

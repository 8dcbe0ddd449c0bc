//! `.tables`, `.indexes` and `.schema`. They run in the session, so they show an open transaction's
//! changes.

use std::io::Write;

use quorumlite::Value;

use super::Shell;
use crate::failure::Failure;

pub const TABLES: &str = "SELECT name FROM sqlite_schema WHERE type IN ('table', 'view') AND name \
                          NOT GLOB 'sqlite_*' AND name LIKE ? ORDER BY 1";
pub const INDEXES: &str =
    "SELECT name FROM sqlite_schema WHERE type = 'index' AND tbl_name LIKE ? ORDER BY 1";
const SCHEMA: &str = "SELECT sql FROM sqlite_schema WHERE sql NOT NULL AND tbl_name LIKE ?";

/// How many characters a line of names may take.
const WIDTH: usize = 80;

impl Shell {
    /// Shows the names that `sql` finds for `pattern`, in columns that are read downwards.
    pub fn list(&mut self, sql: &str, pattern: &str) -> Result<(), Failure> {
        let names = self.texts(sql, pattern)?;
        let width = names.iter().map(|name| name.chars().count()).max().unwrap_or(0);
        let columns = (WIDTH / (width + 2)).max(1);
        let lines = names.len().div_ceil(columns);
        for line in 0..lines {
            let names = names.iter().skip(line).step_by(lines);
            // Pad by hand, because `format!` limits the width.
            let padded = |name: &String| name.clone() + &" ".repeat(width - name.chars().count());
            let names: Vec<String> = names.map(padded).collect();
            writeln!(self.output, "{}", names.join("  "))?;
        }
        Ok(())
    }

    /// Prints the CREATE statements of the tables that match `pattern` and of their dependent
    /// objects.
    pub fn show_schema(&mut self, pattern: &str) -> Result<(), Failure> {
        for sql in self.texts(SCHEMA, pattern)? {
            writeln!(self.output, "{sql};")?;
        }
        Ok(())
    }

    /// The first values of the rows that `sql` finds for `pattern`.
    pub fn texts(&mut self, sql: &str, pattern: &str) -> Result<Vec<String>, Failure> {
        let rows = self.wait(self.session.execute(sql, [Value::from(pattern)]))?.take_rows();
        Ok(rows.iter().filter_map(|row| row[0].as_str().map(String::from)).collect())
    }
}

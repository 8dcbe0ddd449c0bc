//! `.import`: rows from a file with separated values.

use std::fs::File;
use std::io;
use std::path::Path;

use quorumlite::{Statement, Value};

use super::Shell;
use super::format::identifier;
use super::separated::Separated;
use crate::failure::{Failure, print_error};

/// The limits of one atomic write. A small file fits in one.
const ROWS: usize = 50_000;
const BYTES: usize = 8 << 20;
/// The bytes that a value adds to a write in addition to its text.
const VALUE_OVERHEAD: usize = 12;

impl Shell {
    /// Runs `.import [--csv] [--skip N] FILE TABLE`.
    pub fn import(&mut self, arguments: &[&str]) -> Result<(), Failure> {
        let (mut is_csv, mut skip) = (false, 0);
        let mut rest = arguments;
        let (name, table) = loop {
            match rest {
                ["--csv", others @ ..] => (is_csv, rest) = (true, others),
                ["--skip", count, others @ ..] => {
                    let count = count.parse();
                    (skip, rest) =
                        (count.map_err(|_| Failure::usage("--skip takes a number"))?, others);
                }
                [file, table] => break (*file, *table),
                _ => return Err(Failure::usage("usage: .import [--csv] [--skip N] FILE TABLE")),
            }
        };
        let delimiter = self.delimiter(name, is_csv)?;
        let unreadable = |e: io::Error| Failure::usage(format!("{name} cannot be read: {e}"));
        let file = File::open(name).map_err(unreadable)?;
        let mut rows = Separated::new(file, delimiter).map_err(unreadable)?;
        for _ in 0..skip {
            rows.next().map_err(unreadable)?;
        }
        let mut batch = Vec::new();
        let columns = match self.columns(table)? {
            0 => {
                let Some(header) = rows.next().map_err(unreadable)? else { return Ok(()) };
                // Create the table in the first batch, so that a failure leaves none.
                batch.push(create(table, &header));
                header.len()
            }
            columns => columns,
        };
        let marks = vec!["?"; columns].join(",");
        let insert = format!("INSERT INTO {} VALUES({marks})", identifier(table));
        let (mut bytes, mut read, mut inserted, mut uneven) = (0, 0, 0, 0);
        loop {
            let row = rows.next().map_err(|e| after(inserted, unreadable(e)))?;
            let size = row.as_ref().map_or(0, |row| {
                insert.len() + columns * VALUE_OVERHEAD + row.iter().map(String::len).sum::<usize>()
            });
            let is_full = batch.len() > ROWS || (bytes > 0 && bytes + size > BYTES);
            if (is_full || row.is_none()) && !batch.is_empty() {
                let written = self.wait(self.session.execute_batch(std::mem::take(&mut batch)));
                written.map_err(|failure| after(inserted, failure))?;
                (inserted, bytes) = (read, 0);
            }
            let Some(row) = row else { break };
            (read, bytes) = (read + 1, bytes + size);
            uneven += usize::from(row.len() != columns);
            batch.push(Statement::new(&*insert, values(row, columns)));
        }
        if uneven > 0 {
            print_error(format_args!(
                "{name}: {uneven} rows do not have the {columns} values of the table: missing \
                 values are NULL, and extra values were ignored"
            ));
        }
        Ok(())
    }

    /// The delimiter implied by the file extension, or else the current column separator.
    fn delimiter(&self, name: &str, is_csv: bool) -> Result<u8, Failure> {
        let ending = Path::new(name).extension().unwrap_or_default();
        match self.style.column_separator.as_bytes() {
            _ if is_csv || ending.eq_ignore_ascii_case("csv") => Ok(b','),
            _ if ending.eq_ignore_ascii_case("tsv") => Ok(b'\t'),
            [separator] => Ok(*separator),
            _ => Err(Failure::usage(
                "the separator must be one character: use --csv, or set it with .separator",
            )),
        }
    }

    /// The table's column count, or 0 if it does not exist.
    fn columns(&self, table: &str) -> Result<usize, Failure> {
        let count = "SELECT count(*) FROM pragma_table_info(?)";
        let rows = self.wait(self.session.execute(count, [Value::from(table)]))?.take_rows();
        let count = rows.get(0).and_then(|row| row[0].as_i64()).unwrap_or(0);
        Ok(usize::try_from(count).unwrap_or(0))
    }
}

/// Makes a table with the columns that the first line names.
fn create(table: &str, header: &[String]) -> Statement {
    let columns: Vec<String> =
        header.iter().map(|name| format!("{} TEXT", identifier(name))).collect();
    format!("CREATE TABLE {}({})", identifier(table), columns.join(", ")).into()
}

/// Pads the row with NULL or truncates it to `columns` values.
fn values(row: Vec<String>, columns: usize) -> Vec<Value> {
    let mut row = row.into_iter();
    (0..columns).map(|_| row.next().into()).collect()
}

/// Adds the number of rows already inserted to `failure`.
fn after(inserted: usize, failure: Failure) -> Failure {
    match failure {
        Failure::Node(error) if inserted > 0 => {
            error.context(format!("after {inserted} rows, which remain in the table")).into()
        }
        failure => failure,
    }
}

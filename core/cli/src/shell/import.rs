//! `.import`: rows from a file with separated values.

use std::fs::File;
use std::io;
use std::path::Path;

use quorumlite::{Params, Value};

use super::Shell;
use super::format::identifier;
use super::separated::Separated;
use crate::failure::{Failure, print_error};

/// The most rows and bytes that are held in memory.
const ROWS: usize = 10_000;
const BYTES: usize = 8 << 20;

impl Shell {
    /// Runs `.import [--csv] [--skip N] FILE TABLE`, atomically.
    pub fn import(&mut self, arguments: &[&str]) -> Result<(), Failure> {
        let mut is_csv = false;
        let mut skip = 0;
        let mut rest = arguments;
        let (name, table) = loop {
            match rest {
                ["--csv", others @ ..] => {
                    is_csv = true;
                    rest = others;
                }
                ["--skip", count, others @ ..] => {
                    let count = count.parse();
                    skip = count.map_err(|_| Failure::usage("--skip takes a number"))?;
                    rest = others;
                }
                [file, table] => break (*file, *table),
                _ => return Err(Failure::usage("usage: .import [--csv] [--skip N] FILE TABLE")),
            }
        };
        let delimiter = self.delimiter(name, is_csv)?;
        let file = File::open(name).map_err(|e| unreadable(name, e))?;
        let mut rows = Separated::new(file, delimiter).map_err(|e| unreadable(name, e))?;
        for _ in 0..skip {
            rows.next().map_err(|e| unreadable(name, e))?;
        }
        let columns = self.columns(table)?;
        self.wait(self.session.execute("SAVEPOINT import", ()))?;
        let imported = self.insert_rows(name, rows, table, columns);
        let imported =
            imported.and_then(|()| self.wait(self.session.execute("RELEASE import", ())));
        if imported.is_err() {
            // These must also run after Ctrl-C. They fail if the error has ended the transaction.
            for sql in ["ROLLBACK TO import", "RELEASE import"] {
                _ = self.connection.threads.block_on(self.session.execute(sql, ()));
            }
        }
        imported.map(drop)
    }

    /// If `table` has no `columns`, the first row names them.
    fn insert_rows(
        &self,
        name: &str,
        mut rows: Separated<File>,
        table: &str,
        mut columns: usize,
    ) -> Result<(), Failure> {
        let mut next = || rows.next().map_err(|e| unreadable(name, e));
        if columns == 0 {
            let Some(header) = next()? else { return Ok(()) };
            self.wait(self.session.execute(create(table, &header), ()))?;
            columns = header.len();
        }
        let marks = vec!["?"; columns].join(",");
        let insert = format!("INSERT INTO {} VALUES({marks})", identifier(table));
        let mut uneven = 0;
        loop {
            let mut batch = Vec::new();
            let mut bytes = 0;
            while batch.len() < ROWS
                && bytes < BYTES
                && let Some(row) = next()?
            {
                bytes += columns * size_of::<Value>() + row.iter().map(String::len).sum::<usize>();
                uneven += usize::from(row.len() != columns);
                batch.push(values(row, columns));
            }
            if batch.is_empty() {
                break;
            }
            self.wait(self.session.execute_many(&*insert, batch))?;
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
fn create(table: &str, header: &[String]) -> String {
    let columns: Vec<String> =
        header.iter().map(|name| format!("{} TEXT", identifier(name))).collect();
    format!("CREATE TABLE {}({})", identifier(table), columns.join(", "))
}

/// Pads the row with NULL or truncates it to `columns` values.
fn values(row: Vec<String>, columns: usize) -> Params {
    let mut row = row.into_iter();
    Params::Positional((0..columns).map(|_| row.next().into()).collect())
}

fn unreadable(name: &str, error: io::Error) -> Failure {
    Failure::usage(format!("{name} cannot be read: {error}"))
}

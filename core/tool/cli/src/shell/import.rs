//! `.import`: rows from a file with separated values.

use std::fmt::Display;
use std::fs::File;
use std::io::BufReader;
use std::path::Path;

use quorumlite::{Error, Params, Value};

use super::Shell;
use super::format::identifier;
use super::layout::Layout;
use super::separated::Separated;
use crate::failure::{Failure, print_error};

/// The most rows and bytes that are held in memory. More rows would not stay in the processor's cache.
const ROWS: usize = 1000;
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
        let source = BufReader::with_capacity(64 << 10, file);
        let rows = Separated::new(source, delimiter).map_err(|e| unreadable(name, e))?;
        let columns = self.columns(table)?;
        self.wait(self.session.execute("SAVEPOINT import", ()))?;
        let imported = self.insert_rows(name, rows, skip, table, columns);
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
        mut rows: Separated<BufReader<File>>,
        skip: usize,
        table: &str,
        columns: usize,
    ) -> Result<(), Failure> {
        let refused = |cause: String| unreadable(name, cause);
        let separator = char::from(rows.separator);
        // Excel hides that line, so its users may not count it.
        if rows.has_declaration && skip == 1 && columns > 0 {
            return Err(unreadable(
                name,
                "line 1 only names the separator: use --skip 2 to leave out a header too, or no \
                 --skip if there is none",
            ));
        }
        let skip = skip.max(rows.has_declaration.into());
        let mut next = || rows.next().map_err(|e| unreadable(name, e));
        let mut skipped = None;
        for _ in 0..skip {
            let Some(row) = next()? else { break };
            skipped = Some(row);
        }
        let mut layout = Layout::new(separator, columns);
        while layout.columns == 0 {
            let header = next()?.ok_or_else(|| unreadable(name, "no line names the columns"))?;
            if !header.is_blank_line() {
                let names;
                (layout, names) = Layout::from_header(separator, header).map_err(refused)?;
                self.wait(self.session.execute(create(table, &names), ()))?;
                skipped = None;
            }
        }
        let columns = layout.columns;
        let marks = vec!["?"; columns].join(",");
        let insert = format!("INSERT INTO {} VALUES({marks})", identifier(table));
        loop {
            let mut batch = Vec::new();
            let mut lines = Vec::new();
            let mut bytes = 0;
            while batch.len() < ROWS
                && bytes < BYTES
                && let Some(row) = next()?
            {
                if let Some(skipped) = skipped.take_if(|_| !row.is_blank_line()) {
                    layout.check_skipped(&skipped, &row).map_err(refused)?;
                }
                let line = row.line;
                let Some(row) = layout.fit(row).map_err(refused)? else { continue };
                lines.push(line);
                bytes += columns * size_of::<Value>() + row.iter().map(String::len).sum::<usize>();
                batch.push(values(row, columns));
            }
            if batch.is_empty() {
                break;
            }
            let inserted = self.session.execute_many(&*insert, batch);
            self.wait(async { inserted.await.map_err(|error| at_line(error, name, &lines)) })?;
        }
        if let Some((line, count)) = layout.short {
            print_error(format_args!(
                "{name}: {count} rows do not have the {columns} values of the table, the first in \
                 line {line}: missing values are NULL"
            ));
        }
        Ok(())
    }

    /// The separator that the user has chosen, or else that of the file extension or the mode.
    fn delimiter(&self, name: &str, is_csv: bool) -> Result<u8, Failure> {
        let ending = Path::new(name).extension().unwrap_or_default();
        let current = match self.style.column_separator.as_bytes() {
            [b'"' | b'\r' | b'\n'] => None,
            [separator] => Some(*separator),
            _ => None,
        };
        match current {
            _ if is_csv => Ok(b','),
            Some(separator) if self.style.is_separator_chosen => Ok(separator),
            _ if ending.eq_ignore_ascii_case("csv") => Ok(b','),
            _ if ending.eq_ignore_ascii_case("tsv") => Ok(b'\t'),
            Some(separator) => Ok(separator),
            None => Err(Failure::usage(
                "the separator must be one character, and no quote or line end: use --csv, or set \
                 it with .separator",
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

/// Pads the row with NULL to `columns` values.
fn values(row: Vec<String>, columns: usize) -> Params {
    let mut row = row.into_iter();
    Params::Positional((0..columns).map(|_| row.next().into()).collect())
}

/// Names the line of the row that has failed, among those that begin in `lines`.
fn at_line(error: Error, name: &str, lines: &[u64]) -> Error {
    let position = error.statement().or((lines.len() == 1).then_some(1));
    match position.and_then(|position| lines.get(position - 1)) {
        Some(line) => error.context(format_args!("{name}, line {line}")),
        None => error,
    }
}

fn unreadable(name: &str, error: impl Display) -> Failure {
    Failure::usage(format!("{name} cannot be read: {error}"))
}

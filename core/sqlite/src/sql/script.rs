//! [`Statements`]: splits a script into statements while reading it.

use std::io::Read;

use quorumlite_base::error::{Error, ErrorCode, Result};

use super::iterdump::{Iterdump, Row};
use super::{after_blanks, split_first};

/// The read size in bytes. It doubles while a statement is incomplete.
const CHUNK_BYTES: usize = 256 << 10;
/// Bounds the memory for a text that never ends its statement.
const MAX_STATEMENT_BYTES: usize = 64 << 20;

pub struct Statements<R> {
    source: R,
    text: String,
    /// The bytes of an incomplete UTF-8 character.
    cut: Vec<u8>,
    /// The offset of the unconsumed text.
    at: usize,
    /// The line number at that offset, from 1.
    line: u64,
    chunk: usize,
    ended: bool,
    iterdump: Iterdump,
}

/// A statement, without its semicolon.
#[derive(Debug, PartialEq, Eq)]
pub struct ScriptStatement {
    pub sql: String,
    /// The line on which it begins, from 1.
    pub line: u64,
    /// It is a row of a dump, whose parent in a foreign key may come later.
    pub is_dumped_row: bool,
}

impl<R: Read> Statements<R> {
    pub fn new(source: R) -> Statements<R> {
        Statements {
            source,
            text: String::new(),
            cut: Vec::new(),
            at: 0,
            line: 1,
            chunk: CHUNK_BYTES,
            ended: false,
            iterdump: Iterdump::default(),
        }
    }

    /// The next non-empty statement. The rows that a dump lists for a virtual table are skipped.
    ///
    /// # Errors
    /// `Sql` for invalid UTF-8 or an oversized statement, `Unavailable` if reading fails.
    pub fn next_statement(&mut self) -> Result<Option<ScriptStatement>> {
        loop {
            let rest = &self.text[self.at..];
            let begin = rest.len() - after_blanks(rest).len();
            let (first, _) = split_first(&rest[begin..]);
            let is_whole = begin + first.len() < rest.len();
            if !is_whole && !self.ended {
                self.read()?;
                continue;
            }
            let sql = first.trim_end().to_string();
            let line = self.line + lines(&rest[..begin]);
            let end = (begin + first.len() + 1).min(rest.len());
            self.line += lines(&rest[..end]);
            self.at += end;
            self.chunk = CHUNK_BYTES;
            let is_dumped_row = match self.iterdump.classify(&sql) {
                Some(Row::OfVirtualTable) => continue,
                row => row.is_some(),
            };
            let has_sql = !after_blanks(&sql).is_empty();
            return Ok(has_sql.then_some(ScriptStatement { sql, line, is_dumped_row }));
        }
    }

    fn read(&mut self) -> Result<()> {
        self.text.drain(..std::mem::take(&mut self.at));
        if self.text.len() > MAX_STATEMENT_BYTES {
            return Err(invalid_text(self.line, "the statement is longer than 64 MiB"));
        }
        let mut bytes = std::mem::take(&mut self.cut);
        let before = bytes.len();
        let read = self.source.by_ref().take(self.chunk as u64).read_to_end(&mut bytes);
        read.map_err(unreadable_script)?;
        self.ended = bytes.len() == before;
        self.chunk *= 2;
        let whole = match std::str::from_utf8(&bytes) {
            Ok(_) => bytes.len(),
            Err(e) if e.error_len().is_none() && !self.ended => e.valid_up_to(),
            Err(_) => return Err(invalid_text(self.line, "the script is not UTF-8 text")),
        };
        self.cut = bytes.split_off(whole);
        self.text += &String::from_utf8(bytes).unwrap_or_default();
        Ok(())
    }
}

pub fn unreadable_script(e: std::io::Error) -> Error {
    Error::new(ErrorCode::DiskError, format!("the script cannot be read: {e}")).with_source(e)
}

fn lines(text: &str) -> u64 {
    memchr::memchr_iter(b'\n', text.as_bytes()).count() as u64
}

fn invalid_text(line: u64, what: &str) -> Error {
    invalid_script(&format!("after line {line}: {what}"))
}

pub fn unfinished_script() -> Error {
    invalid_script("the script ends before its COMMIT: nothing after BEGIN is applied")
}

pub fn invalid_script(message: &str) -> Error {
    Error::new(ErrorCode::SqlInvalid, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Gives a few bytes at a time, as a pipe may.
    struct Slow<'a>(&'a [u8]);

    impl Read for Slow<'_> {
        fn read(&mut self, buffer: &mut [u8]) -> std::io::Result<usize> {
            let n = self.0.len().min(buffer.len()).min(3);
            buffer[..n].copy_from_slice(&self.0[..n]);
            self.0 = &self.0[n..];
            Ok(n)
        }
    }

    fn all(text: &[u8]) -> Result<Vec<(u64, String)>> {
        let mut statements = Statements::new(Slow(text));
        statements.chunk = 1;
        let mut found = Vec::new();
        while let Some(next) = statements.next_statement()? {
            found.push((next.line, next.sql));
        }
        Ok(found)
    }

    #[test]
    fn statements_are_found_with_their_lines() {
        let text = "-- a dump\nBEGIN;\n;\nINSERT INTO t VALUES('a;\n\u{e9}b');  CREATE TRIGGER x AFTER INSERT ON t\n\
                    BEGIN SELECT 1; END;\n/* ; */\nSELECT 2";
        let found = all(text.as_bytes()).expect("statements");
        let expected = [
            (2, "BEGIN"),
            (4, "INSERT INTO t VALUES('a;\n\u{e9}b')"),
            (5, "CREATE TRIGGER x AFTER INSERT ON t\nBEGIN SELECT 1; END"),
            (8, "SELECT 2"),
        ];
        assert_eq!(found, expected.map(|(line, sql)| (line, sql.to_string())));
        assert_eq!(all(b" ;; -- nothing").expect("none"), []);
    }

    #[test]
    fn invalid_utf_8_is_rejected() {
        for text in [&b"SELECT '\xff'; SELECT 2"[..], b"SELECT '\xc3"] {
            assert_eq!(all(text).expect_err("it is refused").code().as_str(), "SQL_INVALID");
        }
    }
}

//! [`Statements`]: splits a script into statements while reading it.

use std::io::Read;

use quorumlite_base::error::{Error, ErrorCode, Result};

use super::iterdump::{Iterdump, Row};
use super::{after_blanks, lex, offset_in, split_first};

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
    /// Some bytes have been read.
    has_begun: bool,
    /// A statement has been found.
    has_sql: bool,
    /// Whether the lines around that offset end in CR LF, once that is known.
    is_crlf: Option<bool>,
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
            has_begun: false,
            has_sql: false,
            is_crlf: None,
            iterdump: Iterdump::default(),
        }
    }

    /// The next non-empty statement. The rows that a dump lists for a virtual table are skipped.
    ///
    /// Where lines end in CR LF, each loses its CR even within a string, as in SQLite's shell.
    /// Where they end in LF, a CR is data: Python and rqlite dump it unescaped.
    ///
    /// # Errors
    /// `Sql` for invalid UTF-8, lost line ends or an oversized statement, `Unavailable` if reading fails.
    pub fn next_statement(&mut self) -> Result<Option<ScriptStatement>> {
        loop {
            let rest = &self.text[self.at..];
            let begin = rest.len() - after_blanks(rest).len();
            let (first, _) = split_first(&rest[begin..]);
            let is_whole = begin + first.len() < rest.len();
            let end = (begin + first.len() + 1).min(rest.len());
            let has_crlf =
                memchr::memchr(b'\r', first.as_bytes()).is_some() && first.contains("\r\n");
            let needs_more = !is_whole || has_crlf && after_blanks(&rest[end..]).is_empty();
            if needs_more && !self.ended {
                self.read()?;
                continue;
            }
            if !is_whole && self.line == 1 {
                check_line_ends(rest, self.has_sql || !first.is_empty())?;
            }
            self.has_sql = true;
            let mut sql = first.trim_end().to_string();
            self.is_crlf = uses_crlf(&rest[..end]).or(self.is_crlf);
            if has_crlf {
                let after = &rest[end..rest.len() - after_blanks(&rest[end..]).len()];
                // Other statements may follow on the same line.
                let known = uses_crlf(after).or(self.is_crlf);
                let is_crlf = known.or_else(|| uses_crlf(&rest[end..])).unwrap_or(false);
                self.is_crlf = Some(is_crlf);
                if is_crlf {
                    sql = sql.replace("\r\n", "\n");
                }
            }
            let line = self.line + lines(&rest[..begin]);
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
            let message = format!("after line {}: the statement is longer than 64 MiB", self.line);
            return Err(invalid_script(&message));
        }
        let mut bytes = std::mem::take(&mut self.cut);
        let before = bytes.len();
        let read = self.source.by_ref().take(self.chunk as u64).read_to_end(&mut bytes);
        read.map_err(unreadable_script)?;
        self.ended = bytes.len() == before;
        self.chunk *= 2;
        if !std::mem::replace(&mut self.has_begun, true) {
            check_not_utf16(&bytes)?;
        }
        let whole = match std::str::from_utf8(&bytes) {
            Ok(_) => bytes.len(),
            Err(e) if e.error_len().is_none() && !self.ended => e.valid_up_to(),
            Err(e) => {
                let valid = memchr::memchr_iter(b'\n', &bytes[..e.valid_up_to()]).count() as u64;
                let line = self.line + lines(&self.text) + valid;
                return Err(invalid_script(&format!("line {line}: the script is not UTF-8 text")));
            }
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

/// Whether the first line end outside quotes is CR LF. `None` if there is none.
fn uses_crlf(text: &str) -> Option<bool> {
    let (_, blank) = lex(text).find(|(kind, token)| kind.is_blank() && token.contains('\n'))?;
    Some(text[..offset_in(text, blank) + blank.find('\n')?].ends_with('\r'))
}

/// Refuses the `end` of a script without any LF, if a comment there seems to have swallowed
/// statements. A single statement that is commented out is the exception.
fn check_line_ends(end: &str, has_sql: bool) -> Result<()> {
    let comment = lex(end).last().map_or("", |(_, token)| token.trim_end());
    let hides_sql = comment.starts_with("--")
        && comment.ends_with(';')
        && (has_sql || comment.matches(';').count() > 1);
    if !hides_sql || end.contains('\n') {
        return Ok(());
    }
    let message = "line 1: a comment hides the rest of the script, which has no line feeds: save it \
                   with them, and send it with `curl --data-binary`, since `curl -d` removes them";
    Err(Error::new(ErrorCode::SqlEmpty, message))
}

/// Names the cause if SQL that begins with `start` is UTF-16, as Windows PowerShell saves it.
///
/// # Errors
/// `SQL_INVALID`.
pub fn check_not_utf16(start: &[u8]) -> Result<()> {
    match start {
        [0xff, 0xfe, ..]
        | [0xfe, 0xff, ..]
        | [0, 1..=127, 0, 1..=127, ..]
        | [1..=127, 0, 1..=127, 0, ..] => {
            Err(invalid_script("the script is UTF-16, not UTF-8 text: save it as UTF-8"))
        }
        _ => Ok(()),
    }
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

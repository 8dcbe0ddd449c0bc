//! [`Separated`]: rows of separated values, such as CSV, read as the `sqlite3` shell reads them: an
//! empty line is a row, with one empty value.

use std::io::{self, BufReader, Bytes, Cursor, Read};
use std::iter::Peekable;

use super::input::MAX_INPUT_BYTES;

const BOM: &[u8] = b"\xef\xbb\xbf";

/// The bytes read while checking for a byte order mark, then the rest.
type Input<R> = io::Chain<Cursor<Vec<u8>>, R>;

/// A streaming row parser.
pub struct Separated<R: Read> {
    bytes: Peekable<Bytes<BufReader<Input<R>>>>,
    separator: u8,
    /// The current line number, starting at 1.
    line: u64,
    /// The bytes consumed in the current row.
    taken: usize,
}

impl<R: Read> Separated<R> {
    /// Parses `source`, skipping a byte order mark.
    pub fn new(mut source: R, separator: u8) -> io::Result<Separated<R>> {
        let mut head = Vec::new();
        source.by_ref().take(BOM.len() as u64).read_to_end(&mut head)?;
        if head == BOM {
            head.clear();
        }
        let bytes = BufReader::new(Cursor::new(head).chain(source)).bytes().peekable();
        Ok(Separated { bytes, separator, line: 1, taken: 0 })
    }

    /// The next row, with at least one value, or `None` at the end.
    ///
    /// # Errors
    /// A read error, invalid UTF-8, an oversized row or an unterminated quote.
    pub fn next(&mut self) -> io::Result<Option<Vec<String>>> {
        if self.bytes.peek().is_none() {
            return Ok(None);
        }
        self.taken = 0;
        let begin = self.line;
        let mut row = Vec::new();
        loop {
            let (value, has_more) = self.value()?;
            let value = String::from_utf8(value)
                .map_err(|_| invalid(format!("line {begin} is not UTF-8 text")))?;
            row.push(value);
            if !has_more {
                return Ok(Some(row));
            }
        }
    }

    /// The next value, and whether another one follows in the same row.
    fn value(&mut self) -> io::Result<(Vec<u8>, bool)> {
        let is_quote = |byte: &io::Result<u8>| matches!(byte, Ok(b'"'));
        let mut value = Vec::new();
        if self.bytes.next_if(is_quote).is_some() {
            let begin = self.line;
            loop {
                match self.byte()? {
                    // A doubled quote is an escaped quote.
                    Some(b'"') if self.bytes.next_if(is_quote).is_none() => break,
                    Some(byte) => value.push(byte),
                    None => {
                        let message = format!("unterminated quote in line {begin}");
                        return Err(invalid(message));
                    }
                }
            }
        }
        let quoted = value.len();
        loop {
            match self.byte()? {
                Some(b'\n') => {
                    if value.len() > quoted {
                        value.pop_if(|last| *last == b'\r');
                    }
                    return Ok((value, false));
                }
                Some(byte) if byte == self.separator => return Ok((value, true)),
                Some(byte) => value.push(byte),
                None => return Ok((value, false)),
            }
        }
    }

    fn byte(&mut self) -> io::Result<Option<u8>> {
        let byte = self.bytes.next().transpose()?;
        self.line += u64::from(byte == Some(b'\n'));
        self.taken += 1;
        if self.taken > MAX_INPUT_BYTES {
            return Err(invalid(format!("the row that ends after line {} is too long", self.line)));
        }
        Ok(byte)
    }
}

fn invalid(message: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rows(text: &[u8]) -> io::Result<Vec<Vec<String>>> {
        let mut source = Separated::new(text, b',')?;
        std::iter::from_fn(|| source.next().transpose()).collect()
    }

    #[test]
    fn rows_are_read_as_sqlite3_reads_them() {
        for (text, expected) in [
            ("", vec![]),
            ("1\n\n3\n", vec![vec!["1"], vec![""], vec!["3"]]),
            ("1\r\n\r\n3", vec![vec!["1"], vec![""], vec!["3"]]),
            ("a,,\"b, \"\"c\"\"\nd\"\n,\n", vec![vec!["a", "", "b, \"c\"\nd"], vec!["", ""]]),
            ("\u{feff}\"a\r\",b\r", vec![vec!["a\r", "b\r"]]),
            ("\"\"\n", vec![vec![""]]),
        ] {
            assert_eq!(rows(text.as_bytes()).expect("rows"), expected, "{text:?}");
        }
        for text in [&b"a\n\"b\nc"[..], b"a\n\xff"] {
            let error = rows(text).expect_err("no rows").to_string();
            assert!(error.contains("line 2"), "{error}");
        }
    }
}

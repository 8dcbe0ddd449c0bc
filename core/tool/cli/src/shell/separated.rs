//! [`Separated`]: rows of separated values, such as CSV.
//!
//! The format is that of RFC 4180, with any separator and any line end. Input in which rows could
//! vanish is refused, and an empty line is a row with one empty value.

use std::io::{self, BufRead};

use super::input::MAX_INPUT_BYTES;

const BOM: &[u8] = b"\xef\xbb\xbf";

pub struct Row {
    /// The line in which it begins, starting at 1.
    pub line: u64,
    /// At least one.
    pub values: Vec<String>,
    /// Whether any value was in quotes.
    pub has_quotes: bool,
}

impl Row {
    /// Whether it is empty, or has only blanks.
    pub fn is_blank_line(&self) -> bool {
        !self.has_quotes && matches!(&self.values[..], [only] if only.trim().is_empty())
    }
}

/// A streaming row parser.
pub struct Separated<R> {
    source: R,
    pub separator: u8,
    /// The first row only names the separator, as in `sep=;`.
    pub has_declaration: bool,
    /// The current line.
    line: u64,
    /// The number of values in the last row.
    width: usize,
    /// Whether the rows so far have ended with CR alone.
    ends_with_cr: Option<bool>,
}

impl<R: BufRead> Separated<R> {
    /// Parses `source`, skipping a byte order mark. A separator that it declares replaces `separator`.
    pub fn new(mut source: R, separator: u8) -> io::Result<Separated<R>> {
        if source.fill_buf()?.starts_with(BOM) {
            source.consume(BOM.len());
        }
        let declared = declared_separator(source.fill_buf()?);
        let has_declaration = declared.is_some();
        let separator = declared.unwrap_or(separator);
        Ok(Separated { source, separator, has_declaration, line: 1, width: 0, ends_with_cr: None })
    }

    /// The next row, or `None` at the end.
    ///
    /// # Errors
    /// A read error, invalid UTF-8, an oversized row, a stray quote or a stray CR.
    pub fn next(&mut self) -> io::Result<Option<Row>> {
        let Some(first) = self.peek()? else { return Ok(None) };
        let values = Vec::with_capacity(self.width);
        let mut row = Row { line: self.line, values, has_quotes: false };
        if matches!(first, b'\r' | b'\n') {
            self.source.consume(1);
            self.finish_line(first)?;
            row.values.push(String::new());
            return Ok(Some(row));
        }
        let mut room = MAX_INPUT_BYTES;
        loop {
            let is_quoted = self.peek()? == Some(b'"');
            let (value, end) = if is_quoted { self.quoted(room)? } else { self.bare(room)? };
            room = room
                .checked_sub(value.len() + size_of::<String>())
                .ok_or_else(|| self.too_long())?;
            row.has_quotes |= is_quoted;
            row.values.push(value);
            match end {
                Some(end) if end == self.separator => continue,
                Some(end) => self.finish_row(end)?,
                None => {}
            }
            self.width = row.values.len();
            return Ok(Some(row));
        }
    }

    /// Reads a value without quotes of at most `room` bytes. Also returns the separator or line end
    /// after it, unless the file ends there.
    fn bare(&mut self, room: usize) -> io::Result<(String, Option<u8>)> {
        let mut value = Vec::new();
        let end = self.read_until([self.separator, b'\r', b'\n'], &mut value, room)?;
        Ok((self.text(value)?, end))
    }

    /// As [`Separated::bare`], for a value that begins with a quote. It counts the lines in that.
    fn quoted(&mut self, room: usize) -> io::Result<(String, Option<u8>)> {
        self.source.consume(1);
        let mut value = Vec::new();
        let (is_closed, end) = loop {
            let has_quote = self.read_until([b'"'; 3], &mut value, room)?.is_some();
            let next = self.peek()?;
            self.source.consume(usize::from(next.is_some()));
            match next {
                Some(b'"') => value.push(b'"'),
                Some(b'\r' | b'\n') | None => break (has_quote, next),
                Some(other) => break (other == self.separator, next),
            }
        };
        let value = self.text(value)?;
        // A quote that was left open takes in all rows up to the next quote.
        if !is_closed {
            return Err(invalid(format!(
                "the quote that opens in line {} is not closed before a {:?} or the end of a line: \
                 close it, double any quote inside it, or set the file's separator with .separator",
                self.line,
                char::from(self.separator)
            )));
        }
        if value.contains('\n') || value.contains('\r') {
            let breaks = value.matches(['\r', '\n']).count() - value.matches("\r\n").count();
            self.line += breaks as u64;
        }
        Ok((value, end))
    }

    /// Appends the bytes before the next of `ends` to `value`, which may grow to `room` bytes. Takes
    /// and returns that end, unless the file has none.
    fn read_until(
        &mut self,
        ends: [u8; 3],
        value: &mut Vec<u8>,
        room: usize,
    ) -> io::Result<Option<u8>> {
        let [one, two, three] = ends;
        loop {
            let input = self.source.fill_buf()?;
            let at = input.iter().position(|byte| *byte == one || *byte == two || *byte == three);
            let end = at.map(|at| input[at]);
            let len = at.unwrap_or(input.len());
            value.extend_from_slice(&input[..len]);
            self.source.consume(len + usize::from(end.is_some()));
            if value.len() > room {
                return Err(self.too_long());
            }
            if end.is_some() || len == 0 {
                return Ok(end);
            }
        }
    }

    fn too_long(&self) -> io::Error {
        let line = self.line;
        invalid(format!("the row in line {line} is too long, or has a quote that is not closed"))
    }

    fn text(&self, value: Vec<u8>) -> io::Result<String> {
        let text = if value.contains(&0) { None } else { String::from_utf8(value).ok() };
        text.ok_or_else(|| {
            invalid(format!(
                "line {} is not UTF-8 text: if the file is in UTF-16 or another encoding, save it \
                 as UTF-8, and remove any NUL characters",
                self.line
            ))
        })
    }

    /// Among lines that end with LF, a CR alone may just as well be a part of a value.
    fn finish_row(&mut self, end: u8) -> io::Result<()> {
        let line = self.line;
        let is_cr = self.finish_line(end)?;
        // No value is cut in two at the end of the file, or by the first CR of CR CR LF.
        if !matches!(self.peek()?, None | Some(b'\r'))
            && *self.ends_with_cr.get_or_insert(is_cr) != is_cr
        {
            return Err(invalid(format!(
                "line {line} does not end as the lines before it do, since only some end with CR \
                 alone: use one kind of line end, and put a value that contains a CR in quotes"
            )));
        }
        Ok(())
    }

    /// Takes the rest of a line end that began with `end`. Returns whether that is a CR alone.
    fn finish_line(&mut self, end: u8) -> io::Result<bool> {
        self.line += 1;
        let is_crlf = end == b'\r' && self.peek()? == Some(b'\n');
        self.source.consume(usize::from(is_crlf));
        Ok(end == b'\r' && !is_crlf)
    }

    fn peek(&mut self) -> io::Result<Option<u8>> {
        Ok(self.source.fill_buf()?.first().copied())
    }
}

/// The separator that the first line of `text` names for Excel, as in `sep=;`.
fn declared_separator(text: &[u8]) -> Option<u8> {
    let line = text.split(|byte| matches!(byte, b'\r' | b'\n')).next()?;
    let bare = line.strip_prefix(b"\"").and_then(|rest| rest.strip_suffix(b"\"")).unwrap_or(line);
    let (&separator, name) = bare.split_last()?;
    let is_usable =
        matches!(separator, b'\t' | b' ') || separator.is_ascii_punctuation() && separator != b'"';
    (name.eq_ignore_ascii_case(b"sep=") && is_usable).then_some(separator)
}

fn invalid(message: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The buffer is so small that values and line ends straddle it.
    fn rows(text: &[u8]) -> io::Result<Vec<Vec<String>>> {
        let mut source = Separated::new(io::BufReader::with_capacity(3, text), b',')?;
        std::iter::from_fn(|| source.next().transpose()).map(|row| Ok(row?.values)).collect()
    }

    #[test]
    fn rows_are_split_at_any_line_end() {
        for (text, expected) in [
            ("", vec![]),
            ("1\n\n3\n", vec![vec!["1"], vec![""], vec!["3"]]),
            ("1\r\n\r\n3", vec![vec!["1"], vec![""], vec!["3"]]),
            ("1\r\r3\r", vec![vec!["1"], vec![""], vec!["3"]]),
            ("a,,\"b, \"\"c\"\"\nd\"\n,\n", vec![vec!["a", "", "b, \"c\"\nd"], vec!["", ""]]),
            ("\u{feff}\"a\r\",b\r", vec![vec!["a\r", "b"]]),
            ("\"\"\n", vec![vec![""]]),
            ("\"a\",\"\"\"\"\r\n\"b\"", vec![vec!["a", "\""], vec!["b"]]),
            ("5\" nail,", vec![vec!["5\" nail", ""]]),
        ] {
            assert_eq!(rows(text.as_bytes()).expect("rows"), expected, "{text:?}");
        }
    }

    #[test]
    fn an_error_names_its_line() {
        for text in [
            &b"a\nb\n\"c\nd"[..],
            b"a\rb\r\"c\"\"",
            b"a\r\n\r\n\"c\"d",
            b"\"a\r\nb\"\n\xff",
            b"\"a\rb\"\rc\0",
            b"a\nb\nc\rd\n",
        ] {
            let error = rows(text).expect_err("no rows").to_string();
            assert!(error.contains("line 3 "), "{error}");
        }
    }
}

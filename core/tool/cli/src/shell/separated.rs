//! [`Separated`]: rows of separated values, such as CSV.
//!
//! `csv_core` splits the values. It accepts any input and drops empty lines, so this adds the checks
//! that keep rows from vanishing, and returns an empty line as a row with one empty value.

use std::io::{self, BufRead};

use csv_core::{ReadFieldResult, Reader, ReaderBuilder};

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

/// One value.
struct Field {
    value: Vec<u8>,
    /// Its spelling in the file.
    raw: Vec<u8>,
    /// The separator or line end after it, unless the file ends there.
    end: Option<u8>,
}

/// A streaming row parser.
pub struct Separated<R> {
    source: R,
    parser: Reader,
    pub separator: u8,
    /// The first row only names the separator, as in `sep=;`.
    pub has_declaration: bool,
    /// The current line. The parser's own count ignores CR.
    line: u64,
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
        let parser = ReaderBuilder::new().delimiter(separator).build();
        Ok(Separated { source, parser, separator, has_declaration, line: 1, ends_with_cr: None })
    }

    /// The next row, or `None` at the end.
    ///
    /// # Errors
    /// A read error, invalid UTF-8, an oversized row, a stray quote or a stray CR.
    pub fn next(&mut self) -> io::Result<Option<Row>> {
        let Some(first) = self.peek()? else { return Ok(None) };
        let mut row = Row { line: self.line, values: Vec::new(), has_quotes: false };
        if matches!(first, b'\r' | b'\n') {
            self.source.consume(1);
            self.finish_line(first)?;
            row.values.push(String::new());
            return Ok(Some(row));
        }
        let mut room = MAX_INPUT_BYTES;
        loop {
            let Field { value, raw, end } = self.field(room)?;
            room = room.saturating_sub(raw.len() + size_of::<String>());
            let value = self.text(value, &raw)?;
            row.has_quotes |= raw.starts_with(b"\"");
            row.values.push(value);
            match end {
                Some(end) if end == self.separator => continue,
                Some(end) => self.finish_row(end)?,
                None => {}
            }
            return Ok(Some(row));
        }
    }

    /// Reads a value of at most `room` bytes.
    fn field(&mut self, room: usize) -> io::Result<Field> {
        let mut value = Vec::new();
        let mut raw = Vec::new();
        let mut output = [0; 256];
        loop {
            let input = self.source.fill_buf()?;
            let (result, read, written) = self.parser.read_field(input, &mut output);
            raw.extend_from_slice(&input[..read]);
            value.extend_from_slice(&output[..written]);
            self.source.consume(read);
            if raw.len() > room {
                let line = self.line;
                return Err(invalid(format!(
                    "the row in line {line} is too long, or has a quote that is not closed"
                )));
            }
            if matches!(result, ReadFieldResult::Field { .. } | ReadFieldResult::End) {
                let end = raw.pop_if(|_| read > 0);
                return Ok(Field { value, raw, end });
            }
        }
    }

    /// Checks a value against its `raw` spelling, and counts the lines in it.
    fn text(&mut self, value: Vec<u8>, raw: &[u8]) -> io::Result<String> {
        let line = self.line;
        let Some(value) = String::from_utf8(value).ok().filter(|text| !text.contains('\0')) else {
            return Err(invalid(format!(
                "line {line} is not UTF-8 text: if the file is in UTF-16 or another encoding, save \
                 it as UTF-8, and remove any NUL characters"
            )));
        };
        if raw.starts_with(b"\"") {
            // A quote that was left open takes in all rows up to the next quote.
            if raw != format!("\"{}\"", value.replace('"', "\"\"")).as_bytes() {
                return Err(invalid(format!(
                    "the quote that opens in line {line} is not closed before a {:?} or the end of \
                     a line: close it, double any quote inside it, or set the file's separator \
                     with .separator",
                    char::from(self.separator)
                )));
            }
            let breaks = value.matches(['\r', '\n']).count() - value.matches("\r\n").count();
            self.line += breaks as u64;
        }
        Ok(value)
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

//! The SQL tokenizer. It accepts any text and takes linear time.
//!
//! Quotes, comments and parameters end where SQLite ends them. Operators are split into single
//! characters, and numbers at their point and sign.

/// The lexical class of a token.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum TokenKind {
    Space,
    Comment,
    /// A keyword, a bare name or a run of digits.
    Word,
    String,
    QuotedName,
    Parameter,
    Punctuation,
}

impl TokenKind {
    pub fn is_blank(self) -> bool {
        matches!(self, TokenKind::Space | TokenKind::Comment)
    }
}

/// The words, literals and punctuation of `sql` as written, without whitespace and comments.
pub fn tokens(sql: &str) -> impl Iterator<Item = &str> {
    lex(sql).filter(|(kind, _)| !kind.is_blank()).map(|(_, token)| token)
}

/// All tokens of `sql`. An unterminated quote or comment runs to the end of the text.
pub fn lex(mut sql: &str) -> impl Iterator<Item = (TokenKind, &str)> {
    std::iter::from_fn(move || {
        let (kind, length) = next_token(sql.as_bytes())?;
        // All non-ASCII bytes are word bytes, so no token ends inside a character.
        let (token, rest) = sql.split_at(length);
        sql = rest;
        Some((kind, token))
    })
}

#[inline]
fn next_token(rest: &[u8]) -> Option<(TokenKind, usize)> {
    let through = |close: u8, from: usize| {
        memchr::memchr(close, &rest[from..]).map_or(rest.len(), |end| from + end + 1)
    };
    let with_vertical_tabs =
        |end: usize| end + rest[end..].iter().take_while(|b| **b == b'\x0b').count();
    Some(match *rest {
        [] => return None,
        // In SQLite a vertical tab continues whitespace but cannot start it.
        [b' ' | b'\t' | b'\n' | b'\r' | b'\x0c', ..] => (TokenKind::Space, with_vertical_tabs(1)),
        // A byte order mark.
        [0xef, 0xbb, 0xbf, ..] => (TokenKind::Space, 3),
        [b'-', b'-', ..] => (TokenKind::Comment, with_vertical_tabs(through(b'\n', 2))),
        [b'/', b'*', ..] => {
            let end = rest[2..].windows(2).position(|pair| pair == b"*/");
            (TokenKind::Comment, end.map_or(rest.len(), |end| end + 4))
        }
        [quote @ (b'\'' | b'"' | b'`'), ..] => {
            let mut end = through(quote, 1);
            // A doubled quote is an escaped one.
            while rest.get(end) == Some(&quote) {
                end = through(quote, end + 1);
            }
            (if quote == b'\'' { TokenKind::String } else { TokenKind::QuotedName }, end)
        }
        [b'[', ..] => (TokenKind::QuotedName, through(b']', 1)),
        [b'?', ..] => (TokenKind::Parameter, 1),
        [b'$' | b'@' | b':' | b'#', ..] => (TokenKind::Parameter, variable(rest)),
        [first, ..] if is_word(first) => (TokenKind::Word, word_length(rest)),
        _ => (TokenKind::Punctuation, 1),
    })
}

/// The offset of the first token of `sql` that is a semicolon. Faster than [`lex`].
pub fn find_semicolon(sql: &str) -> Option<usize> {
    static NOTABLE: [bool; 256] = set_of(b";'\"`[-/$@:#");
    let bytes = sql.as_bytes();
    let mut at = 0;
    loop {
        // The tokens before such a byte cannot enclose a semicolon.
        let notable = at + bytes[at..].iter().position(|byte| NOTABLE[usize::from(*byte)])?;
        match bytes[notable] {
            b';' => return Some(notable),
            // Only this one may continue a word.
            b'$' => {}
            _ => at = notable,
        }
        while at <= notable {
            at += next_token(&bytes[at..])?.1;
        }
    }
}

/// The first word, after whitespace, comments and empty statements.
#[inline]
pub fn first_keyword(sql: &str) -> &str {
    let rest = after_blanks(sql);
    if begins_with_letter(rest) { &rest[..word_length(rest.as_bytes())] } else { "" }
}

/// The byte offset in `sql` of `part`, which must be a slice of it.
pub fn offset_in(sql: &str, part: &str) -> usize {
    part.as_ptr().addr() - sql.as_ptr().addr()
}

/// `sql` without its leading whitespace, comments and empty statements.
#[inline]
pub fn after_blanks(sql: &str) -> &str {
    if begins_with_letter(sql) { sql } else { skip_blanks(sql) }
}

fn skip_blanks(sql: &str) -> &str {
    tokens(sql).find(|token| *token != ";").map_or("", |first| &sql[offset_in(sql, first)..])
}

/// The length of a parameter name with its prefix. Following Tcl, SQLite allows `::` and a suffix
/// in parentheses, which may contain quotes and semicolons but no whitespace.
fn variable(rest: &[u8]) -> usize {
    let mut at = 1;
    let mut letters = 0;
    while let Some(&byte) = rest.get(at) {
        if is_word(byte) {
            letters += 1;
        } else if byte == b'(' && letters > 0 {
            let blank = |b: &u8| matches!(b, b'\t'..=b'\r' | b' ');
            let inner = &rest[at + 1..];
            let end = inner.iter().position(|b| *b == b')' || blank(b)).unwrap_or(inner.len());
            let closed = usize::from(inner.get(end) == Some(&b')'));
            return at + 1 + end + closed;
        } else if byte == b':' && rest.get(at + 1) == Some(&b':') {
            at += 1;
        } else {
            break;
        }
        at += 1;
    }
    at
}

#[inline]
fn begins_with_letter(sql: &str) -> bool {
    sql.as_bytes().first().is_some_and(u8::is_ascii_alphabetic)
}

#[inline]
fn word_length(rest: &[u8]) -> usize {
    rest.iter().position(|byte| !is_word(*byte)).unwrap_or(rest.len())
}

#[inline]
fn is_word(byte: u8) -> bool {
    static WORD: [bool; 256] = {
        let mut set = set_of(b"_$");
        let mut byte = 0;
        while byte < set.len() {
            set[byte] |= byte >= 0x80 || (byte as u8).is_ascii_alphanumeric();
            byte += 1;
        }
        set
    };
    WORD[usize::from(byte)]
}

const fn set_of(mut bytes: &[u8]) -> [bool; 256] {
    let mut set = [false; 256];
    while let [byte, rest @ ..] = bytes {
        set[*byte as usize] = true;
        bytes = rest;
    }
    set
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_semicolon_is_found_where_the_tokens_have_it() {
        const PIECES: [&str; 17] = [
            ";", "'", "\"", "`", "[", "]", "--", "/*", "*/", "\n", "$", ":a", "(", ")", "a", "?",
            "\u{feff}",
        ];
        for number in 0..PIECES.len().pow(4) {
            let piece = |place| PIECES[number / PIECES.len().pow(place) % PIECES.len()];
            let sql = String::from_iter((0..4).map(piece)) + "a(;);";
            let expected = tokens(&sql).find(|token| *token == ";");
            assert_eq!(find_semicolon(&sql), expected.map(|it| offset_in(&sql, it)), "{sql}");
        }
    }
}

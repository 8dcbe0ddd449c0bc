//! What can be seen of a text before SQLite compiles it: where its first statement ends, and with
//! which word it begins.
//!
//! SQLite can say it only by compiling, and whoever asks for each statement of a long text in turn
//! compiles them all. This follows the rules of `sqlite3_complete()`
//! (<https://www.sqlite.org/c3ref/complete.html>): a statement ends at a semicolon outside of
//! quotes and comments, one that creates a trigger at the semicolon after the END that follows one.

use quorumlite_base::error::{Error, ErrorKind};
use quorumlite_base::statement::Statement;
use rusqlite::ffi;

use crate::runtime::error;

/// What matters of a word or sign for the end of a statement.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Token {
    Semicolon,
    Blank,
    Explain,
    Create,
    Temporary,
    Trigger,
    End,
    Other,
}

/// Where in a statement we are.
#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    /// Nothing but blanks and semicolons so far.
    Start,
    /// In a statement that ends at the next semicolon.
    Ordinary,
    /// After EXPLAIN, and QUERY PLAN if it is there.
    Explain,
    /// After CREATE, and TEMP if it is there.
    Create,
    /// In a trigger.
    Trigger,
    /// In a trigger, after a semicolon.
    TriggerSemicolon,
    /// In a trigger, after the END that follows a semicolon.
    TriggerEnd,
}

impl State {
    fn after(self, token: Token) -> State {
        use State as S;
        use Token as T;
        match (self, token) {
            (_, T::Blank) => self,
            (S::Start, T::Semicolon) => S::Start,
            (S::Start, T::Explain) => S::Explain,
            (S::Explain, T::Other) => S::Explain,
            (S::Start | S::Explain, T::Create) => S::Create,
            (S::Create, T::Temporary) => S::Create,
            (S::Create, T::Trigger) => S::Trigger,
            (S::Trigger | S::TriggerSemicolon, T::Semicolon) => S::TriggerSemicolon,
            (S::TriggerSemicolon, T::End) => S::TriggerEnd,
            (S::Trigger | S::TriggerSemicolon | S::TriggerEnd, _) => S::Trigger,
            _ => S::Ordinary,
        }
    }
}

/// The first statement of `sql`, with what comes before it but without its semicolon, and what
/// follows that semicolon. Takes time in proportion to the length, whatever is in the text.
pub fn split_first(sql: &str) -> (&str, &str) {
    if memchr::memchr(b';', sql.as_bytes()).is_none() {
        return (sql, "");
    }
    let mut state = State::Start;
    let mut at = 0;
    while at < sql.len() {
        let (token, length) = next_token(&sql.as_bytes()[at..]);
        let ends = match state {
            State::Ordinary | State::Explain | State::Create | State::TriggerEnd => {
                token == Token::Semicolon
            }
            State::Start | State::Trigger | State::TriggerSemicolon => false,
        };
        if ends {
            return (&sql[..at], &sql[at + 1..]);
        }
        state = state.after(token);
        at += length;
    }
    (sql, "")
}

/// The statements of a text that somebody types, without their semicolons; `None` where it goes on: in a statement
/// that has no semicolon yet, in a trigger before its END, or in a comment. Empty ones are left out.
///
/// Nothing is compiled: what is wrong in SQL may be complete.
pub fn complete_statements(sql: &str) -> Option<Vec<&str>> {
    let mut statements = Vec::new();
    let mut rest = sql;
    loop {
        let statement = after_blanks(rest);
        if statement.is_empty() {
            return (!ends_in_comment(rest)).then_some(statements);
        }
        let (first, after) = split_first(statement);
        if first.len() == statement.len() {
            return None;
        }
        statements.push(first);
        rest = after;
    }
}

/// Whether the last comment of `blanks` is not closed. One that ends with its line always is.
fn ends_in_comment(mut blanks: &str) -> bool {
    while !blanks.is_empty() {
        let (token, rest) = blanks.split_at(next_token(blanks.as_bytes()).1);
        if token.starts_with("/*") && (token.len() < 4 || !token.ends_with("*/")) {
            return true;
        }
        blanks = rest;
    }
    false
}

/// The words, literals and signs of `sql`, as they are written.
pub fn tokens(mut sql: &str) -> impl Iterator<Item = &str> {
    std::iter::from_fn(move || {
        while !sql.is_empty() {
            let (token, mut length) = next_token(sql.as_bytes());
            while !sql.is_char_boundary(length) {
                length += 1;
            }
            let (text, rest) = sql.split_at(length);
            sql = rest;
            if token != Token::Blank {
                return Some(text);
            }
        }
        None
    })
}

/// The name that a token stands for, if it can be one.
pub fn identifier(token: &str) -> Option<String> {
    let inner = |close: char| {
        let inner = token.get(1..)?.strip_suffix(close)?;
        Some(inner.replace(&format!("{close}{close}"), &close.to_string()))
    };
    match token.chars().next()? {
        '[' => Some(token.get(1..)?.strip_suffix(']')?.to_string()),
        quote @ ('"' | '`' | '\'') => inner(quote),
        first if first.is_alphabetic() || first == '_' || !first.is_ascii() => {
            Some(token.to_string())
        }
        _ => None,
    }
}

/// The token at the beginning of `rest`, which is not empty, and its length in bytes. What is not
/// closed goes on to the end.
fn next_token(rest: &[u8]) -> (Token, usize) {
    let through = |close: u8, from: usize| {
        rest[from..].iter().position(|b| *b == close).map_or(rest.len(), |end| from + end + 1)
    };
    match rest[0] {
        b';' => (Token::Semicolon, 1),
        b' ' | b'\t' | b'\n' | b'\r' | b'\x0c' => (Token::Blank, 1),
        b'\xef' if rest.starts_with("\u{feff}".as_bytes()) => (Token::Blank, 3),
        b'-' if rest.get(1) == Some(&b'-') => (Token::Blank, through(b'\n', 2)),
        b'/' if rest.get(1) == Some(&b'*') => {
            let end = rest.windows(2).skip(2).position(|w| w == b"*/");
            (Token::Blank, end.map_or(rest.len(), |end| end + 4))
        }
        quote @ (b'\'' | b'"' | b'`') => {
            let mut end = through(quote, 1);
            // One that is doubled is part of the text.
            while rest.get(end) == Some(&quote) {
                end = through(quote, end + 1);
            }
            (Token::Other, end)
        }
        b'[' => (Token::Other, through(b']', 1)),
        b'$' | b'@' | b':' | b'#' => (Token::Other, variable(rest)),
        first if is_word(first) => {
            let length = rest.iter().position(|b| !is_word(*b)).unwrap_or(rest.len());
            (keyword(&rest[..length]), length)
        }
        _ => (Token::Other, 1),
    }
}

/// The length of a parameter's name with its prefix. As SQLite takes it from Tcl, `::` may be in it,
/// and at its end a part in parentheses: of anything but blanks, quotes and semicolons too.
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

fn is_word(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'$') || byte >= 0x80
}

fn keyword(word: &[u8]) -> Token {
    let is = |name: &str| word.eq_ignore_ascii_case(name.as_bytes());
    if is("EXPLAIN") {
        Token::Explain
    } else if is("CREATE") {
        Token::Create
    } else if is("TEMP") || is("TEMPORARY") {
        Token::Temporary
    } else if is("TRIGGER") {
        Token::Trigger
    } else if is("END") {
        Token::End
    } else {
        Token::Other
    }
}

/// The one statement of a text that is not empty. SQLite must not see what comes after it: whoever
/// compiles that too, to see whether it is anything, may have thousands of statements to compile.
///
/// # Errors
/// Also where the statement begins with what only looks like a blank. SQLite would say so; but the cache of compiled
/// statements leaves that away, and would find one of ours.
pub(crate) fn only_statement(sql: &str) -> Result<&str, Error> {
    let begin = sql.len() - after_blanks(sql).len();
    let (first, rest) = split_first(&sql[begin..]);
    if let Some(blank) = first.chars().next().filter(|c| c.is_whitespace()) {
        return Err(Error::new(
            ErrorKind::Sql,
            "SQLITE_ERROR",
            format!(
                "the statement begins with U+{:04X}, which looks like a blank and is none in SQL: take it out",
                u32::from(blank)
            ),
        )
        .with_sqlite_code(ffi::SQLITE_ERROR));
    }
    if after_blanks(rest).is_empty() {
        return Ok(first);
    }
    Err(error::multiple_statements())
}

/// Whether a statement is nothing but blanks and comments.
pub(crate) fn is_blank(statement: &Statement) -> bool {
    after_blanks(&statement.sql).is_empty() && statement.params.is_empty()
}

/// `statements` without those that have the text of the one before them: many rows often come with one text.
pub(crate) fn distinct_texts(statements: &[Statement]) -> impl Iterator<Item = &Statement> {
    let repeats = |i: usize| i > 0 && statements[i - 1].sql == statements[i].sql;
    statements.iter().enumerate().filter(move |(i, _)| !repeats(*i)).map(|(_, statement)| statement)
}

/// The keyword that says what a statement does: its first one, or the one after the common tables of a WITH.
pub fn verb(sql: &str) -> &str {
    let keyword = first_keyword(sql);
    if !keyword.eq_ignore_ascii_case("WITH") {
        return keyword;
    }
    // A table may be called like a verb; after a closing parenthesis comes no name.
    let (mut depth, mut before) = (0, "");
    let verb = tokens(sql).find(|token| {
        let follows = std::mem::replace(&mut before, token) == ")" && depth == 0;
        depth += i64::from(*token == "(") - i64::from(*token == ")");
        follows && *token != "," && !token.eq_ignore_ascii_case("AS")
    });
    verb.unwrap_or("SELECT")
}

/// Whether `sql` contains `word`, given in lower case, in upper or lower case.
pub fn mentions(sql: &str, word: &str) -> bool {
    let (sql, word) = (sql.as_bytes(), word.as_bytes());
    let mut from = 0;
    while let Some(at) = sql[from..].iter().position(|b| b | 0x20 == word[0]) {
        from += at + 1;
        let rest = &sql[from - 1..];
        if rest.get(..word.len()).is_some_and(|w| w.eq_ignore_ascii_case(word)) {
            return true;
        }
    }
    false
}

/// What SQLite takes for blanks.
const BLANKS: [char; 5] = [' ', '\t', '\n', '\x0c', '\r'];

/// `sql` without the blanks around it.
pub fn trim(sql: &str) -> &str {
    sql.trim_matches(BLANKS)
}

/// Whether `sql` ends with what looks like a blank and is none to SQLite.
pub(crate) fn ends_with_no_blank(sql: &str) -> bool {
    sql.trim_end_matches(BLANKS).ends_with(char::is_whitespace)
}

/// As much of `text` as takes no more than `bytes`.
pub fn beginning(text: &str, bytes: usize) -> &str {
    let mut end = text.len().min(bytes);
    while !text.is_char_boundary(end) {
        end -= 1;
    }
    &text[..end]
}

/// The word with which the statement begins, past blanks, comments and empty statements.
pub fn first_keyword(sql: &str) -> &str {
    let rest = after_blanks(sql);
    let end = rest.bytes().position(|b| !b.is_ascii_alphabetic()).unwrap_or(rest.len());
    &rest[..end]
}

/// The text without the blanks, comments and empty statements at its beginning.
pub fn after_blanks(sql: &str) -> &str {
    let mut rest = sql;
    loop {
        if rest.starts_with(|c: char| c.is_ascii_alphabetic()) {
            return rest;
        }
        rest = rest.trim_start_matches([' ', '\t', '\n', '\x0c', '\r', ';', '\u{feff}']);
        rest = if let Some(comment) = rest.strip_prefix("--") {
            comment.find('\n').map_or("", |end| &comment[end..])
        } else if let Some(comment) = rest.strip_prefix("/*") {
            comment.find("*/").map_or("", |end| &comment[end + 2..])
        } else {
            return rest;
        };
    }
}

#[cfg(test)]
mod tests {
    use super::{complete_statements, split_first};

    #[test]
    fn a_text_is_complete_when_each_statement_has_its_end() {
        for (sql, statements) in [
            ("", Some(vec![])),
            (" ;; -- a comment", Some(vec![])),
            ("/* one */", Some(vec![])),
            ("SELECT 1", None),
            ("SELECT 1; SELECT ';' -- ;", None),
            ("SELECT 1; SELECT ';'; -- done\n", Some(vec!["SELECT 1", "SELECT ';'"])),
            ("SELECT 1; /* more", None),
            ("SELECT 1; /*/", None),
            ("CREATE TRIGGER a AFTER INSERT ON t BEGIN SELECT 1;", None),
            ("no SQL at all;", Some(vec!["no SQL at all"])),
        ] {
            assert_eq!(complete_statements(sql), statements, "{sql}");
        }
    }

    #[test]
    fn the_first_statement_ends_where_sqlite_ends_it() {
        crate::runtime::allocator::install();
        let conn = rusqlite::Connection::open_in_memory().unwrap();
        conn.execute_batch("CREATE TABLE t(a); CREATE TABLE u(\"end\", b)").unwrap();
        for (first, rest) in [
            ("SELECT 1", ""),
            ("SELECT 1", " SELECT 2"),
            ("  ;; SELECT 'a;b' -- ; c\n", " x"),
            ("SELECT \"a;\", `;`, [;] FROM (SELECT 1 AS \"a;\", 2 AS \";\")", ";"),
            ("SELECT 1 /* ; */ + /* ' */ 2", "--"),
            ("SELECT 'it''s; fine'", "'"),
            (
                "CREATE TRIGGER a AFTER INSERT ON t BEGIN SELECT 1; SELECT CASE 1 WHEN 1 THEN 2 END; END",
                " y",
            ),
            (
                "CREATE TRIGGER b AFTER INSERT ON t BEGIN SELECT \"end\" FROM u; /* END; */ DELETE FROM u; end",
                "",
            ),
            ("EXPLAIN QUERY PLAN CREATE TEMP TRIGGER c AFTER INSERT ON t BEGIN SELECT 1; END", "z"),
            ("CREATE TABLE \"trigger\"(a)", " SELECT 2; END;"),
            ("WITH x AS (SELECT 'ä;' AS ö) SELECT ö FROM x", "ä"),
            ("SELECT $a, @b, :c", "SELECT 3"),
            ("SELECT $a('), :b(\"), @c([), $d(/*), $e::f(;--)", "SELECT 4'\"]*/"),
            ("\u{feff}SELECT 5", ""),
        ] {
            let sql = format!("{first};{rest}");
            assert_eq!(split_first(&sql), (first, rest), "{sql}");
            // rusqlite compiles what SQLite leaves of the text, too, and refuses more than one.
            let first = first.trim_start_matches('\u{feff}');
            conn.prepare(first).unwrap_or_else(|e| panic!("{first}: {e}"));
        }
    }

    /// Lists of expressions with whatever may hold a semicolon, against the end that SQLite finds.
    #[test]
    fn generated_texts_end_where_sqlite_ends_them() {
        const ATOMS: &[&str] = &[
            "1",
            "'a'",
            "'b;'",
            "'c''d;'",
            "\"e\"",
            "`e;`",
            "[e]",
            "[e;\"]",
            "x'00'",
            "$a",
            ":b",
            "@c",
            "?1",
            "#1",
            "$a(')",
            ":b(\")",
            "@c([)",
            "$d(;)",
            "$e::f(/*)",
            "$g::(`)",
            "$h(--)",
            "$i(",
            "$j()",
            "$k( )",
            "1/*;*/",
            "2--;\n",
            "3 /*/ ;*/",
            "4/ *5",
            "6- -7",
            "ö",
            "ö$('",
            "e$('",
            "\u{feff}",
            "END",
            "a.b",
            "(8",
            ")",
            "CASE 1 WHEN 1 THEN 2 END",
            ";",
            "\u{b}",
            "$l(\u{b}')",
            "'",
        ];
        crate::runtime::allocator::install();
        let conn = rusqlite::Connection::open_in_memory().unwrap();
        conn.execute_batch("CREATE TABLE t(e, \"e;\", \"e;\"\"\")").unwrap();
        let (mut state, mut compiled) = (1_u64, 0);
        let mut below = |n: usize| {
            state = state
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1_442_695_040_888_963_407);
            (state >> 33) as usize % n
        };
        for _ in 0..50_000 {
            let list: Vec<&str> = (0..1 + below(3)).map(|_| ATOMS[below(ATOMS.len())]).collect();
            let select = format!("SELECT {} FROM t", list.join(", "));
            let sql = match below(4) {
                0 => format!("CREATE TRIGGER x AFTER INSERT ON t BEGIN {select}; END;y'"),
                1 => format!("EXPLAIN {select};'"),
                _ => format!("{select};SELECT '\""),
            };
            let text = std::ffi::CString::new(sql.clone()).unwrap();
            let (mut statement, mut tail) = (std::ptr::null_mut(), std::ptr::null());
            // SAFETY: the connection is open, the text is terminated and outlives the call, and the
            // statement is finalized before the connection closes.
            let (code, rest) = unsafe {
                let code = rusqlite::ffi::sqlite3_prepare_v2(
                    conn.handle(),
                    text.as_ptr(),
                    -1,
                    &mut statement,
                    &mut tail,
                );
                rusqlite::ffi::sqlite3_finalize(statement);
                (code, std::ffi::CStr::from_ptr(tail).to_bytes())
            };
            if code == rusqlite::ffi::SQLITE_OK {
                compiled += 1;
                assert_eq!(split_first(&sql).1.as_bytes(), rest, "{sql}");
            }
        }
        assert!(compiled > 10_000, "{compiled}");
    }

    #[test]
    fn what_is_not_closed_goes_on_to_the_end() {
        for sql in ["SELECT 'a; b", "/* ;", "-- ;", "SELECT [a;", "CREATE TRIGGER a ; b ; END", ""]
        {
            assert_eq!(split_first(sql), (sql, ""));
        }
    }
}

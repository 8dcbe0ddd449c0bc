//! Splits a text into statements without compiling them.
//!
//! The rules are those of `sqlite3_complete()` (<https://www.sqlite.org/c3ref/complete.html>): a
//! statement ends at a semicolon outside quotes and comments, and CREATE TRIGGER ends at `; END ;`.

use quorumlite_base::error::{Error, ErrorCode, Result};

use super::{after_blanks, find_semicolon, is_one_of, lex, offset_in, tokens};

/// The position within a statement.
#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    /// Only whitespace and semicolons so far.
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
    fn after(self, token: &str) -> State {
        use State as S;
        let is = |words: &[&str]| is_one_of(token, words);
        match self {
            S::Start if token == ";" => S::Start,
            S::Start if is(&["EXPLAIN"]) => S::Explain,
            S::Start | S::Explain if is(&["CREATE"]) => S::Create,
            S::Explain if !is(&["EXPLAIN", "TEMP", "TEMPORARY", "TRIGGER", "END"]) => S::Explain,
            S::Create if is(&["TEMP", "TEMPORARY"]) => S::Create,
            S::Create if is(&["TRIGGER"]) => S::Trigger,
            S::Trigger | S::TriggerSemicolon if token == ";" => S::TriggerSemicolon,
            S::TriggerSemicolon if is(&["END"]) => S::TriggerEnd,
            S::Trigger | S::TriggerSemicolon | S::TriggerEnd => S::Trigger,
            _ => S::Ordinary,
        }
    }
}

/// Splits `sql` at the semicolon that ends its first statement, in linear time.
pub fn split_first(sql: &str) -> (&str, &str) {
    if memchr::memchr(b';', sql.as_bytes()).is_none() {
        return (sql, "");
    }
    let mut state = State::Start;
    let split_at = |at: usize| (&sql[..at], &sql[at + 1..]);
    for token in tokens(sql) {
        let at = offset_in(sql, token);
        if token == ";" && !matches!(state, State::Start | State::Trigger | State::TriggerSemicolon)
        {
            return split_at(at);
        }
        state = state.after(token);
        if state == State::Ordinary {
            return find_semicolon(&sql[at..]).map_or((sql, ""), |end| split_at(at + end));
        }
    }
    (sql, "")
}

/// Splits typed input into non-empty statements without their semicolons. `None` if it ends inside
/// a statement, a trigger or a block comment.
///
/// Nothing is compiled, so invalid SQL can be complete.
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

/// The single statement in `sql`, found without compiling the rest of the text.
///
/// # Errors
/// There are none or several, or the text has a NUL.
pub(crate) fn only_statement(sql: &str) -> Result<&str, Error> {
    let (first, rest) = first_statement(sql);
    if memchr::memchr(0, sql.as_bytes()).is_some() {
        let message = "the SQL text contains a NUL character, at which SQLite would stop reading: \
                       pass it in a parameter";
        return Err(Error::new(ErrorCode::SqlInvalid, message));
    } else if first.is_empty() {
        let message = "the text contains no SQL statement, only whitespace or comments";
        return Err(Error::new(ErrorCode::SqlEmpty, message));
    }
    if after_blanks(rest).is_empty() {
        return Ok(first);
    }
    Err(multiple_statements())
}

/// The error of a text with more than one statement.
fn multiple_statements() -> Error {
    Error::new(
        ErrorCode::SqlInvalid,
        "the text contains more than one SQL statement: send them one at a time, or together with \
         execute_batch()",
    )
}

/// The first statement of `sql` that is not empty, without its semicolon, and what follows that.
pub fn first_statement(sql: &str) -> (&str, &str) {
    let begin = sql.len() - after_blanks(sql).len();
    split_first(&sql[begin..])
}

/// Whether `sql` ends inside a block comment.
fn ends_in_comment(sql: &str) -> bool {
    lex(sql).any(|(_, token)| token.strip_prefix("/*").is_some_and(|rest| !rest.ends_with("*/")))
}
#[cfg(test)]
mod tests {
    use super::{complete_statements, split_first};

    #[test]
    fn complete_statements_need_a_terminator() {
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
        crate::initialize().unwrap();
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
                "CREATE TRIGGER a AFTER INSERT ON t BEGIN SELECT 1; SELECT CASE 1 WHEN 1 THEN 2 \
                 END; END",
                " y",
            ),
            (
                "CREATE TRIGGER b AFTER INSERT ON t BEGIN SELECT \"end\" FROM u; /* END; */ \
                 DELETE FROM u; end",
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
            // rusqlite also compiles the tail, and rejects multiple statements.
            let first = first.trim_start_matches('\u{feff}');
            conn.prepare(first).unwrap_or_else(|e| panic!("{first}: {e}"));
        }
    }

    /// Compares with SQLite on random expressions whose tokens may contain semicolons.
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
        crate::initialize().unwrap();
        let conn = rusqlite::Connection::open_in_memory().unwrap();
        conn.execute_batch("CREATE TABLE t(e, \"e;\", \"e;\"\"\")").unwrap();
        let mut state = 1_u64;
        let mut compiled = 0;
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
            let mut statement = std::ptr::null_mut();
            let mut tail = std::ptr::null();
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
    fn unterminated_tokens_run_to_the_end() {
        for sql in ["SELECT 'a; b", "/* ;", "-- ;", "SELECT [a;", "CREATE TRIGGER a ; b ; END", ""]
        {
            assert_eq!(split_first(sql), (sql, ""));
        }
    }
}

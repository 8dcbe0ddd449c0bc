//! Splits SQL text at statements and parameters, without compiling it.

use quorumlite_sqlite::{Pragma, after_blanks, offset_in, split_first, tokens};

const MAX_PARAMETER: usize = 32_766;
const POOL_SETTINGS: [&str; 6] = [
    "busy_timeout",
    "case_sensitive_like",
    "foreign_keys",
    "legacy_alter_table",
    "query_only",
    "recursive_triggers",
];

/// Whether `sql` holds only whitespace, comments and semicolons.
pub fn is_blank(sql: &str) -> bool {
    after_blanks(sql).is_empty()
}

/// The name of the PRAGMA, if `sql` changes one of a session's settings that a pool must give to all
/// of its connections.
pub fn setting_changed_by(sql: &str) -> Option<String> {
    let Pragma { name, argument: Some(_) } = Pragma::of(sql)? else { return None };
    POOL_SETTINGS.contains(&name.as_str()).then_some(name)
}

/// The non-empty statements of a script, each with its leading comments and its semicolon. The last
/// one may be incomplete.
pub fn split_script(mut script: &str) -> impl Iterator<Item = &str> {
    std::iter::from_fn(move || {
        let statement;
        (statement, script) = script.split_at(script.len() - split_first(script).1.len());
        (!is_blank(statement)).then_some(statement)
    })
}

/// Splits `sql` into consecutive segments. A segment that is a parameter of the first statement
/// comes with its zero-based index, [as SQLite assigns it]. If an index is out of range, the whole
/// text is one segment.
///
/// [as SQLite assigns it]: https://www.sqlite.org/lang_expr.html#varparam
pub fn split_at_parameters(sql: &str) -> Vec<(&str, Option<usize>)> {
    scan(sql).unwrap_or_else(|| vec![(sql, None)])
}

fn scan(sql: &str) -> Option<Vec<(&str, Option<usize>)>> {
    let mut segments = Vec::new();
    let mut names = Vec::<Option<&str>>::new();
    let mut end = 0;
    for token in tokens(split_first(sql).0).filter(|token| token.starts_with(['?', ':', '@', '$']))
    {
        let at = offset_in(sql, token);
        let digits = sql[at + 1..].bytes().take_while(u8::is_ascii_digit).count();
        let name = if token == "?" { &sql[at..=at + digits] } else { token };
        let number = match name.strip_prefix('?') {
            Some("") => names.len() + 1,
            Some(digits) => digits.parse().ok()?,
            None => names.iter().position(|n| *n == Some(name)).unwrap_or(names.len()) + 1,
        };
        if !(1..=MAX_PARAMETER).contains(&number) {
            return None;
        }
        names.resize(names.len().max(number), None);
        if name != "?" {
            names[number - 1].get_or_insert(name);
        }
        segments.extend([(&sql[end..at], None), (name, Some(number - 1))]);
        end = at + name.len();
    }
    segments.push((&sql[end..], None));
    Some(segments)
}

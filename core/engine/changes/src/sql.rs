//! Just enough of SQL's syntax to take definitions apart. Any text is accepted, in linear time.

pub(crate) use quorumlite_base::sql::{offset_in, quote, tokens, unquote};

/// Whether `token` is one of `keywords`, which are separated by spaces.
pub(crate) fn is(token: &str, keywords: &str) -> bool {
    keywords.split(' ').any(|keyword| token.eq_ignore_ascii_case(keyword))
}

pub(crate) fn has(sql: &str, keywords: &str) -> bool {
    tokens(sql).any(|token| is(token, keywords))
}

/// Splits `sql` at each `separator` outside parentheses, up to a parenthesis that closes none.
/// Also returns the text after that one.
pub(crate) fn split<'a>(sql: &'a str, separator: &str) -> (Vec<&'a str>, &'a str) {
    let mut items = Vec::new();
    let mut start = 0;
    let mut depth = 0_usize;
    for token in tokens(sql) {
        if depth == 0 && (token == ")" || is(token, separator)) {
            let at = offset_in(sql, token);
            items.push(&sql[start..at]);
            start = at + token.len();
        }
        match token {
            "(" => depth += 1,
            ")" if depth == 0 => return (items, &sql[start..]),
            ")" => depth -= 1,
            _ => {}
        }
    }
    items.push(&sql[start..]);
    (items, "")
}

/// The text after the first token that is `keyword`, or nothing.
pub(crate) fn after<'a>(sql: &'a str, keyword: &str) -> &'a str {
    let found = tokens(sql).find(|token| is(token, keyword));
    found.map_or("", |token| &sql[end_of(token, sql)..])
}

/// The offset in `sql` at which `part`, a slice of it, ends.
pub(crate) fn end_of(part: &str, sql: &str) -> usize {
    offset_in(sql, part) + part.len()
}

/// The name that `token` stands for, in the lower case in which names are compared.
pub(crate) fn name(token: &str) -> String {
    unquote(token).to_ascii_lowercase()
}

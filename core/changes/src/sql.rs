//! Just enough of SQL's syntax to take definitions apart. Any text is accepted, in linear time.

/// The words, literals and punctuation of `sql`, without whitespace and comments.
pub(crate) fn tokens(mut sql: &str) -> impl Iterator<Item = &str> {
    let is_word = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '$') || !c.is_ascii();
    let next = move || {
        let through = |end: &str, from: usize| {
            sql[from..].find(end).map_or(sql.len(), |at| from + at + end.len())
        };
        let length = match sql.as_bytes() {
            [] => return None,
            [b'-', b'-', ..] => through("\n", 2),
            [b'/', b'*', ..] => through("*/", 2),
            [b'[', ..] => through("]", 1),
            [b'\'' | b'"' | b'`', ..] => {
                let mut end = 0;
                while sql[end..].starts_with(&sql[..1]) {
                    end = through(&sql[..1], end + 1);
                }
                end
            }
            _ => sql.find(|c| !is_word(c)).unwrap_or(sql.len()).max(1),
        };
        let token;
        (token, sql) = sql.split_at(length);
        Some(token)
    };
    std::iter::from_fn(next).filter(|token| {
        !matches!(token.as_bytes(), [b'\t'..=b'\r' | b' '] | [b'-', b'-', ..] | [b'/', b'*', ..])
    })
}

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
    let (mut items, mut start, mut depth) = (Vec::new(), 0, 0_usize);
    for token in tokens(sql) {
        if depth == 0 && (token == ")" || is(token, separator)) {
            let at = token.as_ptr().addr() - sql.as_ptr().addr();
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
    part.as_ptr().addr() - sql.as_ptr().addr() + part.len()
}

pub(crate) fn quote(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

pub(crate) fn unquote(token: &str) -> String {
    let inner = || token.get(1..token.len() - 1).unwrap_or_default();
    match token.get(..1) {
        Some("[") => inner().to_owned(),
        Some(mark @ ("'" | "\"" | "`")) => inner().replace(&mark.repeat(2), mark),
        _ => token.to_owned(),
    }
}

/// The name that `token` stands for, in the lower case in which names are compared.
pub(crate) fn name(token: &str) -> String {
    unquote(token).to_ascii_lowercase()
}

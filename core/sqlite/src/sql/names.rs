//! Quoting, unquoting and comparing names.

use std::borrow::Cow;

/// `token` without its quotes and with doubled quotes unescaped; unchanged if it is not quoted.
pub fn unquote(token: &str) -> Cow<'_, str> {
    let inner = || &token[1..token.len() - 1];
    match token.as_bytes() {
        [b'[', .., b']'] => inner().into(),
        [open @ (b'"' | b'`' | b'\''), body @ .., close] if open == close => {
            let quote = &token[..1];
            match body.contains(open) {
                true => inner().replace(&quote.repeat(2), quote).into(),
                false => inner().into(),
            }
        }
        _ => token.into(),
    }
}

/// The name that `token` stands for, if SQLite can read it as one. That includes strings.
pub fn identifier(token: &str) -> Option<String> {
    let name = unquote(token);
    let is_bare = token.starts_with(|c: char| c.is_alphabetic() || c == '_' || !c.is_ascii());
    (is_bare || name.len() < token.len()).then(|| name.into_owned())
}

/// Whether `token` is `name`, bare or quoted, but not as a string.
pub(crate) fn is_name(token: &str, name: &str) -> bool {
    !token.starts_with('\'') && unquote(token).eq_ignore_ascii_case(name)
}

/// Quotes an identifier.
pub fn quote(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

pub(crate) fn starts_with(name: &str, prefix: &str) -> bool {
    name.get(..prefix.len()).is_some_and(|start| start.eq_ignore_ascii_case(prefix))
}

pub(crate) fn is_one_of(name: &str, names: &[&str]) -> bool {
    names.iter().any(|n| n.eq_ignore_ascii_case(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_style_of_quotes_is_removed() {
        for (token, name) in
            [("é", "é"), ("[a]]", "a]"), ("`a``b`", "a`b"), ("'a''b'", "a'b"), ("''", "")]
        {
            assert_eq!(identifier(token).as_deref(), Some(name));
        }
        assert_eq!(unquote(&quote("a\"b''")), "a\"b''");
        for token in ["", "'", "\"a", "[a", "'a\"", "1", "("] {
            assert_eq!((identifier(token), &*unquote(token)), (None, token));
        }
        assert!(is_name("[Main]", "main") && !is_name("'main'", "main"));
    }
}

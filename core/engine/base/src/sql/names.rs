//! Quoting, unquoting and comparing names.

use std::borrow::Cow;

/// `token` without its quotes and with doubled quotes unescaped; unchanged if it is not quoted.
pub fn unquote(token: &str) -> Cow<'_, str> {
    let inner = || &token[1..token.len() - 1];
    match token.as_bytes() {
        [b'[', .., b']'] => inner().into(),
        [open @ (b'"' | b'`' | b'\''), body @ .., close] if open == close => {
            let quote = &token[..1];
            if body.contains(open) {
                inner().replace(&quote.repeat(2), quote).into()
            } else {
                inner().into()
            }
        }
        _ => token.into(),
    }
}

/// Quotes an identifier.
pub fn quote(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

#[inline]
pub fn starts_with(name: &str, prefix: &str) -> bool {
    name.get(..prefix.len()).is_some_and(|start| start.eq_ignore_ascii_case(prefix))
}

/// Whether `name` is one of `names`, ignoring case.
#[inline]
pub fn is_one_of(name: &str, names: &[&str]) -> bool {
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
            assert_eq!(unquote(token), name);
        }
        assert_eq!(unquote(&quote("a\"b''")), "a\"b''");
        for token in ["", "'", "\"a", "[a", "'a\"", "1", "("] {
            assert_eq!(unquote(token), token);
        }
    }
}

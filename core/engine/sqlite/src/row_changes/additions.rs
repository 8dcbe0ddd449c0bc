//! Additions, such as `n = n - 1`, which may meet another value than their device has seen.
//!
//! The text only proposes a column. Its values decide, so a wrong proposal overwrites nothing.

use std::borrow::Cow;

use quorumlite_base::value::Value;

use crate::sql::{TokenKind, is_one_of, lex, unquote};

/// What ends an assignment outside parentheses.
const ENDS: &[&str] = &[",", ";", ")", "FROM", "WHERE", "ON", "RETURNING", "ORDER", "LIMIT"];

/// The columns to which `sql` assigns a sum or a difference that has the column itself.
pub(super) fn added_columns(sql: &str) -> Vec<Cow<'_, str>> {
    let mut tokens = lex(sql).filter(|(kind, _)| !kind.is_blank());
    let mut columns = Vec::new();
    while tokens.any(|(_, token)| token.eq_ignore_ascii_case("SET")) {
        while let Some((_, target)) = tokens.next() {
            let column = unquote(target);
            let (adds, end) = read_assignment(&mut tokens, &column, usize::from(target == "("));
            if adds {
                columns.push(column);
            }
            if end != "," {
                break;
            }
        }
    }
    columns
}

/// Returns whether the rest of an assignment adds to `column`, and the token that ends it.
fn read_assignment<'a>(
    tokens: &mut impl Iterator<Item = (TokenKind, &'a str)>,
    column: &str,
    mut depth: usize,
) -> (bool, &'a str) {
    let mut has_column = false;
    let mut has_sign = false;
    for (kind, token) in tokens {
        match token {
            _ if depth == 0 && is_one_of(token, ENDS) => return (has_column && has_sign, token),
            "(" => depth += 1,
            ")" => depth -= 1,
            "+" | "-" => has_sign = true,
            _ => {
                let is_name = matches!(kind, TokenKind::Word | TokenKind::QuotedName);
                has_column |= is_name && unquote(token).eq_ignore_ascii_case(column);
            }
        }
    }
    (has_column && has_sign, "")
}

/// Whether both pairs of an old and a new number differ by the same amount. NULL counts as 0.
pub(super) fn adds_the_same(first: [&Value; 2], second: [&Value; 2]) -> bool {
    let values = [first[0], first[1], second[0], second[1]];
    if let [Some(a), Some(b), Some(c), Some(d)] = values.map(integer) {
        return b - a == d - c;
    }
    let [Some(a), Some(b), Some(c), Some(d)] = values.map(real) else { return false };
    // Each side has rounded its sum, and so do these differences.
    let tolerance = 4.0 * f64::EPSILON * [a, b, c, d].map(f64::abs).into_iter().fold(0.0, f64::max);
    tolerance.is_finite() && ((b - a) - (d - c)).abs() <= tolerance
}

/// What was added to `old` to get `new`, if both are numbers. NULL counts as 0 in `old`.
pub(super) fn amount(old: &Value, new: &Value) -> Option<Value> {
    match (integer(old), integer(new)) {
        _ if new.is_null() => None,
        (Some(old), Some(new)) => i64::try_from(new - old).ok().map(Value::Integer),
        _ => Some(Value::Real(real(new)? - real(old)?)),
    }
}

fn integer(value: &Value) -> Option<i128> {
    if value.is_null() { Some(0) } else { value.as_i64().map(i128::from) }
}

fn real(value: &Value) -> Option<f64> {
    integer(value).map(|integer| integer as f64).or(value.as_f64())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn additions_are_found_as_people_and_orms_write_them() {
        for (sql, columns) in [
            ("UPDATE t SET n = n - 1", &["n"][..]),
            ("UPDATE t SET a = 1 + a, b = a + 1, \"c\" = (\"t\".\"c\" + ?)", &["a", "c"]),
            ("UPDATE t SET n = coalesce(n, 0) + 1, m = 2 WHERE m = m + 0", &["n"]),
            ("INSERT INTO t VALUES (1, -1) ON CONFLICT DO UPDATE SET n = n + excluded.n", &["n"]),
            ("UPDATE t SET (a, b) = (a + 1, 2), n = n + 1", &["n"]),
            ("BEGIN UPDATE t SET a = a + 1; UPDATE u SET b = b - 1; END", &["a", "b"]),
            ("UPDATE t SET a = coalesce(?, a), b = 'b' - 1, c = c || '-'", &[]),
            ("UPDATE t SET", &[]),
        ] {
            assert_eq!(added_columns(sql), columns, "{sql}");
        }
    }

    #[test]
    fn amounts_are_compared_exactly_unless_they_are_rounded() {
        let same = |[a, b, c, d]: [Value; 4]| adds_the_same([&a, &b], [&c, &d]);
        assert!(same([Value::Null, 1.into(), 7.into(), 8.into()]));
        assert!(same([0.3, 0.3 - 0.1, 1e6, 1e6 - 0.1].map(Value::Real)));
        assert!(!same([0.3, 0.2, 1e6, 1e6 - 0.11].map(Value::Real)));
        assert!(!same([0, 1, i64::MAX - 2, i64::MAX].map(Value::Integer)));
        assert!(!same(["1", "2", "3", "4"].map(Value::from)));
    }
}

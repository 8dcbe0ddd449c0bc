//! Additions, such as `n = n - 1`, which may meet another value than their device has seen.
//!
//! The text only proposes a column. The leader also compares the amounts, so a wrong proposal
//! overwrites nothing.

use std::borrow::Cow;

use quorumlite_base::value::Value;

use crate::sql::{is_one_of, tokens, unquote};

/// What ends an assignment outside parentheses.
const ENDS: &[&str] = &[",", ";", ")", "FROM", "WHERE", "ON", "RETURNING", "ORDER", "LIMIT"];
/// They bind less tightly than a sum.
const WEAKER_OPERATORS: &[&str] = &["&", "|", "<", ">", "=", "AND", "OR", "IS", "IN", "CASE"];

/// The columns to which `sql` assigns themselves, plus or minus something else.
pub(crate) fn added_columns(sql: &str) -> Vec<Cow<'_, str>> {
    let tokens = Vec::from_iter(tokens(sql));
    let mut columns = Vec::new();
    for mut rest in tokens.split(|token| token.eq_ignore_ascii_case("SET")).skip(1) {
        loop {
            let end = outer_positions(rest, ENDS).next().unwrap_or(rest.len());
            if let [target, "=", expression @ ..] = &rest[..end]
                && adds_to(&unquote(target), expression)
            {
                columns.push(unquote(target));
            }
            let [",", next @ ..] = &rest[end..] else { break };
            rest = next;
        }
    }
    columns
}

/// Whether `expression` is a sum that has `column` once, as a whole term with a plus.
fn adds_to(column: &str, expression: &[&str]) -> bool {
    if outer_positions(expression, WEAKER_OPERATORS).next().is_some() {
        return false;
    }
    let mut starts = vec![0];
    starts.extend(outer_positions(expression, &["+", "-"]));
    starts.push(expression.len());
    let terms = starts.windows(2).map(|bounds| &expression[bounds[0]..bounds[1]]);
    let mut own = terms.filter(|term| has_column(column, term));
    let (Some(term), None) = (own.next(), own.next()) else { return false };
    let is_sum = starts.len() > 2;
    match term.strip_prefix(&["+"]).unwrap_or(term) {
        ["(", inner @ .., ")"] if outer_positions(inner, &[")"]).next().is_none() => {
            adds_to(column, inner)
        }
        [_] | [_, ".", _] => is_sum,
        [function, "(", _, ",", "0", ")"] | [function, "(", _, ".", _, ",", "0", ")"] => {
            is_sum && is_one_of(function, &["coalesce", "ifnull"])
        }
        _ => false,
    }
}

/// In an upsert, `excluded.n` is the amount.
fn has_column(column: &str, term: &[&str]) -> bool {
    (0..term.len()).any(|at| {
        let is_new =
            matches!(term[..at], [.., table, "."] if is_one_of(&unquote(table), &["excluded"]));
        !is_new && !term[at].starts_with('\'') && unquote(term[at]).eq_ignore_ascii_case(column)
    })
}

/// The positions of those `tokens` outside parentheses that are among the `wanted` ones.
fn outer_positions(tokens: &[&str], wanted: &[&str]) -> impl Iterator<Item = usize> {
    let mut depth = 0_i64;
    (0..tokens.len()).filter(move |at| {
        let is_outer = depth == 0;
        depth += i64::from(tokens[*at] == "(") - i64::from(tokens[*at] == ")");
        is_outer && is_one_of(tokens[*at], wanted)
    })
}

/// Whether both pairs of an old and a new number differ by the same amount. NULL counts as 0.
pub(crate) fn adds_the_same(first: [&Value; 2], second: [&Value; 2]) -> bool {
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
pub(crate) fn amount(old: &Value, new: &Value) -> Option<Value> {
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
            ("UPDATE t SET a = ((t.a + 1) - 2), b = -1 + b, c = (c + 1) * 2", &["a", "b"]),
            ("UPDATE t SET a = 1 - a, b = -b, c = c * 2 + 1, d = d + d, e = e + 1 > 5", &[]),
            ("UPDATE t SET a = excluded.a + 1, b = max(b - 1, 0), c = c", &[]),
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

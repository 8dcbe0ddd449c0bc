//! Finds the top-level clauses of a statement.

use super::classify::verb;
use super::names::is_one_of;
use super::split::split_first;
use super::tokenizer::tokens;

/// The tokens outside all parentheses; `None` if the parentheses are unbalanced.
pub fn outermost(sql: &str) -> Option<Vec<&str>> {
    let (mut depth, mut found) = (0_usize, Vec::new());
    for token in tokens(sql) {
        match token {
            "(" => depth += 1,
            ")" => depth = depth.checked_sub(1)?,
            _ if depth == 0 => found.push(token),
            _ => {}
        }
    }
    (depth == 0).then_some(found)
}

/// Adds `LIMIT 1` to the first statement of `sql`, for drivers that fetch a single row. `None`
/// unless it is a SELECT that can take a LIMIT and has none.
pub fn first_row_only(sql: &str) -> Option<String> {
    let (sql, _) = split_first(sql);
    let prevents_limit = |token: &&str| is_one_of(token, &["LIMIT", "VALUES"]);
    let accepts_limit =
        verb(sql).eq_ignore_ascii_case("SELECT") && !outermost(sql)?.iter().any(prevents_limit);
    // sqlite-vec refuses a search that has both `k = N` and a LIMIT.
    let has = |name| tokens(sql).any(|token| super::is_name(token, name));
    let is_vector_search = has("MATCH") && has("k");
    // On a line of its own, as a comment may come last.
    (accepts_limit && !is_vector_search).then(|| format!("{sql}\nLIMIT 1"))
}

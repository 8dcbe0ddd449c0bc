//! The clauses of a statement, as far as its text tells where they begin.

use super::classify::verb;
use super::names::is_one_of;
use super::split::split_first;
use super::tokenizer::tokens;

/// The tokens of one statement that are in no parentheses; none where these do not match.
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

/// The SELECT at the beginning of `sql` as one that ends after its first row, for drivers that have a call for only that.
/// `None` for other statements, and for one that has a LIMIT or can have none.
pub fn first_row_only(sql: &str) -> Option<String> {
    let (sql, _) = split_first(sql);
    let hinders = |token: &&str| is_one_of(token, &["LIMIT", "VALUES"]);
    let takes_it = verb(sql).eq_ignore_ascii_case("SELECT") && !outermost(sql)?.iter().any(hinders);
    // On a line of its own, as a comment may come last.
    takes_it.then(|| format!("{sql}\nLIMIT 1"))
}

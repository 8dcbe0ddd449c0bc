//! [`LimitedChange`]: UPDATE or DELETE with LIMIT (<https://www.sqlite.org/lang_delete.html>, part 4).
//!
//! ORMs send these, because better-sqlite3 and most Linux distributions build SQLite with
//! `SQLITE_ENABLE_UPDATE_DELETE_LIMIT`. That option needs another parser than the amalgamation has,
//! so such a statement is rewritten to choose its rows in a subquery, as SQLite would do.

use super::{TokenKind, begins_with, is_one_of, lex, mentions, offset_in, tokens, unquote};

/// The clauses of the statement, each with its keywords. An absent one is empty.
pub(crate) struct LimitedChange<'a> {
    /// Everything before WHERE.
    head: &'a str,
    /// The table, with any schema and alias.
    target: &'a str,
    filter: &'a str,
    returning: &'a str,
    /// ORDER BY and LIMIT.
    limit: &'a str,
}

impl<'a> LimitedChange<'a> {
    /// Returns `None` for any other statement, and for the forms that are left to SQLite's syntax
    /// error: UPDATE FROM, INDEXED BY, and a common table expression with the table's name.
    pub(crate) fn of(sql: &'a str) -> Option<Self> {
        if !begins_with(sql, &["DELETE", "UPDATE", "WITH"]) || !mentions(sql, "limit") {
            return None;
        }
        let outer = outer_tokens(sql)?;
        let find = |words: &[&str]| outer.iter().position(|token| is_one_of(token, words));
        let end = find(&[";"]).unwrap_or(outer.len());
        let offset = |at: usize| outer.get(at).map_or(sql.len(), |token| offset_in(sql, token));
        let text = |from: usize, to: usize| sql.get(offset(from)..offset(to));

        let limit = find(&["LIMIT"])?;
        let limit = find(&["ORDER"]).unwrap_or(limit);
        let returning = find(&["RETURNING"]).unwrap_or(limit);
        let filter = find(&["WHERE"]).unwrap_or(returning);
        let verb = find(&["DELETE", "UPDATE", "INSERT", "REPLACE", "SELECT", "VALUES"])?;
        let (first, last) = match outer[verb].to_ascii_uppercase().as_str() {
            "DELETE" => (verb + 2, filter),
            "UPDATE" if is_one_of(outer.get(verb + 1)?, &["OR"]) => (verb + 3, find(&["SET"])?),
            "UPDATE" => (verb + 1, find(&["SET"])?),
            _ => return None,
        };
        let change = LimitedChange {
            head: &sql[..offset(filter)],
            target: text(first, last)?,
            filter: text(filter, returning)?,
            returning: text(returning, limit)?,
            limit: text(limit, end)?,
        };

        let is_join =
            |pair: &[&str]| is_one_of(pair[1], &["FROM"]) && !is_one_of(pair[0], &["DISTINCT"]);
        let has_join = outer.get(last..filter)?.windows(2).any(is_join);
        let has_index = tokens(change.target).any(|token| is_one_of(token, &["INDEXED"]));
        let (_, table) = change.table()?;
        let is_shadowed =
            outer[..verb].iter().any(|name| unquote(name).eq_ignore_ascii_case(&table));
        // The subquery would accept these clauses, although the statement does not.
        let is_for_query =
            |token: &&str| is_one_of(token, &["SELECT", "VALUES", "GROUP", "HAVING"]);
        let has_query_clause = outer.get(verb..end)?.iter().any(is_for_query);
        (!has_join && !has_index && !is_shadowed && !has_query_clause).then_some(change)
    }

    /// The schema, if it is given, and the name of the table.
    pub(crate) fn table(&self) -> Option<(Option<String>, String)> {
        let mut names = tokens(self.target);
        let first = unquote(names.next()?).into_owned();
        match names.next() {
            Some(".") => Some((Some(first), unquote(names.next()?).into_owned())),
            _ => Some((None, first)),
        }
    }

    /// The table, as a FROM clause would have it.
    pub(crate) fn target(&self) -> &str {
        self.target
    }

    /// The same change without the outer LIMIT. `key` lists the columns that identify a row.
    ///
    /// Returns `None` if the parameters would not keep their numbers.
    pub(crate) fn rewrite(&self, key: &str) -> Option<String> {
        let mut clauses = [self.head, self.filter, self.returning, self.limit].map(String::from);
        // RETURNING moves behind LIMIT, which changes the meaning of a bare `?` in either.
        let are_both_bound = [self.returning, self.limit].iter().all(|sql| has_parameter(sql));
        if are_both_bound && clauses.iter().any(|sql| parameters(sql).any(is_bare)) {
            if !clauses.iter().all(|sql| parameters(sql).all(is_bare)) {
                return None;
            }
            let mut count = 0;
            clauses = clauses.map(|sql| number_parameters(&sql, &mut count));
        }
        let [head, filter, returning, limit] = clauses;
        let target = self.target;
        // A clause may end with a line comment.
        Some(format!(
            "{head}\nWHERE ({key}) IN (SELECT {key} FROM {target}\n{filter}\n{limit}\n)\n{returning}"
        ))
    }
}

/// The tokens outside all parentheses. `None` if one closes that was not opened, because it would
/// close the subquery.
fn outer_tokens(sql: &str) -> Option<Vec<&str>> {
    let mut depth = 0_usize;
    let mut outer = Vec::new();
    for token in tokens(sql) {
        match token {
            "(" => depth += 1,
            ")" => depth = depth.checked_sub(1)?,
            _ => {}
        }
        if depth == 0 {
            outer.push(token);
        }
    }
    Some(outer)
}

/// The text from each parameter of `sql` to its end.
fn parameters(sql: &str) -> impl Iterator<Item = &str> {
    let parameters = lex(sql).filter(|(kind, _)| *kind == TokenKind::Parameter);
    parameters.map(move |(_, token)| &sql[offset_in(sql, token)..])
}

fn has_parameter(sql: &str) -> bool {
    parameters(sql).next().is_some()
}

fn is_bare(parameter: &str) -> bool {
    let rest = parameter.strip_prefix('?');
    rest.is_some_and(|rest| !rest.starts_with(|next: char| next.is_ascii_digit()))
}

/// Gives each `?` its number. `count` is that of the parameters before `sql`.
fn number_parameters(sql: &str, count: &mut usize) -> String {
    let mut numbered = String::new();
    for (kind, token) in lex(sql) {
        numbered.push_str(token);
        if kind == TokenKind::Parameter {
            *count += 1;
            numbered.push_str(&format!("{count} "));
        }
    }
    numbered
}

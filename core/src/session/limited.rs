//! [`LimitedWrite`]: an UPDATE or DELETE with a LIMIT, which our build of SQLite does not parse.
//!
//! Other builds run it as `WHERE rowid IN (SELECT rowid FROM … WHERE … ORDER BY … LIMIT …)`. A
//! session sends that form, so older members can apply it too.

use quorumlite_base::statement::Rows;
use quorumlite_sqlite::{identifier, mentions, offset_in, outermost, split_first, tokens, verb};

use crate::sql_text::is_parameter;

/// The key columns of table `?1` if it is WITHOUT ROWID (flagged 1), then all columns (flagged 0).
pub(super) const COLUMNS: &str = "SELECT name, 1 FROM pragma_index_info(?1) UNION ALL SELECT name, 0 FROM pragma_table_xinfo(?1)";

/// The statement's clauses in order, each with its keyword; empty if absent.
pub(super) struct LimitedWrite<'a> {
    /// Up to the table.
    head: &'a str,
    /// With its schema and its alias.
    table: &'a str,
    indexed: &'a str,
    set: &'a str,
    condition: &'a str,
    returning: &'a str,
    /// ORDER BY and LIMIT.
    limit: &'a str,
    /// From the semicolon on.
    tail: &'a str,
}

impl<'a> LimitedWrite<'a> {
    /// `None` for any other statement, including UPDATE FROM, so that SQLite reports any error.
    pub(super) fn of(text: &'a str) -> Option<LimitedWrite<'a>> {
        let is = |token: &str, word: &str| token.eq_ignore_ascii_case(word);
        let keyword = verb(text);
        let updates = is(keyword, "UPDATE");
        if !(updates || is(keyword, "DELETE")) || !mentions(text, "limit") {
            return None;
        }
        let (sql, _) = split_first(text);
        let mut words = outermost(sql)?;
        words.retain(|word| offset_in(text, word) > offset_in(text, keyword));
        let before_table = match *words.first()? {
            first if updates => 2 * usize::from(is(first, "OR")),
            first => is(first, "FROM").then_some(1)?,
        };
        let words = words.get(before_table..)?;
        if words.windows(2).any(|pair| is(pair[1], "FROM") && !is(pair[0], "DISTINCT")) {
            return None;
        }
        // These are errors here, but the rewritten SELECT would accept them.
        let of_select = ["UNION", "EXCEPT", "INTERSECT", "GROUP", "HAVING"];
        if words.iter().any(|word| of_select.iter().any(|other| is(word, other))) {
            return None;
        }
        let find = |word: &str| words.iter().find(|w| is(w, word)).map(|w| offset_in(sql, w));
        let limit = find("LIMIT")?;
        let limit = find("ORDER").unwrap_or(limit);
        let returning = find("RETURNING").unwrap_or(limit);
        let condition = find("WHERE").unwrap_or(returning);
        let set = find("SET").unwrap_or(condition);
        let hint = words.windows(2).take_while(|pair| offset_in(sql, pair[0]) < set).find(|pair| {
            is(pair[0], "INDEXED") && is(pair[1], "BY")
                || is(pair[0], "NOT") && is(pair[1], "INDEXED")
        });
        let indexed = hint.map_or(set, |pair| offset_in(sql, pair[0]));
        let table = offset_in(sql, words.first()?);
        // Clauses in the wrong order give invalid ranges.
        Some(LimitedWrite {
            head: sql.get(..table)?,
            table: sql.get(table..indexed)?,
            indexed: sql.get(indexed..set)?,
            set: sql.get(set..condition)?,
            condition: sql.get(condition..returning)?,
            returning: sql.get(returning..limit)?,
            limit: sql.get(limit..)?,
            tail: text.get(sql.len()..)?,
        })
    }

    /// The table's name, and whether it is schema-qualified.
    pub(super) fn table(&self) -> Option<(String, bool)> {
        let words: Vec<&str> = tokens(self.table).take(3).collect();
        match words[..] {
            [_, ".", name] => Some((identifier(name)?, true)),
            _ => Some((identifier(words.first()?)?, false)),
        }
    }

    /// Whether rewriting reorders the parameters, by moving RETURNING after LIMIT.
    pub(super) fn moves_parameters(&self) -> bool {
        tokens(self.returning).any(is_parameter)
    }

    /// Rewrites it, given the result of [`COLUMNS`]. `None` if columns shadow all rowid aliases.
    pub(super) fn rewritten(&self, columns: &Rows) -> Option<String> {
        self.rewritten_in("main.", columns)
    }

    /// The same for a table in `schema`, which ends with its dot.
    pub(super) fn rewritten_in(&self, schema: &str, columns: &Rows) -> Option<String> {
        let named = |of_key: i64| {
            let rows = columns.iter().filter(move |row| row[1] == of_key.into());
            rows.filter_map(|row| row.values().first()?.as_str())
        };
        let key: Vec<_> = named(1).map(|name| format!("`{}`", name.replace('`', "``"))).collect();
        let is_free = |name: &&str| !named(0).any(|column| column.eq_ignore_ascii_case(name));
        let key = match key.is_empty() {
            true => ["_rowid_", "rowid", "oid"].into_iter().find(is_free)?.to_owned(),
            false => key.join(", "),
        };
        // A CTE of that name has no rowid, so the outer rowid would be used and match every row.
        let schema = if self.table()?.1 { "" } else { schema };
        let LimitedWrite { head, table, indexed, set, condition, returning, limit, tail } = self;
        Some(format!(
            "{head}{table}{set} WHERE ({key}) IN (SELECT {key} FROM {schema}{table}{indexed} {condition} {limit}\n) \
             {returning}{tail}"
        ))
    }
}

//! Estimates the work of ALTER TABLE RENAME and DROP COLUMN that SQLite does not count as
//! instructions.
//!
//! SQLite reparses every trigger, view and table, and searches a list of its tokens for each name
//! that it resolves. That cannot be interrupted. So the cost is computed beforehand from the
//! schema's text, which is the same on all nodes.

use std::collections::HashMap;

use quorumlite_base::error::{Error, ErrorKind, Result};
use rusqlite::Connection;

use crate::runtime::internal;
use crate::sql::{identifier, is_one_of, tokens};

/// The cost of a word without name resolution, in steps.
const WORD: u64 = 32;

/// Searches of the token list, in eighths, for a qualified name such as `new.a`.
const DOTTED: u64 = 8;
/// The same for each column that `*` expands to.
const STAR: u64 = 16;
/// The same for an average word, and for a word in a text that names the altered table.
const PLAIN: u64 = 1;
const OF_ALTERED: u64 = 4;

/// The steps per eighth in a referenced view or CTE. SQLite copies and resolves it again for each
/// use, however short the referring text is.
const COPIED: u64 = 96;

/// The most columns that `*` can expand to.
const MAX_COLUMNS: u64 = 2000;

/// The cost factor for a virtual table, which also renames its shadow tables. FTS5 has five.
const VIRTUAL: u64 = 6;

/// A schema object.
#[derive(Debug)]
pub(crate) struct Object {
    /// `table`, `index`, `view` or `trigger`.
    kind: String,
    name: String,
    sql: String,
}

/// The cost of an ALTER TABLE.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Cost {
    pub steps: u64,
    /// The most expensive object, such as `trigger t`.
    costliest: String,
}

/// A view, a table, a CTE or one statement of a trigger.
#[derive(Debug, Default)]
struct Part {
    /// Searches of the token list, in eighths, excluding its CTEs.
    searches: u64,
    commas: u64,
    /// The number of `*` wildcards.
    stars: u64,
    /// The parts that it reads, once per use.
    uses: Vec<usize>,
    /// The part is a table, whose definition is not resolved again on use.
    is_table: bool,
}

/// The cost of a [`Part`] and everything it uses.
#[derive(Clone, Copy, Default)]
struct Weight {
    searches: u64,
    /// The share of `searches` due to other parts.
    used: u64,
    columns: u64,
}

impl Cost {
    /// The cost of altering `table`.
    ///
    /// # Errors
    /// A local failure.
    pub(crate) fn of(conn: &Connection, table: &str) -> Result<Cost> {
        let sql = "SELECT type, name, sql FROM sqlite_schema WHERE sql IS NOT NULL \
                   AND name NOT LIKE '~_quorumlite~_%' ESCAPE '~' ORDER BY type, name";
        let objects = internal::with(conn, sql, |s| {
            s.query_map([], |row| {
                Ok(Object { kind: row.get(0)?, name: row.get(1)?, sql: row.get(2)? })
            })?
            .collect::<rusqlite::Result<Vec<_>>>()
        })?;
        Ok(Cost::among(&objects, table))
    }

    fn among(objects: &[Object], table: &str) -> Cost {
        let mut schema = Schema::default();
        let reads = |object: &Object| ["table", "view"].contains(&&*object.kind);
        for object in objects.iter().filter(|object| reads(object)) {
            schema.names.insert(object.name.to_lowercase(), schema.parts.len());
            schema.parts.push(Part { is_table: object.kind == "table", ..Part::default() });
        }
        let mut named = 0..schema.parts.len();
        let scanned: Vec<Text> = objects
            .iter()
            .map(|object| match reads(object).then(|| named.next()).flatten() {
                Some(part) => schema.scan(&object.sql, part, table),
                None => {
                    schema.parts.push(Part::default());
                    schema.scan(&object.sql, schema.parts.len() - 1, table)
                }
            })
            .collect();
        let weights = weigh(&schema.parts);
        let mut cost = Cost::default();
        let mut highest = 0;
        for (object, text) in objects.iter().zip(scanned) {
            let own = if text.names_altered { text.words * (OF_ALTERED - PLAIN) } else { 0 };
            let sum = |of: fn(&Weight) -> u64| {
                text.statements
                    .iter()
                    .filter_map(|part| weights.get(*part))
                    .map(of)
                    .fold(0, u64::saturating_add)
            };
            let searches = sum(|weight| weight.searches).saturating_add(own);
            let copies = sum(|weight| weight.used).saturating_mul(COPIED);
            let steps = text.words.saturating_mul(WORD + searches / 8).saturating_add(copies);
            cost.steps = cost.steps.saturating_add(steps);
            if steps > highest {
                highest = steps;
                cost.costliest = format!("{} {}", object.kind, object.name);
            }
        }
        let is_virtual = |object: &Object| {
            object.name.eq_ignore_ascii_case(table)
                && tokens(&object.sql).nth(1).is_some_and(|t| t.eq_ignore_ascii_case("VIRTUAL"))
        };
        if objects.iter().any(is_virtual) {
            cost.steps = cost.steps.saturating_mul(VIRTUAL);
        }
        cost
    }

    /// The error for a command whose budget is too small.
    pub(crate) fn refusal(&self) -> Error {
        Error::new(
            ErrorKind::Sql,
            "SQL_TOO_LONG",
            format!(
                "SQLite reparses all triggers, views and tables for this ALTER TABLE, which would \
                 exceed the write budget, most of it for the {}: drop that first and create it \
                 again afterwards, split it up, or raise PRAGMA quorumlite_write_steps",
                self.costliest
            ),
        )
    }
}

#[derive(Default)]
struct Schema {
    parts: Vec<Part>,
    /// The parts that are tables and views, by their names in lower case.
    names: HashMap<String, usize>,
}

/// The result of scanning an [`Object`]'s text.
struct Text {
    words: u64,
    /// The parts that are its statements.
    statements: Vec<usize>,
    names_altered: bool,
}

/// The clause that a name appears in.
#[derive(Clone, Copy, PartialEq)]
enum Clause {
    /// In the list of tables after FROM.
    Tables,
    /// In a join condition.
    Condition,
    Elsewhere,
}

/// One level of parentheses.
#[derive(Clone, Copy)]
struct Level<'a> {
    id: usize,
    /// The word before it.
    before: &'a str,
    clause: Clause,
    /// There was a SELECT: no CTEs follow.
    selects: bool,
    part: usize,
}

/// The names and scopes of one statement.
#[derive(Default)]
struct Names<'a> {
    /// The parent of each level.
    parents: Vec<Option<usize>>,
    /// The CTEs, by defining level and lower-case name.
    common: HashMap<(usize, String), usize>,
    /// Each table reference: its part, level and name.
    read: Vec<(usize, usize, &'a str)>,
}

impl<'a> Names<'a> {
    /// Begins a level within `outer`.
    fn level(&mut self, outer: Option<usize>, part: usize) -> Level<'a> {
        self.parents.push(outer);
        let id = self.parents.len() - 1;
        Level { id, before: "", clause: Clause::Elsewhere, selects: false, part }
    }
}

impl Schema {
    /// Scans the text of `part`.
    fn scan(&mut self, sql: &str, part: usize, altered: &str) -> Text {
        let is_table = self.parts[part].is_table;
        let mut text = Text { words: 0, statements: vec![part], names_altered: false };
        let mut names = Names::default();
        let mut level = names.level(None, part);
        let mut outer: Vec<Level<'_>> = Vec::new();
        // The last four tokens, newest first, and the token before the last closed group.
        let (mut last, mut before_closed) = ([""; 4], "");
        // The last word was the name of a database.
        let mut qualified = false;
        for token in tokens(sql) {
            let is = |word: &str| token.eq_ignore_ascii_case(word);
            let after = |word: &str| last[0].eq_ignore_ascii_case(word);
            let begins_table = level.clause == Clause::Tables
                && (matches!(last[0], "," | "(") || after("FROM") || after("JOIN"));
            let current = &mut self.parts[level.part];
            match token {
                "(" => {
                    let mut inner = names.level(Some(level.id), level.part);
                    inner.before = last[0];
                    if begins_table {
                        inner.clause = Clause::Tables;
                    }
                    let name = cte_name(last, before_closed).and_then(identifier);
                    if let Some(name) = name.filter(|_| !is_table && !level.selects) {
                        self.parts.push(Part::default());
                        inner.part = self.parts.len() - 1;
                        // A CTE is also resolved at its definition.
                        self.parts[level.part].uses.push(inner.part);
                        names.common.insert((level.id, name.to_lowercase()), inner.part);
                    }
                    outer.push(std::mem::replace(&mut level, inner));
                }
                ")" => {
                    if let Some(outer) = outer.pop() {
                        before_closed = std::mem::replace(&mut level, outer).before;
                    }
                }
                ";" => {
                    self.resolve(std::mem::take(&mut names));
                    text.statements.push(self.parts.len());
                    level = names.level(None, self.parts.len());
                    self.parts.push(Part::default());
                    outer.clear();
                }
                "," => {
                    current.commas += 1;
                    if level.clause == Clause::Condition {
                        level.clause = Clause::Tables;
                    }
                }
                "." => {
                    current.searches += DOTTED;
                    let read = names.read.pop_if(|(.., name)| std::ptr::eq(*name, last[0]));
                    qualified = read.is_some();
                }
                "*" if precedes_wildcard(last[0]) => current.stars += 1,
                _ if token.starts_with(is_word) => {
                    text.words += 1;
                    text.names_altered = text.names_altered
                        || identifier(token).is_some_and(|name| name.eq_ignore_ascii_case(altered));
                    // A table's own columns are resolved only in expressions.
                    if !is_table || outer.len() > 1 {
                        current.searches += PLAIN;
                    }
                    let is_named = std::mem::take(&mut qualified)
                        || begins_table
                        || ["INTO", "UPDATE", "IN"].into_iter().any(after)
                        || last[1].eq_ignore_ascii_case("OR")
                            && last[2].eq_ignore_ascii_case("UPDATE");
                    if is("FROM") && !after("DISTINCT") || is("JOIN") {
                        level.clause = Clause::Tables;
                    } else if is("ON") && level.clause == Clause::Tables {
                        level.clause = Clause::Condition;
                    } else if ENDS_TABLES.into_iter().any(is) {
                        level.clause = Clause::Elsewhere;
                        level.selects |= is("SELECT");
                    } else if is_named && !is_table && !(is("WITH") && last[0] == "(") {
                        names.read.push((level.part, level.id, token));
                    }
                }
                _ => {}
            }
            last = [token, last[0], last[1], last[2]];
        }
        self.resolve(names);
        text
    }

    /// Resolves the names of one statement. The nearest CTE hides schema objects.
    fn resolve(&mut self, names: Names<'_>) {
        for (part, level, token) in names.read {
            let Some(name) = identifier(token) else { continue };
            let mut key = (level, name.to_lowercase());
            let found = loop {
                if let Some(common) = names.common.get(&key) {
                    break Some(*common);
                }
                match names.parents.get(key.0).copied().flatten() {
                    Some(outer) => key.0 = outer,
                    None => break self.names.get(&key.1).copied(),
                }
            };
            self.parts[part].uses.extend(found);
        }
    }
}

/// Reserved words that end a list of tables.
const ENDS_TABLES: [&str; 8] =
    ["SELECT", "WHERE", "SET", "VALUES", "GROUP", "ORDER", "HAVING", "LIMIT"];

/// The name of the CTE whose text begins with the next parenthesis.
fn cte_name<'a>(last: [&'a str; 4], before_closed: &'a str) -> Option<&'a str> {
    let is = |at: usize, word: &str| last[at].eq_ignore_ascii_case(word);
    let name = match () {
        () if is(0, "AS") => last[1],
        () if is(0, "MATERIALIZED") && is(1, "AS") => last[2],
        () if is(0, "MATERIALIZED") && is(1, "NOT") && is(2, "AS") => last[3],
        () => return None,
    };
    Some(if name == ")" { before_closed } else { name })
}

/// Whether a `*` after this token is a wildcard.
fn precedes_wildcard(before: &str) -> bool {
    matches!(before, "," | ".") || is_one_of(before, &["SELECT", "DISTINCT", "ALL"])
}

fn is_word(first: char) -> bool {
    first.is_alphanumeric() || !first.is_ascii() || matches!(first, '_' | '"' | '\'' | '`' | '[')
}

/// Weighs the parts without recursion, since views may be nested thousands deep.
fn weigh(parts: &[Part]) -> Vec<Weight> {
    let mut weights: Vec<Option<Weight>> = vec![None; parts.len()];
    let mut begun = vec![false; parts.len()];
    for start in 0..parts.len() {
        let mut open = vec![start];
        while let Some(&at) = open.last() {
            let part = &parts[at];
            if weights[at].is_none() && !begun[at] {
                begun[at] = true;
                open.extend(part.uses.iter().filter(|of| !begun[**of]));
                continue;
            }
            open.pop();
            if weights[at].is_none() {
                // Recursive references are not expanded.
                let of = |at: &usize| weights[*at].unwrap_or_default();
                let read = part.uses.iter().map(of).fold(0, |sum, w| w.columns.saturating_add(sum));
                let stars = part.stars.saturating_mul(read.min(MAX_COLUMNS));
                let inner = part.uses.iter().filter(|of| !parts[**of].is_table).map(of);
                let used = inner.fold(0, |sum, w| w.searches.saturating_add(sum));
                let all = part.searches.saturating_add(used);
                weights[at] = Some(Weight {
                    searches: stars.saturating_mul(STAR).saturating_add(all),
                    used,
                    columns: stars.saturating_add(part.commas + 1).min(MAX_COLUMNS),
                });
            }
        }
    }
    weights.into_iter().map(Option::unwrap_or_default).collect()
}

#[cfg(test)]
mod tests {
    use super::{Cost, Object};

    fn steps(objects: &[(&str, &str, &str)], table: &str) -> u64 {
        let of = |(kind, name, sql): &(&str, &str, &str)| Object {
            kind: (*kind).into(),
            name: (*name).into(),
            sql: (*sql).into(),
        };
        Cost::among(&objects.iter().map(of).collect::<Vec<_>>(), table).steps
    }

    #[test]
    fn a_view_counts_wherever_it_is_used() {
        let view = "CREATE VIEW v AS SELECT x.a, x.b, x.c, x.d FROM x";
        let of = |w| steps(&[("view", "v", view), ("view", "w", w)], "t");
        // 15 words and 4 dots of v, 8 and 9 words of w.
        let v = 15 + 4 * 8;
        let alone = 15 * (32 + v / 8);
        assert_eq!(of("CREATE VIEW w AS SELECT 1 FROM v"), alone + 8 * (32 + (8 + v) / 8) + 96 * v);
        let twice = "CREATE VIEW w AS SELECT 1 FROM v, \"V\"";
        assert_eq!(of(twice), alone + 9 * (32 + (9 + 2 * v) / 8) + 96 * 2 * v);
        // A column with the view's name is not a use, and the alias `with` starts no CTE.
        assert_eq!(of("CREATE VIEW w AS SELECT v FROM t2"), alone + 8 * (32 + 8 / 8));
        let alias = "CREATE VIEW w AS SELECT 1 FROM x AS with, v";
        assert_eq!(of(alias), alone + 11 * (32 + (11 + v) / 8) + 96 * v);
    }

    #[test]
    fn names_of_tables_are_distinguished_from_others() {
        let view = format!("CREATE VIEW v AS SELECT 1{} FROM x", ", x.a".repeat(100));
        let of = |select: &str| {
            let sql = format!("CREATE VIEW w AS {select}");
            let both = [("view", "v", &*view), ("view", "w", &*sql)];
            steps(&both, "t") - steps(&both[..1], "t") > 10 * 100
        };
        for reads in [
            "SELECT 1 FROM main.v",
            "SELECT 1 FROM x JOIN y ON x.a = y.a, v",
            "SELECT 1 FROM (x, (v))",
            "SELECT 1 WHERE 1 IN v",
            "SELECT 1 FROM v WHERE 1 WINDOW v AS (ORDER BY 1)",
            "SELECT 1 FROM (WITH v AS (SELECT 2) SELECT 3 FROM v), v",
            "WITH a AS (SELECT 1 FROM v) SELECT 1",
            "WITH a AS (WITH a AS (SELECT 1 FROM v) SELECT 1 FROM a) SELECT 1 FROM a",
        ] {
            assert!(of(reads), "{reads}");
        }
        for does_not in [
            "SELECT v, v.a, max(1, v) FROM x AS v",
            "SELECT 1 FROM x v JOIN y ON max(x.a, v) AND x.b IS DISTINCT FROM v",
            "SELECT 1 FROM x JOIN y USING (a, v) GROUP BY 1, v ORDER BY 1, v",
            "SELECT 1 FROM v.x",
            "WITH v AS (SELECT 1) SELECT 2 FROM v",
        ] {
            assert!(!of(does_not), "{does_not}");
        }
    }

    #[test]
    fn a_cte_counts_once_per_use() {
        for name in ["c AS", "c(x, y) AS MATERIALIZED", "c AS NOT MATERIALIZED"] {
            let of = |uses: &str| {
                let sql = format!(
                    "CREATE TRIGGER g AFTER INSERT ON u BEGIN INSERT INTO l WITH {name} (SELECT 1, 2, 3, 4, 5) \
                     SELECT 1 FROM {uses}; DELETE FROM l; END"
                );
                let words = sql.split([' ', '(']).filter(|w| w.starts_with(char::is_alphanumeric));
                (steps(&[("trigger", "g", &sql)], "t"), words.count() as u64)
            };
            let ((one, words), (nine, more)) = (of("c"), of("c, c, c, c, c, c, c, c, c"));
            // The definition counts as one more use.
            assert_eq!(one, words * (32 + (words + 6) / 8) + 96 * 2 * 6, "{name}");
            assert_eq!(nine, more * (32 + (more + 9 * 6) / 8) + 96 * 10 * 6, "{name}");
        }
    }

    #[test]
    fn wildcards_count_as_their_columns() {
        let table = "CREATE TABLE x(a, b, c, d, e)";
        let of = |select: &str| {
            let sql = format!("CREATE VIEW v AS SELECT {select} FROM x");
            steps(&[("table", "x", table), ("view", "v", &sql)], "t") - 8 * 32
        };
        let all = 5 * 16;
        assert_eq!(of("x.*"), 8 * (32 + (8 + 8 + all) / 8));
        assert_eq!(of("x.*, *"), 8 * (32 + (8 + 8 + 2 * all) / 8));
        assert_eq!(of("2 * 3"), 9 * (32 + 9 / 8));
    }

    #[test]
    fn a_text_that_names_the_altered_table_costs_more() {
        let view = [("view", "v", "CREATE VIEW v AS SELECT a, b FROM \"T\"")];
        assert_eq!(steps(&view, "u"), 9 * (32 + 9 / 8));
        assert_eq!(steps(&view, "t"), 9 * (32 + 4 * 9 / 8));
    }

    #[test]
    fn the_estimate_terminates_for_nested_and_cyclic_views() {
        let double = |n: usize| format!("CREATE VIEW v{n} AS SELECT 1 FROM v{0}, v{0}", n + 1);
        let texts: Vec<(String, String)> =
            (0..50_000).map(|n| (format!("v{n}"), double(n))).collect();
        let objects: Vec<_> = texts.iter().map(|(name, sql)| ("view", &**name, &**sql)).collect();
        assert_eq!(steps(&objects, "t"), u64::MAX);
        let round = [
            ("view", "a", "CREATE VIEW a AS SELECT 1 FROM b"),
            ("view", "b", "CREATE VIEW b AS SELECT 1 FROM a"),
            (
                "view",
                "c",
                "CREATE VIEW c AS WITH RECURSIVE n(i) AS (SELECT 1 UNION SELECT i FROM n) SELECT i FROM n",
            ),
        ];
        assert!(steps(&round, "t") < 10_000);
    }

    #[test]
    fn a_virtual_table_is_renamed_with_its_tables() {
        let objects = [
            ("table", "f", "CREATE VIRTUAL TABLE f USING fts5(a)"),
            ("table", "t", "CREATE TABLE t(a)"),
        ];
        assert!(steps(&objects, "F") > 5 * steps(&objects, "t"));
    }
}

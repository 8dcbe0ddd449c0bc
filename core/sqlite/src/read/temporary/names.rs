//! [`Names`]: a session's temporary objects, and which statements use them.
//!
//! The decision uses only the text, because this node's schema may be behind or changed by the open
//! transaction. That suffices: SQLite resolves names in `temp` first, and replicated views and
//! triggers use only replicated tables. An ambiguous word counts as a table, which at worst causes
//! a refusal.

use std::collections::HashMap;

use quorumlite_base::error::Result;
use rusqlite::Connection;

use crate::runtime::internal;
use crate::sql::{begins_with, first_statement, identifier, mentions, offset_in, tokens, verb};

/// The pragmas whose argument is a table or an index.
const OBJECT_PRAGMAS: &str = "table_info table_xinfo table_list index_list index_info index_xinfo \
                          foreign_key_list foreign_key_check integrity_check quick_check";

/// The kinds of object that a statement uses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    /// Only replicated objects.
    Replicated,
    /// Only temporary objects.
    Temporary,
    /// Temporary objects, and possibly reads of replicated ones.
    Both,
    /// A replicated write that reads temporary objects.
    Refused,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Table,
    View,
    Index,
}

/// Temporary objects by lower-case name.
#[derive(Clone, Default)]
pub(crate) struct Names(HashMap<String, Kind>);

/// A possibly qualified name in a statement, in lower case.
struct Name<'a> {
    schema: Option<String>,
    name: String,
    /// The words after it.
    rest: &'a [&'a str],
}

impl Scope {
    /// The scope of `sql` in a session without temporary objects.
    pub fn without_objects(sql: &str) -> Scope {
        if !begins_with(sql, &["CREATE"]) || !mentions(sql, "temp") {
            return Scope::Replicated;
        }
        Names::default().scope(sql)
    }
}

impl Names {
    pub(crate) fn of(conn: &Connection) -> Result<Names> {
        internal::with(conn, "SELECT name, type FROM sqlite_temp_schema", |all| {
            let entry = |row: &rusqlite::Row<'_>| {
                let kind = match row.get_ref(1)?.as_str()? {
                    "view" => Kind::View,
                    "index" => Kind::Index,
                    _ => Kind::Table,
                };
                Ok((row.get_ref(0)?.as_str()?.to_ascii_lowercase(), kind))
            };
            all.query_map([], entry)?.collect::<rusqlite::Result<_>>().map(Names)
        })
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The scope of the first statement of `sql`.
    pub(crate) fn scope(&self, sql: &str) -> Scope {
        let plain = plain(sql);
        let (sql, _) = first_statement(&plain);
        let words: Vec<&str> = tokens(sql).collect();
        if let Some(explained) = after(&words, "EXPLAIN") {
            let explained = skip(skip(explained, "QUERY"), "PLAN");
            let Some(first) = explained.first().filter(|word| !is(word, "EXPLAIN")) else {
                return Scope::Replicated;
            };
            return self.scope(&sql[offset_in(sql, first)..]);
        }
        let verb = verb(sql);
        let at = words.iter().position(|word| word.as_ptr() == verb.as_ptr());
        let rest = at.map_or(&[][..], |at| &words[at + 1..]);
        let is_table = |words| name(words).is_some_and(|name| self.has_table(&name));
        let only = |is_temporary| if is_temporary { Scope::Temporary } else { Scope::Replicated };
        let writes_temporary = match &*verb.to_ascii_uppercase() {
            "SELECT" | "VALUES" => return self.read_scope(&words).unwrap_or(Scope::Replicated),
            "INSERT" | "REPLACE" | "UPDATE" | "DELETE" => {
                let rest = after(rest, "OR").and_then(|rest| rest.get(1..)).unwrap_or(rest);
                is_table(skip(rest, "INTO FROM"))
            }
            "CREATE" => {
                let is_temporary = self.creates(rest);
                // Only CREATE TABLE can read other tables.
                if after(skip(rest, "TEMP TEMPORARY"), "TABLE").is_none() {
                    return only(is_temporary);
                }
                is_temporary
            }
            "DROP" => {
                let dropped = name(skip_condition(rest.get(1..).unwrap_or_default()));
                return only(dropped.is_some_and(|name| match rest[0] {
                    kind if is(kind, "INDEX") => self.has(&name, &[Kind::Index]),
                    kind if is(kind, "TRIGGER") => self.has(&name, &[]),
                    _ => self.has_table(&name),
                }));
            }
            "ALTER" => return only(is_table(skip(rest, "TABLE"))),
            "ANALYZE" | "REINDEX" => {
                let is_temporary = |name: Name<'_>| {
                    self.has(&name, &[Kind::Table, Kind::View, Kind::Index])
                        || is(verb, "ANALYZE") && name.schema.is_none() && name.name == "temp"
                };
                return only(name(rest).is_some_and(is_temporary));
            }
            "PRAGMA" => {
                let scope = name(rest).and_then(|pragma| self.pragma_scope(&pragma));
                return scope.unwrap_or(Scope::Replicated);
            }
            _ => return Scope::Replicated,
        };
        match (writes_temporary, self.read_scope(&words)) {
            (true, None | Some(Scope::Temporary)) => Scope::Temporary,
            (true, _) => Scope::Both,
            (false, None | Some(Scope::Replicated)) => Scope::Replicated,
            (false, _) => Scope::Refused,
        }
    }

    fn has(&self, name: &Name<'_>, kinds: &[Kind]) -> bool {
        match &name.schema {
            Some(schema) => schema == "temp",
            None => self.0.get(&name.name).is_some_and(|kind| kinds.contains(kind)),
        }
    }

    fn has_table(&self, name: &Name<'_>) -> bool {
        self.has(name, &[Kind::Table, Kind::View])
            || name.schema.is_none() && is(&name.name, "sqlite_temp_schema sqlite_temp_master")
    }

    /// Whether the `words` after CREATE define a temporary object.
    fn creates(&self, words: &[&str]) -> bool {
        let Some((kind, rest)) = skip(words, "UNIQUE VIRTUAL").split_first() else { return false };
        if is(kind, "TEMP TEMPORARY") {
            return true;
        }
        let Some(created) = name(skip_condition(rest)) else { return false };
        if created.schema.is_some() || !is(kind, "INDEX TRIGGER") {
            return self.has(&created, &[]);
        }
        // Indexes and triggers belong to their table's database.
        let on = created.rest.iter().position(|word| is(word, "ON"));
        on.and_then(|on| name(&created.rest[on + 1..])).is_some_and(|table| self.has_table(&table))
    }

    /// `None` unless the pragma describes tables or indexes.
    fn pragma_scope(&self, pragma: &Name<'_>) -> Option<Scope> {
        if !is(&pragma.name, OBJECT_PRAGMAS) {
            return None;
        }
        let argument = pragma.rest.get(1).and_then(|word| identifier(word));
        let kind = argument.as_ref().map(|argument| self.0.get(&argument.to_ascii_lowercase()));
        let is_list = pragma.name == "table_list";
        let is_temporary = match (&pragma.schema, kind) {
            (Some(schema), _) => schema == "temp",
            (None, Some(kind)) => kind.is_some(),
            (None, None) => is_list,
        };
        // The columns of a view are those of the tables that it reads.
        let describes_both = kind == Some(Some(&Kind::View)) || is_list && pragma.schema.is_none();
        Some(match (is_temporary, describes_both) {
            (false, _) => Scope::Replicated,
            (true, false) => Scope::Temporary,
            (true, true) => Scope::Both,
        })
    }

    /// The scope of the tables after FROM, JOIN and IN, if there are any.
    fn read_scope(&self, words: &[&str]) -> Option<Scope> {
        let mut scope = None;
        // Per open parenthesis: whether commas separate tables.
        let (mut is_list, mut outer) = (false, Vec::new());
        let (mut table_follows, mut before) = (false, "");
        for (i, &word) in words.iter().enumerate() {
            let is_table = std::mem::take(&mut table_follows);
            match word {
                "(" => {
                    table_follows = is_table && !is(before, "IN");
                    outer.push(std::mem::replace(&mut is_list, table_follows));
                }
                ")" => is_list = outer.pop().unwrap_or(false),
                "," => table_follows = is_list,
                _ if is(word, "FROM") && !is(before, "DISTINCT") => {
                    (is_list, table_follows) = (true, true);
                }
                _ if is(word, "JOIN IN") => table_follows = true,
                // None of them can be a name.
                _ if is(word, "SELECT VALUES WHERE GROUP ORDER LIMIT SET RETURNING") => {
                    is_list = false;
                }
                _ if is_table => {
                    if let Some(found) = name(&words[i..]).and_then(|name| self.table_scope(&name))
                    {
                        let is_alike = scope.is_none_or(|scope| scope == found);
                        scope = Some(if is_alike { found } else { Scope::Both });
                    }
                }
                _ => {}
            }
            before = word;
        }
        scope
    }

    /// None for a function that reads no table.
    fn table_scope(&self, table: &Name<'_>) -> Option<Scope> {
        if self.has_table(table) {
            let is_view = self.0.get(&table.name) == Some(&Kind::View);
            let is_function = table.name.starts_with("pragma_");
            return Some(if is_view || is_function { Scope::Both } else { Scope::Temporary });
        }
        if is(&table.name, "json_each json_tree jsonb_each jsonb_tree") {
            return None;
        }
        let pragma = table.name.strip_prefix("pragma_").filter(|name| is(name, OBJECT_PRAGMAS));
        match (pragma, table.rest) {
            (Some(pragma), ["(", text, ")", ..]) if text.starts_with('\'') => {
                self.pragma_scope(&Name { schema: None, name: pragma.to_owned(), rest: table.rest })
            }
            // The argument is only known at run time.
            (Some(_), _) if !self.is_empty() => Some(Scope::Both),
            _ => Some(Scope::Replicated),
        }
    }
}

/// Normalizes `sql` so that [`tokens`] splits it as SQLite does: `?NNN` ends with its digits.
fn plain(sql: &str) -> String {
    let mut plain = String::with_capacity(sql.len());
    let (mut end, mut before) = (0, "");
    for token in tokens(sql) {
        let start = offset_in(sql, token);
        plain.push_str(&sql[end..start]);
        let word = token.trim_start_matches(|letter: char| letter.is_ascii_digit());
        if before == "?" && start == end {
            plain.extend([&token[..token.len() - word.len()], " ", word]);
        } else {
            plain.push_str(token);
        }
        (end, before) = (start + token.len(), token);
    }
    plain
}

/// Whether `word` is one of the space-separated `words`.
fn is(word: &str, words: &str) -> bool {
    words.split(' ').any(|one| one.eq_ignore_ascii_case(word))
}

/// The rest of `words`, if it starts with one of `first`.
fn after<'a>(words: &'a [&'a str], first: &str) -> Option<&'a [&'a str]> {
    words.split_first().filter(|(word, _)| is(word, first)).map(|(_, rest)| rest)
}

fn skip<'a>(words: &'a [&'a str], first: &str) -> &'a [&'a str] {
    after(words, first).unwrap_or(words)
}

/// Skips IF EXISTS or IF NOT EXISTS.
fn skip_condition<'a>(words: &'a [&'a str]) -> &'a [&'a str] {
    after(words, "IF").and_then(|rest| after(skip(rest, "NOT"), "EXISTS")).unwrap_or(words)
}

/// Parses the name at the start of `words`.
fn name<'a>(words: &'a [&'a str]) -> Option<Name<'a>> {
    let lower = |word: &str| identifier(word).map(|name| name.to_ascii_lowercase());
    match words {
        [schema, ".", name, rest @ ..] => {
            Some(Name { schema: Some(lower(schema)?), name: lower(name)?, rest })
        }
        [name, rest @ ..] => Some(Name { schema: None, name: lower(name)?, rest }),
        [] => None,
    }
}

//! [`VirtualTables`]: loads the virtual tables of a `sqlite3` dump.
//!
//! A dump writes to the schema table and to shadow tables directly, and neither can be replicated.
//! So the CREATE statement is executed, and a full-text index is rebuilt from its documents.

use std::collections::HashMap;

use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::statement::{Params, Statement};
use quorumlite_sqlite::{first_keyword, parameterized, string_literal, tokens, unquote};

/// The suffixes of FTS5 shadow tables.
const SHADOW_SUFFIXES: [&str; 5] = ["_data", "_idx", "_content", "_docsize", "_config"];

#[derive(Clone, Default)]
pub(super) struct VirtualTables {
    /// An AUTOINCREMENT table has made SQLite create `sqlite_sequence`.
    has_sequence_table: bool,
    /// Full-text tables by their names in lower case.
    full_text: HashMap<String, FullText>,
}

#[derive(Clone)]
struct FullText {
    name: String,
    columns: Vec<String>,
    /// Its documents are in another table.
    is_external: bool,
}

impl VirtualTables {
    /// The statements, possibly none, to run instead of `sql`. `None` leaves it unchanged.
    ///
    /// # Errors
    /// `Forbidden` (`FORBIDDEN_MODULE`) for a virtual table whose content cannot be rebuilt.
    pub(super) fn translate(&mut self, sql: &str) -> Result<Option<Vec<Statement>>> {
        let keyword = first_keyword(sql);
        let is = |word: &str| keyword.eq_ignore_ascii_case(word);
        if is("INSERT") && into(sql).is_some_and(|table| is_schema(&table)) {
            let create = created(sql).ok_or_else(no_create)?;
            return self.create(&create).map(Some);
        }
        if is("CREATE") {
            self.has_sequence_table |= tokens(sql).any(|t| t.eq_ignore_ascii_case("AUTOINCREMENT"));
        }
        if is("DELETE") && !self.has_sequence_table && into(sql).is_some_and(|t| is_sequence(&t)) {
            // A dump clears `sqlite_sequence` even if no AUTOINCREMENT table remains.
            self.has_sequence_table = true;
            let make =
                ["CREATE TABLE {}(a INTEGER PRIMARY KEY AUTOINCREMENT)", "DROP TABLE {}", sql];
            let make =
                make.map(|sql| Statement::new(sql.replace("{}", "\"makes sqlite_sequence\""), ()));
            return Ok(Some(make.to_vec()));
        }
        if self.full_text.is_empty() {
            return Ok(None);
        }
        let table = if is("INSERT") || is("DELETE") { into(sql) } else { named_by_create(sql) };
        let Some((table, shadow)) = table.and_then(|table| self.shadow_owner(&table)) else {
            return Ok(None);
        };
        let name = identifier(&table.name);
        if is("INSERT") && shadow == "_config" {
            // Keep the user's options: https://www.sqlite.org/fts5.html#configuration_options
            let row = parameterized(sql.to_string()).params;
            let is_own = match &row {
                Params::Positional(values) => {
                    values.len() != 2 || values[0].as_str() == Some("version")
                }
                Params::Named(_) => true,
            };
            let set =
                Statement::new(format!("INSERT INTO {name}({name}, rank) VALUES (?, ?)"), row);
            return Ok(Some(if is_own { Vec::new() } else { vec![set] }));
        }
        if !(is("INSERT") && shadow == "_content") {
            return Ok(Some(Vec::new()));
        }
        let columns: Vec<String> = table.columns.iter().map(|c| identifier(c)).collect();
        let values = tokens(sql).find(|token| token.eq_ignore_ascii_case("VALUES"));
        let rest = values.map_or("", |word| &sql[word.as_ptr().addr() - sql.as_ptr().addr()..]);
        let sql = format!("INSERT INTO {name}(rowid, {}) {rest}", columns.join(", "));
        Ok(Some(vec![parameterized(sql)]))
    }

    /// The statements to run after all rows are loaded.
    pub(super) fn finish(&mut self) -> Vec<Statement> {
        let external = self.full_text.drain().map(|(_, table)| table).filter(|t| t.is_external);
        let rebuild = |table: FullText| {
            let name = identifier(&table.name);
            Statement::new(format!("INSERT INTO {name}({name}) VALUES ('rebuild')"), ())
        };
        let mut statements: Vec<Statement> = external.map(rebuild).collect();
        statements.sort_by(|a, b| a.sql.cmp(&b.sql));
        statements
    }

    fn create(&mut self, sql: &str) -> Result<Vec<Statement>> {
        let words: Vec<&str> = tokens(sql).collect();
        let using = words.iter().position(|word| word.eq_ignore_ascii_case("USING"));
        let module = using.and_then(|at| words.get(at + 1)).copied().unwrap_or_default();
        if module.eq_ignore_ascii_case("fts5vocab") {
            // It has no content of its own.
            return Ok(vec![Statement::new(sql, ())]);
        }
        if !module.eq_ignore_ascii_case("fts5") {
            return Err(no_content(module));
        }
        let name = named_by_create(sql).ok_or_else(no_create)?;
        let arguments = arguments(sql);
        let option = |wanted: &str| {
            arguments.iter().find_map(|argument| {
                let (name, value) = argument.split_once('=')?;
                name.trim().eq_ignore_ascii_case(wanted).then(|| value.trim().to_string())
            })
        };
        let content = option("content");
        if content.as_deref().is_some_and(|value| matches!(value, "''" | "\"\"" | "")) {
            return Err(no_content("fts5, without content,"));
        }
        let column = |argument: &String| {
            let first = tokens(argument).next().map(str::to_string)?;
            (!argument.contains('=')).then(|| unquote(&first).into_owned())
        };
        let table = FullText {
            name: name.clone(),
            columns: arguments.iter().filter_map(column).collect(),
            is_external: content.is_some(),
        };
        self.full_text.insert(name.to_lowercase(), table);
        Ok(vec![Statement::new(sql, ())])
    }

    /// The full-text table that owns the shadow table `table`, and the suffix.
    fn shadow_owner(&self, table: &str) -> Option<(&FullText, &'static str)> {
        let table = table.to_lowercase();
        SHADOW_SUFFIXES.iter().find_map(|shadow| {
            let name = table.strip_suffix(shadow)?;
            Some((self.full_text.get(name)?, *shadow))
        })
    }
}

/// The table after INTO or FROM.
fn into(sql: &str) -> Option<String> {
    let mut tokens = tokens(sql)
        .take(8)
        .skip_while(|token| !["INTO", "FROM"].iter().any(|word| token.eq_ignore_ascii_case(word)));
    tokens.next()?;
    let name = tokens.next()?;
    Some(unquote(if tokens.next() == Some(".") { tokens.next()? } else { name }).into_owned())
}

/// The name after CREATE [VIRTUAL] TABLE [IF NOT EXISTS].
fn named_by_create(sql: &str) -> Option<String> {
    let known = ["CREATE", "VIRTUAL", "TABLE", "IF", "NOT", "EXISTS"];
    let mut tokens = tokens(sql);
    if !tokens.next()?.eq_ignore_ascii_case("CREATE") {
        return None;
    }
    tokens
        .find(|token| !known.iter().any(|word| token.eq_ignore_ascii_case(word)))
        .map(|name| unquote(name).into_owned())
}

fn is_sequence(table: &str) -> bool {
    table.eq_ignore_ascii_case("sqlite_sequence")
}

fn is_schema(table: &str) -> bool {
    ["sqlite_master", "sqlite_schema"].iter().any(|name| table.eq_ignore_ascii_case(name))
}

/// The CREATE statement in an INSERT into the schema table: its last string literal.
fn created(sql: &str) -> Option<String> {
    let (mut at, mut last) = (0, None);
    while let Some(begin) = sql[at..].find('\'') {
        let (text, length) = string_literal(&sql[at + begin..])?;
        at += begin + length;
        last = Some(text);
    }
    last.filter(|text| first_keyword(text).eq_ignore_ascii_case("CREATE"))
}

/// The module arguments of a CREATE VIRTUAL TABLE.
fn arguments(sql: &str) -> Vec<String> {
    let mut depth = 0;
    let mut found = vec![String::new()];
    for token in tokens(sql) {
        match token {
            "(" => depth += 1,
            ")" => depth -= 1,
            "," if depth == 1 => found.push(String::new()),
            _ if depth > 0 => {
                let argument = found.last_mut();
                if let Some(argument) = argument {
                    if !argument.is_empty() && token != "=" && !argument.ends_with('=') {
                        argument.push(' ');
                    }
                    *argument += token;
                }
            }
            _ => {}
        }
    }
    found.retain(|argument| !argument.is_empty());
    found
}

fn identifier(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

fn no_create() -> Error {
    Error::new(
        ErrorKind::Forbidden,
        "FORBIDDEN_INTERNAL_TABLE",
        "a script may write into the schema table only as sqlite3's .dump does it, for virtual tables",
    )
}

fn no_content(module: &str) -> Error {
    Error::new(
        ErrorKind::Forbidden,
        "FORBIDDEN_MODULE",
        format!(
            "a dump of a virtual table of {module} holds its index, which cannot be replicated, and not its rows: \
             create the table, and insert the rows"
        ),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    /// As `sqlite3` writes it.
    const CREATE: &str = "INSERT INTO sqlite_schema(type,name,tbl_name,rootpage,sql)VALUES('table','ft','ft',0,\
         'CREATE VIRTUAL TABLE ft USING fts5(title, \"the body\", tokenize=''porter'', note UNINDEXED)')";

    #[test]
    fn full_text_documents_are_reinserted() {
        let mut tables = VirtualTables::default();
        let sql = |translated: Option<Vec<Statement>>| -> Vec<String> {
            translated.expect("it is understood").into_iter().map(|s| s.sql).collect()
        };
        assert_eq!(
            sql(tables.translate(CREATE).expect("a table")),
            [
                "CREATE VIRTUAL TABLE ft USING fts5(title, \"the body\", tokenize='porter', note UNINDEXED)"
            ]
        );
        for done in [
            "CREATE TABLE IF NOT EXISTS 'ft_data'(id INTEGER PRIMARY KEY, block BLOB)",
            "INSERT INTO ft_data VALUES(1,X'0403')",
            "INSERT INTO \"ft_config\" VALUES('version',4)",
        ] {
            assert_eq!(sql(tables.translate(done).expect(done)), [""; 0], "{done}");
        }
        let set =
            tables.translate("INSERT INTO ft_config VALUES('rank','bm25(2)')").expect("a row");
        assert_eq!(sql(set), ["INSERT INTO \"ft\"(\"ft\", rank) VALUES (?, ?)"]);
        let row = tables.translate("INSERT INTO ft_content VALUES(3,'a','b',NULL)").expect("a row");
        assert_eq!(
            sql(row),
            ["INSERT INTO \"ft\"(rowid, \"title\", \"the body\", \"note\") VALUES(?,?,?,NULL)"]
        );
        assert!(tables.translate("INSERT INTO data VALUES(1)").expect("another table").is_none());
        assert!(tables.finish().is_empty());
    }

    #[test]
    fn external_content_is_rebuilt_and_other_modules_are_rejected() {
        let mut tables = VirtualTables::default();
        let of = |arguments: &str| {
            format!(
                "INSERT INTO sqlite_master VALUES('table','f','f',0,'CREATE VIRTUAL TABLE f USING {arguments}')"
            )
        };
        tables.translate(&of("fts5(a, content=t, content_rowid=id)")).expect("a table");
        assert_eq!(tables.finish()[0].sql, "INSERT INTO \"f\"(\"f\") VALUES ('rebuild')");
        for arguments in ["fts5(a, content='''')", "rtree(id, x0, x1)", "fts4(a)"] {
            let error = tables.translate(&of(arguments)).expect_err(arguments);
            assert_eq!(error.code(), "FORBIDDEN_MODULE", "{arguments}");
        }
        assert!(tables.translate("INSERT INTO sqlite_master VALUES(1)").is_err());
    }
}

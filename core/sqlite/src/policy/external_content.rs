//! Checks the external content (`content=`) of full-text indexes.
//!
//! FTS5 compiles its content query in the middle of a user statement and caches it, so compile-time
//! checks and costs would differ between nodes. Schema changes for which that would matter are
//! refused.

use quorumlite_base::error::{Error, ErrorKind, Result};
use rusqlite::Connection;
use rusqlite::config::DbConfig;

use crate::policy::authorizer::UserStatement;
use crate::policy::compile_cost::CompileCost;
use crate::policy::fts_state;
use crate::runtime::budget::{Budget, too_long};
use crate::runtime::error::{Failure, is_deterministic};
use crate::runtime::memory::MemoryLimit;
use crate::runtime::{budget, error, internal};
use crate::sql::{identifier, quote, tokens};

/// The memory limit for compiling a content query, in bytes. Below what a statement is charged for.
const MAX_BYTES: i64 = 1 << 20;
const MAX_AUTHORIZER_CALLS: usize = 2000;

/// A full-text index and its content query.
struct Index {
    name: String,
    select: String,
}

const STEPS_PER_AUTHORIZER_CALL: u64 = 250;

/// Call this after the schema was changed.
///
/// # Errors
/// `Sql` (`SQL_TOO_COMPLEX`) and `Forbidden`, the same on every node; a local failure.
pub(crate) fn check(conn: &Connection) -> Result<(), Failure> {
    let indexes = indexes(conn).map_err(Failure::Node)?;
    if let [first, ..] = &indexes[..]
        && !Budget::is_decisive()
    {
        // The count depends on the connected virtual tables, so a cold connection decides.
        budget::mark_near_limit();
        return Err(Failure::Statement(too_complex(first)));
    }
    // Double-quoted strings may be enabled later, so check with them on.
    let texts = DbConfig::SQLITE_DBCONFIG_DQS_DML;
    let node = |error| Failure::Node(error::internal(error));
    let are_on = conn.db_config(texts).map_err(node)?;
    conn.set_db_config(texts, true).map_err(node)?;
    let checked = indexes.iter().try_for_each(|index| check_one(conn, index));
    conn.set_db_config(texts, are_on).map_err(node)?;
    checked
}

fn check_one(conn: &Connection, index: &Index) -> Result<(), Failure> {
    let user = UserStatement::begin("SELECT");
    let (bytes, calls) = {
        let (_free, memory_limit) = (Budget::suspend(), MemoryLimit::compiling());
        let compile_cost = CompileCost::begin("");
        // Ignore errors: a query that does not compile cannot be used.
        _ = conn.prepare(&index.select);
        (memory_limit.peak(), compile_cost.calls())
    };
    if let Some(denial) = user.denial() {
        return Err(Failure::Statement(denial.context(of(index))));
    }
    if !budget::charge(STEPS_PER_AUTHORIZER_CALL * calls as u64) {
        return Err(Failure::Statement(too_long()));
    }
    if bytes > MAX_BYTES || calls > MAX_AUTHORIZER_CALLS {
        return Err(Failure::Statement(too_complex(index)));
    }
    if fts_state::exposes_connection_state(conn, &user).map_err(Failure::Node)? {
        return Err(Failure::Statement(Error::new(
            ErrorKind::Forbidden,
            "FORBIDDEN_STATEMENT",
            format!(
                "{} would read the hidden column named after another index, which differs between \
                 nodes: select only the text columns",
                of(index)
            ),
        )));
    }
    Ok(())
}

fn indexes(conn: &Connection) -> Result<Vec<Index>> {
    let all = "SELECT name, sql FROM sqlite_schema WHERE type = 'table' AND rootpage = 0 \
               AND (lower(sql) LIKE '%fts5%=%' OR lower(sql) LIKE '%using%fts4%content=%') ORDER BY name";
    let all: Vec<(String, String)> = internal::with(conn, all, |s| {
        s.query_map([], |row| Ok((row.get(0)?, row.get(1)?)))?.collect()
    })?;
    let mut indexes = Vec::new();
    for (name, sql) in all {
        let Some((content, rowid)) = content(&sql) else { continue };
        let columns = "SELECT name FROM pragma_table_xinfo(?1) WHERE hidden = 0 ORDER BY cid";
        let columns: Vec<String> = match internal::with(conn, columns, |s| {
            s.query_map([&name], |row| row.get(0))?.collect()
        }) {
            Ok(columns) => columns,
            // An index that fails to open cannot be used.
            Err(error) if is_deterministic(&error) => continue,
            Err(error) => return Err(error),
        };

        let column = |name: &str| format!("T.{}", quote(name));
        let (columns, rowid): (Vec<_>, _) =
            (columns.iter().map(|name| column(name)).collect(), column(&rowid));
        let select = format!(
            "SELECT {rowid}, {} FROM main.{} AS T WHERE {rowid} >= ?1 AND {rowid} <= ?2 ORDER BY {rowid}",
            columns.join(", "),
            quote(&content),
        );
        indexes.push(Index { name, select });
    }
    Ok(indexes)
}

/// The content table or view, and its rowid column. FTS5 also accepts prefixes of option names:
/// <https://www.sqlite.org/fts5.html#external_content_tables>.
fn content(sql: &str) -> Option<(String, String)> {
    let tokens: Vec<&str> = tokens(sql).collect();
    let option = |is_it: &dyn Fn(&str) -> bool| {
        let found = tokens
            .windows(3)
            .find(|option| option[1] == "=" && is_it(&option[0].to_ascii_lowercase()))?;
        Some(identifier(found[2]).unwrap_or_else(|| found[2].to_string()))
    };
    let content = option(&|name| "content".starts_with(name)).filter(|name| !name.is_empty())?;
    let is_rowid = |name: &str| name.len() > "content".len() && "content_rowid".starts_with(name);
    Some((content, option(&is_rowid).unwrap_or_else(|| "rowid".into())))
}

fn of(index: &Index) -> String {
    format!("the content of the full-text index {}", index.name)
}

fn too_complex(index: &Index) -> Error {
    Error::new(
        ErrorKind::Sql,
        "SQL_TOO_COMPLEX",
        format!(
            "{} is too complex to compile: use a table, or a view with few tables and no large views",
            of(index)
        ),
    )
}

#[cfg(test)]
mod tests {
    use super::content;

    #[test]
    fn content_options_are_parsed() {
        let of =
            |options: &str| content(&format!("CREATE VIRTUAL TABLE f USING fts5(a, {options})"));
        let some = |content: &str, rowid: &str| Some((content.to_string(), rowid.to_string()));
        assert_eq!(of("content='a b'"), some("a b", "rowid"));
        assert_eq!(of("CON = \"v\", content_rowid=id"), some("v", "id"));
        assert_eq!(
            of("prefix='1 2', content=[x], content_r='id', tokenize=porter"),
            some("x", "id")
        );
        for none in
            ["b", "content=''", "prefix=2", "columnsize=0", "contentless_delete=1, content=''"]
        {
            assert_eq!(of(none), None, "{none}");
        }
    }
}

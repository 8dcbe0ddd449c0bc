//! Finds the parts of a schema that behave differently here than with the defaults of SQLite and
//! rqlite. A file does not record the settings with which it was used.

use quorumlite_base::consistency::Consistency;
use quorumlite_base::error::{ErrorKind, Result};
use quorumlite_base::settings::ConnectionSetting;
use quorumlite_base::statement::Statement;
use quorumlite_base::value::Value;
use quorumlite_sqlite::{UnknownName, quote};

use crate::backend::Backend;
use crate::options::ReadOptions;

const WITH_FOREIGN_KEYS: &str = "SELECT DISTINCT s.name FROM sqlite_schema AS s, \
    pragma_foreign_key_list(s.name) WHERE s.type = 'table' ORDER BY 1";
/// Views, and the tables of triggers, whose SQL has a double quote.
const WITH_DOUBLE_QUOTES: &str = "SELECT DISTINCT tbl_name FROM sqlite_schema \
    WHERE type IN ('view', 'trigger') AND instr(sql, '\"') ORDER BY 1";
/// The number of names that a warning lists.
const MAX_NAMES: usize = 5;

/// See [`Database::load_warnings`](crate::Database::load_warnings).
pub(crate) async fn load_warnings(node: &Backend) -> Result<Vec<String>> {
    let mut warnings = Vec::new();
    let children = names(node, WITH_FOREIGN_KEYS.into()).await?;
    if !children.is_empty()
        && node.sql().settings.get(ConnectionSetting::ForeignKeys) != Some(false)
    {
        warnings.push(format!(
            "the foreign keys of {} are enforced here, unlike the default of rqlite and SQLite: \
             DELETE and REPLACE can fail, or change or delete child rows. To turn them off, open \
             the node with rqlite_defaults",
            list(&children)
        ));
    }
    let mut failing = Vec::new();
    for name in names(node, WITH_DOUBLE_QUOTES.into()).await? {
        if fails_on_quoted_string(node, &name).await? {
            failing.push(name);
        }
    }
    if !failing.is_empty() {
        warnings.push(format!(
            "statements on {} fail, because a view or trigger has a string in double quotes. To \
             accept those as rqlite does, open the node with rqlite_defaults",
            list(&failing)
        ));
    }
    Ok(warnings)
}

/// Logs and returns the warnings after a load, which has succeeded even if this fails.
pub(crate) async fn log_load_warnings(node: &Backend) -> Vec<String> {
    let warnings = load_warnings(node).await.unwrap_or_else(|error| {
        vec![format!("cannot compare the loaded schema with the settings: {error}")]
    });
    for warning in &warnings {
        tracing::warn!("{warning}");
    }
    warnings
}

/// Compiles each kind of statement on a table or view, which compiles its triggers too.
async fn fails_on_quoted_string(node: &Backend, name: &str) -> Result<bool> {
    let columns = Statement::new("SELECT name FROM pragma_table_info(?)", [Value::from(name)]);
    // This fails for a broken view, as does the SELECT below.
    let columns = names(node, columns).await.unwrap_or_default();
    let assignments: Vec<_> = columns.iter().map(|name| quote(name) + " = NULL").collect();
    let table = quote(name);
    for sql in [
        format!("SELECT * FROM {table}"),
        format!("INSERT INTO {table} DEFAULT VALUES"),
        format!("UPDATE {table} SET {}", assignments.join(", ")),
        format!("DELETE FROM {table}"),
    ] {
        match rows(node, format!("EXPLAIN QUERY PLAN {sql}").into()).await {
            Err(e) if UnknownName::of(&e) == Some(UnknownName::QuotedColumn) => return Ok(true),
            Err(e) if !matches!(e.kind(), ErrorKind::Sql | ErrorKind::Forbidden) => return Err(e),
            _ => {}
        }
    }
    Ok(false)
}

async fn rows(node: &Backend, statement: Statement) -> Result<Vec<Vec<Value>>> {
    let options = ReadOptions { consistency: Some(Consistency::Session), ..ReadOptions::default() };
    Ok(node.query_with(statement, options).await?.into_values())
}

async fn names(node: &Backend, statement: Statement) -> Result<Vec<String>> {
    let rows = rows(node, statement).await?;
    Ok(rows.iter().flatten().filter_map(Value::as_str).map(str::to_owned).collect())
}

fn list(names: &[String]) -> String {
    match names.len().saturating_sub(MAX_NAMES) {
        0 => names.join(", "),
        more => format!("{} and {more} more", names[..MAX_NAMES].join(", ")),
    }
}

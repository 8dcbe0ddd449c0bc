//! [`StatementInfo`]: a statement's parameters and columns, found by compiling it.

use quorumlite_base::error::Result;
use quorumlite_base::statement::{Rows, Statement};
use rusqlite::Connection;

use crate::exec::diagnostics::explain;
use crate::exec::foreign_keys;
use crate::policy::authorizer::UserStatement;
use crate::policy::catalog;
use crate::policy::request::Role;
use crate::runtime::budget::Budget;
use crate::runtime::callbacks::Callbacks;
use crate::runtime::context::{CallbackScope, Purpose};
use crate::runtime::error;
use crate::runtime::error::Failure;
use crate::runtime::internal::reload_schema;
use crate::runtime::memory::MemoryLimit;
use crate::runtime::stack::with_deep_stack;
use crate::sql::{first_keyword, first_statement};
use crate::state::active_settings::ActiveSettings;

/// A statement's parameters and result columns, from `Session::describe`.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct StatementInfo {
    /// The parameter names in order, with their prefixes. `None` for an unnamed parameter.
    pub parameters: Vec<Option<String>>,
    /// The result columns; empty if the statement returns no rows.
    pub columns: Vec<ColumnInfo>,
    /// Whether the statement leaves the database unchanged.
    pub read_only: bool,
    /// The unparsed text after the first statement.
    pub tail: String,
}

/// A result column. For an expression, only the name is set.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ColumnInfo {
    /// The name in the result.
    pub name: String,
    /// The type declared in CREATE TABLE.
    pub declared_type: Option<String>,
    /// The name in the source table.
    pub origin: Option<String>,
    /// The source table.
    pub table: Option<String>,
    /// The source database, such as `main`.
    pub database: Option<String>,
}

impl StatementInfo {
    /// Describes a read-only statement without rows.
    pub fn without_rows(tail: &str) -> StatementInfo {
        StatementInfo { read_only: true, tail: tail.to_string(), ..StatementInfo::default() }
    }

    /// Describes a read-only statement that returns `rows`.
    pub fn of_rows(rows: &Rows, tail: &str) -> StatementInfo {
        let column = |name: &String| ColumnInfo { name: name.clone(), ..ColumnInfo::default() };
        let columns = rows.columns().iter().map(column).collect();
        StatementInfo { columns, ..StatementInfo::without_rows(tail) }
    }
}

/// Compiles the first statement of the text. The caller configures a writer connection.
///
/// # Errors
/// As for running it.
pub(crate) fn describe(
    conn: &Connection,
    statement: &Statement,
    callbacks: &Callbacks,
    role: Role,
) -> Result<StatementInfo, Failure> {
    if role == Role::Reader {
        ActiveSettings::configure_reader(conn, statement.settings).map_err(Failure::Node)?;
    }
    CallbackScope::run(conn, callbacks, Purpose::Compile, || compile(conn, &statement.sql, role)).0
}

fn compile(conn: &Connection, sql: &str, role: Role) -> Result<StatementInfo, Failure> {
    let (first, tail) = first_statement(sql);
    if first.is_empty() {
        return Ok(StatementInfo::without_rows(""));
    }
    if role == Role::Writer && foreign_keys::is_full_check(&first.into()) {
        let rows = Rows::new(foreign_keys::COLUMNS.map(String::from).to_vec(), Vec::new());
        return Ok(StatementInfo::of_rows(&rows, tail));
    }
    let rewritten = match role {
        Role::Reader => catalog::rewrite(first),
        Role::Writer => catalog::rewrite_in_transaction(first),
    };
    reload_schema(conn).map_err(Failure::Node)?;
    let user = UserStatement::begin(match role {
        // Treat it as EXPLAIN, so that a read connection also compiles DDL.
        Role::Reader => "EXPLAIN",
        Role::Writer => first_keyword(first),
    });
    let _bounds = (Budget::suspend(), MemoryLimit::compiling());
    with_deep_stack(|| {
        let prepared = conn.prepare(&rewritten).map_err(|error| explain(&user, error))?;
        let restored = |name: &str| catalog::restored(name).unwrap_or_else(|| name.to_string());
        let with_origin = prepared.columns_with_metadata();
        let columns = prepared.columns().zip(with_origin).map(|(column, origin)| ColumnInfo {
            name: restored(column.name()),
            declared_type: column.decl_type().map(String::from),
            origin: origin.origin_name().map(restored),
            table: origin.table_name().map(restored),
            database: origin.database_name().map(String::from),
        });
        Ok(StatementInfo {
            columns: columns.collect(),
            parameters: (1..=prepared.parameter_count())
                .map(|i| prepared.parameter_name(i).map(String::from))
                .collect(),
            read_only: prepared.readonly(),
            tail: tail.to_string(),
        })
    })
    .map_err(error::failure)?
}

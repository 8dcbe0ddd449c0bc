//! [`StatementInfo`]: what a statement takes and gives, found by compiling it.

use quorumlite_base::error::Result;
use quorumlite_base::statement::Rows;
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

/// What a statement takes and gives: `Session::describe`.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct StatementInfo {
    /// One for each parameter, by its number: its name with its prefix, if it has one.
    pub parameters: Vec<Option<String>>,
    /// Those of the rows that it gives; none where it gives no rows.
    pub columns: Vec<ColumnInfo>,
    /// Whether it leaves the database as it is.
    pub read_only: bool,
    /// What comes after the first statement of the text, and was not looked at.
    pub tail: String,
}

/// A column of the rows that a statement gives. Where it is an expression, only the name is there.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ColumnInfo {
    /// As in the rows.
    pub name: String,
    /// The type as CREATE TABLE has it.
    pub declared_type: Option<String>,
    /// Its name in the table that it comes from.
    pub origin: Option<String>,
    /// That table.
    pub table: Option<String>,
    /// And its database: `main`.
    pub database: Option<String>,
}

impl StatementInfo {
    /// That of a statement which gives no rows and leaves the database as it is.
    pub fn without_rows(tail: &str) -> StatementInfo {
        StatementInfo { read_only: true, tail: tail.to_string(), ..StatementInfo::default() }
    }

    /// That of one that would give `rows`.
    pub fn of_rows(rows: &Rows, tail: &str) -> StatementInfo {
        let column = |name: &String| ColumnInfo { name: name.clone(), ..ColumnInfo::default() };
        let columns = rows.columns().iter().map(column).collect();
        StatementInfo { columns, ..StatementInfo::without_rows(tail) }
    }
}

/// Compiles the first statement of `sql`.
///
/// # Errors
/// As for running it.
pub fn describe(
    conn: &Connection,
    sql: &str,
    callbacks: &Callbacks,
    role: Role,
) -> Result<StatementInfo, Failure> {
    CallbackScope::run(conn, callbacks, Purpose::Compile, || compile(conn, sql, role)).0
}

fn compile(conn: &Connection, sql: &str, role: Role) -> Result<StatementInfo, Failure> {
    let (first, tail) = first_statement(sql);
    if first.is_empty() {
        return Ok(StatementInfo::without_rows(""));
    }
    if role == Role::Writer && foreign_keys::is_check_of_all(&first.into()) {
        let rows = Rows::new(foreign_keys::COLUMNS.map(String::from).to_vec(), Vec::new());
        return Ok(StatementInfo::of_rows(&rows, tail));
    }
    let shown = match role {
        Role::Reader => catalog::rewrite(first),
        Role::Writer => catalog::rewrite_in_transaction(first),
    };
    reload_schema(conn).map_err(Failure::Node)?;
    let user = UserStatement::begin(match role {
        // As if it were to be explained: a connection that only reads takes a CREATE TABLE then, too.
        Role::Reader => "EXPLAIN",
        Role::Writer => first_keyword(first),
    });
    let _bounds = (Budget::free(), MemoryLimit::compiling());
    with_deep_stack(|| {
        let prepared = conn.prepare(&shown).map_err(|error| explain(&user, error))?;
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

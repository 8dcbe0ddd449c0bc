//! Conversions of SQL values, statements and results.

use std::sync::Arc;

use quorumlite_base::error::Result;
use quorumlite_base::settings::ConnectionSettings;
use quorumlite_base::statement::{DeclaredTypes, ExecuteResult, Params, Rows, Statement};
use quorumlite_base::value::Value;

use super::message::malformed;
use crate::proto;

pub fn value_to_proto(value: &Value) -> proto::Value {
    use proto::value::Kind;
    let kind = match value {
        Value::Null => None,
        Value::Integer(v) => Some(Kind::Integer(*v)),
        Value::Real(v) => Some(Kind::Real(*v)),
        Value::Text(v) => Some(Kind::Text(v.clone())),
        Value::Blob(v) => Some(Kind::Blob(v.clone())),
    };
    proto::Value { kind }
}

pub fn value_from_proto(value: proto::Value) -> Value {
    use proto::value::Kind;
    match value.kind {
        None => Value::Null,
        Some(Kind::Integer(v)) => Value::Integer(v),
        Some(Kind::Real(v)) => Value::Real(v),
        Some(Kind::Text(v)) => Value::Text(v),
        Some(Kind::Blob(v)) => Value::Blob(v),
    }
}

pub fn statement_to_proto(statement: &Statement) -> proto::Statement {
    let (values, names, named) = match &statement.params {
        Params::Positional(v) => (v.iter().map(value_to_proto).collect(), Vec::new(), false),
        Params::Named(v) => (
            v.iter().map(|(_, value)| value_to_proto(value)).collect(),
            v.iter().map(|(name, _)| name.clone()).collect(),
            true,
        ),
    };
    proto::Statement {
        sql: statement.sql.clone(),
        values,
        names,
        named,
        settings: statement.settings.to_bits(),
    }
}

pub fn statement_from_proto(statement: proto::Statement) -> Result<Statement> {
    check_statement(&statement).map(|()| checked_statement(statement))
}

pub fn statements_from_proto(statements: Vec<proto::Statement>) -> Result<Arc<[Statement]>> {
    // Validate first: an infallible iterator is collected with one allocation.
    statements.iter().try_for_each(check_statement)?;
    Ok(statements.into_iter().map(checked_statement).collect())
}

fn check_statement(statement: &proto::Statement) -> Result<()> {
    match statement.named && statement.names.len() != statement.values.len() {
        true => Err(malformed("a statement")),
        false => Ok(()),
    }
}

fn checked_statement(statement: proto::Statement) -> Statement {
    let values = statement.values.into_iter().map(value_from_proto);
    let params = match statement.named {
        true => Params::Named(statement.names.into_iter().zip(values).collect()),
        false => Params::Positional(values.collect()),
    };
    Statement {
        sql: statement.sql,
        params,
        settings: ConnectionSettings::from_bits(statement.settings),
    }
}

pub fn rows_to_proto(rows: &Rows) -> proto::Rows {
    proto::Rows {
        columns: rows.columns().to_vec(),
        row_count: rows.len() as u64,
        values: rows.values().iter().flatten().map(value_to_proto).collect(),
        declared_types: rows.types().0.clone(),
    }
}

pub fn rows_from_proto(rows: Option<proto::Rows>) -> Result<Rows> {
    let rows = rows.unwrap_or_default();
    let width = rows.columns.len();
    if (width as u64).checked_mul(rows.row_count) != Some(rows.values.len() as u64) {
        return Err(malformed("rows"));
    }
    // Rows without columns do not exist; their count would be unbounded.
    if width == 0 {
        return Ok(Rows::default());
    }
    let mut out = Vec::with_capacity(rows.row_count as usize);
    let mut values = rows.values.into_iter().map(value_from_proto);
    loop {
        let row: Vec<Value> = values.by_ref().take(width).collect();
        if row.is_empty() {
            let declared = DeclaredTypes(rows.declared_types);
            return Ok(Rows::new(rows.columns, out).with_types(declared));
        }
        out.push(row);
    }
}

pub fn results_to_proto(results: &[ExecuteResult]) -> proto::ExecuteResponse {
    proto::ExecuteResponse {
        results: results
            .iter()
            .map(|r| proto::ExecuteResult {
                rows_affected: r.rows_affected,
                indirect_changes: r.indirect_changes,
                last_insert_rowid: r.last_insert_rowid,
                index: r.index,
                rows: (!r.rows.columns().is_empty()).then(|| rows_to_proto(&r.rows)),
            })
            .collect(),
    }
}

pub fn results_from_proto(response: proto::ExecuteResponse) -> Result<Vec<ExecuteResult>> {
    response
        .results
        .into_iter()
        .map(|r| {
            Ok(ExecuteResult {
                rows_affected: r.rows_affected,
                indirect_changes: r.indirect_changes,
                last_insert_rowid: r.last_insert_rowid,
                index: r.index,
                rows: rows_from_proto(r.rows)?,
            })
        })
        .collect()
}

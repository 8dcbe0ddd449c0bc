//! Conversions of statements and results.

use std::sync::Arc;

use quorumlite_base::error::Result;
use quorumlite_base::settings::ConnectionSettings;
use quorumlite_base::statement::{ExecuteResult, Params, Statement};
pub use quorumlite_system::values::*;

use crate::proto;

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
    if statement.named && statement.names.len() != statement.values.len() {
        Err(malformed("a statement"))
    } else {
        Ok(())
    }
}

fn checked_statement(statement: proto::Statement) -> Statement {
    let values = statement.values.into_iter().map(value_from_proto);
    let params = if statement.named {
        Params::Named(statement.names.into_iter().zip(values).collect())
    } else {
        Params::Positional(values.collect())
    };
    let settings = ConnectionSettings::from_bits(statement.settings);
    Statement { settings, ..Statement::new(statement.sql, params) }
}

pub fn results_to_proto(results: &[ExecuteResult]) -> proto::ExecuteResponse {
    proto::ExecuteResponse { results: results.iter().map(result_to_proto).collect() }
}

pub fn results_from_proto(response: proto::ExecuteResponse) -> Result<Vec<ExecuteResult>> {
    response.results.into_iter().map(result_from_proto).collect()
}

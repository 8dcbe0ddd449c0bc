//! The steps that manage the case's database, read one row, or use the statement hook.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use quorumlite::{Database, Migration, Node, Result, Rows, Statement, Value};

use super::case_format::{DatabaseAction, HookAction};

pub fn name(prefix: &str) -> String {
    format!("{prefix}db/tenant")
}

pub fn rows(values: Vec<Vec<Value>>) -> Rows {
    Rows::new(Vec::new(), values)
}

pub async fn manage(
    node: &Node,
    action: DatabaseAction,
    migrations: &[Migration],
    prefix: &str,
) -> Result<Rows> {
    let migrations = migrations.to_vec();
    Ok(rows(match action {
        DatabaseAction::Create => {
            let migrations = (!migrations.is_empty()).then(|| migrations.into());
            vec![vec![node.create_database(&name(prefix), migrations).await?.name().into()]]
        }
        DatabaseAction::Migrate => {
            let mut finished = Vec::new();
            let pattern = format!("{prefix}db/*");
            let record = |now: quorumlite::MigrationProgress| finished.push(now.database.into());
            let migrated = node.migrate_databases(&pattern, migrations, record).await?;
            vec![[vec![migrated.into()], finished].concat()]
        }
        DatabaseAction::List => {
            let names = node.databases().await?.into_iter();
            names.filter(|name| name.starts_with(prefix)).map(|name| vec![name.into()]).collect()
        }
        DatabaseAction::Has => {
            vec![vec![Value::Integer(node.has_database(&name(prefix)).await?.into())]]
        }
        DatabaseAction::Drop => node.drop_database(&name(prefix)).await.map(|()| Vec::new())?,
    }))
}

pub async fn query_one(database: &Database, statement: Statement) -> Result<Rows> {
    let row: Option<BTreeMap<String, Value>> =
        database.query_one(statement.sql, statement.params).await?;
    Ok(rows(row.into_iter().map(|row| row.into_values().collect()).collect()))
}

pub async fn query_value(database: &Database, statement: Statement) -> Result<Rows> {
    let value: Option<Value> = database.query_value(statement.sql, statement.params).await?;
    Ok(rows(vec![vec![value.into()]]))
}

/// What the statement hook has reported.
#[derive(Default)]
pub struct Recorded(Arc<Mutex<Vec<Vec<Value>>>>);

impl Recorded {
    pub fn run(&self, node: &Node, action: HookAction) -> Rows {
        let recorded = self.0.clone();
        match action {
            HookAction::Record => node.on_statement(move |event| {
                assert!(!event.duration.is_zero());
                let code = event.error.map(|error| error.code().to_string());
                recorded.lock().unwrap().push(vec![
                    event.sql.into(),
                    event.database.into(),
                    code.into(),
                ]);
            }),
            HookAction::List => node.on_statement(|_| {}),
        }
        rows(std::mem::take(&mut self.0.lock().unwrap()))
    }
}

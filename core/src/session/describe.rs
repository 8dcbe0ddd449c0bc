//! Describes a session's statements without running them.

use std::sync::Arc;

use quorumlite_base::boxed::{Boxed, boxed};
use quorumlite_base::consistency::Consistency;
use quorumlite_base::error::Result;
use quorumlite_base::settings::ConnectionSettings;
use quorumlite_base::statement::{Rows, Statement};
use quorumlite_sqlite::{StatementInfo, first_statement, is_independent_of_transaction};

use super::control::control;
use super::description_cache::{DescriptionCache, SCHEMA_VERSION};
use super::limited::LimitedWrite;
use super::local::LocalSession;
use super::pragmas::{PragmaAction, pragma};
use crate::sql_text::numbered;

impl LocalSession {
    pub(crate) async fn describe(&self, sql: impl Into<String>) -> Result<StatementInfo> {
        self.describe_boxed(sql.into()).await
    }

    fn describe_boxed(&self, sql: String) -> Boxed<'_, Result<StatementInfo>> {
        boxed(async move {
            let mut guard = self.lock().await;
            guard.state.check()?;
            let (first, tail) = first_statement(&sql);
            if let Some(control) = control(first) {
                return control.map(|_| StatementInfo::without_rows(tail));
            }
            let mut outside_transaction = is_independent_of_transaction(first);
            if let Some(pragma) = pragma(first).transpose()? {
                // Some PRAGMAs take effect when they are compiled.
                match guard.state.settings.clone().apply(&pragma, guard.state.open.is_some())? {
                    PragmaAction::Rows(rows) => return Ok(StatementInfo::of_rows(&rows, tail)),
                    PragmaAction::Write => {
                        let info = StatementInfo::without_rows(tail);
                        return Ok(StatementInfo { read_only: false, ..info });
                    }
                    PragmaAction::Read => {}
                    PragmaAction::ReadLocal => outside_transaction = true,
                    PragmaAction::DatabaseDefault => {
                        let rows = Rows::new(vec![pragma.name], Vec::new());
                        return Ok(StatementInfo::of_rows(&rows, tail));
                    }
                }
            }
            let moves = LimitedWrite::of(&sql).is_some_and(|limited| limited.moves_parameters());
            let parameters = moves.then(|| numbered(&sql)).flatten().map(|(_, names)| names);
            if guard.state.temporary.is_used_by(&sql) {
                let info = self.describe_temporary(&mut guard.state, sql).await?;
                return Ok(StatementInfo {
                    parameters: parameters.unwrap_or(info.parameters),
                    ..info
                });
            }
            let sql = self.without_limit(&guard.state, &sql, false).await?.unwrap_or(sql);
            let statement = Statement::from(sql).with_settings(guard.state.settings.connection);
            let info = match &guard.state.open {
                Some(open) if open.begun && !outside_transaction => {
                    open.transaction.describe(statement, self.callbacks()).await?
                }
                _ => {
                    self.catch_up().await?;
                    let options = self.read_options(self.inner.closing.clone());
                    self.inner.node.describe(statement, self.callbacks(), options).await?
                }
            };
            Ok(StatementInfo { parameters: parameters.unwrap_or(info.parameters), ..info })
        })
    }

    pub(crate) async fn describe_cached(&self, sql: &str) -> Result<Arc<StatementInfo>> {
        let Some(settings) = self.settings_if_cacheable(sql) else {
            return self.describe(sql).await.map(Arc::new);
        };
        let (node, cache) = (&self.inner.node, &self.inner.descriptions);
        let mut options = self.read_options(self.inner.closing.clone());
        let level = options.consistency.unwrap_or(node.consistency());
        if level == Consistency::Acknowledged || self.in_transaction() {
            options.consistency = Some(Consistency::Session);
        }
        // Other settings would make the pooled connection discard its compiled statements.
        let statement = Statement::from(SCHEMA_VERSION).with_settings(settings);
        // This read takes microseconds. A thread switch would cost most of what the cache saves.
        let rows = match node.try_query(&statement, settings, &options, true).transpose() {
            Some(rows) => rows,
            None => node.query_with(statement, options.clone()).await,
        };
        let mut version = rows.ok().and_then(|rows| rows.into_values().pop()?.pop());
        if let Some(info) = version.as_ref().and_then(|version| cache.lock().get(version, sql)) {
            return Ok(info);
        }
        let info = Arc::new(self.describe(sql).await?);
        if self.in_transaction() {
            // The transaction's snapshot may have another schema than that version.
            let statement = Statement::from(sql).with_settings(settings);
            let current = node.describe(statement, self.callbacks(), options).await;
            version = version.filter(|_| current.is_ok_and(|current| current == *info));
        }
        if let Some(version) = version {
            cache.lock().insert(version, sql, info.clone());
        }
        Ok(info)
    }

    /// The session's settings, unless the description of `sql` depends on more of its state.
    fn settings_if_cacheable(&self, sql: &str) -> Option<ConnectionSettings> {
        let state = self.inner.state.try_lock().ok()?;
        let is_cacheable = DescriptionCache::accepts(sql)
            && state.open.as_ref().is_none_or(|open| !open.changed_schema)
            && state.temporary.is_unused_by(sql)
            && !self.callbacks().has_hooks();
        is_cacheable.then_some(state.settings.connection)
    }
}

//! Runs VACUUM and its PRAGMAs in the owner, for single writes, sessions and scripts.

use std::sync::Arc;
use std::time::Duration;

use quorumlite_base::boxed::{Boxed, boxed};
use quorumlite_base::consistency::Consistency;
use quorumlite_base::env;
use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::statement::{ExecuteResult, Rows, Statement};
use quorumlite_base::value::Value;
use quorumlite_cluster::random::random_u64;
use quorumlite_cluster::{ExternalId, WaitLimits};
use quorumlite_sqlite::{
    CommandResult, LoadAction, LoadStep, Maintenance, NEXT_AUTO_VACUUM, no_space, sqlite_error,
};

use crate::backup::{BackupOptions, backup};
use crate::local::{LocalNode, ReadOptions};

/// The lowest assumed rate at which a replica rewrites its database, in bytes per second.
const MIN_RATE: u64 = 5_000_000;

impl LocalNode {
    /// Runs `maintenance`, which is the last of `statements`.
    pub(crate) fn maintain<'a>(
        &'a self,
        maintenance: Maintenance<'a>,
        statements: &'a Arc<[Statement]>,
        limits: WaitLimits,
        id: Option<ExternalId>,
    ) -> Boxed<'a, CommandResult> {
        boxed(async move {
            let call = Call { node: self, statements, limits, id };
            let mut rows = Rows::default();
            match maintenance {
                Maintenance::Vacuum => call.vacuum().await?,
                Maintenance::VacuumInto(path) => call.vacuum_into(path).await?,
                Maintenance::VacuumTemporary => {}
                Maintenance::AutoVacuum(mode) => call.set_auto_vacuum(mode).await?,
                Maintenance::SecureDelete(on) => {
                    call.set("PRAGMA secure_delete", on).await?;
                    rows = Rows::new(vec!["secure_delete".to_owned()], vec![vec![on.into()]]);
                }
            }
            let empty = ExecuteResult { index: self.position(), ..ExecuteResult::default() };
            let mut results = vec![empty.clone(); statements.len() - 1];
            results.push(ExecuteResult { rows, ..empty });
            Ok(results)
        })
    }
}

struct Call<'a> {
    node: &'a LocalNode,
    statements: &'a Arc<[Statement]>,
    limits: WaitLimits,
    id: Option<ExternalId>,
}

impl Call<'_> {
    async fn vacuum(&self) -> Result<()> {
        let (core, mut limits) = (self.node.core()?, self.limits);
        // A member without room would pause until its disk grows, since no DELETE could pass this.
        let room = core.loader.check_free_space(self.used_bytes().await?).await;
        room.map_err(|error| no_space(error.message()))?;
        let _turn = core.writes.turn(&mut limits).await?;
        let time = Duration::from_secs(core.consensus.database().file_bytes() / MIN_RATE);
        let step = LoadStep { load: random_u64()?, act: LoadAction::Vacuum };
        self.node.advance_to(core.loader.load_on_leader(&step, limits.deadline + time).await?);
        Ok(())
    }

    async fn used_bytes(&self) -> Result<u64> {
        let query = "SELECT (page_count - freelist_count) * page_size \
                     FROM pragma_page_count, pragma_freelist_count, pragma_page_size";
        Ok(match self.read(query.into(), Consistency::Acknowledged).await? {
            Some(Value::Integer(bytes)) => bytes.unsigned_abs(),
            _ => 0,
        })
    }

    async fn vacuum_into(&self, expression: &str) -> Result<()> {
        if self.node.serves_http() {
            let message = "VACUUM INTO would write a file on the server: download /db/backup";
            return Err(Error::new(ErrorKind::Forbidden, "FORBIDDEN_VACUUM", message));
        }
        let last = self.statements[self.statements.len() - 1].clone();
        // Like any backup, this needs no quorum.
        let query = Statement { sql: format!("SELECT {expression}"), ..last };
        let Some(Value::Text(path)) = self.read(query, Consistency::Session).await? else {
            return Err(sqlite_error("non-text filename"));
        };
        // As in SQLite, the target may be an empty file.
        let overwrite = std::fs::metadata(&path).is_ok_and(|f| f.is_file() && f.len() == 0);
        let options = BackupOptions { vacuum: true, overwrite, ..BackupOptions::default() };
        match backup(self.node, path, options).await {
            Err(e) if e.code() == "CONFIG_BACKUP_EXISTS" => {
                Err(sqlite_error("output file already exists"))
            }
            made => made.map(drop),
        }
    }

    async fn set_auto_vacuum(&self, mode: i64) -> Result<()> {
        self.set(NEXT_AUTO_VACUUM, mode).await?;
        // SQLite applies the mode at once to a new database. Ours already has internal tables.
        if !self.returns("PRAGMA auto_vacuum", mode).await?
            && self.returns("SELECT count(*) FROM sqlite_schema", 0).await?
        {
            self.vacuum().await?;
        }
        Ok(())
    }

    /// Commits the statements unless `query` returns `value`. Tools send them for each connection.
    async fn set(&self, query: &str, value: i64) -> Result<()> {
        if !self.returns(query, value).await? {
            let (writes, caller) = (&self.node.core()?.writes, self.node.caller(self.id));
            let results = writes.commit(self.statements, &[], None, self.limits, caller).await?;
            self.node.advance_to(results.last().map_or(0, |last| last.index));
        }
        Ok(())
    }

    async fn returns(&self, query: &str, value: i64) -> Result<bool> {
        Ok(self.read(query.into(), Consistency::Acknowledged).await? == Some(Value::Integer(value)))
    }

    async fn read(&self, query: Statement, level: Consistency) -> Result<Option<Value>> {
        let timeout = Some(self.limits.deadline.saturating_duration_since(env::now()));
        let options = ReadOptions { consistency: Some(level), timeout, ..ReadOptions::default() };
        let rows = self.node.query_with(query, options).await?;
        Ok(rows.into_values().into_iter().flatten().next())
    }
}

//! openraft's own storage test suite, on the real log and the real state machine.

use openraft::StorageError;
use openraft::testing::log::{StoreBuilder, Suite};
use quorumlite_log::{Log, LogOptions};
use quorumlite_system::Database;

use super::log_store::LogStore;
use super::state_machine::{ApplyThread, StateMachine};
use crate::types::TypeConfig;

struct Builder;

/// Keeps the directory and the apply thread of one store until its test has ended.
struct Guard {
    log: Log,
    database: Database,
    _thread: ApplyThread,
    _dir: tempfile::TempDir,
}

impl Drop for Guard {
    fn drop(&mut self) {
        self.database.close();
        if let Err(e) = self.log.close() {
            tracing::debug!(error = %e, "closed twice");
        }
    }
}

impl StoreBuilder<TypeConfig, LogStore, StateMachine, Guard> for Builder {
    async fn build(&self) -> Result<(Guard, LogStore, StateMachine), StorageError<TypeConfig>> {
        let dir = tempfile::tempdir().expect("a directory");
        let options = LogOptions { segment_bytes: 64 * 1024, ..Default::default() };
        let log = Log::open(&dir.path().join("log"), options).expect("a log");
        let (database, writer) = Database::open(dir.path()).expect("a database");
        let (machine, thread) = StateMachine::start(dir.path(), database.clone(), writer, &log)
            .expect("an apply thread");
        let store = LogStore::new(log.clone(), database.clone(), machine.fast_path());
        Ok((Guard { log, database, _thread: thread, _dir: dir }, store, machine))
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn openraft_storage_suite() {
    Suite::test_all(Builder).await.expect("the suite passes");
}

// openraft's storage test suite names its nodes by numbers.
impl From<u64> for crate::types::NodeId {
    fn from(n: u64) -> Self {
        n.to_string().into()
    }
}

//! The UniFFI interface of the core: it converts values, calls the core and maps errors. The public
//! packages in `kotlin/` and `swift/` wrap the code that UniFFI generates from it.

#![deny(unsafe_code)]

mod backup;
mod bytes;
mod cancellation;
mod commit;
mod config;
mod connection;
mod core_types;
mod databases;
mod dates;
mod direct;
mod directory;
mod error;
mod events;
mod feed;
mod generated;
mod lock;
mod logging;
mod migration;
mod node;
mod operation;
mod outbox;
mod queue;
mod rows;
mod runtime;
mod session;
mod sql;
mod stream;
mod system_sqlite;
mod targets;
mod testing;
mod transaction;
mod transaction_result;
mod value;
mod verbs;
mod written_tables;

#[cfg(test)]
mod tests;

pub use backup::{BackupStep, NativeBackup, NativeUpload};
pub use bytes::{Bytes, Message};
pub use cancellation::Cancellation;
pub use commit::{Change, Commit};

pub use connection::{DatabaseFile, NativeConnection, open_connection};
pub use dates::{date_from_text, date_to_text};
pub use direct::{
    AwaitableCall, DirectReply, DirectRequest, NativeCursor, SessionCounter, exchange,
};
pub use directory::{check_directory, recover_lost_quorum, sign_out_directory};
pub use error::{ErrorInfo, NativeError};
pub use events::NativeEvents;
pub use feed::{NativeFeed, Webhook};
pub use generated::*;
pub use lock::{LockAttempt, LockState, NativeLock};
pub use logging::{LogRecord, LogSink, start_logging};
pub use migration::{Migration, MigrationFailure, MigrationStep, NativeMigrator};
pub use node::{NativeNode, open_node};
pub use outbox::{NativeOutboxWrite, RejectedRow, StoredStatement};
pub use queue::NativeQueuedWrite;
pub use rows::Rows;
pub use runtime::{close_all, open_nodes};
pub use session::NativeSession;
pub use sql::{SqlCall, SqlReply};
pub use stream::NativeStream;
pub use system_sqlite::prepare_system_connection;
pub use testing::{NativeCluster, create_cluster};
pub use transaction::NativeTransaction;
pub use transaction_result::{NativeTransactionResult, Written};
pub use value::{ExecuteResult, Params, Statement, Value};
pub use written_tables::{WritePosition, WrittenTables};

uniffi::setup_scaffolding!();

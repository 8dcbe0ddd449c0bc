//! Serves a client's backups, uploads and loads, each of which delays the owner's shutdown.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use quorumlite_base::error::{Error, Result};
use quorumlite_base::host::folder::FileId;
use quorumlite_base::host::system::path_of;
use tokio_util::task::task_tracker::TaskTrackerToken;

use super::client::Client;
use crate::backup::{
    Backup, BackupOptions, BackupProgress, BackupStep, BackupSummary, LoadOptions, Upload,
};
use crate::local::WriteOptions;
use crate::protocol::backup_call::Call;
use crate::protocol::reply::Body;
use crate::protocol::{
    BackupCall, BackupStart, Empty, FileToLoad, Progress, Reply, ScriptResult, StoredBackups,
    Summary, unsupported,
};
use crate::script::ScriptSummary;

pub(super) async fn handle(
    client: &Arc<Client>,
    call: BackupCall,
    timeout: Option<Duration>,
) -> Result<Reply> {
    let (node, mut created) = (&client.node, 0);
    // Taken before checking `is_draining`, so that the shutdown cannot start in between.
    let delay = client.delay_shutdown();
    let load = LoadOptions { timeout, cancel: None };
    let upload = |id| client.get::<(Upload, TaskTrackerToken)>(id);
    let body = match call.call.ok_or_else(unsupported)? {
        Call::Start(_) | Call::Load(_) | Call::StartUpload(_) if client.is_draining() => {
            Some(Body::Moved(Empty {}))
        }
        Call::Start(BackupStart { format, vacuum, compress, after, tables }) => {
            let format = format.parse()?;
            let options =
                BackupOptions { format, vacuum, compress, after, tables, ..Default::default() };
            created = client.insert(Arc::new((node.begin_backup(None, options), delay)));
            None
        }
        Call::NextStep(id) => {
            let backup = client.get::<(Backup, TaskTrackerToken)>(id)?;
            Some(match backup.0.next().await? {
                BackupStep::Progress(BackupProgress { stage, done, total }) => {
                    Body::Progress(Progress { stage: stage.to_owned(), done, total })
                }
                BackupStep::Bytes(bytes) => Body::Data(bytes),
                BackupStep::Done(done) => summary(done),
            })
        }
        Call::Load(file) => Some(summary(node.load(same_file(file)?, load).await?)),
        Call::StoredBackups(_) => node.stored_backups().await?.map(|backups| {
            let backups = backups.into_iter().map(Into::into).collect();
            Body::StoredBackups(StoredBackups { backups })
        }),
        Call::StartUpload(_) => {
            created = client.insert(Arc::new((node.begin_load(), delay)));
            None
        }
        Call::WriteUpload(call) => upload(call.upload)?.0.write(call.data).await.map(|()| None)?,
        Call::IsDatabase(id) => Some(Body::Number(upload(id)?.0.is_database().await?.into())),
        Call::LoadUpload(id) => Some(summary(upload(id)?.0.finish(load).await?)),
        Call::RunUpload(call) => {
            let options = WriteOptions { timeout, key: call.key };
            let ScriptSummary { statements, rows_affected, index, commands } =
                upload(call.upload)?.0.run(options).await?;
            Some(Body::ScriptResult(ScriptResult { statements, rows_affected, index, commands }))
        }
    };
    Ok(Reply { created, body, ..Reply::default() })
}

fn summary(BackupSummary { index, bytes, warnings }: BackupSummary) -> Body {
    Body::Summary(Summary { index, bytes, warnings })
}

/// Returns the path if it resolves to the same file here as in the client.
fn same_file(file: FileToLoad) -> Result<PathBuf> {
    let path = path_of(file.path);
    if FileId::of_target(&path).is_ok_and(|found| found.numbers() == (file.device, file.inode)) {
        return Ok(path);
    }
    let message = format!(
        "the process that owns the node cannot access {}: load it from a stream, as with \
         `quorumlite load DIR - < FILE`",
        path.display()
    );
    Err(Error::config("CONFIG_LOAD", message))
}

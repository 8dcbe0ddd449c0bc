//! [`Download`]: a client's backup. The owner makes it, and the client writes the file with its own
//! permissions.

use std::io::Write;
use std::path::PathBuf;

use quorumlite_base::cancel::Cancel;
use quorumlite_base::env::blocking;
use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::host::disk::backup_failed;
use quorumlite_cluster::backup_file::target::{Target, ThrottledFile};

use super::make::{BackupFormat, BackupOptions, BackupProgress, BackupStep, BackupSummary};
use crate::protocol::backup_call::Call;
use crate::protocol::reply::Body;
use crate::protocol::status::intern;
use crate::protocol::{BackupStart, Progress, Summary, request, unexpected};
use crate::remote::{CallError, RemoteNode, RemoteObject};

/// The name of the incomplete file in the target's temporary folder.
const RECEIVED: &str = "received";

pub(super) struct Download {
    backup: RemoteObject,
    /// The file is dropped first: on Windows an open file prevents the removal of its folder.
    output: Option<(ThrottledFile, Target)>,
}

impl Download {
    pub(super) async fn start(
        node: RemoteNode,
        path: Option<PathBuf>,
        options: BackupOptions,
    ) -> Result<Download> {
        let BackupOptions { format, overwrite, vacuum, compress, tables, after, .. } = options;
        let output = run_blocking(move || {
            let Some(path) = path else { return Ok(None) };
            let target = Target::prepare(&path, overwrite)?;
            Ok(Some((ThrottledFile::create(&target.file(RECEIVED))?, target)))
        });
        let output = output.await?;
        let format = match format {
            BackupFormat::Sqlite => "sqlite",
            BackupFormat::Sql => "sql",
        };
        let start = BackupStart { format: format.to_owned(), vacuum, compress, after, tables };
        Ok(Download { backup: node.create_object(Call::Start(start).into()).await?, output })
    }

    /// Not cancel safe. It must not be called after an error or [`BackupStep::Done`].
    pub(super) async fn next(&mut self) -> Result<BackupStep> {
        loop {
            match transfer(&self.backup, Call::NextStep(self.backup.id)).await? {
                Some(Body::Progress(Progress { stage, done, total })) => {
                    let stage = intern(stage);
                    return Ok(BackupStep::Progress(BackupProgress { stage, done, total }));
                }
                Some(Body::Data(bytes)) => {
                    let Some(mut output) = self.output.take() else {
                        return Ok(BackupStep::Bytes(bytes));
                    };
                    let written = run_blocking(move || match output.0.write_all(&bytes) {
                        Ok(()) => Ok(output),
                        Err(e) => Err(backup_failed("write", &output.1.file(RECEIVED), e)),
                    });
                    self.output = Some(written.await?);
                }
                last => {
                    let done = summary(last)?;
                    if let Some((file, target)) = self.output.take() {
                        drop(file);
                        let (received, cancel) = (target.file(RECEIVED), Cancel::new());
                        let _on_drop = cancel.on_drop();
                        run_blocking(move || target.publish(&received, &cancel)).await?;
                    }
                    return Ok(BackupStep::Done(done));
                }
            }
        }
    }
}

pub(super) async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    blocking::run(work).await.unwrap_or_else(|e| Err(Error::closed().with_source(e)))
}

/// Continues a backup or an upload with a call that does not change the database.
pub(super) async fn transfer(object: &RemoteObject, call: Call) -> Result<Option<Body>> {
    let body = request::Body::from(call);
    match object.link.call(&body, None).await.map(|mut reply| reply.take_body()) {
        Ok(Err(error)) if error.kind() == ErrorKind::Closed => Err(interrupted()),
        Ok(answer) => answer,
        Err(CallError::NotStarted | CallError::Lost) => Err(interrupted()),
        Err(CallError::Unresponsive(error) | CallError::Rejected(error)) => Err(error),
    }
}

pub(super) fn interrupted() -> Error {
    let message =
        "the process that owned the node closed it or exited during the transfer: try again";
    Error::new(ErrorKind::Busy, "BUSY_IMAGE", message)
}

pub(super) fn summary(answer: Option<Body>) -> Result<BackupSummary> {
    let Some(Body::Summary(Summary { index, bytes, warnings })) = answer else {
        return Err(unexpected());
    };
    Ok(BackupSummary { index, bytes, warnings })
}

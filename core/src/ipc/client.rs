//! [`Client`]: the command line tool's handle to a node.

use std::io::{Read, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorumlite_base::cancel::Cancel;
use quorumlite_base::changes::FeedOptions;
use quorumlite_base::env;
use quorumlite_base::env::blocking;
use quorumlite_base::error::{Error, Result};
use quorumlite_base::host::disk::backup_failed;
use quorumlite_base::host::folder::FileId;
use quorumlite_base::host::{absolute, system};
use quorumlite_base::status::{FeedInfo, Member, Status};
use quorumlite_cluster::backup_file::{Target, ThrottledFile};

use super::connection::{Connection, disconnected, unexpected};
use super::console::ClientConsole;
use super::feed::ClientFeed;
use super::feed_wire::FeedDefinition;
use super::server;
use super::session::ClientSession;
use super::status::intern;
use super::wire::{Admin, BackupStart, FileToLoad, ReplyBody, RequestBody, Summary};
use crate::backup::{
    BackupFormat, BackupOptions, BackupProgress, BackupStep, BackupSummary, Chunks, LoadOptions,
};
use crate::local::WriteOptions;
use crate::node::{AdminCommand, Node};
use crate::script::ScriptSummary;
use crate::session::SessionOptions;

/// The buffer size of the in-process pipe, in bytes.
const PIPE_BYTES: usize = 1 << 20;

/// A client of a node. Each call has its own connection, so dropping the call cancels it in the
/// node. Calls fail as those of [`Node`] do, and with `Unavailable` (`ATTACH_FAILED`) if the node
/// is gone or refuses the connection.
#[derive(Debug, Clone)]
pub struct Client {
    endpoint: Endpoint,
    timeout: Option<Duration>,
}

#[derive(Debug, Clone)]
enum Endpoint {
    InProcess(Node),
    Directory(PathBuf),
}

impl Client {
    /// A client of a node in this process. `timeout` applies to each call; the node's if unset.
    pub fn of(node: Node, timeout: Option<Duration>) -> Client {
        Client { endpoint: Endpoint::InProcess(node), timeout }
    }

    /// Connects to the node that runs in `dir`. Returns `None` if no node listens there.
    ///
    /// # Errors
    /// `Config` (`CONFIG_PERMISSION`, `CONFIG_ATTACH`) if the node's user or version differs;
    /// `Busy` (`BUSY_ATTACHED`); `ATTACH_FAILED`.
    pub async fn attach(dir: &Path, timeout: Option<Duration>) -> Result<Option<Client>> {
        let dir = absolute(dir.to_owned());
        let found = Connection::to(&dir, timeout).await?;
        Ok(found.map(|_| Client { endpoint: Endpoint::Directory(dir), timeout }))
    }

    async fn connection(&self) -> Result<Connection> {
        match &self.endpoint {
            Endpoint::Directory(dir) => {
                Connection::to(dir, self.timeout).await?.ok_or_else(disconnected)
            }
            Endpoint::InProcess(node) => {
                let (node, (near, mut far)) = (node.clone(), tokio::io::duplex(PIPE_BYTES));
                env::spawn(async move { server::serve(node, &mut far).await });
                Connection::over(Box::new(near)).await?.ok_or_else(disconnected)
            }
        }
    }

    async fn call(&self, body: RequestBody) -> Result<Option<ReplyBody>> {
        self.connection().await?.call(body, self.timeout).await
    }

    /// As [`Node::session`].
    pub async fn session(&self, options: &SessionOptions) -> Result<ClientSession> {
        let session = ClientSession::new(self.connection().await?);
        session.begin(options).await.map(|_| session)
    }

    /// As [`Node::status`].
    pub async fn status(&self) -> Result<Status> {
        let Some(ReplyBody::Status(status)) = self.call(RequestBody::Status(())).await? else {
            return Err(unexpected());
        };
        Ok((*status).into())
    }

    /// As [`Node::members`].
    pub async fn members(&self) -> Result<Vec<Member>> {
        let Some(ReplyBody::Members(all)) = self.call(RequestBody::Members(())).await? else {
            return Err(unexpected());
        };
        Ok(all.members.into_iter().map(Into::into).collect())
    }

    /// As [`Node::admin`].
    pub async fn admin(&self, command: AdminCommand) -> Result<()> {
        let AdminCommand { name, node_id, index, force } = command;
        self.call(RequestBody::Admin(Admin { name, node_id, index, force })).await.map(drop)
    }

    /// As [`Node::feeds`].
    pub async fn feeds(&self) -> Result<Vec<FeedInfo>> {
        let Some(ReplyBody::Feeds(all)) = self.call(RequestBody::Feeds(())).await? else {
            return Err(unexpected());
        };
        Ok(all.feeds.into_iter().map(Into::into).collect())
    }

    /// As [`Node::create_feed`].
    pub async fn create_feed(&self, name: &str, options: FeedOptions) -> Result<()> {
        self.call(RequestBody::CreateFeed(FeedDefinition::new(name, options))).await.map(drop)
    }

    /// As [`Node::drop_feed`].
    pub async fn drop_feed(&self, name: &str) -> Result<()> {
        self.call(RequestBody::DropFeed(name.to_owned())).await.map(drop)
    }

    /// As [`Node::resume_feed`].
    pub async fn resume_feed(&self, name: &str) -> Result<()> {
        self.call(RequestBody::ResumeFeed(name.to_owned())).await.map(drop)
    }

    /// A connection on which to [open](ClientFeed::open) a feed.
    pub async fn feed(&self) -> Result<ClientFeed> {
        Ok(ClientFeed { connection: self.connection().await? })
    }

    /// Starts the web console on a loopback port of the node's process; 0 selects a free one.
    pub async fn console(&self, port: u16) -> Result<ClientConsole> {
        let mut connection = self.connection().await?;
        match connection.call(RequestBody::Console(port.into()), None).await? {
            Some(ReplyBody::ConsoleUrl(url)) => Ok(ClientConsole { connection, url }),
            _ => Err(unexpected()),
        }
    }

    /// As [`Node::backup`]. This process resolves `path` and writes with its own permissions.
    pub async fn backup(
        &self,
        path: &Path,
        options: BackupOptions,
        mut on_progress: impl FnMut(BackupProgress),
    ) -> Result<BackupSummary> {
        if let Endpoint::InProcess(node) = &self.endpoint {
            // The node writes the file directly, which saves a copy.
            let backup = node.begin_backup(Some(path.to_owned()), options);
            loop {
                match backup.next().await? {
                    BackupStep::Progress(now) => on_progress(now),
                    BackupStep::Bytes(_) => {}
                    BackupStep::Done(done) => return Ok(done),
                }
            }
        }
        let target = Target::prepare(path, options.overwrite)?;
        let received = target.file("received");
        let mut file = ThrottledFile::create(&received)?;
        let write = async |bytes: Vec<u8>| {
            file.write_all(&bytes).map_err(|e| backup_failed("write", path, e))
        };
        let done = self.backup_to(&options, on_progress, write).await?;
        // On Windows an open file can prevent the removal of its folder.
        drop(file);
        let published = blocking::run(move || target.publish(&received, &Cancel::new())).await;
        published.map_err(|e| Error::closed().with_source(e))?.map(|_| done)
    }

    /// As [`Node::backup_to`], with a function that takes the bytes.
    pub async fn backup_to<E: From<Error>>(
        &self,
        options: &BackupOptions,
        mut on_progress: impl FnMut(BackupProgress),
        mut write: impl AsyncFnMut(Vec<u8>) -> Result<(), E>,
    ) -> Result<BackupSummary, E> {
        let format = match options.format {
            BackupFormat::Sqlite => "sqlite",
            BackupFormat::Sql => "sql",
        };
        let BackupOptions { vacuum, compress, after, .. } = *options;
        let tables = options.tables.clone();
        let start = BackupStart { format: format.to_owned(), vacuum, compress, after, tables };
        let mut connection = self.connection().await?;
        connection.call(RequestBody::Backup(start), None).await?;
        loop {
            match connection.call(RequestBody::MoreBackup(()), None).await? {
                Some(ReplyBody::Progress(now)) => on_progress(BackupProgress {
                    stage: intern(now.stage),
                    done: now.done,
                    total: now.total,
                }),
                Some(ReplyBody::Chunk(bytes)) => write(bytes).await?,
                last => return Ok(backup_summary(summary(last)?)),
            }
        }
    }

    /// As [`Node::load`]. The node reads the file.
    pub async fn load(&self, path: &Path) -> Result<BackupSummary> {
        let found =
            system::canonicalize(path).and_then(|real| Ok((FileId::of_target(&real)?, real)));
        let (found, real) = found.map_err(|e| {
            Error::config("CONFIG_LOAD", format!("{} cannot be read: {e}", path.display()))
        })?;
        let (device, inode) = found.numbers();
        let file = FileToLoad { path: real.into_os_string().into_encoded_bytes(), device, inode };
        summary(self.call(RequestBody::LoadFile(file)).await?).map(backup_summary)
    }

    /// As [`Node::load_from`].
    pub async fn load_from(&self, from: Box<dyn Read + Send>) -> Result<BackupSummary> {
        if let Endpoint::InProcess(node) = &self.endpoint {
            let options = LoadOptions { timeout: self.timeout, ..LoadOptions::default() };
            return node.load_from(from, options).await;
        }
        self.upload(from, RequestBody::LoadUpload(())).await.map(backup_summary)
    }

    /// As [`Node::load_warnings`].
    pub async fn load_warnings(&self) -> Result<Vec<String>> {
        match self.call(RequestBody::LoadWarnings(())).await? {
            Some(ReplyBody::Warnings(all)) => Ok(all.warnings),
            _ => Err(unexpected()),
        }
    }

    /// As [`Node::execute_script_from`]. A node in another process waits for the whole script.
    pub async fn execute_script(&self, from: Box<dyn Read + Send>) -> Result<ScriptSummary> {
        if let Endpoint::InProcess(node) = &self.endpoint {
            let options = WriteOptions { timeout: self.timeout, ..WriteOptions::default() };
            return node.execute_script_from(from, options).await;
        }
        let Summary { statements, rows_affected, index, commands, .. } =
            self.upload(from, RequestBody::RunUpload(())).await?;
        Ok(ScriptSummary { statements, rows_affected, index, commands })
    }

    async fn upload(&self, from: Box<dyn Read + Send>, then: RequestBody) -> Result<Summary> {
        let (mut connection, mut from) = (self.connection().await?, Chunks(Some(from)));
        while let Some(chunk) = from.next().await? {
            connection.call(RequestBody::Chunk(chunk), None).await?;
        }
        summary(connection.call(then, self.timeout).await?)
    }
}

fn summary(replied: Option<ReplyBody>) -> Result<Summary> {
    match replied {
        Some(ReplyBody::Summary(summary)) => Ok(summary),
        _ => Err(unexpected()),
    }
}

fn backup_summary(summary: Summary) -> BackupSummary {
    BackupSummary { index: summary.index, bytes: summary.bytes, warnings: Vec::new() }
}

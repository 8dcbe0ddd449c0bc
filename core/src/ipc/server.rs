//! The node's end of one client connection. Closing it ends the client's transaction, read,
//! backup, feed consumer or console.

use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{SinkExt, StreamExt};
use prost::Message;
use quorumlite_base::boxed::{Boxed, boxed};
use quorumlite_base::consistency::Consistency;
use quorumlite_base::env;
use quorumlite_base::env::local_socket::Stream;
use quorumlite_base::error::{Error, Result};
use quorumlite_base::host::folder::FileId;
use quorumlite_base::host::fork::CloseOnFork;
use quorumlite_base::host::system::path_of;
use quorumlite_base::statement::Rows;
use quorumlite_base::status::VERSION;
use quorumlite_cluster::consensus::codec::{encode, rows_to_proto, statement_from_proto};
use tokio::io::AsyncReadExt;
use tokio_util::sync::DropGuard;

use super::console;
use super::feed_wire::{Commits, Feeds, WireCommit};
use super::generated::Members;
use super::wire::{
    Admin, Changes, FileToLoad, Frames, HELLO, Io, MAX_REQUEST_BYTES, Progress, Reply, ReplyBody,
    Request, RequestBody, SessionStart, Summary, Warnings, frames,
};
use crate::backup::{Backup, BackupOptions, BackupStep, BackupSummary, LoadOptions, Upload};
use crate::feed::Feed;
use crate::local::{ReadOptions, WriteOptions};
use crate::node::{AdminCommand, Node};
use crate::row_stream::RowStream;
use crate::session::{Session, SessionOptions};

/// How long a new connection may take to send its handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// Sends the reason for refusing a connection. It fits in a new socket's buffer.
pub(super) fn refuse(stream: CloseOnFork<Stream>, reason: &Error) {
    let reply = Reply { id: 0, body: Some(ReplyBody::Error(reason.into())) }.encode_to_vec();
    let frame = [&(reply.len() as u32).to_be_bytes()[..], &reply].concat();
    #[cfg(unix)]
    let _ = socket2::SockRef::from(&*stream).send_with_flags(&frame, NO_SIGNAL);
    // Pipes have only asynchronous writes. Closing before the client has written may lose the
    // reply.
    #[cfg(windows)]
    env::spawn(env::timeout(HANDSHAKE_TIMEOUT, async move {
        let mut stream = stream;
        stream.read_exact(&mut [0; HELLO.len()]).await?;
        tokio::io::AsyncWriteExt::write_all(&mut *stream, &frame).await
    }));
}

#[cfg(any(target_os = "linux", target_os = "android"))]
const NO_SIGNAL: i32 = libc::MSG_NOSIGNAL;
/// The threads of the runtime block signals.
#[cfg(not(any(windows, target_os = "linux", target_os = "android")))]
const NO_SIGNAL: i32 = 0;

/// Answers requests until the connection ends or sends a malformed one.
pub(super) fn serve<'a>(node: Node, io: &'a mut dyn Io) -> Boxed<'a, ()> {
    boxed(async move {
        let mut hello = [0; HELLO.len()];
        let received = env::timeout(HANDSHAKE_TIMEOUT, io.read_exact(&mut hello)).await;
        let name = ..HELLO.len() - 1;
        if !matches!(received, Ok(Ok(_))) || hello[name] != HELLO[name] {
            return;
        }
        let mut frames = frames(io);
        let welcome = if hello == *HELLO { Ok(None) } else { Err(version_mismatch()) };
        if !reply(&mut frames, 0, welcome).await || hello != *HELLO {
            return;
        }
        let mut server = ClientState {
            node,
            session: None,
            consistency: None,
            operation: Operation::Nothing,
            feed: None,
            temporary_feed: None,
            console: None,
        };
        let mut next = request(&mut frames).await;
        while let Some(Request { id, timeout_us, body }) = next {
            let answer = tokio::select! {
                biased;
                answer = server.answer(body, timeout_us.map(Duration::from_micros)) => answer,
                instead = request(&mut frames) => {
                    next = instead;
                    continue;
                }
            };
            if !reply(&mut frames, id, answer).await {
                break;
            }
            next = request(&mut frames).await;
        }
        drop(server.console.take());
        if let Err(error) = server.close_feed().await {
            tracing::warn!(feed = server.temporary_feed, %error, "cannot drop a temporary feed");
        }
    })
}

async fn request(frames: &mut Frames<&mut dyn Io>) -> Option<Request> {
    let longest = frames.codec().max_frame_length();
    let frame = std::future::poll_fn(|cx| {
        frames.codec_mut().set_max_frame_length(MAX_REQUEST_BYTES);
        let frame = frames.poll_next_unpin(cx);
        frames.codec_mut().set_max_frame_length(longest);
        frame
    });
    Request::decode(frame.await?.ok()?).ok()
}

/// Returns whether the reply was sent.
async fn reply(
    frames: &mut Frames<&mut dyn Io>,
    id: u64,
    answer: Result<Option<ReplyBody>>,
) -> bool {
    let body = answer.unwrap_or_else(|error| Some(ReplyBody::Error((&error).into())));
    let frame: Bytes = encode(&Reply { id, body });
    frames.send(frame).await.is_ok()
}

struct ClientState {
    node: Node,
    session: Option<Session>,
    /// The session's consistency level.
    consistency: Option<Consistency>,
    operation: Operation,
    feed: Option<Feed>,
    temporary_feed: Option<String>,
    console: Option<DropGuard>,
}

/// The operation that the next request may continue. Any other request ends it.
enum Operation {
    Nothing,
    Rows(Box<RowStream>),
    Backup(Backup),
    Upload(Upload),
}

impl ClientState {
    async fn close_feed(&mut self) -> Result<()> {
        if let Some(feed) = self.feed.take() {
            feed.close().await;
        }
        let Some(name) = &self.temporary_feed else { return Ok(()) };
        let dropped = self.node.drop_feed(name).await;
        match dropped {
            Err(error) if error.code() != "CONFIG_FEED_UNKNOWN" => return Err(error),
            _ => self.temporary_feed = None,
        }
        Ok(())
    }

    async fn answer(
        &mut self,
        body: Option<RequestBody>,
        timeout: Option<Duration>,
    ) -> Result<Option<ReplyBody>> {
        let (node, operation) =
            (&self.node, std::mem::replace(&mut self.operation, Operation::Nothing));
        let session = || self.session.as_ref().ok_or_else(out_of_order);
        let load = LoadOptions { timeout, ..LoadOptions::default() };
        let upload = |operation| match operation {
            Operation::Upload(upload) => upload,
            _ => node.begin_load(),
        };
        Ok(match body.ok_or_else(version_mismatch)? {
            RequestBody::Cancel(()) => None,
            RequestBody::Session(start) => {
                let options = session_options(start, timeout)?;
                let level = options.consistency.unwrap_or(node.backend.consistency());
                self.consistency = Some(level);
                self.session = Some(node.session(options)?);
                Some(ReplyBody::Consistency(level.as_str().to_owned()))
            }
            RequestBody::Run(statement) => {
                drop(operation);
                let (session, statement) = (session()?, statement_from_proto(statement)?);
                let Some(rows) = session.query_stream(&statement).await? else {
                    let result = session.execute(statement.sql, statement.params).await?;
                    return Ok(Some(ReplyBody::Rows(rows_to_proto(result.rows()))));
                };
                let columns = rows_to_proto(&Rows::new(rows.columns().clone(), Vec::new()));
                self.operation = Operation::Rows(Box::new(rows));
                Some(ReplyBody::Columns(columns))
            }
            RequestBody::MoreRows(()) => {
                let Operation::Rows(rows) = operation else { return Err(out_of_order()) };
                let Some(next) = rows.next_batch().await? else { return Ok(None) };
                self.operation = Operation::Rows(rows);
                Some(ReplyBody::Rows(rows_to_proto(&next)))
            }
            RequestBody::Read(statement) => {
                let consistency = self.consistency;
                let options = ReadOptions { consistency, timeout, ..ReadOptions::default() };
                let rows = node.query_with(statement_from_proto(statement)?, options).await?;
                Some(ReplyBody::Rows(rows_to_proto(&rows)))
            }
            RequestBody::Batch(batch) => {
                let statements = batch.statements.into_iter().map(statement_from_proto);
                session()?.execute_batch(statements.collect::<Result<Vec<_>>>()?).await?;
                None
            }
            RequestBody::Changes(()) => {
                let (last, total) = (session()?.changes(), session()?.total_changes());
                Some(ReplyBody::Changes(Changes { last, total }))
            }
            RequestBody::InTransaction(()) => {
                Some(ReplyBody::InTransaction(session()?.in_transaction()))
            }
            RequestBody::Status(()) => Some(ReplyBody::Status(Box::new(node.status()?.into()))),
            RequestBody::Members(()) => {
                let members = node.members().await?.into_iter().map(Into::into).collect();
                Some(ReplyBody::Members(Members { members }))
            }
            RequestBody::Admin(Admin { name, node_id, index, force }) => {
                node.admin(AdminCommand { name, node_id, index, force }, timeout).await?;
                None
            }
            RequestBody::Feeds(()) => {
                let feeds = node.feeds().await?.into_iter().map(Into::into).collect();
                Some(ReplyBody::Feeds(Feeds { feeds }))
            }
            RequestBody::CreateFeed(feed) => {
                node.create_feed(&feed.name, feed.options()?).await.map(|()| None)?
            }
            RequestBody::CreateTemporaryFeed(feed) => {
                // Set first, because a cancelled request may still create the feed.
                self.temporary_feed = Some(feed.name.clone());
                node.create_feed(&feed.name, feed.options()?).await.map(|()| None)?
            }
            RequestBody::DropFeed(name) => node.drop_feed(&name).await.map(|()| None)?,
            RequestBody::ResumeFeed(name) => node.resume_feed(&name).await.map(|()| None)?,
            RequestBody::OpenFeed(name) => {
                self.feed = Some(node.feed(&name).await?);
                None
            }
            RequestBody::MoreCommits(()) => {
                let feed = self.feed.as_ref().ok_or_else(out_of_order)?;
                let first = feed.next(timeout).await?;
                // An error within a batch is permanent, so the next request reports it.
                let commits = std::iter::successors(first, |_| feed.pop().ok().flatten());
                Some(ReplyBody::Commits(Commits {
                    commits: commits.map(WireCommit::new).collect(),
                }))
            }
            RequestBody::Acknowledge(position) => {
                self.feed.as_ref().ok_or_else(out_of_order)?.ack(position).await.map(|()| None)?
            }
            RequestBody::CloseFeed(()) => self.close_feed().await.map(|()| None)?,
            RequestBody::Console(port) => {
                let (url, guard) = console::start(node.backend.unported(), port).await?;
                self.console = Some(guard);
                Some(ReplyBody::ConsoleUrl(url))
            }
            RequestBody::LoadWarnings(()) => {
                Some(ReplyBody::Warnings(Warnings { warnings: node.load_warnings().await? }))
            }
            RequestBody::Backup(start) => {
                let options = BackupOptions {
                    format: start.format.parse()?,
                    vacuum: start.vacuum,
                    compress: start.compress,
                    after: start.after,
                    tables: start.tables,
                    ..BackupOptions::default()
                };
                self.operation = Operation::Backup(node.begin_backup(None, options));
                None
            }
            RequestBody::MoreBackup(()) => {
                let Operation::Backup(backup) = operation else { return Err(out_of_order()) };
                let step = backup.next().await?;
                self.operation = Operation::Backup(backup);
                Some(match step {
                    BackupStep::Progress(now) => ReplyBody::Progress(Progress {
                        stage: now.stage.to_owned(),
                        done: now.done,
                        total: now.total,
                    }),
                    BackupStep::Bytes(bytes) => ReplyBody::Chunk(bytes),
                    BackupStep::Done(done) => summary(done),
                })
            }
            RequestBody::LoadFile(file) => Some(summary(node.load(same_file(file)?, load).await?)),
            RequestBody::Chunk(bytes) => {
                let upload = upload(operation);
                upload.write(bytes).await?;
                self.operation = Operation::Upload(upload);
                None
            }
            RequestBody::LoadUpload(()) => Some(summary(upload(operation).finish(load).await?)),
            RequestBody::RunUpload(()) => {
                let options = WriteOptions { timeout, ..WriteOptions::default() };
                let done = upload(operation).run(options).await?;
                Some(ReplyBody::Summary(Summary {
                    index: done.index,
                    bytes: 0,
                    statements: done.statements,
                    rows_affected: done.rows_affected,
                    commands: done.commands,
                }))
            }
        })
    }
}

fn session_options(start: SessionStart, timeout: Option<Duration>) -> Result<SessionOptions> {
    let time = |micros| Duration::from_micros(micros).min(quorumlite_base::env::FOREVER);
    Ok(SessionOptions {
        consistency: start.consistency.as_deref().map(str::parse).transpose()?,
        timeout,
        idle_timeout: time(start.idle_timeout_us),
        total_timeout: time(start.total_timeout_us),
        after: start.after,
        ..SessionOptions::default()
    })
}

fn summary(done: BackupSummary) -> ReplyBody {
    ReplyBody::Summary(Summary { index: done.index, bytes: done.bytes, ..Summary::default() })
}

/// Returns the path if it resolves to the same file here as in the client.
fn same_file(file: FileToLoad) -> Result<PathBuf> {
    let path = path_of(file.path);
    if FileId::of_target(&path).is_ok_and(|found| found.numbers() == (file.device, file.inode)) {
        return Ok(path);
    }
    let path = path.display();
    let message = format!(
        "the node's process does not see {path}: send it with `quorumlite load DIR - < FILE`"
    );
    Err(Error::config("CONFIG_LOAD", message))
}

fn version_mismatch() -> Error {
    let message = format!(
        "the node runs Quorumlite {VERSION}, which is incompatible: use that version of the tool"
    );
    Error::config("CONFIG_ATTACH", message)
}

fn out_of_order() -> Error {
    Error::config("CONFIG_ATTACH", "no session, cursor, backup or feed is open for this request")
}

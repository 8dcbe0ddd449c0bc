//! Serves **guests**: the processes of other users, if the node runs as root on Linux.
//!
//! Any user can connect, so no request reaches the node before it has been authorized here. A guest
//! that [proves](quorumlite_pages::guest) that it may write a database file may use that database as
//! SQLite does, and nothing else. A denied request ends the connection.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::ErrorKind;
use std::os::fd::AsFd;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorumlite_base::env::guest_socket::GuestListener;
use quorumlite_base::env::local_socket::Stream;
use quorumlite_base::env::{self, blocking};
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::frames::{FrameReader, frame, write_all};
use quorumlite_base::host::{exposed, is_process_stopped};
use quorumlite_pages::guest::{Proof, lend};
use quorumlite_pages::proto::request::Call;
use quorumlite_pages::proto::{Change, Commit, MAX_FRAME_BYTES, Reply, Request};
use quorumlite_pages::store::{FILES_TARGET, Store};
use tokio::io::Interest;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tracing::Instrument;

use super::Links;
use super::scope::{Scope, changes, denied};
use super::socket::{Channel, serve};

/// How many connections a user may have that have proved nothing, and for how long.
const MAX_UNPROVEN: usize = 32;
const PROOF_TIME: Duration = Duration::from_secs(10);
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// A child of the previous owner may have the address until `exec`, but not for this many attempts.
const QUIET_ATTEMPTS: u32 = 20;
const CONDITIONS: &str = "use locks, feeds or idempotency keys";

struct Guest {
    stream: Stream,
    reader: FrameReader,
    user: u32,
    store: Arc<Store>,
    scope: Scope,
    /// Until the first proof: its share of the user's limit, and when the connection ends.
    unproven: Option<(OwnedSemaphorePermit, Instant)>,
    /// One read can end with the proof, but begin with an earlier request that has no reply.
    received: Vec<File>,
    /// The ID of the database that it has opened, or 0. A later one may belong to another user.
    opened_id: u64,
    is_ended: bool,
}

/// Listens until the node closes, if it has places and runs as root.
pub(super) fn listen(node: &Arc<Links>) {
    let places = node.replica.store().places();
    if places.is_empty() || !exposed::protect(places.dir()) {
        return;
    }
    let accept = node.stop.clone().run_until_cancelled_owned(accept(node.clone()));
    env::spawn_tracked(&node.tasks, accept.in_current_span());
}

async fn accept(node: Arc<Links>) {
    let store = node.replica.store();
    let listener = bind(store).await;
    let mut limits = BTreeMap::<u32, Arc<Semaphore>>::new();
    loop {
        let Ok((stream, user)) = listener.accept().await else {
            env::sleep(RETRY_DELAY).await;
            continue;
        };
        limits.retain(|_, limit| limit.available_permits() < MAX_UNPROVEN);
        let limit = limits.entry(user).or_insert_with(|| Semaphore::new(MAX_UNPROVEN).into());
        // The VFS connects again.
        let Ok(permit) = limit.clone().try_acquire_owned() else { continue };
        let process = stream.peer_process();
        let guest = Guest {
            stream,
            reader: FrameReader::new(MAX_FRAME_BYTES),
            user,
            store: store.clone(),
            scope: Scope::default(),
            unproven: Some((permit, env::now() + PROOF_TIME)),
            received: Vec::new(),
            opened_id: 0,
            is_ended: false,
        };
        serve(&node, guest, move || process.filter(|process| is_process_stopped(*process)));
    }
}

async fn bind(store: &Store) -> GuestListener {
    let mut attempts = 0_u32;
    loop {
        match GuestListener::bind(store.places().dir()) {
            Ok(listener) => return listener,
            Err(error) if attempts == QUIET_ATTEMPTS => tracing::warn!(
                target: FILES_TARGET,
                "only root can use the databases, because the socket for other users cannot be \
                 created ({error}). If a process has its address, `ss -xlp` shows which to end"
            ),
            Err(_) => {}
        }
        attempts = attempts.saturating_add(1);
        env::sleep(RETRY_DELAY).await;
    }
}

impl Channel for Guest {
    const TAKES_OFFERS: bool = false;

    async fn receive(&mut self) -> Option<Request> {
        if self.is_ended {
            return None;
        }
        let mut request = match self.unproven {
            Some((_, deadline)) => env::timeout_at(deadline, self.read()).await.ok()??,
            None => self.read().await?,
        };
        match self.authorize(&mut request).await {
            Ok(()) => Some(request),
            Err(error) => {
                self.end_with(&error).await;
                None
            }
        }
    }

    async fn send(&mut self, reply: Reply) {
        match self.files_for(&reply).await {
            Ok(files) => _ = self.write(&reply, &files).await,
            Err(error) => self.end_with(&error).await,
        }
    }
}

impl Guest {
    /// Checks `request`, and removes from it what only others may send.
    async fn authorize(&mut self, request: &mut Request) -> Result<()> {
        self.scope.admit(request)?;
        if let Some(name) = request.chosen_database() {
            let (store, name) = (self.store.clone(), name.to_owned());
            let proof = self.received.drain(..).next_back();
            blocking(move || verify(&store, &name, proof)).await?;
            self.unproven = None;
        }
        let Some(call) = &mut request.call else { return Err(denied("do that")) };
        if changes(call).any(is_drop) {
            return Err(denied("drop a database other than by deleting its file"));
        }
        match call {
            Call::IsLockWanted(_) | Call::Locate(_) | Call::ApplyPermissions(_) => Ok(()),
            Call::PlainFile(file) => {
                file.owner = Some(self.user);
                Ok(())
            }
            Call::SyncFiles(request) => {
                request.user = Some(self.user);
                Ok(())
            }
            _ if self.unproven.is_some() => Err(denied("do that")),
            Call::Commit(commit) => check_commit(commit),
            Call::Resume(resume) => {
                // Without them, the node waits until their own callers send those commits again.
                if let Some(grant) = &mut resume.grant
                    && grant.local_commits.iter().any(|commit| check_commit(commit).is_err())
                {
                    grant.local_commits.clear();
                }
                resume.commit.as_ref().map_or(Ok(()), check_commit)
            }
            Call::Open(_)
            | Call::Refresh(_)
            | Call::Reach(_)
            | Call::Lock(_)
            | Call::Unlock(_)
            | Call::Exclude(_)
            | Call::AwaitPending(_)
            | Call::AwaitChunks(_)
            | Call::Checkpoint(_)
            | Call::WriteThrough(_)
            | Call::RewindWal(_)
            | Call::Close(_) => Ok(()),
            Call::Check(_) => Err(denied(CONDITIONS)),
            Call::Overlay(_)
            | Call::Load(_)
            | Call::Supervise(_)
            | Call::CompareFiles(_)
            | Call::AdoptFiles(_)
            | Call::RejectFiles(_) => Err(denied("do that")),
        }
    }

    /// Checks what `reply` reveals, and opens the files that must come with it.
    async fn files_for(&mut self, reply: &Reply) -> Result<Vec<File>> {
        let head = reply.grant.as_ref().and_then(|grant| grant.head).unwrap_or_default();
        if reply.grant.is_some() && self.opened_id != 0 && head.id != self.opened_id {
            let message = "the database was replaced after this connection had opened it: open a \
                           new connection";
            return Err(Error::new(ErrorCode::DatabaseReplaced, message));
        }
        let (Some(opened), Some(name)) = (reply.opened, &self.scope.database) else {
            return Ok(Vec::new());
        };
        self.opened_id = opened.id;
        let (store, name) = (self.store.clone(), name.clone());
        blocking(move || {
            let paths = store.places().paths(&name);
            paths.share_wal();
            Ok(lend(store.places().dir(), &paths, opened.id != 0)?)
        })
        .await
    }

    async fn end_with(&mut self, error: &Error) {
        self.is_ended = true;
        _ = self.write(&Reply { failure: Some(error.into()), ..Reply::default() }, &[]).await;
    }

    async fn read(&mut self) -> Option<Request> {
        // A peer that never pauses must not occupy the thread.
        tokio::task::coop::consume_budget().await;
        loop {
            if let Some(request) = self.reader.decode().ok()? {
                return Some(request);
            }
            self.stream.ready(Interest::READABLE).await.ok()?;
            match self.reader.fill(|buffer| self.stream.try_read_with(buffer, &mut self.received)) {
                Err(error) if error.kind() != ErrorKind::WouldBlock => return None,
                _ => {}
            }
        }
    }

    async fn write(&self, reply: &Reply, files: &[File]) -> std::io::Result<()> {
        let bytes = frame(reply);
        let files: Vec<_> = files.iter().map(File::as_fd).collect();
        loop {
            self.stream.ready(Interest::WRITABLE).await?;
            match self.stream.try_write_with(&bytes, &files) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                written => return write_all(&self.stream, &bytes[written?..]).await,
            }
        }
    }
}

/// Checks that `proof` shows that its sender may write the database `name`. Blocks.
fn verify(store: &Store, name: &str, proof: Option<File>) -> Result<()> {
    if !store.places().has_place(name) {
        return Err(denied("use a database outside --database"));
    }
    let path = store.places().paths(name).database;
    match proof {
        Some(proof) if Proof::verify(&proof, &path) => Ok(()),
        None if path.exists() => {
            let message = "this user may not write the file: give it and its folder to the \
                           application's user, who must exist on every machine";
            Err(Error::new(ErrorCode::ConfigPermission, message))
        }
        _ => {
            let message = "the file is missing, or has just been replaced: try again";
            Err(Error::new(ErrorCode::DatabaseUnavailable, message))
        }
    }
}

fn check_commit(commit: &Commit) -> Result<()> {
    let has_only_pages = commit.conditions.is_empty() && commit.receipts.is_empty();
    if has_only_pages { Ok(()) } else { Err(denied(CONDITIONS)) }
}

fn is_drop(change: &Change) -> bool {
    change.state.is_some_and(|state| !state.exists()) || !change.renamed_to.is_empty()
}

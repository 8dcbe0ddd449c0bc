//! [`Session`]: answers the requests of one SQLite connection.

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorumlite_base::consistency::Consistency;
use quorumlite_base::env;
use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_pages::proto::request::Call;
use quorumlite_pages::proto::{Commit, Grant, Lock, Open, Opened, Reply, Request, Supervise};
use quorumlite_pages::store::User;
use quorumlite_sqlite::Fence;
use tokio::sync::mpsc;
use tracing::Instrument;

use super::Databases;
use super::commits::{conflict, result_of};
use super::locks::{Outcome, Patience, Ticket};
use crate::consensus::{blocking, codec};
use crate::routing::deadline::deadline;

/// Carries the messages of one session.
pub(super) trait Channel: Send + 'static {
    /// Returns `None` when the connection has ended.
    fn receive(&mut self) -> impl Future<Output = Option<Request>> + Send;
    fn send(&mut self, reply: Reply) -> impl Future<Output = ()> + Send;
}

struct Session {
    databases: Arc<Databases>,
    user: Option<User>,
    fence: Option<Fence>,
    /// The number of a request for the lock that has given up, and keeps its place if it is repeated.
    place: Option<u64>,
    lock: Option<Ticket>,
    /// That of the last pending commit that came with the lock.
    predecessor: Option<Outcome>,
    /// That of the holder's last chunk, which goes into the log while the connection encodes the next.
    chunk: Option<Outcome>,
    /// This is a `quorumlite run` whose application is the active instance.
    is_active: bool,
}

impl Databases {
    /// Starts a session for a connection in this process.
    pub fn connect(
        self: &Arc<Self>,
    ) -> (mpsc::UnboundedSender<Request>, mpsc::UnboundedReceiver<Reply>) {
        let ((sender, requests), (replies, receiver)) =
            (mpsc::unbounded_channel(), mpsc::unbounded_channel());
        self.replica.runtime.in_context(|| self.serve((requests, replies)));
        (sender, receiver)
    }

    /// Runs a session on `channel` until that ends or the node closes.
    pub(super) fn serve(self: &Arc<Self>, mut channel: impl Channel) {
        let (tasks, stop) = (&self.sessions.0, self.sessions.1.clone());
        let (user, fence, place, lock, predecessor, chunk) = Default::default();
        let databases = self.clone();
        let mut session =
            Session { databases, user, fence, place, lock, predecessor, chunk, is_active: false };
        let run =
            async move {
                while let Some(Some(request)) = stop.run_until_cancelled(channel.receive()).await {
                    let (Some(call), timeout) = (request.call, request.timeout_ms) else { break };
                    let reply = match call {
                        Call::Unlock(_) => {
                            session.lock = None;
                            continue;
                        }
                        Call::Commit(commit) => {
                            session.commit(commit, Duration::from_millis(timeout)).await
                        }
                        // Boxed, to keep an idle session small.
                        call => match stop
                            .run_until_cancelled(Box::pin(session.answer(call, deadline(timeout))))
                            .await
                        {
                            Some(reply) => reply,
                            None => break,
                        },
                    };
                    channel
                        .send(reply.unwrap_or_else(|e| Reply {
                            failure: Some(e.into()),
                            ..Reply::default()
                        }))
                        .await;
                }
                session.set_active(None);
                session.close().await;
            };
        env::spawn_tracked(tasks, run.in_current_span());
    }

    /// Waits for the write lock of `name`, and until this node has the commits of its earlier holders.
    pub(super) async fn lock(
        &self,
        name: &str,
        number: u64,
        Lock { is_early, wait_us }: Lock,
        deadline: Instant,
    ) -> Result<Option<Ticket>> {
        let patience = Patience {
            is_early,
            local: Duration::from_micros(wait_us).min(env::FOREVER),
            remote: deadline.saturating_duration_since(env::now()),
            round_trip: if self.locks.needs_lease {
                self.peers.longest_round_trip()
            } else {
                Duration::ZERO
            },
        };
        self.replica.check_running()?;
        let ticket = self.locks.acquire(name, number, patience).await;
        // "Database is locked" would hide the reason.
        if ticket.is_none() && !is_early && !self.replica.is_connected() {
            return Err(self.replica.no_leader());
        }
        Ok(ticket)
    }

    pub(super) async fn grant(
        &self,
        ticket: &Ticket,
        deadline: Instant,
    ) -> Result<(Grant, Option<Outcome>)> {
        let mut applied = self.store.memory().applied();
        loop {
            match ticket.grant(applied) {
                Ok(grant) => return Ok(grant),
                Err(index) => {
                    applied = self.reach(index, deadline.max(env::now() + self.timeout)).await?
                }
            }
        }
    }

    /// Waits until the files have what a read at `level` must include.
    pub(super) async fn refresh(&self, level: Consistency, deadline: Instant) -> Result<()> {
        self.reach(self.reads.shared_read_index(level, deadline).await?, deadline).await.map(drop)
    }

    /// The wait continues beyond `deadline` while this node is applying a large commit.
    async fn reach(&self, index: u64, deadline: Instant) -> Result<u64> {
        let timeout = deadline.saturating_duration_since(env::now());
        self.replica.wait_while_applying(index, timeout).await.map(|()| index)
    }
}

impl Session {
    async fn answer(&mut self, call: Call, deadline: Instant) -> Result<Reply> {
        let (databases, mut reply) = (self.databases.clone(), Reply::default());
        match call {
            Call::Open(open) => reply.opened = Some(self.open(open, deadline).await?),
            Call::Refresh(true) => databases.refresh(Consistency::Linearizable, deadline).await?,
            Call::Refresh(false) => databases.refresh(Consistency::Acknowledged, deadline).await?,
            Call::Lock(lock) => reply.grant = self.lock(lock, deadline).await?,
            Call::AwaitPending(_) => {
                result_of(self.predecessor.as_ref().ok_or_else(conflict)?).await?
            }
            Call::Checkpoint(truncates) => self.checkpoint(truncates).await?,
            Call::Close(_) => self.close().await,
            Call::Supervise(Supervise { is_active, fence, is_first }) => {
                let adoption = databases.first_adoption.lock().take();
                // Whatever has happened until now is judged by who was active then.
                let checked = databases.check_files(Duration::ZERO).await;
                self.set_active(is_active.then_some(fence));
                let adopted = databases.adopt_new_files(Duration::ZERO).await;
                drop(adoption);
                if is_first {
                    databases.await_adoptions().await;
                }
                checked.and(adopted)?;
            }
            Call::Unlock(_) | Call::Commit(_) => {}
        }
        Ok(reply)
    }

    async fn open(&mut self, open: Open, deadline: Instant) -> Result<Opened> {
        let Open { database, fence, is_damaged } = open;
        let store = self.databases.store.clone();
        if !store.places().has_place(&database) {
            let message = format!(
                "the node does not replicate {database:?}: restart it with the same --database options"
            );
            return Err(Error::config("CONFIG_DATABASES", message));
        }
        (self.lock, self.user, self.fence) = (None, Some(store.add_user(&database)), fence);
        if is_damaged {
            let name = database.clone();
            // Opening reports the result.
            _ = blocking(move || store.verify(&name)).await;
        }
        self.databases.open(&database, deadline).await
    }

    async fn lock(&mut self, request: Lock, deadline: Instant) -> Result<Option<Grant>> {
        let databases = &self.databases;
        let name = self.user.as_ref().ok_or_else(|| codec::malformed("a request"))?.name();
        let ticket = match self.lock.take().filter(Ticket::confirm) {
            Some(ticket) => ticket,
            None => {
                let number = *self.place.get_or_insert_with(|| databases.locks.next_number());
                let Some(ticket) = databases.lock(name, number, request, deadline).await? else {
                    return Ok(None);
                };
                self.place = None;
                ticket
            }
        };
        let (grant, predecessor) = databases.grant(&ticket, deadline).await?;
        (self.lock, self.predecessor, self.chunk) = (Some(ticket), predecessor, None);
        Ok(Some(grant))
    }

    async fn commit(
        &mut self,
        Commit { change, keeps_lock }: Commit,
        timeout: Duration,
    ) -> Result<Reply> {
        let (change, ticket) = change.zip(self.lock.take()).ok_or_else(conflict)?;
        if let Some(chunk) = self.chunk.take() {
            result_of(&chunk).await?;
        }
        let is_chunk = change.is_chunk;
        let outcome = self.databases.submit(
            &ticket,
            change,
            (self.fence, keeps_lock, timeout.min(env::FOREVER)),
        )?;
        if is_chunk {
            (self.lock, self.chunk) = (Some(ticket), Some(outcome));
        } else {
            drop(ticket);
            result_of(&outcome).await?;
        }
        Ok(Reply::default())
    }

    async fn checkpoint(&self, truncates: bool) -> Result<()> {
        let Some(name) = self.user.as_ref().map(|user| user.name().to_owned()) else {
            return Ok(());
        };
        let store = self.databases.store.clone();
        let busy = || Error::new(ErrorKind::Busy, "SQLITE_BUSY", "a reader delays the checkpoint");
        blocking(move || store.checkpoint(&name, truncates)).await?.then_some(()).ok_or_else(busy)
    }

    async fn close(&mut self) {
        self.lock = None;
        let Some(name) = self.user.take().and_then(User::leave) else { return };
        let store = self.databases.store.clone();
        _ = env::blocking::run(move || store.release_file(&name)).await;
    }

    fn set_active(&mut self, fence: Option<Option<Fence>>) {
        let mut active = self.databases.active.lock();
        let own = active.iter().position(|fence| self.is_active && *fence == self.fence);
        own.map(|own| active.remove(own));
        active.extend(fence);
        (self.is_active, self.fence) = (fence.is_some(), fence.flatten());
    }
}

impl Channel for (mpsc::UnboundedReceiver<Request>, mpsc::UnboundedSender<Reply>) {
    async fn receive(&mut self) -> Option<Request> {
        self.0.recv().await
    }

    async fn send(&mut self, reply: Reply) {
        _ = self.1.send(reply);
    }
}

//! [`LocalLink`]: the link of a connection in the node's own process.
//!
//! The connection's thread runs its session for as long as that need not wait for a timer, which spares a
//! transaction most switches between threads. It takes no timer outside a task group, because the runtime may be gone.

use std::sync::{Arc, Weak};
use std::{io, process, thread};

use quorumlite_base::env;
use quorumlite_pages::proto::request::Call;
use quorumlite_pages::proto::{Reply, Request};
use quorumlite_vfs::Link;

use super::session::Session;
use crate::databases::Databases;

struct LocalLink {
    databases: Weak<Databases>,
    /// `None` once the node has stopped.
    session: Option<Session>,
    reply: Option<Reply>,
    /// A forked child must not touch the node, whose threads it lacks and whose shared memory it has.
    process: u32,
}

impl Databases {
    /// Makes the VFS of this process use this node, until it stops.
    pub(crate) fn connect_mount(self: &Arc<Self>) {
        let databases = Arc::downgrade(self);
        self.mount.set_local(Box::new(move || {
            running(&databases)?;
            let databases = databases.clone();
            let session = Some(Session::default());
            Ok(Box::new(LocalLink { databases, session, reply: None, process: process::id() }))
        }));
    }
}

fn running(databases: &Weak<Databases>) -> io::Result<Arc<Databases>> {
    let databases = databases.upgrade().filter(|databases| !databases.sessions.1.is_cancelled());
    Ok(databases.ok_or(io::ErrorKind::NotConnected)?)
}

impl Link for LocalLink {
    /// Also waits for the reply.
    fn send(&mut self, request: Request) -> io::Result<()> {
        if self.process != process::id() {
            return Err(io::ErrorKind::NotConnected.into());
        }
        let databases = running(&self.databases)?;
        // The node answers this request before it closes.
        let _token = databases.sessions.0.token();
        let mut session = self.session.take().ok_or(io::ErrorKind::NotConnected)?;
        session.thread = Some(thread::current().id());
        let answered = async {
            self.reply = match &request.call {
                Some(Call::Lock(lock)) => session.try_lock(&databases, lock),
                _ => None,
            };
            match &request.call {
                _ if self.reply.is_some() => {}
                Some(
                    Call::Commit(_)
                    | Call::Unlock(_)
                    | Call::IsLockWanted(_)
                    | Call::AwaitPending(_),
                ) => {
                    self.reply = session.handle(&databases, request).await;
                }
                _ => {
                    let node = databases.clone();
                    let task = async move { (session.handle(&node, request).await, session) };
                    (self.reply, session) = databases.replica.runtime.spawn(task).await.ok()?;
                }
            }
            Some(session)
        };
        let answered = tokio::task::unconstrained(databases.ended.run_until_cancelled(answered));
        self.session = env::park_until(answered, None, || false).ok().flatten().flatten();
        Ok(())
    }

    fn receive(&mut self) -> io::Result<Reply> {
        Ok(self.reply.take().ok_or(io::ErrorKind::UnexpectedEof)?)
    }

    fn is_in_process(&self) -> bool {
        true
    }
}

impl Drop for LocalLink {
    fn drop(&mut self) {
        let Some(session) = self.session.take() else { return };
        if self.process != process::id() {
            std::mem::forget(session);
        } else if let Ok(databases) = running(&self.databases) {
            databases.end_session(session);
        }
    }
}

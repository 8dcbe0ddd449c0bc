//! [`LocalLink`]: the link of a connection in the node's own process.
//!
//! The connection's thread runs its session for as long as that need not wait for a timer, which
//! spares a transaction most switches between threads. It takes no timer outside a task group,
//! because the runtime may be gone.

use std::sync::{Arc, Weak};
use std::{io, process, thread};

use quorumlite_base::env;
use quorumlite_pages::proto::request::Call;
use quorumlite_pages::proto::{Reply, Request};
use quorumlite_vfs::{Link, Mount};

use super::Sessions;
use super::session::Session;

struct LocalLink {
    node: Weak<Sessions>,
    /// `None` once the node has stopped.
    session: Option<Session>,
    reply: Option<Reply>,
    /// A forked child must not touch the node, whose threads it lacks and whose shared memory it
    /// has.
    process: u32,
}

/// Makes the connections of `mount` use this node, until it stops.
pub(super) fn connect(node: &Arc<Sessions>, mount: &Mount) {
    let node = Arc::downgrade(node);
    mount.set_local(Box::new(move || {
        running(&node)?;
        Ok(Box::new(LocalLink {
            node: node.clone(),
            session: Some(Session::default()),
            reply: None,
            process: process::id(),
        }))
    }));
}

fn running(node: &Weak<Sessions>) -> io::Result<Arc<Sessions>> {
    let node = node.upgrade().filter(|node| !node.stop.is_cancelled());
    Ok(node.ok_or(io::ErrorKind::NotConnected)?)
}

/// Whether `request` can be answered outside the runtime.
fn needs_no_timer(request: &Request) -> bool {
    matches!(
        request.call,
        Some(Call::Commit(_) | Call::Unlock(_) | Call::IsLockWanted(_) | Call::AwaitPending(_))
    )
}

impl LocalLink {
    /// Stores the reply to `request`. Returns the session, unless it has ended with the runtime.
    async fn answer(
        &mut self,
        node: &Arc<Sessions>,
        mut session: Session,
        request: Request,
    ) -> Option<Session> {
        self.reply = match &request.call {
            Some(Call::Lock(lock)) => session.try_lock(node, lock),
            _ => None,
        };
        if self.reply.is_some() {
            return Some(session);
        }
        if needs_no_timer(&request) {
            self.reply = session.handle(node, request).await;
            return Some(session);
        }
        let sessions = node.clone();
        let task = async move {
            let reply = session.handle(&sessions, request).await;
            (reply, session)
        };
        let (reply, session) = node.replica.runtime.spawn(task).await.ok()?;
        self.reply = reply;
        Some(session)
    }
}

impl Link for LocalLink {
    /// Also waits for the reply.
    fn send(&mut self, request: Request) -> io::Result<()> {
        if self.process != process::id() {
            return Err(io::ErrorKind::NotConnected.into());
        }
        let node = running(&self.node)?;
        // The node answers this request before it closes.
        let _token = node.tasks.token();
        let mut session = self.session.take().ok_or(io::ErrorKind::NotConnected)?;
        session.thread = Some(thread::current().id());
        let answered = node.ended.run_until_cancelled(self.answer(&node, session, request));
        let answered = env::park_until(tokio::task::unconstrained(answered), None, || false);
        self.session = answered.ok().flatten().flatten();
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
        } else if let Ok(node) = running(&self.node) {
            session.end(&node);
        }
    }
}

//! [`LocalLink`]: the link of a connection in the node's own process.
//!
//! The connection's thread runs its session for as long as that need not wait for a timer, which
//! spares a transaction most switches between threads. It takes no timer outside a task group,
//! because the runtime may be gone.

use std::pin::pin;
use std::sync::{Arc, Weak};
use std::time::Duration;
use std::{io, process, thread};

use quorumlite_base::env;
use quorumlite_pages::proto::request::Call;
use quorumlite_pages::proto::{Reply, Request};
use quorumlite_vfs::{Link, Mount};
use tokio::sync::oneshot;

use super::Sessions;
use super::session::Session;

/// How often a connection that waits for a reply is asked whether it should stop.
const STOP_INTERVAL: Duration = Duration::from_millis(100);

struct LocalLink {
    node: Weak<Sessions>,
    /// `None` while a task has it, and if that has not given it back.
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
    /// Returns `None` if `request` has no reply, or the session has ended with the runtime.
    async fn answer(&mut self, node: &Arc<Sessions>, request: Request) -> Option<Reply> {
        let session = self.session.as_mut()?;
        if let Some(Call::Lock(lock)) = &request.call
            && let Some(reply) = session.try_lock(node, lock)
        {
            return Some(reply);
        }
        if needs_no_timer(&request) {
            return session.handle(node, request).await;
        }
        let mut session = self.session.take()?;
        let sessions = node.clone();
        let (sender, receiver) = oneshot::channel();
        node.replica.runtime.spawn(async move {
            let reply = session.handle(&sessions, request).await;
            if let Err((_, abandoned)) = sender.send((reply, session)) {
                abandoned.end(&sessions);
            }
        });
        let (reply, session) = receiver.await.ok()?;
        self.session = Some(session);
        reply
    }
}

impl Link for LocalLink {
    /// Also waits for the reply.
    fn send(&mut self, request: Request, should_stop: &dyn Fn() -> bool) -> io::Result<()> {
        if self.process != process::id() {
            return Err(io::ErrorKind::NotConnected.into());
        }
        let node = running(&self.node)?;
        // The node answers this request before it closes.
        let _token = node.tasks.token();
        let session = self.session.as_mut().ok_or(io::ErrorKind::NotConnected)?;
        session.thread = Some(thread::current().id());
        let answered = {
            let answered = node.ended.run_until_cancelled(self.answer(&node, request));
            let mut answered = pin!(tokio::task::unconstrained(answered));
            loop {
                match env::park_until(&mut answered, Some(env::now() + STOP_INTERVAL), || false) {
                    Ok(answered) => break answered,
                    Err(_) if should_stop() => break None,
                    Err(_) => {}
                }
            }
        };
        self.reply = answered.flatten();
        Ok(())
    }

    fn receive(&mut self, _: &dyn Fn() -> bool) -> io::Result<Reply> {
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

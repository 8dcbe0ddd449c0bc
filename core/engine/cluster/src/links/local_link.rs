//! [`LocalLink`]: the link of a connection in the node's own process.
//!
//! The connection's thread runs its server for as long as that need not wait for a timer, which
//! spares a transaction most switches between threads. It takes no timer outside a task group,
//! because the runtime may be gone.

use std::pin::pin;
use std::sync::{Arc, Weak};
use std::time::Duration;
use std::{io, thread};

use quorumlite_base::env;
use quorumlite_base::host::process::Process;
use quorumlite_pages::proto::request::Call;
use quorumlite_pages::proto::{Reply, Request};
use quorumlite_vfs::{Link, Mount};
use tokio::sync::oneshot;

use super::Links;
use super::server::LinkServer;

/// How often a connection that waits for a reply is asked whether it should stop.
const STOP_INTERVAL: Duration = Duration::from_millis(100);

struct LocalLink {
    node: Weak<Links>,
    /// `None` while a task has it, and if that has not given it back.
    server: Option<LinkServer>,
    reply: Option<Reply>,
    /// A forked child must not touch the node, whose threads it lacks and whose shared memory it
    /// has.
    process: Process,
}

/// Makes the connections of `mount` use this node, until it stops.
pub(super) fn connect(node: &Arc<Links>, mount: &Mount) {
    let node = Arc::downgrade(node);
    mount.set_local(Box::new(move || {
        running(&node)?;
        Ok(Box::new(LocalLink {
            node: node.clone(),
            server: Some(LinkServer::default()),
            reply: None,
            process: Process::current(),
        }))
    }));
}

fn running(node: &Weak<Links>) -> io::Result<Arc<Links>> {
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
    /// Returns `None` if `request` has no reply, or the server has ended with the runtime.
    async fn answer(&mut self, node: &Arc<Links>, request: Request) -> Option<Reply> {
        if needs_no_timer(&request) {
            return self.server.as_mut()?.handle(node, request).await;
        }
        let mut server = self.server.take()?;
        let links = node.clone();
        let (sender, receiver) = oneshot::channel();
        node.replica.runtime.spawn(async move {
            let reply = server.handle(&links, request).await;
            if let Err((_, abandoned)) = sender.send((reply, server)) {
                abandoned.end(&links);
            }
        });
        let (reply, server) = receiver.await.ok()?;
        self.server = Some(server);
        reply
    }
}

impl Link for LocalLink {
    /// Also waits for the reply.
    fn send(&mut self, request: Request, should_stop: &dyn Fn() -> bool) -> io::Result<()> {
        if !self.process.is_current() {
            return Err(io::ErrorKind::NotConnected.into());
        }
        let node = running(&self.node)?;
        // The node answers this request before it closes.
        let _token = node.tasks.token();
        let server = self.server.as_mut().ok_or(io::ErrorKind::NotConnected)?;
        server.thread = Some(thread::current().id());
        if let Some(Call::Lock(lock)) = &request.call
            && !node.ended.is_cancelled()
            && let Some(reply) = server.try_lock(&node, lock)
        {
            self.reply = Some(reply);
            return Ok(());
        }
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
        let Some(server) = self.server.take() else { return };
        if !self.process.is_current() {
            std::mem::forget(server);
        } else if let Ok(node) = running(&self.node) {
            server.end(&node);
        }
    }
}

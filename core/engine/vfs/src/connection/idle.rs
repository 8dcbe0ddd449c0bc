//! Between its transactions, a connection lets the budget close its descriptors.
//!
//! SQLite keeps its schema, statements and cached pages meanwhile. The next transaction opens the
//! files again, as it does after the node has had another owner.

use std::sync::Arc;
use std::time::Instant;

use quorumlite_base::budget::{self, Holder, Usage};
use quorumlite_base::env;
use quorumlite_base::error::Result;
use quorumlite_base::sync::Mutex;

use super::Connection;
use crate::link::{Link, has_many_sockets};
use crate::snapshot::Readers;

/// Where the descriptors of a connection are while it is idle.
#[derive(Default)]
pub(super) struct IdleState {
    slot: Arc<Slot>,
    is_idle: bool,
    /// The budget knows the slot.
    is_registered: bool,
    /// The connection has its files, but has closed its link.
    pub(super) has_left_node: bool,
}

#[derive(Default)]
struct Slot(Mutex<Content>);

#[derive(Default)]
enum Content {
    /// The connection has its descriptors.
    #[default]
    Taken,
    Kept(Descriptors, Instant),
    Closed,
}

/// The readers are dropped first, because they would keep the node from removing the WAL.
struct Descriptors {
    readers: Option<Box<Readers>>,
    link: Option<Box<dyn Link>>,
}

impl Connection {
    /// Call this when SQLite has no transaction, not even one that has yet to pin its snapshot.
    pub(crate) fn become_idle(&mut self) {
        self.leave_parent();
        let has_descriptors = self.snapshot.has_files() || self.client.is_connected();
        if self.idle.is_idle || !has_descriptors || self.overlays.has_draft() {
            return;
        }
        // Each socket also takes a descriptor in the node's owner, which may have many clients.
        let is_remote = self.client.is_connected() && !self.client.is_in_process();
        self.idle.has_left_node |= self.is_private && is_remote && has_many_sockets();
        let link = self.client.link.take().filter(|_| !self.idle.has_left_node);
        let descriptors = Descriptors { readers: self.snapshot.lend_files(), link };
        *self.idle.slot.0.lock() = Content::Kept(descriptors, env::now());
        self.idle.is_idle = true;

        if !std::mem::replace(&mut self.idle.is_registered, true) {
            let slot = Arc::downgrade(&self.idle.slot);
            // The others stay open, so that they can be read while the node or its disk fails.
            if self.is_private {
                budget::register_expiring(slot);
            } else {
                budget::register(slot);
            }
        }
    }

    /// Takes the descriptors back, unless they were closed. Call this before using any.
    pub(super) fn become_active(&mut self) {
        self.leave_parent();
        if !std::mem::take(&mut self.idle.is_idle) {
            return;
        }
        let content = std::mem::take(&mut *self.idle.slot.0.lock());
        if let Content::Kept(Descriptors { readers, link }, _) = content {
            self.snapshot.return_files(readers);
            self.client.link = link;
        } else {
            self.files = None;
            self.idle.is_registered = false;
            self.idle.has_left_node = true;
        }
    }

    /// Connects to the node again, if the link was closed only because the connection was idle.
    pub(super) fn return_to_node(&mut self) -> Result<()> {
        if self.idle.is_idle {
            self.become_active();
        }
        if self.idle.has_left_node { self.reattach() } else { Ok(()) }
    }
}

impl Holder for Slot {
    fn usage(&self) -> Usage {
        match self.0.try_lock().as_deref() {
            Some(Content::Kept(_, since)) => Usage::IdleSince(*since),
            Some(Content::Closed) => Usage::Closed,
            Some(Content::Taken) | None => Usage::InUse,
        }
    }

    fn close_if_idle(&self) {
        let Some(mut content) = self.0.try_lock() else { return };
        if let Content::Kept(..) = *content {
            *content = Content::Closed;
        }
    }
}

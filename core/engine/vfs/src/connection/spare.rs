//! Takes a [`Spare`] when a connection opens, and leaves one when it closes.

use quorumlite_pages::{Reader, SuspendedReader};

use super::Connection;
use crate::spares::{Descriptors, Spare};

impl Connection {
    /// Takes the link of a spare. Returns its files if they are still in place, with the epoch in
    /// which they were opened.
    pub(super) fn take_spare(&mut self) -> Option<(Reader, u64)> {
        if self.client.is_connected() || self.is_private {
            return None;
        }
        let mut spare = self.mount.take_spare(&self.name).filter(Spare::is_current)?;
        let Descriptors { link, reader } = spare.take_descriptors()?;
        self.client.link = Some(link);
        Some((reader?.resume(&self.paths)?, spare.epoch))
    }

    /// A private database has many connections that last, and the budget closes their files.
    pub(super) fn may_leave_spare(&self) -> bool {
        !self.is_private && self.client.link.as_ref().is_some_and(|link| link.is_reusable())
    }

    /// Call this when the node knows that the connection has closed.
    pub(super) fn leave_spare(&mut self, reader: Option<SuspendedReader>) {
        let Some((files, link)) = self.files.take().zip(self.client.link.take()) else { return };
        self.mount.add_spare(Spare {
            database: self.name.clone(),
            memory: files.memory,
            epoch: files.epoch,
            descriptors: Some(Descriptors { link, reader }),
        });
    }
}

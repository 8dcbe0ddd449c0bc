//! Shows a device's pending writes, as an [`Overlay`] on the snapshot.
//!
//! An overlay belongs to one version of the database. So a transaction first takes its snapshot, and
//! then asks the node for the overlay of that version, unless it has that from its last transaction.
//!
//! The node computes the overlay on a connection of its own, as a **draft**. All transactions of a
//! draft share one snapshot, and their commits go into the overlay.

use quorumlite_base::consistency::Consistency;
use quorumlite_base::error::Result;
use quorumlite_pages::proto::State;
use quorumlite_pages::proto::request::Call;
use quorumlite_pages::{Overlay, Shape};

use super::Connection;
use super::reading::Purpose;
use crate::header;

#[derive(Default)]
pub(super) struct Overlays {
    /// The node's last answer.
    known: Option<KnownOverlay>,
    /// The transaction reads that.
    is_shown: bool,
    draft: Option<Overlay>,
}

struct KnownOverlay {
    outbox_version: u64,
    base_version: u64,
    /// `None` if the pending writes change nothing.
    overlay: Option<Overlay>,
}

impl Overlays {
    /// The one that the transaction reads.
    #[inline]
    pub(super) fn current(&self) -> Option<&Overlay> {
        if let Some(draft) = &self.draft {
            return Some(draft).filter(|draft| !draft.is_empty());
        }
        self.known.as_ref().filter(|_| self.is_shown)?.overlay.as_ref()
    }

    pub(super) fn has_draft(&self) -> bool {
        self.draft.is_some()
    }
}

impl Connection {
    /// Chooses the overlay for the snapshot that has just begun. `pending_writes` is what the shared
    /// memory said before. Returns false if the transaction needs a newer snapshot.
    pub(super) fn choose_overlay(
        &mut self,
        pending_writes: Option<u64>,
        purpose: Purpose,
    ) -> Result<bool> {
        self.overlays.is_shown = false;
        let Some(outbox_version) = pending_writes else {
            self.overlays.known = None;
            return Ok(true);
        };
        if purpose != Purpose::Read || !self.shows_pending_writes || self.client.is_guest() {
            return Ok(true);
        }
        let base_version = self.snapshot.state.version;
        let is_current = |known: &KnownOverlay| {
            known.outbox_version == outbox_version && known.base_version == base_version
        };
        if !self.overlays.known.as_ref().is_some_and(is_current) {
            let reply = self.call(Call::Overlay(base_version))?;
            let opened = reply.overlay.map(|index| Overlay::open(self.mount.dir(), index));
            let overlay = match opened.transpose()? {
                Some(None) => return Ok(false),
                _ if reply.is_outdated => return Ok(false),
                opened => opened.flatten(),
            };
            self.overlays.known = Some(KnownOverlay { outbox_version, base_version, overlay });
        }
        self.overlays.is_shown = true;
        Ok(true)
    }

    pub(crate) fn has_overlay(&self) -> bool {
        self.overlays.current().is_some()
    }

    /// The version of what SQLite reads.
    pub(super) fn visible_version(&self, snapshot_version: u64) -> u64 {
        self.overlays.current().map_or(snapshot_version, Overlay::version)
    }

    /// Fills `page` with the page `number`, or returns false if it must come from the snapshot.
    pub(super) fn read_overlay(&self, number: u32, page: &mut [u8]) -> Result<bool> {
        let Some(overlay) = self.overlays.current() else { return Ok(false) };
        if overlay.read(number, page)? {
            return Ok(true);
        }
        let is_unwritten = number > self.snapshot.state.page_count;
        if is_unwritten {
            page.fill(0);
        }
        Ok(is_unwritten)
    }

    /// See [`crate::Native::begin_draft`].
    pub(crate) fn begin_draft(&mut self, overlay: impl FnOnce(State) -> Overlay) -> Result<State> {
        self.begin(Consistency::None, Purpose::Confirmed).inspect_err(|_| self.become_idle())?;
        self.is_speculative = true;
        self.overlays.draft = Some(overlay(self.snapshot.state));
        Ok(self.snapshot.state)
    }

    /// See [`crate::Native::end_draft`].
    pub(crate) fn end_draft(&mut self) -> Option<Overlay> {
        let draft = self.overlays.draft.take()?;
        self.end_read();
        self.become_idle();
        Some(draft)
    }

    /// Commits to the draft. Without one, the pages are discarded.
    pub(super) fn commit_speculatively(
        &mut self,
        shape: Shape,
        numbers: impl IntoIterator<Item = u32>,
        mut read: impl FnMut(u32, &mut [u8]) -> Result<()>,
    ) -> Result<()> {
        if !self.overlays.has_draft() {
            self.invalidate_cache();
            return Ok(());
        }
        let old_header = self.header()?;
        let Some(draft) = &mut self.overlays.draft else { return Ok(()) };
        let mut page = vec![0; shape.page_size as usize];
        for number in numbers {
            self.cache.add(number);
            read(number, &mut page)?;
            if number == 1 {
                header::make_shared(&mut page, &old_header);
                // The cluster will use the same cookie, perhaps for another schema.
                if header::randomize_changed_schema_cookie(&mut page, &old_header) {
                    self.cache.invalidate();
                }
            }
            draft.put(number, &page)?;
        }
        draft.commit(shape)?;
        self.cache.commit(draft.version());
        Ok(())
    }
}

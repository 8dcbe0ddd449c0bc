//! [`Transfers`]: copies a database from another store. The receiver asks, and gets only the pages
//! that differ.
//!
//! The source reads a snapshot as any reader does, and the receiver installs it as one transaction.
//! Neither waits for the application's readers.

mod fetch;
mod partial;

use std::sync::Arc;

use quorumlite_base::env;
use quorumlite_base::error::Result;

use super::catalog::Catalog;
use super::errors::unavailable;
use super::replicas::Replicas;
use super::served::{Served, ServedSnapshots};
use super::status::Status;
use super::synced_index::SyncedIndex;
use crate::page::Pages;
use crate::places::Places;
use crate::proto::{FetchRequest, FetchResponse};

/// Both ends of the copying of databases between stores.
pub struct Transfers {
    places: Arc<Places>,
    status: Arc<Status>,
    catalog: Arc<Catalog>,
    synced: Arc<SyncedIndex>,
    replicas: Arc<Replicas>,
    served: Arc<ServedSnapshots>,
}

impl Transfers {
    pub(super) fn new(
        places: &Arc<Places>,
        status: &Arc<Status>,
        catalog: &Arc<Catalog>,
        synced: &Arc<SyncedIndex>,
        replicas: &Arc<Replicas>,
        served: &Arc<ServedSnapshots>,
    ) -> Transfers {
        Transfers {
            places: places.clone(),
            status: status.clone(),
            catalog: catalog.clone(),
            synced: synced.clone(),
            replicas: replicas.clone(),
            served: served.clone(),
        }
    }

    /// Answers another store, which is that of `device` if it is a dial-out replica.
    ///
    /// # Errors
    /// The database's problem; `Unavailable` if the snapshot has ended.
    pub fn serve(&self, request: &FetchRequest, device: Option<u64>) -> Result<FetchResponse> {
        let Some(mut served) = self.snapshot_for(request)? else {
            return Ok(FetchResponse::default());
        };
        let state = served.state;
        let response = request.answer(state, |number, page| served.reader.read(number, page));
        let response = response.inspect_err(|_| _ = self.replicas.verify(&served.name))?;
        let snapshot = env::random::u64().unwrap_or(state.version).max(1);
        if !response.is_last() {
            self.served.put(snapshot, Served { next_page: response.next_page, ..served }, device);
        }
        Ok(FetchResponse { snapshot, ..response })
    }

    /// The snapshot that `request` begins or continues. `None` if the database does not exist.
    fn snapshot_for(&self, request: &FetchRequest) -> Result<Option<Served>> {
        let name = &request.database;
        if request.snapshot == 0 {
            let Some((reader, state)) = self.replicas.snapshot(name)? else { return Ok(None) };
            return Ok(Some(Served { name: name.clone(), reader, state, next_page: 1 }));
        }
        match self.served.take(request.snapshot) {
            // Without progress, a snapshot could be kept for ever.
            Some(served) if request.first_page >= served.next_page && served.name == *name => {
                Ok(Some(served))
            }
            _ => Err(unavailable(
                "the snapshot of the database has ended: the transfer starts again",
            )),
        }
    }
}

//! [`SnapshotData`]: the content of a snapshot, as openraft holds it.

use std::path::Path;

use quorumlite_base::cancel::Cancel;
use quorumlite_base::env::blocking;
use quorumlite_base::error::Result;
use quorumlite_base::host::files;
use quorumlite_system::Database;

use crate::apply::queue::ReadyImage;
use crate::errors::storage_failed;
use crate::types::{CommittedLeaderId, Membership};

/// The content of a snapshot.
pub(crate) enum SnapshotData {
    /// A node's live database. openraft asks for a snapshot before it knows that the receiver is
    /// reachable, and treats an error as fatal, so nothing is pinned until the receiver asks.
    Live(Database),
    /// A received and verified image beside the live file.
    Received(ReadyImage),
}

impl SnapshotData {
    /// A file with the image, ready to be installed.
    pub(crate) async fn into_file(self, incoming: &Path) -> Result<ReadyImage> {
        match self {
            SnapshotData::Received(image) => Ok(image),
            // openraft's storage tests pass a snapshot from one state machine to another.
            SnapshotData::Live(database) => {
                files::create_dir_all(incoming).map_err(|error| storage_failed(incoming, error))?;
                let path = incoming.join("local.image");
                blocking(move || {
                    database.image()?.copy_to(&path, &Cancel::new())?;
                    Ok(ReadyImage::new(path, None))
                })
                .await
            }
        }
    }
}

pub(crate) type Snapshot = openraft::Snapshot<CommittedLeaderId, Membership, SnapshotData>;

//! [`SnapshotData`]: the content of a snapshot, as openraft holds it.

use std::path::Path;

use quorumlite_base::cancel::Cancel;
use quorumlite_base::env::blocking;
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::host::files;

use super::io::storage_failed;
use super::live_database::LiveDatabase;
use crate::apply::queue::ReadyImage;
use crate::types::{CommittedLeaderId, Membership};

/// The content of a snapshot.
pub(crate) enum SnapshotData {
    /// Only the durable applied index was recorded; there is nothing to send.
    Recorded,
    /// The live database, which is not pinned until a transfer starts.
    Live(LiveDatabase),
    /// A received and verified image beside the live file.
    Received(ReadyImage),
}

impl SnapshotData {
    /// A file with the image, ready to be swapped in.
    pub(crate) async fn into_file(self, incoming: &Path) -> Result<ReadyImage> {
        match self {
            SnapshotData::Received(image) => Ok(image),
            SnapshotData::Live(live) => {
                files::create_dir_all(incoming).map_err(|e| storage_failed(incoming, e))?;
                let path = incoming.join("local.image");
                let target = path.clone();
                let image = live.image().await?;
                blocking(move || image.copy_to(&target, &Cancel::new())).await?;
                Ok(ReadyImage::new(path, None))
            }
            SnapshotData::Recorded => Err(Error::new(
                ErrorCode::MalformedMessage,
                "a snapshot without data cannot be installed",
            )),
        }
    }
}

pub(crate) type Snapshot = openraft::Snapshot<CommittedLeaderId, Membership, SnapshotData>;

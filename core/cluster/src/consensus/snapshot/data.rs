//! [`SnapshotData`]: the content of a snapshot, as openraft holds it.

use std::path::Path;

use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::host::files;
use quorumlite_base::host::private::{self, Existing};
use quorumlite_sqlite::Image;

use super::io::{CHUNK_BYTES, blocking, storage_failed};
use super::live_database::LiveDatabase;
use crate::consensus::apply::queue::ReadyImage;
use crate::consensus::types::{CommittedLeaderId, Membership};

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
                blocking(move || copy_image(&image, &target)).await?;
                Ok(ReadyImage::new(path, None))
            }
            SnapshotData::Recorded => Err(Error::new(
                ErrorKind::Corruption,
                "CORRUPTION_SNAPSHOT",
                "a snapshot without data cannot be installed",
            )),
        }
    }
}

fn copy_image(image: &Image, path: &Path) -> Result<()> {
    use std::io::Write;
    let io = |e: std::io::Error| storage_failed(path, e);
    let mut file = private::create_file(path, Existing::Truncate).map_err(io)?;
    let mut offset = 0;
    while offset < image.len() {
        let chunk = image.read(offset, CHUNK_BYTES)?;
        offset += chunk.len() as u64;
        file.write_all(&chunk).map_err(io)?;
    }
    file.sync_all().map_err(io)
}

pub(crate) type Snapshot = openraft::Snapshot<CommittedLeaderId, Membership, SnapshotData>;

//! The files in the outbox's folder. Each is one message with a checksum, and appears atomically.
//! All calls block.

use std::io::{self, Write};
use std::path::{Path, PathBuf};

use prost::Message;
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::host::disk::Cause;
use quorumlite_base::host::temporary_folder::TemporaryFolder;
use quorumlite_base::host::{durable, files};

use crate::proto::OutboxRecord;

/// The folder of one data directory, which the first write creates.
#[derive(Clone, Default)]
pub(crate) struct OutboxFiles {
    data_dir: PathBuf,
}

/// The extension of a write's file.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum WriteState {
    Pending,
    Rejected,
}

impl WriteState {
    fn extension(self) -> &'static str {
        match self {
            WriteState::Pending => "pending",
            WriteState::Rejected => "rejected",
        }
    }

    /// The name of the file of the write `id`.
    pub(crate) fn file(self, id: u64) -> String {
        format!("{id}.{}", self.extension())
    }
}

impl OutboxFiles {
    pub(crate) fn of(data_dir: &Path) -> OutboxFiles {
        OutboxFiles { data_dir: data_dir.to_owned() }
    }

    pub(crate) fn create_folder(&self) -> Result<()> {
        files::create_dir_all(&self.folder()).map_err(failed)?;
        files::sync_dir(&self.data_dir).map_err(failed)
    }

    /// The IDs of the writes that have a file for `state`, in any order.
    pub(crate) fn list(&self, state: WriteState) -> Result<Vec<u64>> {
        let paths = match files::list(&self.folder()) {
            Err(e) if e.kind() == io::ErrorKind::NotFound => Vec::new(),
            paths => paths.map_err(failed)?,
        };
        let id_of = |path: &PathBuf| {
            let (id, extension) = path.file_name()?.to_str()?.split_once('.')?;
            id.parse().ok().filter(|_| extension == state.extension())
        };
        Ok(paths.iter().filter_map(id_of).collect())
    }

    /// Whether a write was added with the token of another device than `device`.
    pub(crate) fn has_writes_of_other(&self, device: u64) -> Result<bool> {
        for state in [WriteState::Pending, WriteState::Rejected] {
            for id in self.list(state)? {
                let record: Option<OutboxRecord> = self.load(&state.file(id))?;
                if record
                    .and_then(|it| it.position)
                    .is_some_and(|at| ![0, device].contains(&at.device))
                {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    /// Returns `None` if the file is missing or damaged.
    pub(crate) fn load<M: Message + Default>(&self, name: &str) -> Result<Option<M>> {
        let bytes = match std::fs::read(self.folder().join(name)) {
            Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(None),
            bytes => bytes.map_err(failed)?,
        };
        let is_intact =
            |(body, checksum): &(&[u8], &[u8; 4])| crc32c::crc32c(body).to_le_bytes() == **checksum;
        let parts = bytes.split_last_chunk::<4>().filter(is_intact);
        Ok(parts.and_then(|(body, _)| M::decode(body).ok()))
    }

    /// Creates or replaces a file durably. Concurrent calls need different `temporary` names.
    pub(crate) fn save(&self, name: &str, temporary: &str, message: &impl Message) -> Result<()> {
        let mut bytes = message.encode_to_vec();
        bytes.extend(crc32c::crc32c(&bytes).to_le_bytes());
        let temporary = self.folder().join(temporary);
        let write = || {
            let mut file = files::create(&temporary)?;
            file.write_all(&bytes)?;
            if !TemporaryFolder::contains(&temporary) {
                durable::sync_all(&file)?;
            }
            drop(file);
            files::rename(&temporary, self.folder().join(name))?;
            files::sync_dir(&self.folder())
        };
        write().inspect_err(|_| _ = files::remove_file(&temporary)).map_err(failed)
    }

    /// Removes a file if it exists. That is durable after the next sync.
    pub(crate) fn remove(&self, name: &str) -> Result<()> {
        files::remove_if_exists(&self.folder().join(name)).map_err(failed)
    }

    pub(crate) fn sync(&self) -> Result<()> {
        files::sync_dir(&self.folder()).map_err(failed)
    }

    fn folder(&self) -> PathBuf {
        self.data_dir.join("quorumlite.outbox")
    }
}

fn failed(error: io::Error) -> Error {
    let advice = Cause::of(&error).advice();
    let message = format!("the outbox cannot be read or written: {error}; {advice}");
    Error::new(ErrorCode::DiskError, message).with_source(error)
}

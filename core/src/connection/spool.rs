//! [`Spool`]: keeps the rows of a large result in a temporary file, so that its stream does not
//! depend on the transaction.

use std::fs::File;
use std::io::{self, Read, Seek, Write};
use std::path::{Path, PathBuf};

use futures_util::stream::{self, StreamExt};
use prost::Message;
use quorumlite_base::cancel::Cancel;
use quorumlite_base::env::blocking;
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::host::disk::check_free_space;
use quorumlite_base::statement::Rows;
use quorumlite_cluster::codec::{rows_from_proto, rows_to_proto};

use crate::connection::row_stream::RowStream;

/// Batches stay in memory up to this number.
const KEPT_BATCHES: usize = 4;

pub(super) struct Spool {
    dir: PathBuf,
    first: Vec<Rows>,
    /// Each later batch follows its length, in 8 little-endian bytes.
    file: Option<File>,
    batches: usize,
}

impl Spool {
    pub(super) fn new(dir: &Path) -> Spool {
        Spool { dir: dir.to_owned(), first: Vec::new(), file: None, batches: 0 }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.first.is_empty()
    }

    pub(super) fn push(&mut self, rows: Rows) -> Result<()> {
        if self.first.len() < KEPT_BATCHES {
            self.first.push(rows);
            return Ok(());
        }
        let file = self
            .file
            .take()
            .map_or_else(|| tempfile::tempfile_in(&self.dir), Ok)
            .map_err(failed)?;
        let file = self.file.insert(file);
        let bytes = rows_to_proto(&rows).encode_to_vec();
        self.batches += 1;
        check_free_space(file, bytes.len() as u64).map_err(failed)?;
        file.write_all(&(bytes.len() as u64).to_le_bytes())
            .and_then(|()| file.write_all(&bytes))
            .map_err(failed)
    }

    /// A stream of all batches, and then of `last`.
    pub(super) fn into_stream(mut self, last: Rows, cancel: &Cancel) -> Result<RowStream> {
        self.file.iter_mut().try_for_each(Seek::rewind).map_err(failed)?;
        let spilled = stream::try_unfold((self.file, self.batches), |(file, left)| async move {
            let Some(mut file) = file.filter(|_| left > 0) else { return Ok(None) };
            blocking(move || Ok(Some((read_batch(&mut file)?, (Some(file), left - 1))))).await
        });
        let head = last.like(Vec::new());
        let last = Some(last).filter(|rows| !rows.is_empty());
        let rest =
            stream::iter(self.first).map(Ok).chain(spilled).chain(stream::iter(last).map(Ok));
        Ok(RowStream::new(head, rest.boxed(), cancel))
    }
}

fn read_batch(file: &mut File) -> Result<Rows> {
    let mut length = [0; 8];
    file.read_exact(&mut length).map_err(failed)?;
    let mut bytes = Vec::new();
    file.take(u64::from_le_bytes(length)).read_to_end(&mut bytes).map_err(failed)?;
    rows_from_proto(Some(Message::decode(&bytes[..]).map_err(|error| failed(error.into()))?))
}

fn failed(error: io::Error) -> Error {
    let message = format!(
        "cannot keep a large result in a temporary file ({error}): free space in the data directory"
    );
    Error::new(ErrorCode::DiskError, message).with_source(error)
}

//! [`PartialImage`]: the file in which a node collects the pages of another's system database.
//!
//! It starts as a copy of an old database, or as an interrupted transfer has left it. The source
//! compares the checksum of every page, so nothing in it has to be current, intact or durable.

use std::fs::File;
use std::io::{self, BufReader, Read, Seek, SeekFrom, Write};
use std::ops::Range;
use std::path::Path;

use quorumlite_base::error::{Error, Result};
use quorumlite_base::host::disk::require_free_bytes;
use quorumlite_base::host::durable;
use quorumlite_base::host::files;
use quorumlite_base::host::private::{self, Existing};
use quorumlite_pages::proto::{FetchRequest, FetchResponse, State};
use quorumlite_pages::{PAGES_PER_REQUEST, page_checksum};
use quorumlite_system::{Applied, Image, verify_image};

use super::source::Ask;
use crate::codec;
use crate::errors::{not_ready, storage_failed};

const PAGE_BYTES: usize = Image::PAGE_SIZE as usize;
/// The bytes that are read at once to compute the checksums.
const READ_BYTES: usize = 256 << 10;

struct PartialImage<'a> {
    path: &'a Path,
    file: File,
    /// The checksums of the pages in the file, from the first on.
    checksums: Vec<u64>,
}

/// Makes the file at `path` a durable and verified image that includes `min_index`, and returns its
/// applied state. The pages of `old_copy` are not fetched again. Blocks.
///
/// # Errors
/// Those of `ask`, after which the file is kept for the next attempt. After any other it is
/// removed, because it is wrong or because the node needs the space.
pub(super) fn fetch_image(
    path: &Path,
    old_copy: &Path,
    min_index: u64,
    ask: Ask<'_>,
) -> Result<Applied> {
    let mut is_interrupted = false;
    let fetched = PartialImage::open(path, old_copy)
        .map_err(|error| storage_failed(path, error))
        .and_then(|image| {
            image.fetch(min_index, |request| ask(request).inspect_err(|_| is_interrupted = true))
        });
    if fetched.is_err()
        && !is_interrupted
        && let Err(error) = files::remove_if_exists(path)
    {
        tracing::warn!(%error, "cannot remove a failed snapshot");
    }
    fetched
}

impl<'a> PartialImage<'a> {
    fn open(path: &'a Path, old_copy: &Path) -> io::Result<PartialImage<'a>> {
        let file = private::create_file(path, Existing::Keep)?;
        if file.metadata()?.len() == 0 {
            let copied = files::len(old_copy)
                .and_then(|bytes| require_free_bytes(&file, bytes, 0))
                .and_then(|()| files::copy_into(old_copy, &file));
            if copied.is_err() {
                // The transfer works without it.
                file.set_len(0)?;
            }
        }
        let page_count = (file.metadata()?.len() / PAGE_BYTES as u64) as u32;
        file.set_len(bytes_of(page_count))?;
        let mut reader = BufReader::with_capacity(READ_BYTES, &file);
        reader.rewind()?;
        let mut page = [0; PAGE_BYTES];
        let mut checksums = Vec::new();
        for number in 1..=page_count {
            reader.read_exact(&mut page)?;
            checksums.push(page_checksum(number, &page));
        }
        Ok(PartialImage { path, file, checksums })
    }

    fn fetch(
        mut self,
        min_index: u64,
        mut ask: impl FnMut(FetchRequest) -> Result<FetchResponse>,
    ) -> Result<Applied> {
        let mut response = ask(FetchRequest { min_index, ..self.request_from(1) })?;
        let snapshot = response.snapshot;
        let state =
            response.state.filter(|state| state.index >= min_index).ok_or_else(malformed)?;
        let missing = state.shape().bytes().saturating_sub(bytes_of(self.checksums.len() as u32));
        require_free_bytes(&self.file, missing, 0).map_err(|error| self.failed(error))?;
        self.store(1, &response)?;
        while !response.is_last() {
            let first_page = response.next_page;
            response = ask(FetchRequest { snapshot, ..self.request_from(first_page) })?;
            if response.snapshot != snapshot {
                return Err(malformed());
            }
            self.store(first_page, &response)?;
        }
        self.finish(&state)
    }

    fn request_from(&self, first_page: u32) -> FetchRequest {
        let known = self.checksums.iter().skip(first_page as usize - 1);
        let checksums = known.take(PAGES_PER_REQUEST).copied().collect();
        FetchRequest { first_page, checksums, ..FetchRequest::default() }
    }

    /// Writes the pages of `response`, and verifies all that the source has compared for it.
    fn store(&mut self, first_page: u32, response: &FetchResponse) -> Result<()> {
        let state = response.state.ok_or_else(malformed)?;
        let compared = first_page..response.next_page;
        if !is_well_formed(response, &state, &compared) {
            return Err(malformed());
        }
        let places = compared.start as usize - 1..compared.end as usize - 1;
        if self.checksums.len() < places.end {
            // The file has zeros there, once it is extended.
            self.checksums.resize(places.end, 0);
        }
        for (number, page) in response.numbers.iter().zip(response.pages.chunks(PAGE_BYTES)) {
            self.write(*number, page).map_err(|error| self.failed(error))?;
        }
        let sum = self.checksums[places].iter().copied().fold(0, u64::wrapping_add);
        if sum != state.checksum {
            return Err(damaged("was damaged in transit"));
        }
        Ok(())
    }

    fn write(&mut self, number: u32, page: &[u8]) -> io::Result<()> {
        self.file.seek(SeekFrom::Start(bytes_of(number - 1)))?;
        self.file.write_all(page)?;
        self.checksums[number as usize - 1] = page_checksum(number, page);
        Ok(())
    }

    /// Makes the file durable, and verifies that it is a sound database in `state`.
    fn finish(self, state: &State) -> Result<Applied> {
        let synced =
            self.file.set_len(state.shape().bytes()).and_then(|()| durable::sync_all(&self.file));
        synced.map_err(|error| self.failed(error))?;
        drop(self.file);
        let applied = verify_image(self.path)?;
        if applied.index() != state.index {
            return Err(damaged("does not match its description"));
        }
        Ok(applied)
    }

    fn failed(&self, error: io::Error) -> Error {
        storage_failed(self.path, error)
    }
}

/// Whether `response` makes progress, and has only whole pages that are among the `compared` ones.
fn is_well_formed(response: &FetchResponse, state: &State, compared: &Range<u32>) -> bool {
    state.page_size == Image::PAGE_SIZE
        && (1..=PAGES_PER_REQUEST).contains(&compared.len())
        && compared.end - 1 <= state.page_count
        && response.pages.len() == response.numbers.len() * PAGE_BYTES
        && response.numbers.iter().all(|number| compared.contains(number))
}

fn bytes_of(page_count: u32) -> u64 {
    u64::from(page_count) * u64::from(Image::PAGE_SIZE)
}

fn malformed() -> Error {
    codec::malformed("a snapshot's pages")
}

fn damaged(what: &str) -> Error {
    not_ready(&format!("the received snapshot {what}; it will be fetched again"))
}

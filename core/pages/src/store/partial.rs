//! [`Partial`]: keeps the pages of an unfinished transfer, so that the next one need not fetch them again.
//!
//! The source compares the checksum of each page, so nothing in the file has to be current or durable.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, BufReader, Read, Seek, SeekFrom, Write};
use std::path::Path;

use quorumlite_base::error::Result;
use quorumlite_base::host::private::{self, Existing};

use super::Store;
use super::transfer::PAGES_PER_REQUEST;
use crate::file::at;
use crate::page::page_checksum;
use crate::proto::{FetchRequest, FetchResponse};

/// Each page in the file follows its number and its size.
const HEADER_BYTES: usize = 8;
const MAX_PAGE_BYTES: usize = 64 << 10;

#[derive(Default)]
struct Partial {
    file: Option<File>,
    /// The offset and the checksum of each page, by its number.
    pages: BTreeMap<u32, (u64, u64)>,
    end: u64,
}

impl Store {
    /// As [`Store::fetch`], for a link that is slow and often lost. It writes the pages once more.
    ///
    /// # Errors
    /// As [`Store::fetch`].
    pub fn fetch_resumably(
        &self,
        name: &str,
        min_index: u64,
        mut call: impl FnMut(FetchRequest) -> Result<FetchResponse>,
    ) -> Result<()> {
        let path = self.places.private_path(name, "partial");
        let mut partial = None;
        let mut is_interrupted = false;
        let result = self.fetch(name, min_index, |mut request| {
            let partial = partial.get_or_insert_with(|| Partial::open(&path).unwrap_or_default());
            let first = request.first_page;
            partial.offer(&mut request);
            let mut response = call(request).inspect_err(|_| is_interrupted = true)?;
            // The transfer works without it.
            _ = partial.keep(&path, &response);
            partial.complete(first, &mut response).map_err(at(&path))?;
            Ok(response)
        });
        if partial.take().is_some() && !is_interrupted {
            _ = fs::remove_file(&path);
        }
        result
    }
}

impl Partial {
    fn open(path: &Path) -> io::Result<Partial> {
        fs::metadata(path)?;
        let file = private::create_file(path, Existing::Keep)?;
        let mut partial = Partial::default();
        let mut reader = BufReader::new(&file);
        let mut header = [0; HEADER_BYTES];
        while reader.read_exact(&mut header).is_ok() {
            let header = u64::from_le_bytes(header);
            let number = header as u32;
            let size = (header >> 32) as usize;
            let mut page = vec![0; size.min(MAX_PAGE_BYTES)];
            if page.len() != size
                || !size.is_power_of_two()
                || size < 512
                || reader.read_exact(&mut page).is_err()
            {
                break;
            }
            partial.note(number, &page);
        }
        Ok(Partial { file: Some(file), ..partial })
    }

    fn note(&mut self, number: u32, page: &[u8]) {
        self.pages.insert(number, (self.end + HEADER_BYTES as u64, page_checksum(number, page)));
        self.end += (HEADER_BYTES + page.len()) as u64;
    }

    /// Tells the source about the kept pages, instead of those of the database.
    fn offer(&self, FetchRequest { first_page, checksums, .. }: &mut FetchRequest) {
        let end = first_page.saturating_add(PAGES_PER_REQUEST as u32);
        for (number, (_, checksum)) in self.pages.range(*first_page..end) {
            let place = (number - *first_page) as usize;
            checksums.resize(checksums.len().max(place + 1), 0);
            checksums[place] = *checksum;
        }
    }

    /// Keeps the pages of `response`, unless it is the last.
    fn keep(&mut self, path: &Path, response: &FetchResponse) -> io::Result<()> {
        let state = response.state.unwrap_or_default();
        if response.next_page > state.page_count || state.page_size == 0 {
            return Ok(());
        }
        let pages = response.pages.chunks_exact(state.page_size as usize);
        let pages = response.numbers.iter().zip(pages);
        let mut bytes = Vec::new();
        for (number, page) in pages.clone() {
            bytes.extend(number.to_le_bytes().into_iter().chain(state.page_size.to_le_bytes()));
            bytes.extend_from_slice(page);
        }
        let file = match &mut self.file {
            Some(file) => file,
            none => {
                path.parent().map_or(Ok(()), private::create_dir_all)?;
                none.insert(private::create_file(path, Existing::Truncate)?)
            }
        };
        file.seek(SeekFrom::Start(self.end))?;
        file.write_all(&bytes)?;
        for (number, page) in pages {
            self.note(*number, page);
        }
        Ok(())
    }

    /// Adds the kept pages from `first` on that the source has found current, and so has not sent.
    fn complete(&mut self, first: u32, response: &mut FetchResponse) -> io::Result<()> {
        let (Some(file), Some(state)) = (&mut self.file, response.state) else { return Ok(()) };
        let sent = response.numbers.clone();
        let mut pages = response.pages.to_vec();
        let covered = self.pages.range(first..response.next_page.max(first));
        for (number, (offset, _)) in covered.filter(|(it, _)| sent.binary_search(it).is_err()) {
            file.seek(SeekFrom::Start(*offset))?;
            Read::take(&mut *file, state.page_size.into()).read_to_end(&mut pages)?;
            response.numbers.push(*number);
        }
        response.pages = pages.into();
        Ok(())
    }
}

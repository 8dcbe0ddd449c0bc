//! [`Partial`]: keeps the pages of an unfinished transfer, so that the next one need not fetch them
//! again.
//!
//! The source compares the checksum of each page, so nothing in the file has to be current or
//! durable.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, BufReader, Read, Seek, SeekFrom, Write};
use std::path::Path;

use quorumlite_base::host::private::{self, Existing};

use crate::comparison::PAGES_PER_REQUEST;
use crate::page::{is_page_size, page_checksum};
use crate::proto::{FetchRequest, FetchResponse};

/// Each page in the file follows its number and its size, which are little-endian.
const HEADER_BYTES: usize = 8;

#[derive(Default)]
pub(super) struct Partial {
    file: Option<File>,
    /// By their numbers.
    pages: BTreeMap<u32, KeptPage>,
    /// The offset after the last complete page.
    end: u64,
}

struct KeptPage {
    offset: u64,
    checksum: u64,
}

impl Partial {
    /// Reads the file up to its first incomplete page. It fails if there is no file.
    pub(super) fn open(path: &Path) -> io::Result<Partial> {
        fs::metadata(path)?;
        let file = private::create_file(path, Existing::Keep)?;
        let mut partial = Partial::default();
        let mut reader = BufReader::new(&file);
        while let Some((number, page)) = read_page(&mut reader) {
            partial.note(number, &page);
        }
        Ok(Partial { file: Some(file), ..partial })
    }

    fn note(&mut self, number: u32, page: &[u8]) {
        let offset = self.end + HEADER_BYTES as u64;
        self.pages.insert(number, KeptPage { offset, checksum: page_checksum(number, page) });
        self.end = offset + page.len() as u64;
    }

    /// Tells the source about the kept pages, instead of those of the database.
    pub(super) fn offer(&self, request: &mut FetchRequest) {
        let first = request.first_page;
        let end = first.saturating_add(PAGES_PER_REQUEST as u32);
        for (number, kept) in self.pages.range(first..end) {
            let place = (number - first) as usize;
            if request.checksums.len() <= place {
                request.checksums.resize(place + 1, 0);
            }
            request.checksums[place] = kept.checksum;
        }
    }

    /// Keeps the pages of `response`, unless it is the last.
    pub(super) fn keep(&mut self, path: &Path, response: &FetchResponse) -> io::Result<()> {
        let state = response.state.unwrap_or_default();
        if response.next_page > state.page_count || state.page_size == 0 {
            return Ok(());
        }
        let contents = response.pages.chunks_exact(state.page_size as usize);
        let pages = response.numbers.iter().zip(contents);
        let mut bytes = Vec::new();
        for (number, page) in pages.clone() {
            bytes.extend(number.to_le_bytes());
            bytes.extend(state.page_size.to_le_bytes());
            bytes.extend_from_slice(page);
        }
        let file = match &mut self.file {
            Some(file) => file,
            none => none.insert(create(path)?),
        };
        file.seek(SeekFrom::Start(self.end))?;
        file.write_all(&bytes)?;
        for (number, page) in pages {
            self.note(*number, page);
        }
        Ok(())
    }

    /// Adds the kept pages from `first` on that the source has found current, and so has not sent.
    pub(super) fn complete(&mut self, first: u32, response: &mut FetchResponse) -> io::Result<()> {
        let Some(file) = &mut self.file else { return Ok(()) };
        let Some(state) = response.state else { return Ok(()) };
        let sent = response.numbers.clone();
        let mut pages = response.pages.to_vec();
        for (number, kept) in self.pages.range(first..response.next_page.max(first)) {
            if sent.binary_search(number).is_err() {
                file.seek(SeekFrom::Start(kept.offset))?;
                Read::take(&mut *file, state.page_size.into()).read_to_end(&mut pages)?;
                response.numbers.push(*number);
            }
        }
        response.pages = pages.into();
        Ok(())
    }
}

fn create(path: &Path) -> io::Result<File> {
    if let Some(folder) = path.parent() {
        private::create_dir_all(folder)?;
    }
    private::create_file(path, Existing::Truncate)
}

/// The next page and its number.
fn read_page(reader: &mut impl Read) -> Option<(u32, Vec<u8>)> {
    let mut header = [[0; 4]; 2];
    reader.read_exact(header.as_flattened_mut()).ok()?;
    let [number, size] = header.map(u32::from_le_bytes);
    if !is_page_size(size) {
        return None;
    }
    let mut page = vec![0; size as usize];
    reader.read_exact(&mut page).ok()?;
    Some((number, page))
}

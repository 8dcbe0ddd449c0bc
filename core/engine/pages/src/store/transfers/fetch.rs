//! The receiver's end of a transfer.

use std::fs;
use std::sync::atomic::Ordering::SeqCst;

use quorumlite_base::error::Result;

use super::Transfers;
use super::partial::Partial;
use crate::comparison::PAGES_PER_REQUEST;
use crate::error::Error;
use crate::file::at;
use crate::files::Paths;
use crate::page::Pages;
use crate::proto::{FetchRequest, FetchResponse, State};
use crate::store::database::Seen;
use crate::store::disk::{prepare_new_file, stamp_at};
use crate::store::errors::unavailable;
use crate::store::replicas::{Found, Loan};
use crate::writer::{NewFile, Writer};

/// The store that a database is fetched from.
struct Source<'a, Call> {
    name: &'a str,
    min_index: u64,
    /// The checksums of the receiver's pages. The source sends the pages whose checksums differ.
    checksums: Vec<u64>,
    call: Call,
}

impl Transfers {
    /// Makes the file of `name` a durable copy of another store's, which `call` asks. That store
    /// must have the log up to `min_index`, and up to the last commit that this one knows.
    ///
    /// # Errors
    /// Those of `call`; disk errors. The file is then unchanged, or has been set aside.
    pub fn fetch(
        &self,
        name: &str,
        min_index: u64,
        call: impl FnMut(FetchRequest) -> Result<FetchResponse>,
    ) -> Result<()> {
        self.synced.note_use();
        let _user = self.replicas.add_user(name);
        // This opens the writer. The database may well have a problem.
        let readable = match self.replicas.inspect(name) {
            Ok(Found::Ready(opened)) if opened.id != 0 => Some(opened.id),
            _ => None,
        };
        let mut loan = self.replicas.lend(name)?;
        loan.database.file.lock().readable = readable;
        let is_damaged = loan.database.file.lock().is_damaged;
        let position = loan.writer.as_ref().and_then(|writer| writer.position());
        let checksums = match &mut loan.writer {
            Some(writer) if position.is_some() => checksums_to_offer(writer, is_damaged)?,
            _ => Vec::new(),
        };
        let min_index = min_index.max(self.catalog.state(name).index);
        let mut source = Source { name, min_index, checksums, call };
        let first = source.ask(0, 1)?;
        let Some(state) = first.state else { return Ok(()) };
        self.status.memory().visible_index.fetch_max(state.index, SeqCst);

        // A file never goes back to an earlier commit.
        let is_newer = position.is_some_and(|position| position.index > state.index);
        if !is_damaged
            && let Some(writer) = &mut loan.writer
            && (is_newer || writer.checksum() == state.checksum)
        {
            if !is_newer && position != Some(state.position()) {
                writer.record_intent(state.position())?;
                writer.identify(state.position())?;
            }
            return Ok(writer.sync()?);
        }
        if is_newer {
            return Err(unavailable("the other node is behind this one: retry later"));
        }

        self.announce_new_content(&loan, readable, state);
        let own = loan.writer.take().filter(|_| position.is_some());
        let paths = self.places.paths(name);
        if own.is_none() && !paths.database.exists() {
            prepare_new_file(&self.places, &paths)?;
            let mut file = NewFile::create(paths.partial(), state.shape())?;
            source.copy_pages(first, state, |number, page| file.put(number, page))?;
            file.finish(&paths, state.position())?.set_seal(state.position())?;
            self.record_creation(&loan, &paths, state);
            return Ok(());
        }
        let writer = self.replicas.writer_to_overwrite(name, own, state.page_size)?;
        let writer = loan.writer.insert(writer);
        source.copy_into(writer, first, state)?;
        loan.database.file.lock().is_damaged = false;
        writer.sync()?;
        writer.rewind_wal()?;
        Ok(())
    }

    /// As [`Transfers::fetch`], for a link that is slow and often lost. It writes the pages once
    /// more.
    ///
    /// # Errors
    /// As [`Transfers::fetch`].
    pub fn fetch_resumably(
        &self,
        name: &str,
        min_index: u64,
        mut call: impl FnMut(FetchRequest) -> Result<FetchResponse>,
    ) -> Result<()> {
        let path = self.places.private_path(name, "partial");
        // It is opened only during the loan, so that no two transfers use it.
        let mut partial = None;
        let mut is_interrupted = false;
        let result = self.fetch(name, min_index, |mut request| {
            let partial = partial.get_or_insert_with(|| Partial::open(&path).unwrap_or_default());
            let first_page = request.first_page;
            partial.offer(&mut request);
            let mut response = call(request).inspect_err(|_| is_interrupted = true)?;
            // The transfer works without it.
            _ = partial.keep(&path, &response);
            partial.complete(first_page, &mut response).map_err(at(&path))?;
            Ok(response)
        });
        let was_opened = partial.take().is_some();
        if was_opened && !is_interrupted {
            _ = fs::remove_file(&path);
        }
        result
    }

    /// Tells the connections that the lent file, which was `readable`, is about to get `state`.
    fn announce_new_content(&self, loan: &Loan<'_>, readable: Option<u64>, state: State) {
        let page_size = loan.writer.as_ref().map(|writer| writer.shape().page_size);
        if readable != Some(state.id) || page_size != Some(state.page_size) {
            loan.database.file.lock().readable = None;
        }
        self.status.memory().next_epoch();
        if let Some(change) = &mut loan.database.file.lock().change {
            // Whatever is at the path from now on is the transfer's work.
            change.is_recent = false;
            change.is_undecided = false;
        }
    }

    /// Records that the lent file is new, and in `state`.
    fn record_creation(&self, loan: &Loan<'_>, paths: &Paths, state: State) {
        let mut file = loan.database.file.lock();
        file.is_damaged = false;
        file.change = None;
        file.volume = self.places.volume_of(&loan.database.name);
        file.seen = stamp_at(&paths.database).map(|stamp| Seen { stamp, version: state.version });
    }
}

impl<Call: FnMut(FetchRequest) -> Result<FetchResponse>> Source<'_, Call> {
    /// Asks for the pages from `first_page` on, of a new snapshot if `snapshot` is 0.
    fn ask(&mut self, snapshot: u64, first_page: u32) -> Result<FetchResponse> {
        let later = self.checksums.iter().skip(first_page as usize - 1);
        let request = FetchRequest {
            database: self.name.to_owned(),
            min_index: self.min_index,
            snapshot,
            first_page,
            checksums: later.take(PAGES_PER_REQUEST).copied().collect(),
            ..FetchRequest::default()
        };
        (self.call)(request)
    }

    /// Commits the pages of the `first` response and of all later ones as `state`.
    fn copy_into(&mut self, writer: &mut Writer, first: FetchResponse, state: State) -> Result<()> {
        // No log on this machine has these pages, so it could not identify them after a power cut.
        writer.record_intent(state.position())?;
        let mut transaction = writer.begin()?;
        transaction.resize(state.shape())?;
        self.copy_pages(first, state, |number, page| transaction.put(number, page))?;
        Ok(transaction.commit(state.position())?)
    }

    /// Passes each page of the `first` response and of all later ones to `put`.
    fn copy_pages(
        &mut self,
        first: FetchResponse,
        state: State,
        mut put: impl FnMut(u32, &[u8]) -> crate::Result<()>,
    ) -> Result<()> {
        let mut response = first;
        loop {
            let pages = response.pages.chunks(state.page_size as usize);
            for (number, page) in response.numbers.iter().zip(pages) {
                put(*number, page)?;
            }
            let next_page = response.next_page;
            if next_page > state.page_count {
                return Ok(());
            }
            response = self.ask(response.snapshot, next_page.max(1))?;
            if response.next_page <= next_page {
                return Err(Error::Malformed.into());
            }
        }
    }
}

/// The checksum of each page. That of a damaged page is falsified, so that the source sends it.
fn checksums_to_offer(writer: &mut Writer, is_damaged: bool) -> Result<Vec<u64>> {
    let mut checksums = writer.page_checksums().to_vec();
    if is_damaged {
        for number in writer.find_damage()? {
            checksums[number as usize - 1] ^= 1;
        }
    }
    Ok(checksums)
}

//! Copies a database from another store. The receiver asks, and gets only the pages that differ.
//!
//! The source reads a snapshot as any reader does, and the receiver installs it as one transaction.
//! Neither waits for the application's readers.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering::SeqCst;
use std::time::{Duration, Instant};

use quorumlite_base::env;
use quorumlite_base::error::{Error, Result};

use super::replay::stamp_at;
use super::{Found, Store, unavailable};
use crate::page::{Pages, Position, page_checksum};
use crate::proto::{FetchRequest, FetchResponse, Opened, State};
use crate::reader::Reader;
use crate::writer::Writer;

/// The pages that one request compares.
pub(super) const PAGES_PER_REQUEST: usize = 4096;
/// A response ends after this many bytes of pages.
const RESPONSE_BYTES: usize = 1 << 20;
/// A snapshot ends after this long without a request.
const SERVE_TIME: Duration = Duration::from_secs(30);
/// The most snapshots of one device, and of all devices. Members and backups have as many of their own.
const MAX_SERVED: (usize, usize) = (8, 32);

/// A snapshot between two requests.
pub(super) struct Served {
    reader: Reader,
    state: State,
    used: Instant,
    name: String,
    /// The earlier pages have been answered.
    next_page: u32,
    device: Option<u64>,
}

impl Store {
    /// Answers another store, which is that of `device` if it is a dial-out replica.
    ///
    /// # Errors
    /// The database's problem; `Unavailable` if the snapshot has ended.
    pub fn serve(&self, request: &FetchRequest, device: Option<u64>) -> Result<FetchResponse> {
        let served = match request.snapshot {
            0 => self.take_snapshot(&request.database)?,
            // Without progress, a snapshot could be kept for ever.
            id => Some(
                self.served
                    .lock()
                    .remove(&id)
                    .filter(|it| request.first_page >= it.next_page && request.database == it.name)
                    .ok_or_else(|| {
                        unavailable(
                            "the snapshot of the database has ended: the transfer starts again",
                        )
                    })?,
            ),
        };
        let Some(mut served) = served else { return Ok(FetchResponse::default()) };
        let state = served.state;
        let mut next_page = request.first_page.max(1);
        let mut numbers = Vec::new();
        let mut pages = Vec::new();
        let mut page = state.shape().zeros();
        let theirs = request.checksums.iter().chain(std::iter::repeat(&0)).take(PAGES_PER_REQUEST);
        for (number, checksum) in (next_page..=state.page_count).zip(theirs) {
            if pages.len() >= RESPONSE_BYTES {
                break;
            }
            if let Err(error) = served.reader.read(number, &mut page) {
                _ = self.verify(&served.name);
                return Err(error.into());
            }
            if page_checksum(number, &page) != *checksum {
                numbers.push(number);
                pages.extend_from_slice(&page);
            }
            next_page = number + 1;
        }
        let snapshot = env::random::u64().unwrap_or(state.version).max(1);
        if next_page <= state.page_count {
            let mut all = self.served.lock();
            if device.is_some() {
                make_room(&mut all, MAX_SERVED.0, |it| it.device == device);
            }
            make_room(&mut all, MAX_SERVED.1, |it| it.device.is_some() == device.is_some());
            all.insert(snapshot, Served { used: env::now(), next_page, device, ..served });
        }
        Ok(FetchResponse { snapshot, state: Some(state), numbers, pages: pages.into(), next_page })
    }

    /// Reads all pages of `name` as a reader does, so that damage is found before they are needed.
    ///
    /// # Errors
    /// The database's problem.
    pub fn scrub(&self, name: &str) -> Result<()> {
        let Some(Served { mut reader, state, .. }) = self.take_snapshot(name)? else {
            return Ok(());
        };
        let mut page = state.shape().zeros();
        let is_sound =
            |number| self.is_closed.load(SeqCst) || reader.read(number, &mut page).is_ok();
        if (1..=state.page_count).all(is_sound) {
            return Ok(());
        }
        drop(reader);
        self.verify(name)
    }

    /// Lets a connection open `name` while a transfer brings its sound file up to date.
    pub fn open_during_fetch(&self, name: &str) -> Option<Opened> {
        let database = self.database(name);
        let file = database.file.lock();
        file.readable.map(|id| Opened {
            id,
            epoch: self.memory().epoch(),
            owner: self.memory().owner(),
        })
    }

    fn take_snapshot(&self, name: &str) -> Result<Option<Served>> {
        let served = |(reader, state)| Served {
            reader,
            state,
            used: env::now(),
            name: name.to_owned(),
            next_page: 1,
            device: None,
        };
        Ok(self.snapshot(name)?.map(served))
    }

    /// A snapshot of the file of `name`, and its state. `None` if the database does not exist.
    ///
    /// # Errors
    /// As [`Store::inspect`].
    pub fn snapshot(&self, name: &str) -> Result<Option<(Reader, State)>> {
        if !self.state(name).exists() {
            return Ok(None);
        }
        let id = match self.inspect(name)? {
            Found::Ready(opened) if opened.id != 0 => opened.id,
            Found::Ready(_) | Found::New => return Ok(None),
        };
        let mut reader = Reader::open(&self.places.paths(name))?;
        let Position { index, version, checksum } = reader.begin()?;
        let shape = reader.shape();
        let page_size = shape.page_size;
        let page_count = shape.page_count;
        let state = State { id, version, checksum, index, page_size, page_count };
        Ok(Some((reader, state)))
    }

    pub(super) fn expire_served(&self) {
        self.served.lock().retain(|_, served| env::since(served.used) < SERVE_TIME);
    }

    pub(super) fn end_snapshots_of_devices(&self, name: &str) {
        self.served.lock().retain(|_, served| served.device.is_none() || served.name != name);
    }

    /// Whether the file of `name` is known to have the commit `state`. This does not block.
    pub fn has(&self, name: &str, state: &State) -> bool {
        let database = self.database(name);
        let history = database.history.lock();
        history.state.index >= state.index && history.problem.is_none()
    }

    /// Makes the file of `name` a durable copy of another store's, which `call` asks. That store must
    /// have the log up to `min_index`, and up to the last commit that this one knows.
    ///
    /// # Errors
    /// Those of `call`; disk errors. The file is then unchanged, or has been set aside.
    pub fn fetch(
        &self,
        name: &str,
        min_index: u64,
        mut call: impl FnMut(FetchRequest) -> Result<FetchResponse>,
    ) -> Result<()> {
        self.note_use();
        // This opens the writer. The database may well have a problem.
        let readable = match self.inspect(name) {
            Ok(Found::Ready(opened)) if opened.id != 0 => Some(opened.id),
            _ => None,
        };
        let mut loan = self.lend(name)?;
        loan.database.file.lock().readable = readable;
        let mut checksums = Vec::new();
        let is_damaged = loan.database.file.lock().is_damaged;
        let position = loan.writer.as_ref().and_then(|writer| writer.position());
        if let Some(writer) = loan.writer.as_mut().filter(|_| position.is_some()) {
            checksums = writer.page_checksums().to_vec();
            for number in if is_damaged { writer.find_damage()? } else { Vec::new() } {
                checksums[number as usize - 1] ^= 1;
            }
        }
        let min_index = min_index.max(self.state(name).index);
        let request = |checksums: &[u64], snapshot, first_page: u32| {
            let checksums = checksums.iter().skip(first_page as usize - 1).take(PAGES_PER_REQUEST);
            let database = name.to_owned();
            let checksums = checksums.copied().collect();
            FetchRequest { database, min_index, snapshot, first_page, checksums }
        };
        let mut response = call(request(&checksums, 0, 1))?;
        let Some(state) = response.state else { return Ok(()) };
        self.memory().visible_index.fetch_max(state.index, SeqCst);
        let is_newer = position.is_some_and(|at| at.index > state.index);
        if let Some(writer) = loan.writer.as_mut().filter(|_| !is_damaged)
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

        let page_size = loan.writer.as_ref().map(|writer| writer.shape().page_size);
        if readable != Some(state.id) || page_size != Some(state.page_size) {
            loan.database.file.lock().readable = None;
        }
        self.memory().next_epoch();
        if let Some(change) = &mut loan.database.file.lock().change {
            // Whatever is at the path from now on is the transfer's work.
            change.is_recent = false;
            change.is_undecided = false;
        }
        let own = loan.writer.take().filter(|_| position.is_some());
        let paths = self.places.paths(name);
        if own.is_none() && response.next_page > state.page_count && !paths.database.exists() {
            self.prepare_folders(&paths)?;
            Writer::create_sealed(
                &paths,
                state.shape(),
                &content_of(&response, &state)?,
                state.position(),
            )?;
            let mut file = loan.database.file.lock();
            file.is_damaged = false;
            file.change = None;
            file.volume = self.places.volume_of(name);
            file.seen = stamp_at(&paths.database).map(|stamp| (stamp, state.version));
            return Ok(());
        }
        let writer = loan.writer.insert(self.writer_for(name, own, state.page_size)?);
        writer.record_intent(state.position())?;
        let mut transaction = writer.begin()?;
        transaction.resize(state.shape())?;
        loop {
            let pages = response.pages.chunks(state.page_size as usize);
            response
                .numbers
                .iter()
                .zip(pages)
                .try_for_each(|(it, page)| transaction.put(*it, page))?;
            let next_page = response.next_page;
            if next_page > state.page_count {
                break;
            }
            response = call(request(&checksums, response.snapshot, next_page.max(1)))?;
            if response.next_page <= next_page {
                return Err(Error::from(crate::Error::Malformed));
            }
        }
        transaction.commit(state.position())?;
        loan.database.file.lock().is_damaged = false;
        writer.sync()?;
        writer.rewind_wal()?;
        Ok(())
    }
}

/// The database file in the only `response` to a request without checksums, which omits the pages of zeros.
fn content_of(response: &FetchResponse, state: &State) -> crate::Result<Vec<u8>> {
    let shape = state.shape().check()?;
    if shape.page_count as usize > PAGES_PER_REQUEST {
        return Err(crate::Error::Malformed);
    }
    let mut content = vec![0; shape.bytes() as usize];
    let size = shape.page_size as usize;
    for (number, page) in response.numbers.iter().zip(response.pages.chunks(size)) {
        shape.check_page(*number, page)?;
        content[(*number as usize - 1) * size..][..size].copy_from_slice(page);
    }
    Ok(content)
}

/// Ends the least recently used of the snapshots that `count`, if there are `limit` of them.
fn make_room(all: &mut BTreeMap<u64, Served>, limit: usize, counts: impl Fn(&Served) -> bool) {
    let counted = all.iter().filter(|(_, it)| counts(it)).map(|(id, it)| (it.used, *id));
    if let Some((_, oldest)) = counted.clone().min().filter(|_| counted.count() >= limit) {
        all.remove(&oldest);
    }
}

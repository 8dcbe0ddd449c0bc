//! The fields of the database header that differ between a connection and the real file
//! (<https://www.sqlite.org/fileformat2.html#the_database_header>).
//!
//! The real file is always in WAL mode. A connection sees the journal mode that the application has
//! chosen, and a change counter of its own.

use std::ops::Range;

use quorumlite_base::env;
use quorumlite_pages::{Shape, set_shows_wal};

pub(crate) const HEADER_BYTES: usize = 100;

const PAGE_SIZE: Range<usize> = 16..18;
/// The write version and the read version, which both name the journal mode.
const JOURNAL_MODE: Range<usize> = 18..20;
const CHANGE_COUNTER: Range<usize> = 24..28;
const PAGE_COUNT: Range<usize> = 28..32;
/// SQLite reads the schema again when this changes.
const SCHEMA_COOKIE: Range<usize> = 40..44;
/// SQLite trusts the page count only if this equals the change counter.
const VALID_FOR: Range<usize> = 92..96;

const ROLLBACK_MODE: u8 = 1;
const WAL_MODE: u8 = 2;

pub(crate) type Header = [u8; HEADER_BYTES];

/// What one connection sees in those fields.
pub(crate) struct OwnFields {
    /// Whether the header said that the database uses a WAL when SQLite last saw it.
    pub(crate) shows_wal: bool,
    /// With a rollback journal, SQLite drops its cache when this is not what it expects.
    pub(crate) change_counter: u32,
}

impl OwnFields {
    /// Those in a header that SQLite has written.
    pub(crate) fn of(header: &Header) -> OwnFields {
        OwnFields {
            shows_wal: header[JOURNAL_MODE.start] == WAL_MODE,
            change_counter: word(header, CHANGE_COUNTER),
        }
    }

    /// Puts these and `page_count` into `buffer`, which has the database from `offset` on.
    pub(crate) fn write_into(&self, offset: usize, buffer: &mut [u8], page_count: u32) {
        let mode = if self.shows_wal { WAL_MODE } else { ROLLBACK_MODE };
        let mut put = |field: Range<usize>, value: &[u8]| {
            for (place, byte) in field.zip(value) {
                if let Some(target) = place.checked_sub(offset).and_then(|at| buffer.get_mut(at)) {
                    *target = *byte;
                }
            }
        };
        put(JOURNAL_MODE, &[mode, mode]);
        put(CHANGE_COUNTER, &self.change_counter.to_be_bytes());
        put(PAGE_COUNT, &page_count.to_be_bytes());
        put(VALID_FOR, &self.change_counter.to_be_bytes());
    }
}

/// The shape that a header from SQLite states.
pub(crate) fn shape_of(header: &Header) -> Shape {
    let stored = u16::from_be_bytes([header[PAGE_SIZE.start], header[PAGE_SIZE.start + 1]]);
    let page_size = if stored == 1 { 1 << 16 } else { stored.into() };
    Shape { page_size, page_count: word(header, PAGE_COUNT) }
}

/// Turns the `first_page` that SQLite has written into that of the real file, which had the header
/// `old`.
pub(crate) fn make_shared(first_page: &mut [u8], old: &Header) {
    let shows_wal = first_page[JOURNAL_MODE.start] == WAL_MODE;
    first_page[JOURNAL_MODE].fill(WAL_MODE);
    first_page[CHANGE_COUNTER].copy_from_slice(&old[CHANGE_COUNTER]);
    first_page[VALID_FOR].copy_from_slice(&old[VALID_FOR]);
    set_shows_wal(first_page, shows_wal);
}

/// Turns the `first_page` of another database into what SQLite would write to replace the one with
/// the header `old`.
pub(crate) fn make_successor(
    first_page: &mut [u8],
    old: &Header,
    shows_wal: bool,
    page_count: u32,
) {
    let change_counter = word(old, CHANGE_COUNTER);
    OwnFields { shows_wal, change_counter }.write_into(0, first_page, page_count);
    let cookie = word(old, SCHEMA_COOKIE).wrapping_add(1);
    first_page[SCHEMA_COOKIE].copy_from_slice(&cookie.to_be_bytes());
}

/// Gives the `first_page` a random schema cookie if its own differs from that in the header `old`.
/// Returns whether it does.
pub(crate) fn randomize_changed_schema_cookie(first_page: &mut [u8], old: &Header) -> bool {
    let has_changed = first_page[SCHEMA_COOKIE] != old[SCHEMA_COOKIE];
    if has_changed {
        _ = env::random::fill(&mut first_page[SCHEMA_COOKIE]);
    }
    has_changed
}

fn word(header: &Header, field: Range<usize>) -> u32 {
    u32::from_be_bytes(std::array::from_fn(|byte| header[field.start + byte]))
}

//! [`Source`]: a database that SQLite writes, and whose file is compared after each commit.

use std::collections::BTreeSet;

use quorumlite_base::changes::Change;
use quorumlite_changes::{MEMORY, TableMap};
use quorumlite_pages::{Error, Pages, Shape};
use rusqlite::Connection;
use rusqlite::functions::FunctionFlags;
use tempfile::NamedTempFile;

/// The bytes of a database file.
#[derive(Clone)]
pub struct Image {
    pub bytes: Vec<u8>,
    pub page_size: usize,
    pub reads: usize,
}

impl Image {
    fn of(file: &NamedTempFile) -> Image {
        let bytes = std::fs::read(file.path()).unwrap();
        let page_size = usize::from(bytes[16]) << 8 | usize::from(bytes[17]) << 16;
        Image { bytes, page_size, reads: 0 }
    }

    /// The pages that differ from those of `old`, as the log would carry them.
    pub fn written_since(&self, old: &Image) -> BTreeSet<u32> {
        let zeros = vec![0; self.page_size];
        let before = old.bytes.chunks(old.page_size).chain(std::iter::repeat(&zeros[..]));
        let pages = (1..).zip(self.bytes.chunks(self.page_size).zip(before));
        pages.filter(|(_, (new, old))| new != old).map(|(number, _)| number).collect()
    }
}

impl Pages for Image {
    fn shape(&self) -> Shape {
        let page_count = (self.bytes.len() / self.page_size) as u32;
        Shape { page_size: self.page_size as u32, page_count }
    }

    fn checksum(&self) -> u64 {
        0
    }

    fn read(&mut self, number: u32, page: &mut [u8]) -> Result<(), Error> {
        self.reads += 1;
        let found = self.bytes.chunks(self.page_size).nth(number as usize - 1);
        page.copy_from_slice(found.ok_or(Error::Malformed)?);
        Ok(())
    }
}

/// Adds a function and a collation that the crate does not know.
pub fn extend(conn: &Connection) {
    let flags = FunctionFlags::SQLITE_DETERMINISTIC;
    conn.create_scalar_function("own", 1, flags, |call| {
        Ok(call.get_raw(0).data_type().to_string())
    })
    .unwrap();
    conn.create_collation("own", |a, b| b.cmp(a)).unwrap();
}

pub struct Source {
    pub conn: Connection,
    file: NamedTempFile,
    /// The state that `map` describes.
    pub image: Image,
    pub map: TableMap,
    pub memory: usize,
}

impl Source {
    pub fn new(setup: &str) -> Source {
        let file = NamedTempFile::new().unwrap();
        let conn = Connection::open(file.path()).unwrap();
        extend(&conn);
        conn.execute_batch("PRAGMA synchronous = OFF; PRAGMA journal_mode = MEMORY").unwrap();
        conn.execute_batch(&format!("{setup}; PRAGMA user_version = 1")).unwrap();
        let mut image = Image::of(&file);
        let map = TableMap::scan(&mut image).unwrap();
        Source { conn, file, image, map, memory: MEMORY }
    }

    pub fn read(&self) -> Image {
        Image::of(&self.file)
    }

    pub fn snapshot(&mut self) -> Vec<Change> {
        let mut changes = Vec::new();
        quorumlite_changes::snapshot(&mut self.image, &|_| true, &mut collect(&mut changes))
            .unwrap();
        changes
    }

    /// Everything since the last call, as one commit.
    pub fn changes(&mut self, wanted: &dyn Fn(&str) -> bool) -> Vec<Change> {
        let mut new = self.read();
        let mut changes = Vec::new();
        let written = new.written_since(&self.image);
        let difference = self.map.advance(&mut new, &written).unwrap().with_memory(self.memory);
        difference.changes(&mut self.image, &mut new, wanted, &mut collect(&mut changes)).unwrap();
        self.image = new;
        changes
    }

    pub fn run(&mut self, sql: &str) -> Vec<Change> {
        self.conn.execute_batch(sql).unwrap();
        self.changes(&|_| true)
    }
}

fn collect(changes: &mut Vec<Change>) -> impl FnMut(Change) -> quorumlite_base::error::Result<()> {
    |change| {
        changes.push(change);
        Ok(())
    }
}

//! [`Overlay`]: the pages that a device's pending writes change in one version of a database.
//!
//! The node writes them to a file, and tells each connection where they are. A page that it has
//! named to anybody is never overwritten, so readers need no lock. The file is not synced, because
//! the next owner of the node computes it again from the outbox.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorumlite_base::env;
use quorumlite_base::host::files;

use crate::error::{Error, Result};
use crate::file::{File, at};
use crate::page::Shape;
use crate::proto::OverlayIndex;

/// The subfolder of the data directory.
const FOLDER: &str = "quorumlite.overlays";
/// The file is rewritten when it has this many more replaced pages than current ones.
const MAX_WASTED_SLOTS: usize = 256;

/// Pages that take the place of those in a snapshot.
pub struct Overlay {
    dir: PathBuf,
    /// It is created for the first page.
    file: Option<Arc<OverlayFile>>,
    version: u64,
    shape: Shape,
    /// The position of each page in the file, counted in pages.
    slots: BTreeMap<u32, u32>,
    slot_count: u32,
    /// Readers may know the slots below this one.
    shared_slots: u32,
}

/// One version of an [`Overlay`], which readers can open for as long as this lives.
pub struct SharedOverlay {
    /// What a reader passes to [`Overlay::open`].
    pub index: OverlayIndex,
    _file: Arc<OverlayFile>,
}

struct OverlayFile {
    id: u64,
    file: File,
    /// This process has created it, and removes it in the end.
    is_own: bool,
}

impl Overlay {
    /// An overlay without pages, in the data directory `dir`.
    pub fn new(dir: &Path) -> Overlay {
        Overlay {
            dir: dir.to_owned(),
            file: None,
            version: 0,
            shape: Shape { page_size: 0, page_count: 0 },
            slots: BTreeMap::new(),
            slot_count: 0,
            shared_slots: 0,
        }
    }

    /// Opens what [`Overlay::share`] has described, for reading. Returns `None` if the node has
    /// removed the file since.
    pub fn open(dir: &Path, index: OverlayIndex) -> Result<Option<Overlay>> {
        let OverlayIndex { file: id, version, page_size, page_count, numbers, slots } = index;
        let file = match File::open_existing(&path_of(dir, id), false) {
            Err(Error::Io(_, error)) if error.kind() == std::io::ErrorKind::NotFound => {
                return Ok(None);
            }
            opened => opened?,
        };
        Ok(Some(Overlay {
            file: Some(Arc::new(OverlayFile { id, file, is_own: false })),
            version,
            shape: Shape { page_size, page_count }.check()?,
            slots: numbers.into_iter().zip(slots).collect(),
            ..Overlay::new(dir)
        }))
    }

    /// Removes the files that earlier owners of the node in `dir` have left.
    pub fn remove_all(dir: &Path) {
        // They only take space.
        _ = files::remove_dir_all(&dir.join(FOLDER));
    }

    /// Whether nothing has been committed to it.
    pub fn is_empty(&self) -> bool {
        self.version == 0
    }

    /// A random number that names the database with these pages, as a commit's version does.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// The shape of the database with these pages.
    pub fn shape(&self) -> Shape {
        self.shape
    }

    /// Fills `page` with the page `number`, or returns false if the snapshot has that.
    pub fn read(&self, number: u32, page: &mut [u8]) -> Result<bool> {
        let Some((slot, own)) = self.slots.get(&number).zip(self.file.as_ref()) else {
            return Ok(false);
        };
        own.file.read(u64::from(*slot) * page.len() as u64, page)?;
        Ok(true)
    }

    /// Stores one page of a commit. After an error, the overlay must be discarded.
    pub fn put(&mut self, number: u32, page: &[u8]) -> Result<()> {
        let file = self.file.take().map_or_else(|| OverlayFile::create(&self.dir), Ok)?;
        let own = self.file.insert(file);
        let unshared = self.slots.get(&number).copied().filter(|slot| *slot >= self.shared_slots);
        let slot = unshared.unwrap_or(self.slot_count);
        own.file.write(u64::from(slot) * page.len() as u64, page)?;
        self.slots.insert(number, slot);
        self.slot_count = self.slot_count.max(slot + 1);
        Ok(())
    }

    /// Ends a commit, which leaves the database with `shape`.
    pub fn commit(&mut self, shape: Shape) -> Result<()> {
        self.version = random_id(&self.dir)?;
        self.shape = shape;
        self.slots.split_off(&(shape.page_count + 1));
        if self.slot_count as usize > 2 * self.slots.len() + MAX_WASTED_SLOTS {
            self.compact()?;
        }
        Ok(())
    }

    /// Describes it for readers. Returns `None` if it is empty.
    pub fn share(&mut self) -> Option<SharedOverlay> {
        self.shared_slots = self.slot_count;
        let file = self.file.clone()?;
        let index = OverlayIndex {
            file: file.id,
            version: self.version,
            page_size: self.shape.page_size,
            page_count: self.shape.page_count,
            numbers: self.slots.keys().copied().collect(),
            slots: self.slots.values().copied().collect(),
        };
        Some(SharedOverlay { index, _file: file })
    }

    /// Moves the current pages to a new file. Readers that have opened the old one keep it.
    fn compact(&mut self) -> Result<()> {
        let mut compacted =
            Overlay { version: self.version, shape: self.shape, ..Overlay::new(&self.dir) };
        let mut page = self.shape.zeros();
        for number in self.slots.keys() {
            self.read(*number, &mut page)?;
            compacted.put(*number, &page)?;
        }
        *self = compacted;
        Ok(())
    }
}

impl OverlayFile {
    fn create(dir: &Path) -> Result<Arc<OverlayFile>> {
        let id = random_id(dir)?;
        let path = path_of(dir, id);
        files::create_dir_all(&dir.join(FOLDER)).map_err(at(&path))?;
        files::create(&path).map_err(at(&path))?;
        Ok(Arc::new(OverlayFile { id, file: File::open_existing(&path, true)?, is_own: true }))
    }
}

impl Drop for OverlayFile {
    fn drop(&mut self) {
        if self.is_own {
            // The next start removes it otherwise.
            _ = files::remove_file(self.file.path());
        }
    }
}

fn path_of(dir: &Path, id: u64) -> PathBuf {
    dir.join(FOLDER).join(format!("{id:016x}"))
}

/// It is never 0.
fn random_id(dir: &Path) -> Result<u64> {
    let random = env::random::u64().map_err(std::io::Error::other).map_err(at(dir))?;
    Ok(random.max(1))
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHAPE: Shape = Shape { page_size: 512, page_count: 9 };

    fn commit(overlay: &mut Overlay, number: u32, byte: u8) -> OverlayIndex {
        overlay.put(number, &[byte; 512]).unwrap();
        overlay.commit(SHAPE).unwrap();
        overlay.share().unwrap().index
    }

    fn first_byte(overlay: &Overlay, number: u32) -> Option<u8> {
        let mut page = [0; 512];
        overlay.read(number, &mut page).unwrap().then_some(page[0])
    }

    #[test]
    fn a_reader_keeps_its_pages_while_the_file_stays_small() {
        let dir = tempfile::tempdir().unwrap();
        let mut overlay = Overlay::new(dir.path());
        commit(&mut overlay, 2, 20);
        let first = commit(&mut overlay, 3, 30);
        let reader = Overlay::open(dir.path(), first.clone()).unwrap().unwrap();
        for round in 0..2000 {
            commit(&mut overlay, 3, round as u8);
        }

        assert_eq!([2, 3, 4].map(|number| first_byte(&reader, number)), [Some(20), Some(30), None]);
        assert!(Overlay::open(dir.path(), first).unwrap().is_none());
        let last = Overlay::open(dir.path(), commit(&mut overlay, 3, 31)).unwrap().unwrap();
        assert_eq!([2, 3].map(|number| first_byte(&last, number)), [Some(20), Some(31)]);
        let [file] = &files::list(&dir.path().join(FOLDER)).unwrap()[..] else { panic!() };
        assert!(files::len(file).unwrap() < 300 * 512);
    }
}

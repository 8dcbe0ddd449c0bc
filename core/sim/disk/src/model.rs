//! The disk after a power cut: all synced data and a random part of the rest.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// A power cut leaves each sector old, new, torn or garbled.
const SECTOR: u64 = 512;

/// Identifies a file across renames.
pub type FileId = usize;

/// One disk operation. Paths are relative to the watched root.
#[derive(Debug, Clone)]
pub enum Op {
    /// A new file.
    Create(PathBuf, FileId),
    /// A new folder.
    MakeDir(PathBuf),
    /// Bytes at an offset.
    Write(FileId, u64, Arc<[u8]>),
    /// A file is truncated or extended.
    SetLen(FileId, u64),
    /// A file is made durable.
    Sync(FileId),
    /// A failed sync: its pages are marked clean although they were not written.
    FailedSync(FileId),
    /// From, to.
    Rename(PathBuf, PathBuf),
    /// A file or directory is removed.
    Remove(PathBuf),
    /// A directory's entries are made durable.
    SyncDir(PathBuf),
    /// Like [`Op::FailedSync`]: no later sync makes these names durable.
    FailedSyncDir(PathBuf),
    /// A progress marker, not a disk operation.
    Mark(Mark),
}

/// The progress of a workload.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mark {
    /// The write with this number was submitted.
    Submitted(i64),
    /// The write with this number was acknowledged.
    Acknowledged(i64),
    /// From here on, acknowledged writes are on this many replicas.
    Copies(u8),
    /// A member is about to be removed.
    Removing,
}

impl Op {
    /// Whether this is a sync, successful or not.
    pub fn is_sync_point(&self) -> bool {
        matches!(self, Op::Sync(_) | Op::FailedSync(_) | Op::SyncDir(_) | Op::FailedSyncDir(_))
    }
}

/// Which unsynced data is lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Loss {
    /// All of it.
    All,
    /// Only part of the last write.
    LastWriteTorn,
    /// Any part of it, in any order; some sectors torn or garbage.
    Random,
    /// None of it, as when only the process is killed.
    None,
}

/// Random numbers from a seed (SplitMix64).
pub struct Random(pub u64);

impl Random {
    /// Any number.
    pub fn any(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    /// A number below `end`.
    pub fn below(&mut self, end: u64) -> u64 {
        self.any() % end
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Entry {
    File(FileId),
    Dir,
}

#[derive(Debug, Clone)]
enum Change {
    Write(u64, Arc<[u8]>),
    SetLen(u64),
}

#[derive(Debug, Clone, Default)]
struct File {
    durable: Vec<u8>,
    unsynced: Vec<Change>,
}

#[derive(Debug, Clone)]
enum NameChange {
    Add(PathBuf, Entry),
    /// Carries the entry, since its old name may not be durable.
    Rename(PathBuf, PathBuf, Entry),
    Remove(PathBuf),
}

/// A disk as it is at one moment, synced or not.
#[derive(Debug, Clone, Default)]
pub struct Disk {
    files: BTreeMap<FileId, File>,
    /// The names as a process sees them.
    current: BTreeMap<PathBuf, Entry>,
    /// The names that are durable.
    names: BTreeMap<PathBuf, Entry>,
    unsynced_names: Vec<NameChange>,
}

impl Disk {
    /// Reads `root` as a fully durable disk, and returns the IDs assigned to its files.
    pub fn of(root: &Path) -> (Disk, BTreeMap<PathBuf, FileId>) {
        let mut disk = Disk::default();
        let mut ids = BTreeMap::new();
        let mut folders = vec![PathBuf::new()];
        while let Some(folder) = folders.pop() {
            for entry in fs::read_dir(root.join(&folder)).expect("a folder") {
                let entry = entry.expect("an entry");
                let path = folder.join(entry.file_name());
                if entry.file_type().expect("a type").is_dir() {
                    disk.names.insert(path.clone(), Entry::Dir);
                    folders.push(path);
                } else if !is_ignored(&path) {
                    let id = ids.len();
                    let durable = fs::read(root.join(&path)).expect("a file");
                    disk.files.insert(id, File { durable, unsynced: Vec::new() });
                    disk.names.insert(path.clone(), Entry::File(id));
                    ids.insert(path, id);
                }
            }
        }
        disk.current = disk.names.clone();
        (disk, ids)
    }

    /// Drops the directory entries lost by a failed sync. Returns the files that remain linked.
    pub(crate) fn reopen(&mut self) -> BTreeMap<PathBuf, FileId> {
        let mut names = self.names.clone();
        for change in &self.unsynced_names {
            change.apply(&mut names);
        }
        self.current = names.clone();
        self.current.retain(|path, _| is_reached(&names, path));
        let files = self.current.iter().filter_map(|(path, entry)| match entry {
            Entry::File(id) => Some((path.clone(), *id)),
            Entry::Dir => None,
        });
        files.collect()
    }

    /// An unused file ID.
    pub(crate) fn next_id(&self) -> FileId {
        self.files.last_key_value().map_or(0, |(id, _)| id + 1)
    }

    /// Applies a recorded operation.
    pub fn perform(&mut self, op: &Op) {
        let moved = match op {
            Op::Rename(from, _) => self.current.get(from).copied(),
            _ => None,
        };
        let mut change = |change: NameChange| {
            change.apply(&mut self.current);
            self.unsynced_names.push(change);
        };
        match op {
            Op::Create(path, id) => {
                change(NameChange::Add(path.clone(), Entry::File(*id)));
                self.files.insert(*id, File::default());
            }
            Op::MakeDir(path) => change(NameChange::Add(path.clone(), Entry::Dir)),
            Op::Rename(from, to) => {
                let moved = moved.expect("a name that is there");
                change(NameChange::Rename(from.clone(), to.clone(), moved));
            }
            Op::Remove(path) => change(NameChange::Remove(path.clone())),
            Op::Write(id, offset, bytes) => {
                self.file(*id).unsynced.push(Change::Write(*offset, bytes.clone()));
            }
            Op::SetLen(id, len) => self.file(*id).unsynced.push(Change::SetLen(*len)),
            Op::Sync(id) => {
                let file = self.file(*id);
                for change in std::mem::take(&mut file.unsynced) {
                    apply(&mut file.durable, &change);
                }
            }
            Op::FailedSync(id) => self.file(*id).unsynced.clear(),
            Op::FailedSyncDir(dir) => self.unsynced_names.retain(|change| !change.concerns(dir)),
            Op::SyncDir(dir) => {
                let mut later: Vec<NameChange> = Vec::new();
                for change in std::mem::take(&mut self.unsynced_names) {
                    if change.concerns(dir) {
                        change.apply(&mut self.names);
                        // Syncing a rename also settles pending changes to the old name.
                        if let NameChange::Rename(from, to, _) = &change {
                            later.retain(|earlier| {
                                !matches!(earlier,
                                NameChange::Add(path, _) | NameChange::Remove(path) if path == from)
                            });
                            for earlier in &mut later {
                                earlier.follow(from, to);
                            }
                        }
                    } else {
                        later.push(change);
                    }
                }
                self.unsynced_names = later;
            }
            Op::Mark(_) => {}
        }
    }

    /// Syncs the last file whose name ends with `suffix`, and returns its bytes to be damaged.
    pub fn edit(&mut self, suffix: &str) -> Option<&mut Vec<u8>> {
        let found = self.current.iter().rfind(|(path, _)| path.to_string_lossy().ends_with(suffix));
        let Entry::File(id) = *found?.1 else { return None };
        self.perform(&Op::Sync(id));
        Some(&mut self.file(id).durable)
    }

    fn file(&mut self, id: FileId) -> &mut File {
        self.files.entry(id).or_default()
    }

    /// Writes the state after a power cut into the empty directory `target`.
    pub fn after_power_cut(&self, loss: Loss, random: &mut Random, target: &Path) {
        let mut names = self.names.clone();
        for change in &self.unsynced_names {
            let kept = match loss {
                Loss::All => false,
                Loss::LastWriteTorn | Loss::None => true,
                Loss::Random => random.below(2) == 0,
            };
            if kept {
                change.apply(&mut names);
            }
        }
        for (path, entry) in &names {
            if !is_reached(&names, path) {
                continue;
            }
            let path = target.join(path);
            match entry {
                Entry::Dir => fs::create_dir_all(path).expect("a folder"),
                Entry::File(id) => {
                    fs::create_dir_all(path.parent().expect("a parent")).expect("a folder");
                    let mut bytes = self.files[id].after_power_cut(loss, random);
                    if loss != Loss::None && path.ends_with("applying") {
                        change_boot_id(&mut bytes);
                    }
                    fs::write(path, bytes).expect("a file");
                }
            }
        }
    }

    /// The first path under `root` that differs from the recording, if any.
    pub fn difference(&self, root: &Path) -> Option<PathBuf> {
        let (actual, _) = Disk::of(root);
        let names = &self.current;
        let contents = |disk: &Disk, entry: Option<&Entry>| match entry {
            Some(Entry::File(id)) => {
                Some(Some(disk.files[id].after_power_cut(Loss::None, &mut Random(0))))
            }
            Some(Entry::Dir) => Some(None),
            None => None,
        };
        let paths = names.keys().chain(actual.names.keys());
        paths
            .into_iter()
            .find(|path| {
                contents(self, names.get(*path)) != contents(&actual, actual.names.get(*path))
            })
            .cloned()
    }
}

/// Whether all parent directories of `path` exist.
fn is_reached(names: &BTreeMap<PathBuf, Entry>, path: &Path) -> bool {
    let mut above = path.ancestors().skip(1).filter(|dir| !dir.as_os_str().is_empty());
    above.all(|dir| names.get(dir) == Some(&Entry::Dir))
}

/// SQLite's shared memory file is rebuilt at each start and written through a mapping. The ballast
/// has no content.
pub fn is_ignored(path: &Path) -> bool {
    path.to_string_lossy().ends_with("-shm") || path.ends_with("quorumlite.ballast")
}

impl File {
    fn after_power_cut(&self, loss: Loss, random: &mut Random) -> Vec<u8> {
        let mut bytes = self.durable.clone();
        let last = self.unsynced.iter().rposition(|change| matches!(change, Change::Write(..)));
        for (i, change) in self.unsynced.iter().enumerate() {
            match (loss, change) {
                (Loss::All, _) => {}
                (Loss::LastWriteTorn, Change::Write(offset, new)) if Some(i) == last => {
                    let kept = random.below(new.len() as u64 + 1) as usize;
                    apply(&mut bytes, &Change::Write(*offset, new[..kept].into()));
                }
                (Loss::LastWriteTorn | Loss::None, change) => apply(&mut bytes, change),
                (Loss::Random, Change::SetLen(_)) => {
                    if random.below(2) == 0 {
                        apply(&mut bytes, change);
                    }
                }
                (Loss::Random, Change::Write(offset, new)) => {
                    let end = offset + new.len() as u64;
                    let mut at = *offset;
                    while at < end {
                        let next = ((at / SECTOR + 1) * SECTOR).min(end);
                        let sector = &new[(at - offset) as usize..(next - offset) as usize];
                        write_sector(&mut bytes, at as usize, sector, random);
                        at = next;
                    }
                }
            }
        }
        bytes
    }
}

fn write_sector(bytes: &mut Vec<u8>, at: usize, sector: &[u8], random: &mut Random) {
    // Rewriting identical bytes cannot corrupt a sector. Recovery relies on that.
    if bytes.get(at..at + sector.len()) == Some(sector) {
        return;
    }
    let kept = match random.below(8) {
        0..3 => return,
        3..6 => sector.to_vec(),
        6 => sector[..random.below(sector.len() as u64 + 1) as usize].to_vec(),
        _ => sector.iter().map(|_| random.any() as u8).collect(),
    };
    apply(bytes, &Change::Write(at as u64, kept.into()));
}

fn apply(bytes: &mut Vec<u8>, change: &Change) {
    match change {
        Change::SetLen(len) => bytes.resize(*len as usize, 0),
        Change::Write(offset, new) => {
            let from = *offset as usize;
            let to = *offset as usize + new.len();
            if bytes.len() < to {
                bytes.resize(to, 0);
            }
            bytes[from..to].copy_from_slice(new);
        }
    }
}

/// Changes the boot ID in the apply marker, as a reboot would. The node must not mistake a power
/// cut for a command that crashed the process.
fn change_boot_id(mark: &mut [u8]) {
    const BOOT: std::ops::Range<usize> = 24..32;
    const CHECKED: usize = 56;
    let Some((checked, rest)) = mark.split_at_mut_checked(CHECKED) else { return };
    let Some(crc) = rest.first_chunk_mut::<4>() else { return };
    if *crc == crc32c::crc32c(checked).to_le_bytes() {
        for byte in &mut checked[BOOT] {
            *byte = !*byte;
        }
        *crc = crc32c::crc32c(checked).to_le_bytes();
    }
}

/// Moves the entries under a renamed directory.
pub fn move_below<T>(names: &mut BTreeMap<PathBuf, T>, from: &Path, to: &Path) {
    let all = std::mem::take(names).into_iter();
    names.extend(all.map(|(path, entry)| (moved(&path, from, to), entry)));
}

fn moved(path: &Path, from: &Path, to: &Path) -> PathBuf {
    match path.strip_prefix(from) {
        Ok(below) if path != from => to.join(below),
        _ => path.to_owned(),
    }
}

impl NameChange {
    /// Updates the paths after a parent directory was renamed.
    fn follow(&mut self, from: &Path, to: &Path) {
        let paths = match self {
            NameChange::Add(path, _) | NameChange::Remove(path) => vec![path],
            NameChange::Rename(old, new, _) => vec![old, new],
        };
        for path in paths {
            *path = moved(path, from, to);
        }
    }

    /// Whether a sync of `dir` makes it durable. A rename is one step, in both directories.
    fn concerns(&self, dir: &Path) -> bool {
        match self {
            NameChange::Add(path, _) | NameChange::Remove(path) => path.parent() == Some(dir),
            NameChange::Rename(from, to, _) => {
                from.parent() == Some(dir) || to.parent() == Some(dir)
            }
        }
    }

    fn apply(&self, names: &mut BTreeMap<PathBuf, Entry>) {
        match self {
            NameChange::Add(path, entry) => {
                names.insert(path.clone(), *entry);
            }
            NameChange::Rename(from, to, entry) => {
                names.remove(from);
                names.insert(to.clone(), *entry);
                move_below(names, from, to);
            }
            NameChange::Remove(path) => {
                names.remove(path);
            }
        }
    }
}

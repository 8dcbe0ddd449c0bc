//! The deleted files, which stay in the database for an hour so that the user can undo a mistake.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use quorumlite::tool::files::{Mount, resolve};
use quorumlite_base::error::{Error, Result};
use rusqlite::Row;

use crate::database::{Database, ENTRY, convert, read_entry, read_path, seconds};
use crate::directory::{Directory, cannot};
use crate::owners::Owners;
use crate::replica::own_folders;
use crate::selection::is_reserved;
use crate::stat;
use crate::tree::{Entry, Id, Kind, TOP, Tree};
use crate::writer::Writer;

const RETENTION: i64 = seconds(3600);
/// A file that was deleted this soon after its creation counts as temporary.
const TEMPORARY_TIME: i64 = seconds(60);
/// Beyond this many bytes of those, the oldest expire early.
const MAX_TEMPORARY_BYTES: i64 = 256 << 20;
/// One step of purging ends after this many entries or bytes, because commits may wait for it.
const STEP_ENTRIES: i64 = 1000;
const STEP_BYTES: i64 = 64 << 20;
/// The database shrinks while it has more free space than this.
const MAX_FREE_BYTES: i64 = 128 << 20;
/// What a deleted entry counts for besides its content, so that empty ones cannot pile up.
pub(crate) const ROW_BYTES: u64 = 4096;

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Pressure {
    None,
    /// Much has been deleted, so the temporary files may be over their limit.
    Churn,
    /// A disk is full, so the deleted files go whatever their age.
    Full,
}

/// Removes some of the deleted entries that have expired. Returns whether it has done anything.
pub(crate) fn purge(database: &Database, pressure: Pressure) -> Result<bool> {
    let expiry = if pressure == Pressure::Full { i64::MAX } else { stat::now() - RETENTION };
    let read = |row: &Row| <(Id, i64, i64)>::try_from(row);
    let sql = "SELECT id, size, sequence FROM entry WHERE deleted < ? ORDER BY deleted LIMIT ?";
    let mut expired = database.rows(sql, [expiry, STEP_ENTRIES], read)?;
    if expired.is_empty() && pressure == Pressure::Churn {
        // A folder stays, because an older file may have been moved into it.
        let sql = "
            SELECT id, size, sequence FROM (
                SELECT *, sum(size + ?1) OVER (ORDER BY deleted DESC, id) - size AS newer_bytes
                FROM entry WHERE deleted IS NOT NULL AND deleted - created < ?2 AND kind != ?3)
            WHERE newer_bytes > ?4 ORDER BY deleted LIMIT ?5";
        let values = [
            ROW_BYTES as i64,
            TEMPORARY_TIME,
            Kind::Folder as i64,
            MAX_TEMPORARY_BYTES,
            STEP_ENTRIES,
        ];
        expired = database.rows(sql, values, read)?;
    }
    let shrinks = database.free_bytes()? > MAX_FREE_BYTES;
    if expired.is_empty() && !shrinks {
        return Ok(false);
    }
    database.continue_write()?;
    let mut bytes = 0;
    for (id, size, sequence) in expired {
        database.execute("DELETE FROM chunk WHERE entry = ?", [id])?;
        database.execute("DELETE FROM entry WHERE id = ?", [id])?;
        database.execute("UPDATE state SET purged = max(purged, ?)", [sequence])?;
        bytes += size;
        if bytes >= STEP_BYTES {
            break;
        }
    }
    if shrinks {
        database.shrink()?;
    }
    database.commit().map(|()| true)
}

/// Undoes the deletions in `root` from the time `since` on. `tree` must be the database's.
pub(crate) fn restore(database: &Database, tree: &mut Tree, root: Id, since: i64) -> Result<()> {
    let state = database.begin_write()?;
    let now = stat::now();
    let sql = format!(
        "SELECT {ENTRY} FROM entry WHERE deleted >= ? AND last_path IS NOT NULL
         ORDER BY length(last_path), deleted DESC"
    );
    let mut deleted = Vec::new();
    database.for_each(&sql, [since], |row| read_entry(row).map(|entry| deleted.push(entry)))?;
    for entry in deleted {
        let is_in_root = tree
            .lineage(entry.parent)
            .is_some_and(|above| above.first().is_some_and(|top| top.id == root));
        if is_in_root && tree.child(entry.parent, &entry.name).is_none() {
            database.put(&entry, state.sequence, now)?;
            tree.insert(entry);
        }
    }
    database.publish(state.sequence + 1)?;
    database.commit()
}

/// The replicated folders and their deleted files, for a command beside the node.
pub struct Trash {
    mount: Arc<Mount>,
    /// `None` if no folder has ever been replicated.
    database: Option<Database>,
}

/// A file, link or folder that can be restored.
#[derive(Debug, Clone)]
pub struct DeletedFile {
    /// Where it was, on this machine.
    pub path: PathBuf,
    /// When it was deleted, by the clock of the machine that was active.
    pub time: SystemTime,
    /// Its size in bytes, or `None` for a folder.
    pub bytes: Option<u64>,
    entry: Entry,
}

impl Trash {
    /// Connects to the node in the data directory `dir`, which must be running.
    ///
    /// # Errors
    /// The node cannot be reached.
    pub fn open(dir: &Path) -> Result<Trash> {
        let mount = Mount::open(&resolve(dir))?;
        let open = || Database::open(&mount, mount.default_options());
        let database = Database::exists(&mount).then(open).transpose()?;
        Ok(Trash { mount, database })
    }

    /// The paths of the replicated folders on this machine.
    ///
    /// # Errors
    /// Those of a read.
    pub fn folders(&self) -> Result<Vec<PathBuf>> {
        let keys = self.database.as_ref().map_or(Ok(Vec::new()), Database::folders)?;
        Ok(keys.iter().map(|key| self.mount.places().path_of(key)).collect())
    }

    /// All that was deleted at `since` or later, sorted by path and then by time.
    ///
    /// # Errors
    /// Those of a read.
    pub fn list(&self, since: SystemTime) -> Result<Vec<DeletedFile>> {
        let Some(database) = &self.database else { return Ok(Vec::new()) };
        let since = since.duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos();
        let sql = format!(
            "SELECT {ENTRY}, last_path, deleted FROM entry
             WHERE deleted >= ? AND last_path IS NOT NULL ORDER BY deleted"
        );
        let root = self.mount.places().path_of(".");
        let mut deleted = Vec::new();
        database.for_each(&sql, [i64::try_from(since).unwrap_or(i64::MAX)], |row| {
            let entry = read_entry(row)?;
            let path = normalize(&root.join(read_path(row, 10)?));
            let nanoseconds: i64 = row.get(11).map_err(convert)?;
            let time = UNIX_EPOCH + Duration::from_nanos(nanoseconds.max(0) as u64);
            let bytes = (entry.kind != Kind::Folder).then_some(entry.size);
            deleted.push(DeletedFile { path, time, bytes, entry });
            Ok(())
        })?;
        deleted.sort_by(|one, other| one.path.cmp(&other.path));
        Ok(deleted)
    }

    /// Writes out what was deleted at or below `path`. Of several versions, that is the first one that
    /// was deleted at `since` or later, or without `since` the last. It appears at `target` instead of
    /// `path`. No existing file is changed. Returns the number of files and links.
    ///
    /// # Errors
    /// Those of a read; `DATABASE_UNAVAILABLE` if a file cannot be written.
    pub fn restore(&self, path: &Path, target: &Path, since: Option<SystemTime>) -> Result<usize> {
        let Some(database) = &self.database else { return Ok(0) };
        database.begin_read()?;
        let mut owners = Owners::default();
        let mut writer = Writer { database, owners: &mut owners };
        let mut count = 0;
        let mut folders = Vec::new();
        let own_folders = own_folders(self.mount.places())?;
        let deleted = self.list(since.unwrap_or(UNIX_EPOCH))?;
        for versions in deleted.chunk_by(|one, other| one.path == other.path) {
            let chosen = if since.is_some() { versions.first() } else { versions.last() };
            let Some(DeletedFile { path: original, entry, .. }) = chosen else { continue };
            let Ok(below) = original.strip_prefix(path) else { continue };
            // Another machine has supplied the path.
            if target == path && !own_folders.iter().any(|folder| original.starts_with(folder)) {
                continue;
            }
            let place: PathBuf = target.iter().chain(below).collect();
            let Some((parent, name)) = place.parent().zip(place.file_name()) else { continue };
            if below.iter().any(is_reserved) || place.symlink_metadata().is_ok() {
                continue;
            }
            let parent = Directory::create(parent).map_err(cannot("create", parent))?;
            if entry.kind == Kind::Folder {
                parent.create_folder(name, 0o700).map_err(cannot("create", &place))?;
                folders.push((place, entry));
            } else if writer.create(entry, &parent, name)?.is_some() {
                count += 1;
            }
        }
        for (place, entry) in folders.iter().rev() {
            let set =
                Directory::create(place).and_then(|folder| writer.set_metadata(entry, &folder));
            set.map_err(cannot("change", place))?;
        }
        database.commit().map(|()| count)
    }

    /// Makes the cluster stop replicating the folder at `path`. Its files stay on every machine.
    ///
    /// # Errors
    /// `Config` (`CONFIG_INVALID`) if it is not replicated; those of a commit.
    pub fn forget(&self, path: &Path) -> Result<()> {
        let unknown = || {
            Error::invalid(format!(
                "{} is no replicated folder: `quorumlite files` lists them",
                path.display()
            ))
        };
        let key = self.mount.places().path_from_root(path).ok_or_else(unknown)?;
        let database = self.database.as_ref().ok_or_else(unknown)?;
        let state = database.begin_write()?;
        database.delete_staged_chunks(state)?;
        let tree = database.tree()?;
        let root = tree.child(TOP, key.as_ref()).ok_or_else(unknown)?;
        let now = stat::now();
        for id in tree.subtree(root.id) {
            database.delete(id, Some(&tree.last_path(id)), state.sequence, now)?;
        }
        // If the folder is added again, the machines must compare what they have then.
        database.execute("DELETE FROM offer WHERE folder = ?", [&key])?;
        database.publish(state.sequence + 1)?;
        database.commit()
    }
}

/// Removes `.` and `..` from an absolute path, without looking at the disk.
fn normalize(path: &Path) -> PathBuf {
    let mut normal = PathBuf::new();
    for part in path {
        if part == ".." {
            normal.pop();
        } else {
            normal.push(part);
        }
    }
    normal
}

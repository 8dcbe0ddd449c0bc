//! [`Index`]: what this machine knows about its own copies of the files, as git's index does.
//!
//! It has a record of each file that was equal to a version in the cluster. That saves reading the
//! file again, and tells an outdated copy, which may be overwritten, from somebody's work, which
//! must be set aside. Losing the index loses no data.
//!
//! Neither we nor the application sync the files. After a power cut, one may have the size and the
//! times of its record but other bytes. So a record from before a restart is **trusted** only if its
//! file system was synced after it was made.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::path::Path;

use quorumlite_base::error::Result;
use quorumlite_base::host::boot;
use quorumlite_base::host::private::{self, Existing};
use rusqlite::{Connection, OpenFlags, params};

use crate::database::convert;
use crate::directory::cannot;
use crate::stat::Stat;
use crate::tree::Digest;

const SCHEMA: &str = "
    PRAGMA locking_mode = EXCLUSIVE;
    PRAGMA journal_mode = WAL;
    PRAGMA synchronous = NORMAL;
    CREATE TABLE IF NOT EXISTS file(
        inode INTEGER, modified INTEGER, changed INTEGER, size INTEGER, digest BLOB, is_synced INTEGER,
        PRIMARY KEY(inode, modified)) WITHOUT ROWID;
    -- The folders that the application of a standalone node has used last. `boot` is null once their
    -- file systems are synced.
    CREATE TABLE IF NOT EXISTS source(folder TEXT, inode INTEGER, born INTEGER, boot BLOB);";

/// The inode and the time of birth of each folder, by its key. They tell a volume from the empty folder
/// on which it is mounted.
pub(crate) type Identities<'a> = BTreeMap<&'a str, (u64, i64)>;

/// The inode and the modification time. Unlike a path, they survive a rename. The number of the
/// device would not survive a reboot.
pub(crate) type Key = (u64, i64);

pub(crate) fn key_of(stat: &Stat) -> Key {
    (stat.inode, stat.modified)
}

#[derive(Clone, Copy, PartialEq)]
struct Record {
    changed: i64,
    size: u64,
    digest: Digest,
    is_trusted: bool,
}

pub(crate) struct Index {
    file: Connection,
    records: HashMap<Key, Record>,
    /// The records that were added, changed or removed since the last save.
    unsaved: HashSet<Key>,
    /// The records that were added or changed since the last sync.
    unsynced: HashSet<Key>,
}

impl Index {
    /// Opens the index at `path`, or begins a new one if that is missing or damaged.
    pub(crate) fn open(path: &Path) -> Result<Index> {
        let open = || {
            private::create_file(path, Existing::Keep).map_err(cannot("create", path))?;
            Index::load(path).map_err(|error| convert(error).context(path.display()))
        };
        open().or_else(|_| {
            _ = std::fs::remove_file(path.with_extension("db-wal"));
            _ = std::fs::remove_file(path);
            open()
        })
    }

    fn load(path: &Path) -> rusqlite::Result<Index> {
        let flags = OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_NOFOLLOW;
        let file = Connection::open_with_flags_and_vfs(path, flags, c"unix")?;
        file.execute_batch(SCHEMA)?;
        let read = |row: &rusqlite::Row| {
            let record = Record {
                changed: row.get(2)?,
                size: row.get::<_, i64>(3)? as u64,
                digest: Digest::from_le_bytes(row.get(4)?),
                is_trusted: row.get(5)?,
            };
            Ok(((row.get::<_, i64>(0)? as u64, row.get(1)?), record))
        };
        let mut select = file.prepare("SELECT * FROM file")?;
        let records = select.query_map((), read)?.collect::<rusqlite::Result<_>>()?;
        drop(select);
        Ok(Index { file, records, unsaved: HashSet::new(), unsynced: HashSet::new() })
    }

    /// The digest of the file, if that is known without reading it.
    pub(crate) fn current_digest(&self, stat: &Stat) -> Option<Digest> {
        let record = self.records.get(&key_of(stat))?;
        let is_unchanged = (record.changed, record.size) == (stat.changed, stat.size);
        (record.is_trusted && is_unchanged).then_some(record.digest)
    }

    /// Whether the file, which has `digest`, is a version that the cluster has had.
    pub(crate) fn is_replicated(&self, stat: &Stat, digest: Digest) -> bool {
        self.records.get(&key_of(stat)).is_some_and(|record| record.digest == digest)
    }

    /// Records that the file has `digest`, and that the cluster has that version.
    pub(crate) fn record(&mut self, stat: &Stat, digest: Digest) {
        let record = Record { changed: stat.changed, size: stat.size, digest, is_trusted: true };
        if self.records.insert(key_of(stat), record) != Some(record) {
            self.unsaved.insert(key_of(stat));
            self.unsynced.insert(key_of(stat));
        }
    }

    pub(crate) fn remove(&mut self, key: Key) {
        if self.records.remove(&key).is_some() {
            self.unsaved.insert(key);
            self.unsynced.remove(&key);
        }
    }

    /// Removes the records of all files other than those that are `present`.
    pub(crate) fn retain(&mut self, present: &HashSet<Key>) {
        let gone: Vec<_> =
            self.records.keys().filter(|key| !present.contains(key)).copied().collect();
        gone.into_iter().for_each(|key| self.remove(key));
    }

    /// Makes the files that were recorded since the last sync be read again. A write within one tick
    /// of the clock after our read has left the same times.
    pub(crate) fn distrust_recent(&mut self) {
        for key in self.unsynced.drain() {
            self.records.entry(key).and_modify(|record| record.is_trusted = false);
        }
    }

    pub(crate) fn needs_sync(&self) -> bool {
        !self.unsynced.is_empty()
    }

    /// Says that the file systems of all folders have just been synced.
    pub(crate) fn note_sync(&mut self) {
        self.unsaved.extend(self.unsynced.drain());
        self.save();
        // What an earlier boot has left unsynced is lost by now.
        _ = self.file.execute("UPDATE source SET boot = NULL WHERE boot = ?", [boot::id()]);
    }

    /// Writes the changes to the disk, without a sync. After a failure, the next call tries again.
    pub(crate) fn save(&mut self) {
        if !self.unsaved.is_empty() && self.write_unsaved().is_ok() {
            self.unsaved = HashSet::new();
        }
    }

    fn write_unsaved(&self) -> rusqlite::Result<()> {
        let transaction = self.file.unchecked_transaction()?;
        let mut replace =
            self.file.prepare_cached("REPLACE INTO file VALUES (?, ?, ?, ?, ?, ?)")?;
        let mut delete =
            self.file.prepare_cached("DELETE FROM file WHERE (inode, modified) = (?, ?)")?;
        for key in &self.unsaved {
            let inode = key.0 as i64;
            match self.records.get(key) {
                None => delete.execute([inode, key.1])?,
                Some(record) => replace.execute(params![
                    inode,
                    key.1,
                    record.changed,
                    record.size as i64,
                    record.digest.to_le_bytes(),
                    record.is_trusted && !self.unsynced.contains(key),
                ])?,
            };
        }
        transaction.commit()
    }

    /// Records durably which `folders` the application of a standalone node is about to change.
    pub(crate) fn set_source(&self, folders: &Identities) -> Result<()> {
        let set = || {
            self.file.pragma_update(None, "synchronous", "FULL")?;
            let transaction = self.file.unchecked_transaction()?;
            transaction.execute("DELETE FROM source", ())?;
            for (key, (inode, born)) in folders {
                let values = params![key, *inode as i64, born, boot::id()];
                transaction.execute("INSERT INTO source VALUES (?, ?, ?, ?)", values)?;
            }
            transaction.commit()?;
            self.file.pragma_update(None, "synchronous", "NORMAL")
        };
        set().map_err(convert)
    }

    /// Whether [`Index::set_source`] has recorded some of `folders`, none of those is another folder now,
    /// and no power cut may have damaged their files since.
    pub(crate) fn is_source(&self, folders: &Identities) -> bool {
        let sql = "SELECT (inode, born) = (?, ?) AND (boot IS NULL OR boot = ?) FROM source WHERE folder = ?";
        let is_intact = |(key, (inode, born)): (&&str, &(u64, i64))| {
            let values = params![*inode as i64, born, boot::id(), key];
            self.file.query_row(sql, values, |row| row.get(0)).ok()
        };
        let recorded: Vec<bool> = folders.iter().filter_map(is_intact).collect();
        !recorded.is_empty() && !recorded.contains(&false)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn after_a_restart_only_the_files_that_were_synced_need_not_be_read() {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().canonicalize().unwrap().join("index.db");
        let stat = Stat::of(tempfile::tempfile().unwrap()).unwrap();
        let [synced, unsynced] = [1, 2].map(|inode| Stat { inode, ..stat });
        let mut index = Index::open(&path).unwrap();
        index.record(&synced, 10);
        index.note_sync();
        index.record(&unsynced, 20);
        index.save();
        assert_eq!(index.current_digest(&unsynced), Some(20));
        drop(index);

        let index = Index::open(&path).unwrap();
        assert_eq!(index.current_digest(&synced), Some(10));
        assert_eq!(index.current_digest(&unsynced), None);
        assert!(index.is_replicated(&unsynced, 20));
        assert!(!index.is_replicated(&unsynced, 21));
    }

    #[test]
    fn a_folder_is_no_source_after_a_power_cut() {
        let home = tempfile::tempdir().unwrap();
        let mut index = Index::open(&home.path().canonicalize().unwrap().join("index.db")).unwrap();
        let reboot = "UPDATE source SET boot = x'00' WHERE boot IS NOT NULL";
        let folders = Identities::from([("uploads", (7, 100))]);
        index.set_source(&folders).unwrap();
        index.note_sync();
        index.file.execute(reboot, ()).unwrap();
        assert!(index.is_source(&folders));

        index.set_source(&folders).unwrap();
        assert!(index.is_source(&folders));
        index.file.execute(reboot, ()).unwrap();
        assert!(!index.is_source(&folders));
        // A start that has failed also ends with a sync.
        index.note_sync();
        assert!(!index.is_source(&folders));
    }

    #[test]
    fn a_damaged_index_is_begun_again() {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().canonicalize().unwrap().join("index.db");
        std::fs::write(&path, [7; 8192]).unwrap();
        assert!(Index::open(&path).unwrap().records.is_empty());
    }
}

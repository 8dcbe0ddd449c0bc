//! The modes and owners of the folders **above** a root, which a machine may have to create.
//!
//! It creates them before it has the database, so it marks each until that has a row for it. A folder
//! that was there before may have other uses on this machine, and is never changed.

use std::ffi::OsString;
use std::path::Path;

use quorumlite::tool::files::{Places, resolve};
use quorumlite_base::error::Result;
use quorumlite_base::host::{accounts, private};
use rusqlite::params;

use crate::database::Database;
use crate::directory::{Directory, cannot};
use crate::replica::{FOLDER, Replica};
use crate::selection::Selection;
use crate::tree::{Entry, Kind, TOP};
use crate::writer::Writer;

/// It is created on demand, since builds that ignore it can use the same database.
const TABLE: &str =
    "CREATE TABLE IF NOT EXISTS above(key TEXT PRIMARY KEY, mode INTEGER, owner TEXT)";

/// Opens the root at `path`. If that is missing, creates it, and marks the new folders above it.
pub(crate) fn create_root(places: &Places, path: &Path) -> Result<Directory> {
    let missing: Vec<_> = path.ancestors().skip(1).take_while(|above| !above.exists()).collect();
    for above in missing.into_iter().rev() {
        let created = Directory::create(above).map_err(cannot("create", above))?;
        let marks = marks(places)?;
        marks.create_file(&mark(&created)).map_err(cannot("change", &marks.path))?;
    }
    Directory::create(path).map_err(cannot("create", path))
}

/// Stores what the active machine has, in the open write transaction. A later machine can only take
/// rights away, because its folder may be an unrelated one.
pub(crate) fn record(replica: &mut Replica, database: &Database) -> Result<()> {
    let sql = "INSERT INTO above VALUES (?1, ?2, ?3)
               ON CONFLICT DO UPDATE SET mode = mode & ?2 WHERE owner = ?3 AND mode & ~?2";
    for (key, folder) in folders(&replica.selection)? {
        database.execute(TABLE, ())?;
        let owner = replica.owners.name(&folder.stat);
        database.execute(sql, params![key, folder.stat.mode, &*owner])?;
        unmark(&marks(&replica.selection.places)?, &folder)?;
    }
    Ok(())
}

/// Gives the marked folders what is recorded. This must precede the files that they protect.
pub(crate) fn apply(replica: &mut Replica, database: &Database) -> Result<()> {
    for (key, folder) in folders(&replica.selection)? {
        let marks = marks(&replica.selection.places)?;
        let found = marks.stat_of(&mark(&folder)).map_err(cannot("read", &marks.path))?;
        if found.is_none() {
            continue;
        }
        let Some((mode, owner)) = recorded(database, &key)? else { continue };
        let entry = Entry {
            // This user need not own the original, but must be able to use the copy.
            mode: mode & 0o7777 | if accounts::is_root() { 0 } else { 0o700 },
            owner: owner.into(),
            modified: folder.stat.modified,
            ..Entry::new(TOP, TOP, key.as_ref(), Kind::Folder)
        };
        // As for any folder, the file system may have no modes.
        _ = Writer { database, owners: &mut replica.owners }.set_metadata(&entry, &folder);
        unmark(&marks, &folder)?;
    }
    Ok(())
}

fn recorded(database: &Database, key: &str) -> Result<Option<(u32, String)>> {
    if database.rows("SELECT 1 FROM sqlite_schema WHERE name = 'above'", (), |_| Ok(()))?.is_empty()
    {
        return Ok(None);
    }
    let sql = "SELECT mode, owner FROM above WHERE key = ?";
    Ok(database.rows(sql, [key], |row| Ok((row.get(0)?, row.get(1)?)))?.pop())
}

/// The folders above the roots with their keys, without those that the node itself is in.
fn folders(selection: &Selection) -> Result<Vec<(String, Directory)>> {
    let places = &selection.places;
    let mut found = Vec::new();
    for root in &selection.folders {
        for path in root.path.ancestors().skip(1).take_while(|it| !places.dir().starts_with(it)) {
            let folder = Directory::open(path).map_err(cannot("open", path))?;
            found.extend(places.path_from_root(path).zip(folder));
        }
    }
    Ok(found)
}

fn marks(places: &Places) -> Result<Directory> {
    let path = resolve(places.dir()).join(FOLDER);
    let opened = private::create_dir_all(&path).and_then(|()| Directory::create(&path));
    opened.map_err(cannot("create", &path))
}

/// The name of the mark. It does not fit another folder that is moved to the same path.
fn mark(folder: &Directory) -> OsString {
    format!("{}-{}.created", folder.stat.inode, folder.stat.born).into()
}

fn unmark(marks: &Directory, folder: &Directory) -> Result<()> {
    marks.remove_file(&mark(folder)).map_err(cannot("change", &marks.path))
}

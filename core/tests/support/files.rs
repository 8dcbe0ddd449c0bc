//! Helpers for tests that reach a node's database other than through its API.

use std::fs;
use std::path::{Path, PathBuf};

use quorumlite::{BackupFormat, BackupOptions, Node};
use rusqlite::{Connection, OpenFlags};

/// The files of a node, relative to its directory.
pub const MAIN: &str = "main.db";
pub const WAL: &str = "main.db-wal";
pub const SYSTEM: &str = "state/quorumlite.system";

/// A connection of a real driver to the database of `node`. Its calls block.
pub fn driver(node: &Node) -> Connection {
    let file = quorumlite::driver::file(node, None, None).expect("an open node");
    let vfs = quorumlite::driver::VFS_NAME;
    let connection = Connection::open_with_flags_and_vfs(file.path, OpenFlags::default(), vfs);
    let connection = connection.expect("a connection");
    connection.execute_batch(&file.pragma).expect("its options");
    connection
}

/// The database as SQL text. Unlike its hash, that does not depend on the layout of its pages.
pub async fn dump(node: &Node) -> String {
    let dir = tempfile::tempdir().expect("a directory");
    let options = BackupOptions { format: BackupFormat::Sql, ..BackupOptions::default() };
    node.backup(dir.path().join("dump"), options).await.expect("a dump");
    fs::read_to_string(dir.path().join("dump")).expect("a text")
}

/// Flips a bit of the byte at `offset` as a bad disk would: without changing the file's time.
pub fn flip_bit(path: &Path, offset: usize, bit: usize) {
    use std::io::{Seek, SeekFrom, Write};

    let byte = fs::read(path).expect("a file")[offset] ^ (1 << bit);
    let mut file = fs::File::options().write(true).open(path).expect("a file");
    let time = file.metadata().and_then(|found| found.modified()).expect("its time");
    file.seek(SeekFrom::Start(offset as u64)).expect("a position");
    file.write_all(&[byte]).and_then(|()| file.set_modified(time)).expect("a write");
}

/// The path and the bytes of every file below `dir`, in order.
pub fn contents(dir: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let entries = fs::read_dir(dir).expect("a folder").map(|entry| entry.expect("an entry").path());
    let of = |path: PathBuf| {
        if path.is_dir() {
            contents(&path)
        } else {
            vec![(path.clone(), fs::read(path).expect("a file"))]
        }
    };
    let mut files: Vec<_> = entries.flat_map(of).collect();
    files.sort();
    files
}

/// Whether a backup or a load has a temporary folder in the data directory `dir`.
pub fn has_scratch(dir: &Path) -> bool {
    let mut entries = fs::read_dir(dir).expect("a folder").flatten();
    entries.any(|entry| entry.file_name().to_string_lossy().starts_with("quorumlite.scratch"))
}

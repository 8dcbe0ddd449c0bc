//! On Apple systems, only `F_FULLFSYNC` survives a power cut. Rust's own syncs always use it, and
//! SQLite's VFS does if it gets `SQLITE_SYNC_FULL`. That flag can be observed on any system.

#![cfg(unix)]

use std::ffi::{CStr, c_int};
use std::sync::{Mutex, OnceLock};

use quorumlite::{Config, Node};
use rusqlite::ffi;

type Open = unsafe extern "C" fn(
    *mut ffi::sqlite3_vfs,
    ffi::sqlite3_filename,
    *mut ffi::sqlite3_file,
    c_int,
    *mut c_int,
) -> c_int;
type SyncFile = unsafe extern "C" fn(*mut ffi::sqlite3_file, c_int) -> c_int;

/// Only files with this in their path are observed.
const FOLDER: &str = "observed-syncs";

static REAL_OPEN: OnceLock<Open> = OnceLock::new();
static REAL_SYNC: OnceLock<SyncFile> = OnceLock::new();
static SYNC_FLAGS: Mutex<Vec<c_int>> = Mutex::new(Vec::new());

unsafe extern "C" fn open(
    vfs: *mut ffi::sqlite3_vfs,
    name: ffi::sqlite3_filename,
    file: *mut ffi::sqlite3_file,
    flags: c_int,
    flags_out: *mut c_int,
) -> c_int {
    // SAFETY: SQLite's arguments are passed on, an open file has methods, and their copy is leaked.
    unsafe {
        let code = REAL_OPEN.wait()(vfs, name, file, flags, flags_out);
        let is_observed =
            !name.is_null() && CStr::from_ptr(name).to_string_lossy().contains(FOLDER);
        if code == ffi::SQLITE_OK && is_observed {
            let mut methods = *(*file).pMethods;
            let real = methods.xSync.replace(sync).expect("a method");
            REAL_SYNC.get_or_init(|| real);
            (*file).pMethods = Box::into_raw(Box::new(methods));
        }
        code
    }
}

unsafe extern "C" fn sync(file: *mut ffi::sqlite3_file, flags: c_int) -> c_int {
    SYNC_FLAGS.lock().expect("no panic").push(flags & !ffi::SQLITE_SYNC_DATAONLY);
    // SAFETY: all files of the `unix` VFS have the same sync method.
    unsafe { REAL_SYNC.wait()(file, flags) }
}

fn observe_syncs() {
    // SAFETY: this VFS is a mutable static of SQLite, and the new method calls the old one.
    let real = unsafe { (*ffi::sqlite3_vfs_find(c"unix".as_ptr())).xOpen.replace(open) };
    REAL_OPEN.get_or_init(|| real.expect("a method"));
}

fn assert_syncs_were_full(what: &str) {
    let all = std::mem::take(&mut *SYNC_FLAGS.lock().unwrap());
    assert!(!all.is_empty(), "{what} was not synced");
    assert!(all.iter().all(|flags| *flags == ffi::SQLITE_SYNC_FULL), "{what}: {all:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn every_sync_by_sqlite_asks_for_a_full_flush() {
    quorumlite_sqlite::initialize().unwrap();
    let dir = tempfile::Builder::new().prefix(FOLDER).tempdir().unwrap();
    let plain_file = dir.path().join("app.db");
    // SQLite writes the first page of an empty file. Our own code switches other files to WAL mode.
    std::fs::write(&plain_file, "").unwrap();
    observe_syncs();

    let node = Node::open(Config::new(dir.path().join("node"))).await.unwrap();
    node.execute("CREATE TABLE t(a)", ()).await.unwrap();
    node.outbox().add("INSERT INTO t VALUES (1)", ()).await.unwrap();
    node.close().await.unwrap();
    // Closing syncs the empty journal once more, and SQLite always does that in the plain way.
    SYNC_FLAGS.lock().unwrap().pop();
    assert_syncs_were_full("the system database");

    quorumlite_sqlite::prepare_plain_file(&plain_file, true).unwrap();
    assert_syncs_were_full("an adopted file");
}

//! A synchronous single write on the leader: where it runs, and what happens if its caller fails.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::ffi::{c_char, c_int};
use std::sync::mpsc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use quorumlite::blocking::Connection;
use quorumlite::host::block_on;
use quorumlite::{Config, ErrorCode, ExecuteResult, Result, Statement, WriteOptions, params};
use rusqlite::auto_extension::{init_auto_extension, register_auto_extension};
use rusqlite::ffi;
use rusqlite::functions::FunctionFlags;

use crate::support::subprocess::run_in_subprocess;
use crate::support::{ENDLESS_TIMEOUT, TEST_TIMEOUT, eventually_sync};

/// Changes nothing on a worker. A busy machine can send any write there, so the tests repeat it.
const INSERT_ON_CALLER: &str = "INSERT INTO t SELECT 'caller' WHERE on_caller()";
const INSERT_OTHER: &str = "INSERT INTO t VALUES ('other')";

thread_local! {
    /// What the SQL function `on_caller()` does on this thread. It is false on threads without one.
    static HOOK: RefCell<Option<Box<dyn FnMut()>>> = const { RefCell::new(None) };
}

unsafe extern "C" fn add_on_caller(
    db: *mut ffi::sqlite3,
    error: *mut *mut c_char,
    _: *const ffi::sqlite3_api_routines,
) -> c_int {
    let add = |connection: rusqlite::Connection| {
        connection.create_scalar_function("on_caller", 0, FunctionFlags::SQLITE_UTF8, |_| {
            Ok(HOOK.with_borrow_mut(|hook| hook.as_mut().map(|hook| hook()).is_some()))
        })
    };
    // SAFETY: SQLite passes a connection that it is opening.
    unsafe { init_auto_extension(db, error, add) }
}

fn open() -> (tempfile::TempDir, Connection) {
    let dir = tempfile::tempdir().unwrap();
    let db = Connection::open(Config::new(dir.path()).timeout(TEST_TIMEOUT)).unwrap();
    db.execute("CREATE TABLE t(v)", ()).unwrap();
    (dir, db)
}

/// Runs the test `name` in a process whose connections all have `on_caller()`.
fn with_on_caller(name: &str, test: fn(Connection)) {
    run_in_subprocess(&format!("single_writes::{name}"), || {
        quorumlite_sqlite::initialize().unwrap();
        // SAFETY: the extension opens no connection and closes none.
        unsafe { register_auto_extension(add_on_caller) }.unwrap();
        let (_dir, db) = open();
        test(db);
    });
}

fn write(db: &Connection, sql: &str, options: WriteOptions) -> Result<ExecuteResult> {
    db.wait(db.node().execute_with(Statement::from(sql), options))
}

fn count(db: &Connection, value: &str) -> i64 {
    db.query_value("SELECT count(*) FROM t WHERE v = ?", params![value]).unwrap().unwrap()
}

/// A thread that is inside one instruction of its single write, and so has the write lock.
struct StuckCaller {
    release: mpsc::Sender<()>,
    thread: JoinHandle<Result<ExecuteResult>>,
}

impl StuckCaller {
    fn start(db: &Connection, timeout: Duration) -> StuckCaller {
        let db = db.clone();
        let (enter, entered) = mpsc::channel();
        let (release, released) = mpsc::channel();
        let thread = thread::spawn(move || {
            thread_local!(static HAS_ENTERED: Cell<bool> = const { Cell::new(false) });
            HOOK.set(Some(Box::new(move || {
                if !HAS_ENTERED.replace(true) {
                    enter.send(()).unwrap();
                    _ = released.recv();
                }
            })));
            eventually_sync("a write runs on its caller's thread", || {
                let options = WriteOptions { key: None, timeout: Some(timeout) };
                let result = write(&db, INSERT_ON_CALLER, options);
                HAS_ENTERED.get().then_some(result)
            })
        });
        entered.recv().unwrap();
        StuckCaller { release, thread }
    }

    fn finish(self) -> Result<ExecuteResult> {
        self.release.send(()).unwrap();
        self.thread.join().unwrap()
    }
}

#[test]
fn a_lone_write_runs_on_its_callers_thread_and_keeps_its_receipt() {
    with_on_caller("a_lone_write_runs_on_its_callers_thread_and_keeps_its_receipt", |db| {
        HOOK.set(Some(Box::new(|| {})));
        let mut attempts = 0;
        let (options, first) = eventually_sync("a write runs on its caller's thread", || {
            attempts += 1;
            let options = WriteOptions { key: Some(format!("key-{attempts}")), timeout: None };
            let result = write(&db, INSERT_ON_CALLER, options.clone()).unwrap();
            (result.rows_affected == 1).then_some((options, result))
        });
        assert_eq!(write(&db, INSERT_ON_CALLER, options.clone()).unwrap(), first);
        let reused = write(&db, INSERT_OTHER, options).unwrap_err();
        assert_eq!(reused.code(), ErrorCode::ConfigKeyReused);
        assert_eq!((count(&db, "caller"), count(&db, "other")), (1, 0));
    });
}

#[test]
fn the_writes_that_arrive_during_a_lone_one_share_a_commit() {
    with_on_caller("the_writes_that_arrive_during_a_lone_one_share_a_commit", |db| {
        let first = StuckCaller::start(&db, ENDLESS_TIMEOUT);
        let commits: BTreeSet<_> = thread::scope(|scope| {
            let insert = || write(&db, INSERT_OTHER, WriteOptions::default()).unwrap().index;
            let writers: Vec<_> = (0..16).map(|_| scope.spawn(insert)).collect();
            let waiting = || db.node().status().unwrap().waiting_proposals;
            eventually_sync("all wait", || (waiting() >= 16).then_some(()));
            first.finish().unwrap();
            writers.into_iter().map(|writer| writer.join().unwrap()).collect()
        });
        // The worker may have chosen its first batch before the others had arrived.
        assert!(commits.len() <= 2, "{commits:?}");
        assert_eq!(count(&db, "other"), 16);
    });
}

#[test]
fn a_caller_that_is_stuck_in_its_write_loses_the_lock() {
    with_on_caller("a_caller_that_is_stuck_in_its_write_loses_the_lock", |db| {
        let stuck = StuckCaller::start(&db, Duration::from_millis(300));
        db.execute(INSERT_OTHER, ()).unwrap();
        db.transaction(|tx| tx.execute(INSERT_OTHER, ())).unwrap();
        let error = stuck.finish().unwrap_err();
        assert_eq!((error.code(), error.maybe_applied()), (ErrorCode::Timeout, false), "{error}");
        db.execute(INSERT_OTHER, ()).unwrap();
        assert_eq!((count(&db, "caller"), count(&db, "other")), (0, 3));
    });
}

#[test]
fn an_endless_write_ends_when_its_caller_gives_up() {
    thread_local!(static DB: RefCell<Option<Connection>> = const { RefCell::new(None) });
    let is_on_worker = || {
        let status = DB.with_borrow(|db| db.as_ref().unwrap().node().status().unwrap());
        status.waiting_proposals == 1 && status.write_lock_holder.is_some()
    };
    let (_dir, db) = open();
    DB.set(Some(db.clone()));
    let endless = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) \
                   INSERT INTO t SELECT max(i) FROM n";
    let options = WriteOptions { key: None, timeout: Some(ENDLESS_TIMEOUT) };
    let call = db.node().execute_with(endless.into(), options);
    assert!(db.wait(async { block_on(call, Some(is_on_worker)) }).is_none());
    DB.set(None);
    db.execute(INSERT_OTHER, ()).unwrap();
    assert_eq!(db.query_value("SELECT count(*) FROM t", ()).unwrap(), Some(1_i64));
}

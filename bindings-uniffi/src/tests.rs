//! Guarantees that Kotlin and Swift rely on: the caller needs no runtime, a dropped call continues,
//! and a panic becomes an error.

use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

use crate::direct::{DirectReply, DirectRequest, dispatch};
use crate::operation::detachable;
use crate::{
    Cancellation, Config, Consistency, NativeError, NativeNode, Params, ReadOptions, Role, Rows,
    SqlCall, SqlReply, Statement, Value, open_node, open_nodes,
};

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

/// Polls a future as UniFFI does: on a thread outside tokio.
fn wait<T>(future: impl Future<Output = T>) -> T {
    let waker = Waker::from(Arc::new(Unpark(thread::current())));
    let mut future = pin!(future);
    loop {
        if let Poll::Ready(outcome) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
            return outcome;
        }
        thread::park();
    }
}

/// Waits until a condition holds.
#[track_caller]
fn wait_until(condition: impl Fn() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(60);
    while !condition() {
        assert!(Instant::now() < deadline, "the condition was not met within a minute");
        thread::sleep(Duration::from_millis(1));
    }
}

fn config(dir: &std::path::Path) -> Config {
    Config { dir: dir.to_string_lossy().into_owned(), timeout: Some(30.0), ..Config::default() }
}

fn sql(sql: &str, values: Vec<Value>) -> Statement {
    Statement { sql: sql.to_owned(), params: Params::Positional { values } }
}

fn open(config: Config) -> crate::operation::Result<Option<Arc<NativeNode>>> {
    wait(open_node(config, Cancellation::new()))
}

fn start_on(key: u64, call: SqlCall) -> DirectReply {
    dispatch(key, DirectRequest::StartAwaitable { call }).expect("a valid call")
}

fn start(node: &Arc<NativeNode>, call: SqlCall) -> DirectReply {
    start_on(node.clone().sql_key(), call)
}

fn finish(started: DirectReply) -> SqlReply {
    match started {
        DirectReply::Finished { reply } => reply,
        DirectReply::Awaitable { call } => {
            assert!(wait(call.finished()));
            finish(dispatch(0, DirectRequest::TakeReply { call }).expect("a reply"))
        }
        _ => panic!("another reply"),
    }
}

fn write(text: &str) -> SqlCall {
    SqlCall::Execute { statement: sql(text, Vec::new()), options: None }
}

fn read(node: &Arc<NativeNode>, statement: Statement, options: ReadOptions) -> Rows {
    let reply = finish(start(node, SqlCall::Query { statement, options: Some(options) }));
    let SqlReply::Queried { rows } = reply else { panic!("a query returns rows") };
    rows
}

/// A result with one value.
fn single(column: &str, value: Value) -> Rows {
    quorumlite::Rows::new(vec![column.to_owned()], vec![vec![value.into()]]).into()
}

fn count(node: &Arc<NativeNode>) -> Rows {
    let consistency = Some(Consistency::Linearizable);
    let options = ReadOptions { consistency, ..ReadOptions::default() };
    read(node, sql("SELECT count(*) FROM t", Vec::new()), options)
}

#[test]
fn values_round_trip_and_a_dropped_write_completes() {
    let dir = tempfile::tempdir().expect("a directory");
    let node = open(config(dir.path())).expect("a node").expect("not cancelled");
    finish(start(&node, write("CREATE TABLE t(a)")));
    let values = [
        Value::Null,
        Value::Integer { value: i64::MIN },
        Value::Real { value: -0.0 },
        Value::Text { value: "a\0b".to_owned() },
        Value::Blob { value: crate::Bytes(vec![0, 255]) },
    ];
    for v in &values {
        let rows = read(&node, sql("SELECT ?", vec![v.clone()]), ReadOptions::default());
        assert_eq!(rows, single("?", v.clone()));
    }

    if let DirectReply::Awaitable { call } = start(&node, write("INSERT INTO t VALUES (1)")) {
        call.cancel();
        assert!(!wait(call.finished()));
    }
    wait_until(|| count(&node) == single("count(*)", Value::Integer { value: 1 }));

    let status = node.status().expect("it is open");
    assert_eq!(status.not_serving, None);
    // An entry counts as applied only after the files have it, so a read can see its row first.
    wait_until(|| node.status().expect("it is open").waiting_entries == 0);
    let written = format!("quorumlite_writes_total{{node=\"{}\"}} 2\n", status.node_id);
    // The dropped call updates the metric on completion, possibly after the read saw its row.
    wait_until(|| node.metrics_text().expect("it is open").contains(&written));
    let events = node.events().expect("it is open");
    let first = wait(events.next()).expect("an event").expect("it is open");
    assert_eq!((first.kind.as_str(), first.node_id), ("leader_changed", Some(status.node_id)));

    let watch = wait(node.clone().watch(sql("SELECT a FROM t", Vec::new()), Cancellation::new()));
    let watch = watch.expect("a live query").expect("not cancelled");
    let first = finish(start_on(watch.sql_key(), SqlCall::NextRows));
    let SqlReply::Queried { rows } = first else { panic!("a live query returns rows") };
    assert_eq!(rows, single("a", Value::Integer { value: 1 }));
    let pending = start_on(watch.sql_key(), SqlCall::NextRows);
    assert!(matches!(pending, DirectReply::Awaitable { .. }));
    watch.end();
    assert!(matches!(finish(pending), SqlReply::Done));

    assert_eq!(open_nodes(), 1, "the only test that opens one");
    wait(node.shutdown()).expect("closed");
    assert_eq!(open_nodes(), 0);
    assert_eq!(wait(events.next()), Ok(None));
    assert_eq!(node.close_within(0.0), Ok(true), "it is closed already");
    wait(node.shutdown()).expect("closed again");
    let closed = wait(node.members());
    assert!(matches!(closed, Err(NativeError::Closed { .. })), "{closed:?}");
    assert!(matches!(node.status(), Err(NativeError::Closed { .. })));
}

#[test]
fn invalid_options_are_config_errors() {
    let dir = tempfile::tempdir().expect("a directory");
    let good = config(&dir.path().join("n"));
    let wrong = [
        (Config { timeout: Some(f64::NAN), ..good.clone() }, "CONFIG_INVALID"),
        (Config { timeout: Some(-1.0), ..good.clone() }, "CONFIG_INVALID"),
        (Config { timeout: Some(f64::MAX), ..good.clone() }, "CONFIG_INVALID"),
        (Config { ca: Some("a".to_owned()), ..good.clone() }, "CONFIG_INVALID"),
        (Config { role: Some(Role::Learner), ..good.clone() }, "CONFIG_INVALID"),
        (Config { max_log_bytes: Some(1), ..good.clone() }, "CONFIG_INVALID"),
        (Config { node_id: Some("a b".to_owned()), ..good }, "CONFIG_INVALID"),
    ];
    for (config, code) in wrong {
        match open(config) {
            Err(NativeError::Config { info }) => assert_eq!(info.code, code),
            Err(other) => panic!("{code}: {other:?}"),
            Ok(_) => panic!("{code}: opened"),
        }
    }
    assert!(!dir.path().join("n").exists(), "nothing is opened");
}

#[test]
fn a_malformed_direct_call_is_an_error() {
    for request in [&[][..], &[0, 0, 0, 99], &[0, 0, 0, 1, 0, 0, 0, 1, 127, 255, 255, 255]] {
        assert_eq!(crate::direct::exchange(0, request).content()[0], 1);
    }
}

#[test]
fn a_transaction_that_began_directly_commits_or_rolls_back() {
    let dir = tempfile::tempdir().unwrap();
    let node = open(config(dir.path())).unwrap().unwrap();
    finish(start(&node, write("CREATE TABLE t(a)")));
    for (end, rows) in [(SqlCall::RollBackTransaction, 0), (SqlCall::CommitTransaction, 1)] {
        let begin = DirectRequest::Begin { options: Default::default() };
        let begun = dispatch(node.clone().sql_key(), begin).unwrap();
        let DirectReply::Counted { count: key } = begun else { panic!("another reply") };
        let key = key.cast_unsigned();
        for call in [write("INSERT INTO t VALUES (1)"), end, SqlCall::RollBackTransaction] {
            finish(start_on(key, call));
        }
        let released = dispatch(key, DirectRequest::Release).unwrap();
        assert_eq!(matches!(released, DirectReply::Counted { .. }), rows == 1);
        let late = dispatch(key, DirectRequest::Start { call: write("DELETE FROM t") });
        assert_eq!(late.err().unwrap().info().code, "CONFIG_TRANSACTION_OVER");
        assert_eq!(count(&node), single("count(*)", Value::Integer { value: rows }));
    }
    wait(node.shutdown()).unwrap();
}

#[test]
fn a_panic_becomes_an_error() {
    let outcome = wait(detachable(async {
        if true {
            panic!("deliberate failure");
        }
        Ok(())
    }));
    let Err(NativeError::Internal { info }) = outcome else { panic!("{outcome:?}") };
    assert_eq!(info.code, "INTERNAL_PANIC");
}

/// What Swift's `DatabaseFile` does.
#[cfg(target_os = "linux")]
#[allow(unsafe_code)]
#[test]
fn a_connection_of_the_systems_sqlite_is_replicated_if_it_can_be_prepared() {
    use std::ffi::{CString, c_char, c_int};

    type Open = unsafe extern "C" fn(*const c_char, *mut u64) -> c_int;
    type Exec = unsafe extern "C" fn(u64, *const c_char, usize, usize, usize) -> c_int;
    type Close = unsafe extern "C" fn(u64) -> c_int;

    let dir = tempfile::tempdir().unwrap();
    let node = open(config(&dir.path().join("node"))).unwrap().unwrap();
    let file = || node.system_file(None).unwrap();
    let plain = dir.path().join("plain.db").to_string_lossy().into_owned();
    for (path, is_replicated) in [(file().path, true), (plain, false)] {
        let path = CString::new(path).unwrap();
        let statements = c"CREATE TABLE t(v); INSERT INTO t VALUES (uuid7())";
        let mut db = 0;
        // SAFETY: those are the types of SQLite's functions, and the connection is open.
        unsafe {
            let sqlite = libloading::Library::new("libsqlite3.so.0").unwrap();
            assert_eq!(sqlite.get::<Open>(c"sqlite3_open").unwrap()(path.as_ptr(), &raw mut db), 0);
            assert_eq!(crate::prepare_system_connection(file(), db).is_ok(), is_replicated);
            let exec = sqlite.get::<Exec>(c"sqlite3_exec").unwrap();
            assert_eq!(exec(db, statements.as_ptr(), 0, 0, 0), 0);
            sqlite.get::<Close>(c"sqlite3_close").unwrap()(db);
        }
    }
    assert_eq!(count(&node), single("count(*)", Value::Integer { value: 1 }));
}

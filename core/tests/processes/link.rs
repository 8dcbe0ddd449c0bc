//! A client's callbacks, and an owner that does not respond.

use std::num::NonZeroU32;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use quorumlite::{Aggregate, Authorization, Callbacks, Result, Session, Value};

use crate::common::eventually;
use crate::support::client_of;

struct Sum {
    total: i64,
    _alive: Arc<()>,
}

impl Aggregate for Sum {
    fn step(&mut self, arguments: Vec<Value>) -> Result<()> {
        self.total += arguments[0].as_i64().unwrap();
        Ok(())
    }

    fn inverse(&mut self, arguments: Vec<Value>) -> Result<()> {
        self.total -= arguments[0].as_i64().unwrap();
        Ok(())
    }

    fn value(&mut self) -> Result<Value> {
        Ok(Value::Integer(self.total))
    }

    fn finalize(&mut self) -> Result<Value> {
        self.value()
    }
}

fn sum(alive: Arc<()>) -> Result<Box<dyn Aggregate>> {
    Ok(Box::new(Sum { total: 0, _alive: alive }))
}

/// The first column, with -1 for NULL.
async fn integers(session: &Session, sql: &str) -> Vec<i64> {
    let result = session.execute(sql, ()).await.unwrap();
    result.rows().values().iter().map(|row| row[0].as_i64().unwrap_or(-1)).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn each_kind_of_callback_runs_in_a_client() {
    let dir = tempfile::tempdir().unwrap();
    let node = client_of(dir.path()).await;
    node.execute("CREATE TABLE t(a, hidden, denied)", ()).await.unwrap();
    let session = node.session(Default::default()).unwrap();
    let callbacks = Callbacks::default()
        .function("twice", Some(1), true, |row| Ok(Value::Integer(2 * row[0].as_i64().unwrap())))
        .function("arity", None, false, |row| Ok(Value::Integer(row.len() as i64)))
        .function("broken", Some(0), false, |_| Err(Callbacks::failure("out of order")))
        .aggregate("summed", Some(1), false, || sum(Arc::default()))
        .aggregate("moving", Some(1), true, || sum(Arc::default()))
        .fold("folded", Some(1), false, || sum(Arc::default()))
        .collation("backwards", |a, b| Ok(b.cmp(a)));
    session.set_callbacks(callbacks);
    let failure = async |sql: &str| session.execute(sql, ()).await.map(drop).unwrap_err();
    session
        .execute("INSERT INTO t VALUES (1, 0, 0), (twice(1), 0, 0), (3, 0, 0)", ())
        .await
        .unwrap();
    assert!(failure("SELECT broken()").await.message().contains("out of order"));
    assert_eq!(failure("UPDATE t SET a = (SELECT summed(1))").await.code(), "FORBIDDEN_CALLBACK");
    for control in ["BEGIN IMMEDIATE", "ROLLBACK"] {
        session.execute(control, ()).await.unwrap();
        for (sql, expected) in [
            ("SELECT arity(1, 2, 3)", &[3][..]),
            ("SELECT summed(a) FROM t", &[6][..]),
            ("SELECT summed(a) FROM t WHERE a > 9", &[-1][..]),
            ("SELECT folded(a) FROM t WHERE a > 9", &[0][..]),
            ("SELECT moving(a) OVER (ORDER BY a ROWS 1 PRECEDING) FROM t", &[1, 3, 5][..]),
            ("SELECT 'b' < 'a' COLLATE backwards", &[1][..]),
        ] {
            // A repeated statement must not run inline, on the task that receives the results.
            for _ in 0..4 {
                assert_eq!(integers(&session, sql).await, expected, "{sql}");
            }
        }
    }

    session.set_callbacks(Callbacks::default().authorizer(|action| match action.names {
        [Some("t"), Some("hidden")] => Authorization::Ignore,
        [Some("t"), Some("denied")] => Authorization::Deny,
        _ => Authorization::Allow,
    }));
    assert_eq!(integers(&session, "SELECT hidden FROM t WHERE a = 1").await, [-1]);
    assert_eq!(failure("SELECT denied FROM t").await.code(), "SQLITE_AUTH");
    session.set_callbacks(Callbacks::default().progress(NonZeroU32::MIN, || true));
    assert_eq!(integers(&session, "SELECT a FROM t").await, [1, 2, 3]);
    session.set_callbacks(Callbacks::default().progress(NonZeroU32::MIN, || false));
    assert_eq!(failure("SELECT a FROM t").await.code(), "SQLITE_INTERRUPT");
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stuck_callback_delays_no_one_and_stops_with_its_call() {
    let dir = tempfile::tempdir().unwrap();
    let (node, other) = (client_of(dir.path()).await, client_of(dir.path()).await);
    let (is_stuck, groups) = (Arc::new(AtomicBool::new(false)), Arc::new(()));
    let (flag, alive) = (is_stuck.clone(), Arc::downgrade(&groups));
    let callbacks = Callbacks::default()
        .aggregate("summed", Some(1), false, move || sum(alive.upgrade().unwrap()))
        .function("stuck", Some(1), false, move |row| {
            while row[0] == Value::Integer(2) && !Callbacks::should_stop() {
                flag.store(true, Ordering::SeqCst);
                std::thread::sleep(Duration::from_millis(1));
            }
            flag.store(false, Ordering::SeqCst);
            Ok(Value::Integer(1))
        });
    let timeout = Some(Duration::from_secs(3600));
    let session =
        node.session(quorumlite::SessionOptions { timeout, ..Default::default() }).unwrap();
    session.set_callbacks(callbacks);
    let meanwhile = async {
        eventually("the callback", || async { is_stuck.load(Ordering::SeqCst).then_some(()) })
            .await;
        other.execute("CREATE TABLE t(a)", ()).await.unwrap();
        assert!(node.query("SELECT a FROM t", ()).await.unwrap().is_empty());
        assert_eq!(Arc::strong_count(&groups), 2);
    };
    tokio::select! {
        result = session.execute("SELECT summed(stuck(column1)) FROM (VALUES (1), (2))", ()) => {
            panic!("{:?}", result.err());
        }
        () = meanwhile => {}
    }
    eventually("the end of the callback and of its aggregate", || async {
        (!is_stuck.load(Ordering::SeqCst) && Arc::strong_count(&groups) == 1).then_some(())
    })
    .await;
    assert_eq!(integers(&session, "SELECT stuck(1)").await, [1]);
    other.close().await.unwrap();
    node.close().await.unwrap();
}

#[cfg(unix)]
#[tokio::test(flavor = "multi_thread")]
async fn calls_to_a_suspended_owner_time_out_with_its_pid() {
    use quorumlite::{ReadOptions, Statement};

    let dir = tempfile::tempdir().unwrap();
    let owner = crate::support::Child::open(dir.path());
    let node = client_of(dir.path()).await;
    let options = ReadOptions { timeout: Some(Duration::from_millis(50)), ..Default::default() };
    let query = Statement::from("SELECT 1");
    owner.suspend();
    let (main, direct) = tokio::join!(node.query_with(query.clone(), options.clone()), async {
        node.try_query_blocking(&query, &options)
    });
    for error in [main.unwrap_err(), direct.unwrap_err()] {
        assert_eq!(error.code(), "TIMEOUT");
        assert!(error.message().contains(&format!("process {}", owner.pid())), "{error}");
    }
    owner.resume();
    assert_eq!(node.query("SELECT 2", ()).await.unwrap().values(), [[Value::Integer(2)]]);
    assert!(!node.is_owner());
    node.close().await.unwrap();
}

//! The write lock passes on before a commit is decided. The next holder must learn nothing from one that fails.

use std::time::Duration;

use quorumlite::{Node, Role};

use crate::support::proxy::Proxy;
use crate::support::sessions::{assert_waits, connect, fails, number, run};
use crate::support::{free_address, member};

#[tokio::test(flavor = "multi_thread")]
async fn an_insert_gets_no_uniqueness_error_for_a_row_whose_commit_fails() {
    let (dir, listen) = (tempfile::tempdir().unwrap(), free_address());
    // The leader refuses large rows, and a follower learns that only after a while.
    let proxy = Proxy::far(listen.clone(), Duration::from_millis(200)).await;
    let leader = member(dir.path(), "n1", &listen, &[]).advertise(proxy.address());
    let leader = Node::open(leader.max_database_bytes(50_000)).await.unwrap();
    let follower = member(dir.path(), "n2", &free_address(), &[proxy.address()]);
    let follower = Node::open(follower.role(Role::Learner)).await.unwrap();
    follower.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, v)", ()).await.unwrap();

    let ways = [
        (&follower, "transaction"),
        (&follower, "session"),
        (&leader, "session"),
        (&leader, "write"),
    ];
    for (id, (node, way)) in ways.into_iter().enumerate() {
        let (first, second) = (connect(node).await, connect(node).await);
        run(&first, &format!("BEGIN; INSERT INTO t VALUES ({id}, randomblob(100000))")).await;
        let sql = format!("INSERT INTO t VALUES ({id}, 'second')");
        let mut insert = std::pin::pin!(async {
            if way == "transaction" {
                // It has run on the pending row, so its transaction cannot go on.
                run(&second, "BEGIN").await;
                assert_eq!(fails(&second, &sql).await.code().as_str(), "COMMIT_CONFLICT");
                _ = second.execute("ROLLBACK", ()).await;
            }
            match way {
                "write" => drop(node.execute(&sql, ()).await.unwrap()),
                _ => run(&second, &sql).await,
            }
        });
        assert_waits(&mut insert).await;
        assert_eq!(tokio::join!(fails(&first, "COMMIT"), insert).0.code().as_str(), "SQLITE_FULL");
        assert_eq!(number(&second, "SELECT sum(v = 'second') FROM t").await, id as i64 + 1);
    }
    follower.close().await.unwrap();
    leader.close().await.unwrap();
}

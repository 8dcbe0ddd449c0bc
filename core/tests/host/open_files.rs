//! When descriptors run out, the error names that cause and nothing leaks.

#![cfg(target_os = "linux")]

use std::os::fd::{AsFd, AsRawFd};

use quorumlite::{Config, ErrorKind, Node, Result, params};

use crate::support::resources::set_limit;
use crate::support::subprocess::ran_in_subprocess;
use crate::support::{self, free_address, member};

/// The lowest free descriptor, if there is one. Only numbers below the limit can be allocated.
fn free_descriptor() -> Option<u64> {
    let copy = std::io::stdin().as_fd().try_clone_to_owned().ok()?;
    copy.as_raw_fd().try_into().ok()
}

fn next_descriptor() -> u64 {
    free_descriptor().expect("a free descriptor")
}

async fn use_it(config: Config) -> Result<()> {
    let node = Node::open(config).await?;
    let used = async {
        node.execute("CREATE TABLE IF NOT EXISTS t(a)", ()).await?;
        node.query("SELECT count(*) FROM t", ()).await.map(drop)
    };
    let used = used.await;
    set_limit(1000);
    node.close().await?;
    used
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: injects many faults"]
async fn descriptor_exhaustion_is_always_reported_as_such() {
    if ran_in_subprocess("open_files::descriptor_exhaustion_is_always_reported_as_such") {
        return;
    }
    set_limit(1000);
    let dir = tempfile::tempdir().unwrap();
    let old = Config::new(dir.path().join("old"));
    use_it(old.clone()).await.unwrap();
    let mut refused = 0;
    for (kind, limits) in [("old", 0..30), ("new", 0..30), ("member", 0..30)] {
        let mut opened = false;
        for more in limits {
            let config = match kind {
                "old" => old.clone(),
                "new" => Config::new(dir.path().join(format!("new{more}"))),
                _ => member(dir.path(), &format!("n{more}"), &free_address(), &[]),
            };
            set_limit(next_descriptor() + more);
            let used = use_it(config).await;
            set_limit(1000);
            match used {
                Ok(()) => {
                    opened = true;
                    break;
                }
                Err(e) => {
                    let found = (e.kind(), e.code().as_str());
                    let wanted = (ErrorKind::Unavailable, "OUT_OF_RESOURCES");
                    assert_eq!(found, wanted, "{kind}, {more} more: {e:?}");
                    assert!(e.message().contains("raise its limit"), "{e}");
                    refused += 1;
                }
            }
        }
        assert!(opened, "{kind}: 30 descriptors are enough");
    }
    assert!(refused >= 20, "only {refused} starts were refused");
}

/// Reads that exceed the available descriptors are queued and leave some descriptors free.
#[tokio::test(flavor = "multi_thread")]
async fn reads_share_the_available_descriptors() {
    if ran_in_subprocess("open_files::reads_share_the_available_descriptors") {
        return;
    }
    set_limit(1000);
    let dir = tempfile::tempdir().unwrap();
    let node = Node::open(Config::new(dir.path().join("data"))).await.unwrap();
    node.execute("CREATE TABLE t(a)", ()).await.unwrap();
    node.query("SELECT * FROM t", ()).await.unwrap();
    let used = next_descriptor();
    for more in 6..12 {
        let some = used + more;
        set_limit(some);
        let reads = (0..300).map(|i| {
            let node = node.clone();
            // Slow enough for many reads to overlap.
            let sql = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 5000) \
                       SELECT count(*) + (SELECT count(*) FROM t) * 0 + ? FROM n";
            tokio::spawn(async move { node.query(sql, params![i]).await })
        });
        for (i, read) in reads.collect::<Vec<_>>().into_iter().enumerate() {
            let rows = read.await.unwrap().unwrap_or_else(|e| panic!("read {i}: {e:?}"));
            assert_eq!(support::integer(&rows), 5000 + i as i64);
        }
        // Some descriptors remain for the application. The last reads may still be finishing.
        support::eventually_sync("some descriptors are left over", || {
            free_descriptor().filter(|next| next + 4 <= some)
        });
        node.execute("INSERT INTO t VALUES (1)", ()).await.unwrap();
    }
    set_limit(1000);
    node.close().await.unwrap();
}

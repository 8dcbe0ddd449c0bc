//! A database stays valid for plain SQLite, whichever built-in function its indexes call.

use std::path::Path;
use std::process::Command;

use quorumlite::{BackupOptions, Config, Node, Value};
use quorumlite_base::testing::report_skipped;
use rusqlite::functions::FunctionFlags;

use crate::support::{TEST_TIMEOUT, integer};

/// <https://www.sqlite.org/lang_mathfunc.html>. SQLite's usual builds have them, but rusqlite's has
/// not.
const MATH_FUNCTIONS: &str = "\
    acos acosh asin asinh atan atan2 atanh ceil ceiling cos cosh degrees exp floor ln log log10 \
    log2 mod pi pow power radians sin sinh sqrt tan tanh trunc";
/// SQLite itself has changed their last digits between versions.
const LOGARITHMS: &[&str] = &["log", "log10", "log2"];
const TABLE: &str = "CREATE TABLE t AS
    WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 200) SELECT i / 97.0 AS a FROM n";

async fn open() -> Node {
    Node::open(Config::new(":memory:").timeout(TEST_TIMEOUT)).await.unwrap()
}

/// Tries to create an index on each function that `is_wanted`, and backs the database up to `file`.
/// Returns how many it has created.
async fn index_functions(file: &Path, is_wanted: impl Fn(&str) -> bool) -> usize {
    let node = open().await;
    node.execute(TABLE, ()).await.unwrap();
    let listing = "SELECT DISTINCT name, iif(narg < 0, 2, narg) FROM pragma_function_list";
    let functions: Vec<(String, usize)> =
        node.query(listing, ()).await.unwrap().deserialize().unwrap();
    let mut created = 0;
    for (name, count) in functions.iter().filter(|(name, _)| is_wanted(name)) {
        let arguments = vec!["a"; *count].join(", ");
        let sql = format!("CREATE INDEX \"{name}/{count}\" ON t(\"{name}\"({arguments}))");
        created += usize::from(node.execute(sql, ()).await.is_ok());
    }
    node.backup(file, BackupOptions::default()).await.unwrap();
    node.close().await.unwrap();
    created
}

fn is_math(name: &str) -> bool {
    MATH_FUNCTIONS.split(' ').any(|function| function == name)
}

/// SQLite leaves REGEXP to an extension, and sqlite-vec is one. `docs/reference/compatibility.md`
/// names both.
fn needs_extension(name: &str) -> bool {
    name == "regexp" || name.starts_with("vec_")
}

#[tokio::test(flavor = "multi_thread")]
async fn indexes_on_functions_pass_the_integrity_check_of_plain_sqlite() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("copy.db");
    let created = index_functions(&file, |name| !is_math(name) && !needs_extension(name)).await;
    assert!(created > 30, "{created}");
    let plain = rusqlite::Connection::open(&file).unwrap();
    let found: String = plain.query_row("PRAGMA integrity_check", [], |row| row.get(0)).unwrap();
    assert_eq!(found, "ok");
}

#[tokio::test(flavor = "multi_thread")]
async fn indexes_on_math_functions_pass_the_integrity_check_of_the_sqlite3_shell() {
    let has_math = Command::new("sqlite3").args([":memory:", "SELECT pi()"]).output();
    if !has_math.is_ok_and(|output| output.status.success()) {
        return report_skipped("indexes on math functions (needs the program sqlite3)");
    }
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("copy.db");
    let created = index_functions(&file, |name| is_math(name) && !LOGARITHMS.contains(&name)).await;
    assert_eq!(created, MATH_FUNCTIONS.split(' ').count() - LOGARITHMS.len());
    let output = Command::new("sqlite3").arg(&file).arg("PRAGMA integrity_check").output().unwrap();
    assert_eq!(String::from_utf8_lossy(&output.stdout).trim(), "ok", "{output:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_index_on_a_removed_function_is_kept_and_its_error_names_the_function() {
    let node = open().await;
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("old.db");
    let old = rusqlite::Connection::open(&file).unwrap();
    let flags = FunctionFlags::SQLITE_DETERMINISTIC;
    old.create_scalar_function("md5", 1, flags, |_| Ok("hash")).unwrap();
    let schema = "CREATE TABLE t(a); CREATE INDEX i ON t(MD5(a)); INSERT INTO t VALUES (1)";
    old.execute_batch(schema).unwrap();
    drop(old);

    node.load(&file, Default::default()).await.unwrap();
    assert_eq!(integer(&node.query("SELECT a FROM t", ()).await.unwrap()), 1);
    let error = node.execute("INSERT INTO t VALUES (2)", ()).await.unwrap_err();
    assert!(error.message().starts_with("unknown function: MD5()"), "{error}");

    let session = node.session(Default::default()).unwrap();
    session.create_function("md5", Some(1), true, |_| Ok(Value::from("hash"))).await.unwrap();
    session.execute("INSERT INTO t VALUES (2)", ()).await.unwrap();
    node.execute("DROP INDEX i", ()).await.unwrap();
    node.execute("INSERT INTO t VALUES (3)", ()).await.unwrap();
    assert_eq!(integer(&node.query("SELECT sum(a) FROM t", ()).await.unwrap()), 6);
    node.close().await.unwrap();
}

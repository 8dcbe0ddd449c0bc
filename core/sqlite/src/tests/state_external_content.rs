//! External-content full-text indexes: FTS5's internal statements behave identically whether or not
//! a replica has them cached.

use super::state_support::*;

fn refusal(replica: &mut Replica, sql: &str) -> String {
    let error = replica.execute(&[sql]).unwrap_err();
    format!("{} {}", error.code(), error.message())
}

/// Compiling the view would be charged to the first search after a restart.
#[test]
fn complex_content_views_are_refused() {
    let mut replica = Replica::new();
    replica.execute(&["CREATE TABLE v0(id INTEGER PRIMARY KEY, a)"]).unwrap();
    for i in 1..=14 {
        let view = format!("CREATE VIEW v{i} AS SELECT id, a + a AS a FROM v{}", i - 1);
        replica.execute(&[&view]).unwrap();
    }
    let index = |view: &str| {
        format!("CREATE VIRTUAL TABLE f_{view} USING fts5(a, content='{view}', content_rowid='id')")
    };
    replica.execute(&[&index("v2")]).unwrap();
    let error = refusal(&mut replica, &index("v14"));
    assert!(error.contains("SQL_TOO_COMPLEX") && error.contains("f_v14"), "{error}");
    // The index may be created before the view.
    replica.execute(&[&index("later")]).unwrap();
    let later = "CREATE VIEW later AS SELECT * FROM";
    let error = refusal(&mut replica, &format!("{later} v14"));
    assert!(error.contains("SQL_TOO_COMPLEX") && error.contains("f_later"), "{error}");
    replica.execute(&[&format!("{later} v2")]).unwrap();
    replica.execute(&["INSERT INTO v0 VALUES (1, 2)"]).unwrap();
    replica.execute(&["INSERT INTO f_later(f_later) VALUES ('rebuild')"]).unwrap();
    assert_eq!(replica.query("SELECT a FROM f_later('8')")[0][0].as_i64(), Some(8));
}

#[test]
fn content_cannot_expose_node_local_state() {
    let mut replica = Replica::new();
    replica.execute(&["CREATE VIRTUAL TABLE g USING fts5(a)"]).unwrap();
    replica.execute(&["CREATE VIEW reads AS SELECT 1 AS id, g AS a FROM g('*reads')"]).unwrap();
    for (options, what) in [
        ("a, content='reads', content_rowid='id'", "hidden column"),
        ("g, content='g'", "hidden column"),
        ("a, con=g, content_row=g", "hidden column"),
        ("name, rootpage, content='sqlite_schema'", "is a page number"),
        ("position, content='_quorumlite_meta'", "reserved for Quorumlite"),
    ] {
        let error = refusal(&mut replica, &format!("CREATE VIRTUAL TABLE f USING fts5({options})"));
        assert!(error.contains("FORBIDDEN") && error.contains(what), "{options}: {error}");
    }
    replica.execute(&["CREATE VIRTUAL TABLE f USING fts5(a, content='g')"]).unwrap();
}

/// The view would compile once double-quoted strings are enabled.
#[test]
fn content_views_with_double_quoted_strings_are_checked() {
    let mut replica = Replica::new();
    replica.execute(&["CREATE VIRTUAL TABLE g USING fts5(a)"]).unwrap();
    replica
        .execute(&["CREATE VIEW v AS SELECT 1 AS id, \"text\" AS b, g AS a FROM g('*reads')"])
        .unwrap();
    let index = "CREATE VIRTUAL TABLE f USING fts5(a, content='v', content_rowid='id')";
    assert!(refusal(&mut replica, index).contains("hidden column"));
    // The switch is unchanged.
    assert!(refusal(&mut replica, "SELECT \"text\"").contains("text"));
}

/// SQLite makes more authorizer calls for a virtual table that is not yet connected.
#[test]
fn content_complexity_is_independent_of_restarts() {
    let trees: Vec<String> = (0..80).map(|i| format!("r{i}")).collect();
    let parts = trees.chunks(10).map(|trees| format!("SELECT 1 AS a FROM {}", trees.join(", ")));
    let view = format!("CREATE VIEW v AS {}", parts.collect::<Vec<_>>().join(" UNION ALL "));
    let mut setup: Vec<String> = trees
        .iter()
        .map(|tree| format!("CREATE VIRTUAL TABLE {tree} USING rtree(id, a, b, +c)"))
        .collect();
    setup.extend([view, "CREATE TABLE one(x)".into(), "INSERT INTO one SELECT a FROM v".into()]);
    let make = || {
        let mut replica = Replica::new();
        setup.iter().for_each(|sql| drop(replica.execute(&[sql]).unwrap()));
        replica
    };
    let (mut running, mut restarted) = (make(), make().reopen());
    for sql in [
        "CREATE VIRTUAL TABLE f USING fts5(a, content='v', content_rowid='a')",
        "CREATE TABLE z(i)",
    ] {
        let results = [&mut running, &mut restarted]
            .map(|r| r.execute(&[sql]).map_err(|e| e.code().to_owned()));
        assert_eq!(format!("{:?}", results[0]), format!("{:?}", results[1]), "{sql}");
    }
    assert_eq!(running.state(), restarted.state());
}

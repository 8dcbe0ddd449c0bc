//! Full-text indexes whose texts are in another table or view: what FTS5 compiles for them by itself is the same for
//! a replica that has done so before, and for one that has not.

use super::state_support::*;

fn refusal(replica: &mut Replica, sql: &str) -> String {
    let error = replica.execute(&[sql]).unwrap_err();
    format!("{} {}", error.code(), error.message())
}

/// Its SELECT would take the memory and the time of whoever searches first after a start.
#[test]
fn the_content_is_no_view_that_takes_much_to_compile() {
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
    // The index may be there first.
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
fn the_content_tells_nothing_of_one_node() {
    let mut replica = Replica::new();
    replica.execute(&["CREATE VIRTUAL TABLE g USING fts5(a)"]).unwrap();
    replica.execute(&["CREATE VIEW reads AS SELECT 1 AS id, g AS a FROM g('*reads')"]).unwrap();
    for (options, what) in [
        ("a, content='reads', content_rowid='id'", "searched"),
        ("g, content='g'", "searched"),
        ("a, con=g, content_row=g", "searched"),
        ("name, rootpage, content='sqlite_schema'", "place in one node's file"),
        ("position, content='_quorumlite_meta'", "replicated state machine"),
    ] {
        let error = refusal(&mut replica, &format!("CREATE VIRTUAL TABLE f USING fts5({options})"));
        assert!(error.contains("FORBIDDEN") && error.contains(what), "{options}: {error}");
    }
    replica.execute(&["CREATE VIRTUAL TABLE f USING fts5(a, content='g')"]).unwrap();
}

/// A string in double quotes may be a column today and a text once that is switched on.
#[test]
fn a_view_that_does_not_compile_yet_tells_nothing_either() {
    let mut replica = Replica::new();
    replica.execute(&["CREATE VIRTUAL TABLE g USING fts5(a)"]).unwrap();
    replica
        .execute(&["CREATE VIEW v AS SELECT 1 AS id, \"text\" AS b, g AS a FROM g('*reads')"])
        .unwrap();
    let index = "CREATE VIRTUAL TABLE f USING fts5(a, content='v', content_rowid='id')";
    assert!(refusal(&mut replica, index).contains("searched"));
    // The switch is as it was.
    assert!(refusal(&mut replica, "SELECT \"text\"").contains("text"));
}

/// SQLite asks more about a virtual table where it has not connected it yet.
#[test]
fn what_the_content_takes_does_not_depend_on_a_restart() {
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

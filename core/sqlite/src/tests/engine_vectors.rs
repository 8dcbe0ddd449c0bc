//! Vector tables obey the rules for shadow tables and the limits of statements.

use std::time::Instant;

use quorumlite_base::cancel::Cancel;

use super::*;
use crate::runtime::active_read::ActiveRead;

const SEARCH: &str = "SELECT rowid FROM v WHERE e MATCH zeroblob(4096) AND k = 1";

/// A table of 4 KiB vectors.
fn table(rows: u32, chunk_size: u32) -> Engine {
    let engine = Engine::new();
    engine
        .run(format!("CREATE VIRTUAL TABLE v USING vec0(e float[1024], chunk_size={chunk_size})"));
    engine.run(format!(
        "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT {rows}) \
         INSERT INTO v(e) SELECT zeroblob(4096) FROM n"
    ));
    engine
}

#[test]
fn a_vector_table_keeps_its_name_and_its_shadow_tables() {
    let engine = table(1, 8);
    for (sql, message) in [
        ("ALTER TABLE V RENAME TO w", "cannot rename"),
        ("DELETE FROM v_chunks", "may not be modified"),
        ("UPDATE V_VECTOR_CHUNKS00 SET vectors = x''", "may not be modified"),
        ("DROP TABLE v_vector_chunks00", "may not be modified"),
        ("ALTER TABLE v_vector_chunks00 RENAME TO w", "may not be modified"),
        ("CREATE INDEX i ON v_vector_chunks00(vectors)", "shadow table"),
    ] {
        let error = engine.refused(sql);
        assert!(error.message().contains(message), "{sql}: {error}");
    }
    assert_eq!(engine.one(SEARCH), Value::Integer(1));
    engine.run("DROP TABLE v");
    assert!(engine.values("SELECT name FROM sqlite_schema WHERE name GLOB 'v*'").is_empty());
}

#[test]
fn a_search_is_charged_for_the_vectors_that_it_scans() {
    let engine = table(400, 8);
    let scanned = 400 * 4096 / budget::BYTES_PER_STEP;
    Budget::inject(Some(scanned));
    assert_eq!(engine.refused(SEARCH).code(), "SQL_TOO_LONG");
    Budget::inject(Some(scanned * 3 / 2));
    engine.run(SEARCH);
}

#[test]
fn the_budget_can_end_anywhere_in_a_vector_statement() {
    let engine = table(1, 512);
    let json = format!("'[' || i || '{}]'", ",0.125".repeat(1023));
    for work in [
        format!("INSERT INTO v(e) SELECT {json} FROM n"),
        format!("SELECT max(vec_distance_l2({json}, e)) FROM n, v"),
        format!("SELECT sum(distance) FROM n CROSS JOIN v WHERE e MATCH {json} AND k = 1"),
    ] {
        let sql = format!("WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) {work}");
        for steps in (0..6000).step_by(250) {
            Budget::inject(Some(steps));
            let error = engine.refused(&*sql);
            assert_eq!(error.code(), "SQL_TOO_LONG", "{steps}: {error}");
        }
    }
}

#[test]
fn an_interrupted_search_has_no_result() {
    let assert_interrupted = |failure| match failure {
        Failure::Node(error) => assert_eq!(error.code(), "SQLITE_INTERRUPT"),
        Failure::Statement(error) => panic!("{error}"),
    };
    let mut engine = table(2000, 8);
    engine.run(SEARCH);
    budget::install(&mut engine.conn, || true).unwrap();
    assert_interrupted(engine.try_run(SEARCH).unwrap_err());

    let engine = table(1, 1024);
    let _expired = ActiveRead::begin(Instant::now(), &Cancel::new());
    assert_interrupted(execute::read(&engine.reader(), &SEARCH.into()).unwrap_err());
}

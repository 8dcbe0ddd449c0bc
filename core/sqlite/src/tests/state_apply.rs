//! Apply is atomic and exactly-once, and its clock is monotonic.

use quorumlite_base::error::ErrorKind;
use quorumlite_base::statement::Statement;
use quorumlite_base::value::Value;

use super::state_support::*;
use crate::apply::entry::{Entry, EntryKind};
use crate::runtime::budget::Budget;
use crate::state::dedup::Limits;
use crate::state::meta::Position;
use crate::storage::database::Database;
use crate::vfs::disk_full;

#[test]
fn only_committed_writes_survive_a_crash() {
    let mut r = Replica::new();
    r.execute(&["CREATE TABLE t(a)"]).unwrap();
    let result = r.execute(&["INSERT INTO t VALUES (7) RETURNING a"]).unwrap().remove(0);
    assert_eq!((result.rows_affected, result.last_insert_rowid, result.index), (1, 1, 2));
    assert_eq!(result.rows.values(), [[Value::Integer(7)]]);
    assert_eq!(r.db.applied_index(), 2);
    // This transaction is still open at the crash.
    let conn = r.writer.conn.as_ref().unwrap();
    conn.execute_batch("BEGIN IMMEDIATE; INSERT INTO t VALUES (8)").unwrap();
    let r = r.reopen();
    assert_eq!(r.query("SELECT a FROM t"), [[Value::Integer(7)]]);
    assert_eq!(r.writer.applied().position, Some(at(2)));
    assert_eq!(r.db.applied_index(), 2);
    assert_eq!(r.db.content_hash().unwrap().1, 2);
}

#[test]
fn blank_and_membership_entries_move_the_position() {
    let mut r = Replica::new();
    assert_eq!(r.writer.applied().position, None);
    let members = bytes::Bytes::from_static(b"members");
    let position = Position { term: 3, index: 2 };
    let results = r
        .writer
        .apply(vec![
            Entry { position: at(1), kind: EntryKind::Blank },
            Entry { position, kind: EntryKind::Membership(members.clone()) },
        ])
        .unwrap();
    assert_eq!(results.iter().map(Vec::len).collect::<Vec<_>>(), [0, 0]);
    for _ in 0..2 {
        let applied = r.writer.applied();
        assert_eq!(applied.position, Some(position));
        assert_eq!(applied.membership, Some((Some(position), members.clone())));
        r = r.reopen();
    }
}

#[test]
fn a_command_is_atomic_and_names_the_failed_statement() {
    let mut r = Replica::new();
    r.execute(&["CREATE TABLE t(a UNIQUE)", "INSERT INTO t VALUES (1)"]).unwrap();
    let e = r
        .execute(&[
            "INSERT INTO t VALUES (2)",
            "UPDATE t SET a = 3 WHERE a = 1",
            "INSERT INTO t VALUES (2)",
        ])
        .unwrap_err();
    assert_eq!((e.kind(), e.code()), (ErrorKind::Constraint, "SQLITE_CONSTRAINT_UNIQUE"));
    assert!(e.message().starts_with("statement 3: "), "{e}");
    assert_eq!(r.query("SELECT a FROM t"), [[Value::Integer(1)]]);
    let e = r.execute(&["INSERT INTO t VALUES (1)"]).unwrap_err();
    assert!(e.message().starts_with("UNIQUE"), "{e}");
    // OR FAIL keeps the rows before the failure, but the command rolls them back.
    let e = r.execute(&["INSERT OR FAIL INTO t VALUES (5), (1)"]);
    assert_eq!(code(&e), "SQLITE_CONSTRAINT_UNIQUE");
    assert_eq!(r.count("t"), 1);
    assert_eq!(r.execute(&[]).unwrap(), []);
}

#[test]
fn or_rollback_fails_its_command_and_no_other() {
    let mut r = Replica::new();
    r.execute(&["CREATE TABLE t(a UNIQUE)"]).unwrap();
    r.execute(&["CREATE TRIGGER no BEFORE INSERT ON t WHEN new.a = 13 \
         BEGIN SELECT RAISE(ROLLBACK, 'unlucky'); END"])
        .unwrap();
    let sql = |s| vec![s];
    let entries = vec![
        entry(3, vec![command(1, 1, 0, &sql("INSERT INTO t VALUES (1)"))]),
        entry(
            4,
            vec![
                command(1, 2, 0, &sql("INSERT INTO t VALUES (2)")),
                command(
                    1,
                    3,
                    0,
                    &["INSERT INTO t VALUES (3)", "INSERT OR ROLLBACK INTO t VALUES (1)"],
                ),
                command(1, 4, 0, &sql("INSERT INTO t VALUES (4)")),
                command(1, 5, 0, &sql("INSERT INTO t VALUES (13)")),
                command(1, 6, 0, &sql("INSERT INTO t VALUES (6)")),
            ],
        ),
        entry(5, vec![command(1, 7, 0, &sql("INSERT OR ROLLBACK INTO t VALUES (6)"))]),
        entry(6, vec![command(1, 8, 0, &sql("INSERT INTO t VALUES (8)"))]),
    ];
    let results = r.writer.apply(entries).unwrap();
    assert_eq!(results.iter().map(Vec::len).collect::<Vec<_>>(), [1, 5, 1, 1]);
    let ok: Vec<Vec<bool>> =
        results.iter().map(|e| e.iter().map(|c| c.is_ok()).collect()).collect();
    assert_eq!(ok, [vec![true], vec![true, false, true, false, true], vec![false], vec![true]]);
    assert_eq!(code(&results[1][1]), "SQLITE_CONSTRAINT_UNIQUE");
    assert!(results[1][1].as_ref().unwrap_err().message().starts_with("statement 2: "));
    assert_eq!(code(&results[1][3]), "SQLITE_CONSTRAINT_TRIGGER");
    assert_eq!(results[1][3].as_ref().unwrap_err().message(), "unlucky");
    let rows: Vec<i64> =
        r.query("SELECT a FROM t ORDER BY a").iter().map(|v| v[0].as_i64().unwrap()).collect();
    assert_eq!(rows, [1, 2, 4, 6, 8]);
    r.check_memory();
    assert_eq!(r.writer.applied().position, Some(at(6)));
}

#[test]
fn a_deferred_foreign_key_fails_the_command_that_breaks_it() {
    let mut r = Replica::new();
    r.execute(&[
        "CREATE TABLE p(id INTEGER PRIMARY KEY)",
        "CREATE TABLE c(p INTEGER REFERENCES p DEFERRABLE INITIALLY DEFERRED)",
        "CREATE TABLE i(p INTEGER REFERENCES p)",
    ])
    .unwrap();
    let results = r
        .writer
        .apply(vec![entry(
            2,
            vec![
                command(1, 1, 0, &["INSERT INTO c VALUES (1)"]),
                command(1, 2, 0, &["INSERT INTO c VALUES (2)", "INSERT INTO p VALUES (2)"]),
                command(1, 3, 0, &["PRAGMA defer_foreign_keys = ON", "INSERT INTO i VALUES (3)"]),
                // The setting ended with its command, so the first statement fails.
                command(1, 4, 0, &["INSERT INTO i VALUES (4)", "INSERT INTO p VALUES (4)"]),
                command(
                    1,
                    5,
                    0,
                    &[
                        "PRAGMA defer_foreign_keys = ON",
                        "INSERT INTO i VALUES (5)",
                        "INSERT INTO p VALUES (5)",
                    ],
                ),
            ],
        )])
        .unwrap()
        .remove(0);
    for failed in [0, 2, 3] {
        let e = results[failed].as_ref().unwrap_err();
        assert_eq!((e.kind(), e.code()), (ErrorKind::Constraint, "SQLITE_CONSTRAINT_FOREIGNKEY"));
        assert_eq!(e.sqlite_code(), Some(787));
    }
    assert!(results[3].as_ref().unwrap_err().message().starts_with("statement 1"));
    assert!(results[1].is_ok() && results[4].is_ok(), "{results:?}");
    assert_eq!(r.query("SELECT p FROM c"), [[Value::Integer(2)]]);
    assert_eq!(r.query("SELECT p FROM i"), [[Value::Integer(5)]]);
}

#[test]
fn command_time_is_monotonic() {
    let mut r = Replica::new();
    r.execute(&["CREATE TABLE t(at)"]).unwrap();
    let now = ["INSERT INTO t VALUES (strftime('%s', 'now'))"];
    for (index, seconds) in [(2, 100), (3, 50), (4, 101)] {
        if index == 3 {
            r = r.reopen();
        }
        r.apply(timed(index, seconds * 1_000_000, vec![command(9, index, 0, &now)]))
            .remove(0)
            .unwrap();
    }
    let seen: Vec<_> =
        r.query("SELECT at FROM t").iter().map(|v| v[0].as_str().unwrap().to_owned()).collect();
    assert_eq!(seen, ["100", "100", "101"]);
    assert_eq!(r.writer.applied().timestamp_us, 101_000_000);
}

#[test]
fn a_retry_returns_the_original_result() {
    let mut r = Replica::new();
    r.execute(&["CREATE TABLE t(a UNIQUE)"]).unwrap();
    let insert = ["INSERT INTO t VALUES (1) RETURNING a, 'x', 2.5, NULL, x'00ff'"];
    let first = r.apply(entry(2, vec![command(7, 5, 3, &insert)])).remove(0).unwrap();
    let failed = r.apply(entry(3, vec![command(7, 6, 3, &insert)])).remove(0).unwrap_err();
    for round in 0..2u64 {
        // The retries share an entry with a new command from the same client.
        let again = r.apply(entry(
            4 + round,
            vec![
                command(7, 5, 3, &insert),
                command(7, 6, 3, &insert),
                command(7, 8 + round, 3, &[]),
            ],
        ));
        assert_eq!(again[0].as_ref().unwrap(), &first);
        let e = again[1].as_ref().unwrap_err();
        assert_eq!(
            (e.kind(), e.code(), e.message(), e.sqlite_code(), e.retryable()),
            (
                failed.kind(),
                failed.code(),
                failed.message(),
                failed.sqlite_code(),
                failed.retryable()
            )
        );
        r = r.reopen();
    }
    assert_eq!(r.count("t"), 1);
    assert_eq!(first[0].index, 2);
}

#[test]
fn a_duplicate_within_one_entry_is_not_applied() {
    let mut r = Replica::new();
    r.execute(&["CREATE TABLE t(a)"]).unwrap();
    let c = command(7, 1, 0, &["INSERT INTO t VALUES (1)"]);
    let results = r.apply(entry(2, vec![c.clone(), c]));
    assert_eq!(results[0].as_ref().unwrap(), results[1].as_ref().unwrap());
    assert_eq!(r.count("t"), 1);
}

#[test]
fn an_acknowledged_request_id_expires() {
    let mut r = Replica::new();
    r.execute(&["CREATE TABLE t(a)"]).unwrap();
    let insert = ["INSERT INTO t VALUES (1)"];
    for sequence in 1..=5u64 {
        r.apply(entry(1 + sequence, vec![command(7, sequence, sequence, &insert)]))
            .remove(0)
            .unwrap();
    }
    // One for the command that made the table, one for the last of client 7.
    assert_eq!(r.state().kept.len(), 2);
    for index in 7..9 {
        let result = r.apply(entry(index, vec![command(7, 2, 0, &insert)])).remove(0);
        assert_eq!(code(&result), "EXPIRED_IDENTITY");
        assert_eq!(result.unwrap_err().kind(), ErrorKind::Timeout);
        r = r.reopen();
    }
    assert_eq!(r.count("t"), 5);
    // An invalid acknowledgement does not affect the client's later commands.
    r.apply(entry(9, vec![command(7, 6, u64::MAX, &insert)])).remove(0).unwrap();
    r.apply(entry(10, vec![command(7, 7, 0, &insert)])).remove(0).unwrap();
}

#[test]
fn large_results_are_not_kept_for_retries() {
    let mut r = Replica::new();
    r.execute(&["CREATE TABLE t(a)"]).unwrap();
    let insert = ["INSERT INTO t VALUES (hex(zeroblob(4000))) RETURNING a"];
    let first = r.apply(entry(2, vec![command(7, 1, 0, &insert)])).remove(0).unwrap();
    assert_eq!(first[0].rows.values()[0][0].as_str().map(str::len), Some(8000));
    for index in 3..5 {
        let again = r.apply(entry(index, vec![command(7, 1, 0, &insert)])).remove(0);
        assert_eq!(code(&again), "RESULT_DROPPED");
        assert!(again.unwrap_err().message().contains("index 2"));
        r = r.reopen();
    }
    assert_eq!(r.count("t"), 1);
    let conn = r.writer.conn.as_ref().unwrap();
    let size: i64 = conn
        .query_row("SELECT length(results) FROM _quorumlite_recent WHERE log_index = 2", [], |r| {
            r.get(0)
        })
        .unwrap();
    assert!(size < 100, "{size}");
}

#[test]
fn an_entry_with_huge_results_is_deduplicated() {
    let mut r = Replica::new();
    r.execute(&["CREATE TABLE t(a)"]).unwrap();
    let many = vec!["INSERT INTO t VALUES (1)"; 5000];
    let first = r.apply(entry(2, vec![command(7, 1, 0, &many)])).remove(0).unwrap();
    assert_eq!(first.len(), 5000);
    let again = r.apply(entry(3, vec![command(7, 1, 0, &many)])).remove(0);
    assert_eq!(code(&again), "RESULT_DROPPED");
    assert_eq!(r.count("t"), 5000);

    // Exceed the limit on stored results per entry.
    let rows = ["SELECT hex(zeroblob(2000))"];
    let wrong = format!("SELECT '{}' FROM nowhere_{}", "x".repeat(5000), "y".repeat(5000));
    let commands: Vec<_> = (0..1600)
        .map(|n| command(n, 1, 0, if n % 2 == 0 { &rows[..] } else { &[] }))
        .map(|mut c| {
            if c.statements.is_empty() {
                c.statements = [Statement::from(wrong.as_str())].into();
            }
            c
        })
        .collect();
    let first = r.apply(entry(4, commands.clone()));
    assert!(first[1598].is_ok() && first[1599].is_err());
    let again = r.apply(entry(5, commands));
    assert_eq!(again[0].as_ref().unwrap(), first[0].as_ref().unwrap());
    assert_eq!(code(&again[1598]), "RESULT_DROPPED");
    assert_eq!(code(&again[1599]), code(&first[1599]));
    r.check_memory();
}

#[test]
fn a_full_disk_gives_no_result_and_the_entry_can_be_retried_or_voided() {
    for voids in [false, true] {
        let mut r = Replica::new();
        r.execute(&["CREATE TABLE t(a)"]).unwrap();
        let before = r.state();
        let insert = || entry(2, vec![command(1, 1, 0, &["INSERT INTO t VALUES (1)"])]);
        disk_full::inject(true);
        let failed = r.writer.apply(vec![insert()]);
        disk_full::inject(false);
        let e = failed.unwrap_err();
        assert_eq!((e.kind(), e.code()), (ErrorKind::Unavailable, "SQLITE_FULL"));
        assert!(r.db.failure().is_none());
        assert_eq!(r.state(), before);
        assert_eq!(r.db.visible_index(), 1);
        // The failed COMMIT does not count as one.
        assert!(r.db.hold(crate::Hold { index: 2, term: 1, after: 2 }));
        r.db.watchdog().observe(Position { term: 1, index: 3 }, Some(if voids { 2 } else { 0 }));
        assert_eq!(r.apply(insert())[0].is_err(), voids);
        assert_eq!(r.reopen().count("t") == 0, voids);
    }
}

#[test]
fn an_endless_statement_fails_only_its_command() {
    let mut r = Replica::new();
    r.execute(&["CREATE TABLE t(a)"]).unwrap();
    let endless = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) \
                   INSERT INTO t SELECT i FROM n";
    let commands = ["INSERT INTO t VALUES (1)", endless, "INSERT INTO t VALUES (2)", "SELECT 1"];
    let commands = (1..).zip(commands).map(|(n, sql)| command(7, n, 0, &[sql])).collect();
    Budget::inject(Some(1_000_000));
    let results = r.apply(entry(2, commands));
    Budget::inject(None);
    assert_eq!(results.iter().map(|c| c.is_ok()).collect::<Vec<_>>(), [true, false, true, true]);
    assert_eq!(r.query("SELECT a FROM t"), [[Value::Integer(1)], [Value::Integer(2)]]);
    r.check_memory();
}

/// Each result includes its column names.
#[test]
fn column_names_count_towards_the_result_limit() {
    let mut r = Replica::new();
    r.execute(&[&format!("CREATE TABLE w({})", "x".repeat(500_000))]).unwrap();
    r.execute(&["SELECT * FROM w"; 10]).unwrap();
    let error = r.execute(&["SELECT * FROM w"; 100]).unwrap_err();
    assert_eq!(error.code(), "BUSY_RESULT_TOO_LARGE");
}

/// The setting is replicated data: it applies to later commands, survives restarts and rolls back
/// with its command.
#[test]
fn the_budget_is_a_replicated_setting() {
    const GET_BUDGET: &str = "PRAGMA quorumlite_write_steps";
    // About 4 million steps.
    const LONG: &str = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 400000) \
                        INSERT INTO t SELECT count(*) FROM n";
    let set = |steps: u64| format!("PRAGMA quorumlite_write_steps = {steps}");
    let mut r = Replica::new();
    r.execute(&["CREATE TABLE t(a)"]).unwrap();
    assert_eq!(r.query(GET_BUDGET), [[Value::Integer(250_000_000)]]);
    r.execute(&[LONG]).unwrap();

    let low = set(1_000_000);
    // The new budget does not apply to the command that sets it.
    assert_eq!(r.execute(&[&low, LONG, GET_BUDGET]).unwrap()[0].rows_affected, 0);
    assert_eq!(r.query(GET_BUDGET), [[Value::Integer(1_000_000)]]);
    assert_eq!(r.execute(&[LONG]).unwrap_err().code(), "SQL_TOO_LONG");
    r = r.reopen();
    assert_eq!(r.execute(&[LONG]).unwrap_err().code(), "SQL_TOO_LONG");

    // It rolls back with its command, also if the whole transaction aborts.
    let high = set(300_000_000);
    for failing in ["INSERT INTO missing VALUES (1)", "INSERT OR ROLLBACK INTO t(rowid) VALUES (1)"]
    {
        let commands = [vec![high.as_str(), failing], vec![LONG], vec![high.as_str()], vec![LONG]];
        let commands = (1..).zip(commands).map(|(n, sql)| command(9, n, 0, &sql)).collect();
        let index = r.writer.applied().index() + 1;
        let results = r.apply(entry(index, commands));
        assert_eq!(
            results.iter().map(Result::is_ok).collect::<Vec<_>>(),
            [false, false, true, true]
        );
        r.execute(&[&low]).unwrap();
    }
    assert_eq!(r.execute(&[LONG]).unwrap_err().code(), "SQL_TOO_LONG");
    r.execute(&[&high]).unwrap();
    r.execute(&[LONG]).unwrap();
    r.check_memory();
}

#[test]
fn the_least_recently_used_client_is_evicted() {
    let limits = Limits { clients: 3, results_per_client: 2, ..Limits::default() };
    let mut r = Replica::with_limits(limits);
    r.execute(&["CREATE TABLE t(a)"]).unwrap();
    let insert = ["INSERT INTO t VALUES (1)"];
    // Clients 1 to 3 evict the setup client. Client 1 writes again, so 4 evicts 2.
    r.apply(entry(2, (1..=3).map(|c| command(c, 10, 0, &insert)).collect()));
    r.apply(entry(3, vec![command(1, 11, 0, &insert)]));
    r.apply(entry(4, vec![command(4, 10, 0, &insert)]));
    assert_eq!(r.count("t"), 5);
    r.check_memory();
    let mut r = r.reopen();
    // Client 1 is still known; client 2 is not.
    r.apply(entry(5, vec![command(1, 10, 0, &insert)]));
    assert_eq!(r.count("t"), 5);
    r.apply(entry(6, vec![command(2, 10, 0, &insert)]));
    assert_eq!(r.count("t"), 6);
    // Only a client's latest results are kept. Earlier ones expire.
    for sequence in 11..=14 {
        r.apply(entry(sequence - 4, vec![command(2, sequence, 0, &insert)]));
    }
    r.check_memory();
    let expired = r.apply(entry(11, vec![command(2, 12, 0, &insert)])).remove(0);
    assert_eq!(code(&expired), "EXPIRED_IDENTITY");
    assert!(r.apply(entry(12, vec![command(2, 13, 0, &insert)]))[0].is_ok());
    assert_eq!(r.count("t"), 10);
}

#[test]
fn entries_out_of_order_stop_the_node() {
    let mut r = Replica::new();
    r.execute(&["CREATE TABLE t(a)"]).unwrap();
    let blank = |index| Entry { position: at(index), kind: EntryKind::Blank };
    let before = r.state();
    let e = r
        .writer
        .apply(vec![entry(2, vec![command(1, 1, 0, &["INSERT INTO t VALUES (1)"])]), blank(2)])
        .unwrap_err();
    assert_eq!(e.code(), "APPLY_OUT_OF_ORDER");
    assert_eq!(r.count("t"), 0);
    let e = r.writer.apply(vec![blank(2)]).unwrap_err();
    assert!(e.message().contains("stopped"), "{e}");
    assert!(r.db.checkpoint().is_err());
    let mut r = r.reopen();
    assert_eq!(r.state(), before);
    r.writer.apply(vec![blank(2)]).unwrap();
}

#[test]
fn a_barrier_makes_what_was_applied_durable() {
    let mut r = Replica::new();
    assert_eq!(r.db.durable(), None);
    assert_eq!(r.db.barrier().unwrap().position, None);
    r.execute(&["CREATE TABLE t(a)"]).unwrap();
    assert_eq!(r.db.durable(), None);
    assert_eq!(r.db.barrier().unwrap().position, Some(at(1)));
    assert_eq!(r.db.durable(), Some(at(1)));
}

#[test]
fn a_foreign_database_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let folder = dir.path().join("state");
    std::fs::create_dir(&folder).unwrap();
    let file = folder.join("quorumlite.replica");
    let conn = rusqlite::Connection::open(&file).unwrap();
    conn.execute_batch("CREATE TABLE mine(a)").unwrap();
    drop(conn);
    let e = Database::open(dir.path()).err().unwrap();
    assert_eq!((e.kind(), e.code()), (ErrorKind::Corruption, "NOT_A_REPLICA"));
    std::fs::write(&file, [7; 4096]).unwrap();
    let e = Database::open(dir.path()).err().unwrap();
    assert_eq!(e.kind(), ErrorKind::Corruption, "{e:?}");
}

#[test]
fn a_later_format_is_refused() {
    let r = Replica::new();
    let conn = r.writer.conn.as_ref().unwrap();
    conn.execute_batch("UPDATE _quorumlite_meta SET value = 99 WHERE key = 'format_version'")
        .unwrap();
    let Replica { dir, db, writer, .. } = r;
    drop((db, writer));
    let e = Database::open(dir.path()).err().unwrap();
    assert_eq!((e.kind(), e.code()), (ErrorKind::Config, "FORMAT_TOO_NEW"));
}

#[test]
fn each_command_draws_from_its_own_seed() {
    let mut r = Replica::new();
    r.execute(&["CREATE TABLE t(a)"]).unwrap();
    let draw = ["INSERT INTO t VALUES (random())", "INSERT INTO t VALUES (random())"];
    for (index, client) in [(2, 1), (3, 2)] {
        r.apply(entry(index, vec![command(client, 5, 0, &draw)])).remove(0).unwrap();
    }
    let values = r.query("SELECT a FROM t");
    assert_ne!(values[0], values[1]);
    assert_eq!(values[..2], values[2..]);
}

#[test]
fn change_counters_reset_between_commands() {
    let mut r = Replica::new();
    r.execute(&["CREATE TABLE t(a)", "CREATE TABLE seen(c, r)"]).unwrap();
    let look = ["INSERT INTO seen SELECT changes(), last_insert_rowid()"];
    r.execute(&["INSERT INTO t VALUES (1), (2), (3)"]).unwrap();
    r.execute(&look).unwrap();
    let mut r = r.reopen();
    r.execute(&look).unwrap();
    assert_eq!(r.query("SELECT DISTINCT c, r FROM seen"), [[Value::Integer(0), Value::Integer(0)]]);
}

#[test]
fn users_cannot_modify_internal_state() {
    let mut r = Replica::new();
    r.execute(&["CREATE TABLE t(a)"]).unwrap();
    for sql in [
        "COMMIT",
        "ROLLBACK",
        "/* quorumlite */ COMMIT",
        "/* quorumlite */ RELEASE quorumlite_command",
        "DELETE FROM _quorumlite_recent",
        "UPDATE _quorumlite_meta SET value = 1",
    ] {
        let e = r.execute(&["INSERT INTO t VALUES (1)", sql]).unwrap_err();
        assert_eq!(e.kind(), ErrorKind::Forbidden, "{sql}: {e:?}");
    }
    assert_eq!(r.count("t"), 0);
}

#[test]
fn a_rolled_back_analyze_does_not_change_plans() {
    let mut r = Replica::new();
    r.execute(&[
        "CREATE TABLE t(a, b UNIQUE)",
        "CREATE INDEX ta ON t(a)",
        "CREATE INDEX tb ON t(b, a)",
        "ANALYZE",
    ])
    .unwrap();
    r.execute(&["WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 5000) \
         INSERT INTO t SELECT i % 2, i FROM n"])
        .unwrap();
    // The plan that a later command gets, which must not depend on rolled-back work.
    let plan = |r: &mut Replica| -> String {
        r.execute(&["SELECT 1"]).unwrap();
        let sql = "EXPLAIN QUERY PLAN SELECT * FROM t WHERE a = 1 AND b > 10 AND b < 4000";
        r.writer.conn.as_ref().unwrap().query_row(sql, [], |r| r.get("detail")).unwrap()
    };
    let before = plan(&mut r);
    r.execute(&["ANALYZE", "SELEC 1"]).unwrap_err();
    assert_eq!(plan(&mut r), before);
    r.execute(&["ANALYZE", "INSERT OR ROLLBACK INTO t VALUES (1, 1)"]).unwrap_err();
    assert_eq!(plan(&mut r), before);
    // Control: a committed ANALYZE does change the plan.
    r.execute(&["ANALYZE"]).unwrap();
    assert_ne!(plan(&mut r), before);
    let after = plan(&mut r);
    assert_eq!(plan(&mut r.reopen()), after);
}

/// Hundreds of commands are applied together, and each may return 16 MiB.
#[test]
fn rows_that_wait_for_the_commit_are_bounded() {
    let mut replica = Replica::new();
    replica.execute(&["CREATE TABLE t(a)"]).unwrap();
    let large = "INSERT INTO t VALUES (1) RETURNING zeroblob(15000000)";
    let plain = "INSERT INTO t VALUES (1)";
    let commands = [large, large, large, plain].into_iter().zip(100..);
    let commands = commands.map(|(sql, i)| command(i << 64, 1, 0, &[sql])).collect();
    let results = replica.apply(entry(50, commands));
    let codes: Vec<_> = results.iter().map(|r| r.as_ref().err().map(|e| e.code())).collect();
    assert_eq!(codes, [None, None, Some("RESULT_DROPPED"), None]);
    assert_eq!(replica.count("t"), 4);
}

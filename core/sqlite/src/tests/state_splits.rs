//! The state is a pure function of the log: batching, restarts and snapshot installation never
//! change the resulting bytes.

use proptest::prelude::*;
use proptest::sample::Index;
use quorumlite_base::error::{Error, ErrorKind};
use quorumlite_base::settings::ConnectionSettings;
use quorumlite_base::statement::{Params, Statement};
use quorumlite_base::value::Value;

use super::state_digests::activate;
use super::state_feeds::{create, enable_feeds, single};
use super::state_support::*;
use super::state_vacuum::{ENABLE, vacuum};
use crate::apply::command::Command;
use crate::apply::entry::{Entry, EntryKind};
use crate::apply::step::{Observed, Step, StepKind, digest_error};
use crate::feeds;
use crate::state::dedup::Limits;
use crate::state::keys::{Key, KeyLimits};
use crate::state::record::CommandResult;

/// Small, so that a few commands reach them.
const LIMITS: Limits =
    Limits { clients: 4, results_per_client: 3, keys: KeyLimits { keys: 3, bytes: 1 << 20 } };

pub(super) const SCHEMA: &[&str] = &[
    "CREATE TABLE t(id INTEGER PRIMARY KEY, v TEXT UNIQUE, n INT CHECK(n < 18), \
     at TEXT DEFAULT CURRENT_TIMESTAMP)",
    "CREATE TABLE child(t INT REFERENCES t(id) ON DELETE CASCADE DEFERRABLE INITIALLY DEFERRED)",
    "CREATE TABLE log(what, changes, rowid_seen, r DEFAULT (random()))",
    "CREATE TRIGGER t_log AFTER INSERT ON t BEGIN \
     INSERT INTO log(what, changes, rowid_seen) VALUES (new.v, changes(), last_insert_rowid()); END",
    "CREATE TRIGGER t_no BEFORE UPDATE ON t WHEN new.n = 13 BEGIN \
     SELECT RAISE(ROLLBACK, 'thirteen'); END",
    "CREATE VIRTUAL TABLE words USING fts5(w)",
    "CREATE VIRTUAL TABLE notes USING fts5(w, detail=column)",
    "CREATE VIRTUAL TABLE boxes USING rtree(id, x0, x1)",
    "CREATE TABLE tree(id INTEGER PRIMARY KEY, up INT REFERENCES tree(id) ON DELETE SET NULL \
     DEFERRABLE INITIALLY DEFERRED)",
    "CREATE INDEX tree_up ON tree(up)",
];

/// Their meaning depends on the connection settings.
const SETTINGS_SCHEMA: &[&str] = &[
    "CREATE VIEW quoted(a) AS SELECT \"text\"",
    "CREATE TRIGGER again INSTEAD OF INSERT ON quoted WHEN new.a < 20 BEGIN \
     INSERT INTO log(what) VALUES (new.a); INSERT INTO quoted VALUES (new.a + 7); END",
];

const SETTINGS_STATEMENTS: &[&str] = &[
    "INSERT INTO quoted VALUES (1)",
    "INSERT INTO log(what) SELECT name FROM pragma_table_info('quoted')",
    "INSERT INTO log(what) SELECT count(*) FROM t WHERE v LIKE 'V%'",
    "CREATE INDEX t_n ON t(n) WHERE v LIKE 'V%'",
    "CREATE TABLE extra(a CHECK (a <> \"text\"))",
    "ALTER TABLE extra RENAME TO moved",
    "DROP VIEW quoted",
    crate::FOREIGN_KEYS_OFF,
];

/// `?1` is a number from 0 to 19.
const STATEMENTS: &[&str] = &[
    "INSERT INTO t(v, n) VALUES ('v' || ?1, ?1)",
    "INSERT INTO t(v, n) VALUES ('w' || ?1, ?1) RETURNING id, v, n",
    "INSERT OR ROLLBACK INTO t(v, n) VALUES ('v' || ?1, 0)",
    "INSERT OR FAIL INTO t(v, n) VALUES ('f' || ?1, 0), ('v' || ?1, 0), ('g' || ?1, 0)",
    "INSERT OR REPLACE INTO t(id, v, n) VALUES (?1, 'r' || ?1, 1)",
    "INSERT OR IGNORE INTO t(v, n) VALUES ('v' || ?1, 1)",
    "UPDATE t SET n = ?1 WHERE id % 3 = ?1 % 3",
    "DELETE FROM t WHERE id % 7 = ?1 % 7",
    "INSERT INTO child VALUES (?1)",
    "DELETE FROM child WHERE t = ?1",
    "CREATE TABLE extra(a, b DEFAULT (?1))",
    "CREATE TABLE extra AS SELECT ?1 AS a, 2 AS b",
    "DROP TABLE extra",
    "INSERT INTO extra(a) VALUES (?1)",
    "INSERT INTO log(what, changes, rowid_seen) SELECT ?1, changes(), last_insert_rowid()",
    "INSERT INTO log(what) SELECT hex(randomblob(3000 + ?1)) RETURNING what",
    "INSERT INTO words VALUES ('one two ' || ?1)",
    "DELETE FROM words WHERE words MATCH ?1",
    "INSERT INTO notes SELECT 'three ' || v FROM t UNION ALL SELECT ?1",
    "INSERT INTO notes(notes, rank) VALUES ('automerge', ?1)",
    "INSERT INTO notes WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 120) \
     SELECT hex(randomblob(8)) FROM n",
    "DELETE FROM notes WHERE rowid % 5 = ?1 % 5",
    "INSERT INTO boxes VALUES (NULL, ?1, ?1 + 3)",
    "DELETE FROM boxes WHERE x0 < ?1 % 4",
    "ANALYZE",
    "ANALYZE t",
    "DROP TABLE sqlite_stat1",
    "DROP TABLE sqlite_stat4",
    "CREATE INDEX t_n ON t(n, v)",
    "DROP INDEX t_n",
    "ALTER TABLE t RENAME COLUMN at TO since",
    "ALTER TABLE t RENAME COLUMN since TO at",
    "INSERT INTO log(what, rowid_seen) SELECT tbl || coalesce(idx, '') || stat, rowid \
     FROM sqlite_stat1",
    "INSERT INTO log(what) SELECT w FROM boxes, t, words WHERE boxes.x0 < t.n AND t.id = words.rowid",
    "PRAGMA quorumlite_foreign_keys = OFF",
    "PRAGMA quorumlite_foreign_keys = ON",
    "PRAGMA quorumlite_dqs_dml = ON",
    "PRAGMA quorumlite_dqs_dml = OFF",
    "INSERT INTO log(what) VALUES (\"text\")",
    "REPLACE INTO tree VALUES (?1 % 5, ?1 % 5 + 1)",
    "INSERT OR IGNORE INTO tree VALUES (?1 % 5 + 1, NULL)",
    "UPDATE OR REPLACE tree SET id = ?1 % 5 WHERE id >= ?1 % 4",
    "DELETE FROM tree WHERE up IS NULL OR id = ?1 % 5",
    "INSERT INTO tree VALUES (?1 + 10, ?1 + 11), (?1 + 11, NULL)",
    "INSERT INTO nowhere VALUES (?1)",
    "SELEC ?1",
];

/// Without virtual tables, lone statements run without a savepoint.
fn uses_virtual_tables(sql: &str) -> bool {
    ["VIRTUAL", "words", "notes", "boxes"].iter().any(|word| sql.contains(word))
}

pub(super) fn statement(virtual_tables: bool) -> impl Strategy<Value = Statement> {
    let all = STATEMENTS.iter().copied();
    let of_log: Vec<_> = all.filter(|sql| virtual_tables || !uses_virtual_tables(sql)).collect();
    (any::<Index>(), 0..20i64).prop_map(move |(which, number)| {
        let sql = *which.get(&of_log);
        let params = if sql.contains("?1") { vec![Value::Integer(number)] } else { Vec::new() };
        Statement::new(sql, Params::Positional(params))
    })
}

fn with_settings(virtual_tables: bool) -> impl Strategy<Value = Statement> {
    let dependent = prop::sample::select(SETTINGS_STATEMENTS).prop_map(Statement::from);
    (prop_oneof![statement(virtual_tables), dependent], any::<u32>())
        .prop_map(|(statement, bits)| statement.with_settings(ConnectionSettings::from_bits(bits)))
}

/// Feed pragmas, and statements that feeds treat specially. The feed `small` is often lost.
fn feed_statement() -> impl Strategy<Value = Statement> {
    let others = prop::sample::select(vec![
        create("small", &["t", "log"], 2000),
        create("extra", &["extra"], 1 << 20),
        feeds::drop("small"),
        feeds::drop("all"),
        "DELETE FROM log".into(),
        "ALTER TABLE log ADD COLUMN added REAL DEFAULT 3".into(),
        "ALTER TABLE extra RENAME TO moved".into(),
        "ALTER TABLE moved RENAME TO extra".into(),
    ]);
    let acknowledge = (prop::sample::select(vec!["all", "small"]), 1..8u64)
        .prop_map(|(name, position)| feeds::acknowledge(name, position, None));
    prop_oneof![2 => others, 1 => acknowledge]
}

prop_compose! {
    fn a_command(virtual_tables: bool)(
        client in 0..7u128,
        sequence in 0..14u64,
        acked_below in 0..14u64,
        seed in any::<u64>(),
        statements in prop_oneof![
            3 => prop::collection::vec(statement(virtual_tables), 1),
            3 => prop::collection::vec(statement(virtual_tables), 1..4),
            3 => prop::collection::vec(with_settings(virtual_tables), 1..3),
            1 => prop::collection::vec(feed_statement(), 1),
            1 => (feed_statement(), statement(virtual_tables)).prop_map(|(a, b)| vec![a, b]),
        ],
        steps in prop_oneof![
            2 => Just(Vec::new()),
            1 => prop::collection::vec(a_step(), 3),
        ],
        key in prop::option::weighted(0.2, (1..5u8, 0..3u8)),
    ) -> Command {
        let key = key.map(|(name, request)| Key { name: [name; 16], request: [request; 16] });
        let (mut statements, mut steps) = (statements, steps);
        steps.truncate(statements.len());
        if let [.., last] = &mut steps[..] && seed % 3 == 0 {
            // Roll back or release the preceding steps.
            last.act = if seed % 2 == 0 { StepKind::RollBack } else { StepKind::Release };
            steps.insert(0, Step { act: StepKind::Savepoint, ..Step::default() });
            statements.insert(0, Statement::from(""));
        }
        Command { client, sequence, acked_below, seed, statements: statements.into(), steps, key, outbox: None, device: None, fence: None, locked: None }
    }
}

/// A step of a speculatively executed transaction. Most statements succeed.
fn a_step() -> impl Strategy<Value = Step> {
    let error = |code: &str, message: &str| {
        Just(Some(digest_error(&Error::new(ErrorKind::Sql, code.to_owned(), message))))
    };
    let error = prop_oneof![
        6 => Just(None),
        1 => error("SQLITE_ERROR", "no such table: extra"),
        1 => error("SQLITE_CONSTRAINT_UNIQUE", "UNIQUE constraint failed: t.v"),
    ];
    let affected = prop_oneof![4 => Just(None), 1 => Just(Some(1))];
    (0..1_000_000_000i64, any::<u64>(), error, affected).prop_map(
        |(timestamp_us, seed, error, rows_affected)| Step {
            timestamp_us,
            seed,
            seen: Observed { error, rows_affected, ..Observed::default() },
            ..Step::default()
        },
    )
}

fn a_kind(virtual_tables: bool) -> impl Strategy<Value = EntryKind> {
    let commands = prop::collection::vec(a_command(virtual_tables), 0..7);
    let commands = (0..1_000_000_000i64, commands)
        .prop_map(|(timestamp_us, commands)| EntryKind::Commands { timestamp_us, commands });
    prop_oneof![
        1 => Just(EntryKind::Blank),
        1 => prop::collection::vec(any::<u8>(), 0..20).prop_map(|b| EntryKind::Membership(b.into())),
        10 => commands,
    ]
}

fn a_log(virtual_tables: bool) -> impl Strategy<Value = Vec<Entry>> {
    let schema = SCHEMA.iter().chain(SETTINGS_SCHEMA).copied();
    let schema: Vec<_> = schema.filter(|sql| virtual_tables || !uses_virtual_tables(sql)).collect();
    let kinds = prop::collection::vec(a_kind(virtual_tables), 1..30);
    (kinds, prop::option::of(0..4usize)).prop_map(move |(mut kinds, feeds_from)| {
        if let Some(from) = feeds_from.map(|from| from.min(kinds.len())) {
            kinds.insert(from, enable_feeds(0).kind);
            kinds.insert(from + 1, single(101, create("all", &[], 1 << 20)).kind);
            kinds.insert(from + 2, single(102, create("small", &["t", "log"], 2000)).kind);
        }
        kinds.insert(kinds.len() / 4, activate(0, crate::engine().id).kind);
        let first = entry(1, vec![command(100, 1, 0, &schema)]);
        let rest =
            kinds.into_iter().zip(2..).map(|(kind, index)| Entry { position: at(index), kind });
        std::iter::once(first).chain(rest).collect()
    })
}

/// What happens to a replica after a transaction.
#[derive(Debug, Clone, Copy)]
enum Event {
    Nothing,
    Reopen,
    Checkpoint,
    /// Its state moves to a new replica.
    Image,
}

fn events() -> impl Strategy<Value = Vec<(usize, Event)>> {
    let event = prop_oneof![
        4 => Just(Event::Nothing),
        2 => Just(Event::Reopen),
        1 => Just(Event::Checkpoint),
        1 => Just(Event::Image),
    ];
    prop::collection::vec((1..8usize, event), 40)
}

fn text(results: Vec<Vec<CommandResult>>) -> Vec<String> {
    results.iter().map(|r| format!("{r:?}")).collect()
}

proptest! {
    #![proptest_config(ProptestConfig {
        failure_persistence: None,
        ..ProptestConfig::with_cases(quorumlite_base::testing::fuzz::cases(48))
    })]

    #[test]
    fn state_is_independent_of_batching_and_restarts(log in prop_oneof![a_log(true), a_log(false)], events in events()) {
        let mut one_by_one = Replica::with_limits(LIMITS);
        let mut expected = Vec::new();
        for entry in &log {
            expected.extend(text(one_by_one.writer.apply(vec![entry.clone()]).unwrap()));
        }
        one_by_one.check_memory();

        let mut batched = Replica::with_limits(LIMITS);
        prop_assert_eq!(&text(batched.writer.apply(log.clone()).unwrap()), &expected);
        batched.check_memory();
        assert_same_state(&batched, &one_by_one);
        prop_assert_ne!(batched.writer.applied().digest, 0);
        prop_assert_eq!(batched.db.digests_from(0, 100), one_by_one.db.digests_from(0, 100));

        let mut mixed = Replica::with_limits(LIMITS);
        let mut results = Vec::new();
        let mut rest = &log[..];
        for (size, event) in events {
            let (now, later) = rest.split_at(size.min(rest.len()));
            rest = later;
            results.extend(text(mixed.writer.apply(now.to_vec()).unwrap()));
            mixed.check_memory();
            match event {
                Event::Nothing => {}
                Event::Reopen => mixed = mixed.reopen(),
                Event::Checkpoint => {
                    mixed.db.checkpoint().unwrap();
                }
                Event::Image => mixed = restore_from_image(&mixed),
            }
        }
        prop_assert!(rest.is_empty());
        prop_assert_eq!(&results, &expected);
        assert_same_state(&mixed, &one_by_one);
        mixed.check_memory();
    }
}

fn restore_from_image(from: &Replica) -> Replica {
    let mut to = Replica::with_limits(LIMITS);
    let image = from.db.image().unwrap();
    let path = to.db.incoming_path();
    std::fs::write(&path, image.read(0, usize::MAX).unwrap()).unwrap();
    let applied = to.writer.install(&path).unwrap();
    assert_eq!(applied, from.writer.applied());
    to
}

fn assert_same_state(a: &Replica, b: &Replica) {
    // Compare tables first, for a more useful failure message.
    assert_eq!(a.tables(), b.tables());
    assert_eq!(*a.db.watch_feeds().borrow(), *b.db.watch_feeds().borrow());
    let records = |r: &Replica| r.db.feed_records("all", 0, usize::MAX).ok();
    assert_eq!(records(a), records(b));
    assert_eq!(a.state(), b.state());
}

proptest! {
    #![proptest_config(ProptestConfig {
        failure_persistence: None,
        ..ProptestConfig::with_cases(quorumlite_base::testing::fuzz::cases(6))
    })]

    /// Under auto_vacuum each DROP moves root pages, and commits move other pages.
    #[test]
    fn vacuuming_is_independent_of_batching_and_restarts(log in a_log(true), mode in 1..3u8) {
        let set = single(200, format!("PRAGMA auto_vacuum = {mode}").into()).kind;
        let mut kinds = vec![ENABLE, set, vacuum(1)];
        let moves = ["DROP INDEX tree_up", "CREATE INDEX tree_up ON tree(up)", "PRAGMA incremental_vacuum(2)", "SELEC"];
        for (i, generated) in log.into_iter().enumerate() {
            // Every second one is rolled back.
            let moves = command(300 + i as u128, 1, 0, &moves[..3 + i % 2]);
            kinds.extend([generated.kind, entry(0, vec![moves]).kind]);
        }
        kinds.insert(3 + kinds.len() / 2, vacuum(2));
        let log: Vec<_> = kinds.into_iter().zip(1..).map(|(kind, i)| Entry { position: at(i), kind }).collect();
        let (mut batched, mut restarted) = (Replica::with_limits(LIMITS), Replica::with_limits(LIMITS));
        let expected = text(batched.writer.apply(log.clone()).unwrap());
        for (entries, expected) in log.chunks(3).zip(expected.chunks(3)) {
            prop_assert_eq!(text(restarted.writer.apply(entries.to_vec()).unwrap()), expected);
            restarted = restarted.reopen();
        }
        assert_eq!(batched.query("PRAGMA auto_vacuum"), [[Value::Integer(mode.into())]]);
        assert_same_state(&batched, &restarted);
    }
}

/// A rolled-back ANALYZE must have no effect, however many entries the rollback covers.
#[test]
fn a_rolled_back_analyze_creates_no_statistics() {
    let log = [
        entry(1, vec![command(100, 1, 0, SCHEMA)]),
        // The second statement fails, which rolls back the ANALYZE.
        entry(2, vec![command(5, 1, 0, &["ANALYZE", "INSERT INTO nowhere VALUES (1)"])]),
        entry(3, vec![command(6, 1, 0, &["INSERT INTO t(id, v) VALUES (1, 'x')"])]),
        entry(4, vec![command(7, 1, 0, &["INSERT OR ROLLBACK INTO t(id, v) VALUES (1, 'y')"])]),
    ];
    let mut apart = Replica::with_limits(LIMITS);
    let mut together = Replica::with_limits(LIMITS);
    for entry in &log {
        apart.writer.apply(vec![entry.clone()]).unwrap();
    }
    together.writer.apply(log.to_vec()).unwrap();
    assert!(apart.query("SELECT 1 FROM sqlite_schema WHERE name LIKE 'sqlite_stat%'").is_empty());
    assert_same_state(&apart, &together);
}

/// FTS5 caches some options, and a rollback does not restore them.
#[test]
fn a_failed_command_rolls_back_fts_options() {
    let set = |option: &str| format!("INSERT INTO words(words, rank) VALUES ({option})");
    let (rank, deletes) = (set("'rank', 'bm25(100.0)'"), set("'secure-delete', 1"));
    let fill = "INSERT INTO words WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 900) \
         SELECT 'common a' || (i % 10) FROM n";
    let log = [
        entry(1, vec![command(100, 1, 0, SCHEMA)]),
        entry(2, vec![command(5, 1, 0, &[fill, "INSERT INTO words(words) VALUES ('optimize')"])]),
        entry(3, vec![command(6, 1, 0, &[&rank, "SELECT json('x')"])]),
        entry(
            4,
            vec![command(7, 1, 0, &[&deletes, "INSERT OR ROLLBACK INTO t(id) VALUES (1), (1)"])],
        ),
        entry(
            5,
            vec![command(8, 1, 0, &["INSERT INTO log(what) SELECT rank FROM words('a1') LIMIT 3"])],
        ),
        entry(6, vec![command(9, 1, 0, &["DELETE FROM words WHERE rowid = 500"])]),
    ];
    let mut stays = Replica::with_limits(LIMITS);
    let mut restarts = Replica::with_limits(LIMITS);
    for entry in &log {
        stays.writer.apply(vec![entry.clone()]).unwrap();
        restarts.writer.apply(vec![entry.clone()]).unwrap();
        restarts = restarts.reopen();
    }
    assert_same_state(&stays, &restarts);
}

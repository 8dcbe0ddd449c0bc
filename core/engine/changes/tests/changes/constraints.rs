//! Replays into a copy with unique indexes and immediate foreign keys.

use quorumlite_base::changes::ChangeOp;

use crate::copy::Replica;
use crate::source::Source;
use crate::{pick, with_seeds};

const ACTIONS: [&str; 4] = ["NO ACTION", "CASCADE", "SET NULL", "RESTRICT"];

/// Children are created first, so that the order of the schema does not help.
fn schema(action: &str) -> String {
    format!(
        "CREATE TABLE post(id INTEGER PRIMARY KEY, slug UNIQUE, user TEXT REFERENCES user ON DELETE {action});
        CREATE TABLE user(id INTEGER PRIMARY KEY, mail, is_active, team REFERENCES team ON DELETE {action});
        CREATE UNIQUE INDEX mail ON user(lower(mail)) WHERE is_active = 1;
        CREATE TABLE team(id INTEGER PRIMARY KEY, depth, up REFERENCES team ON DELETE {action});
        CREATE TABLE use(tag REFERENCES tag(name) ON DELETE {action});
        CREATE TABLE tag(id INTEGER PRIMARY KEY, name TEXT COLLATE NOCASE UNIQUE)"
    )
}

#[test]
fn generated_commits_replay_with_every_action() {
    with_seeds(24, |rng| {
        let mut source = Source::new(&schema(pick(rng, &ACTIONS)));
        let replica = Replica::of(&mut source, true);
        let mut count = 0;
        for _ in 0..40 {
            source.conn.execute_batch("BEGIN").unwrap();
            for _ in 0..pick(rng, &[2, 10, 40]) {
                // The ids of parents are new but not ascending. Mails only decrease and teams keep
                // their depth, so every cycle includes a post.
                count += 1;
                let id = rng.u32(..100) * 10_000 + count;
                let n = rng.u8(..20);
                let m = rng.u8(..20);
                let mut any = |table: &str| {
                    format!("(SELECT id FROM {table} ORDER BY id * {} % 101 LIMIT 1)", rng.u8(1..))
                };
                let user = any("user");
                let other = any("user");
                let team = any("team");
                let up = any("team");
                let depth = format!("(SELECT depth FROM team WHERE id = {up})");
                let statements = [
                    format!("INSERT INTO team VALUES ({id}, ifnull({depth}, 0) + 1, {up})"),
                    format!("INSERT INTO team VALUES ({id}, 0, {id})"),
                    format!("UPDATE team SET up = {up} WHERE id = {team} AND depth > {depth}"),
                    format!("UPDATE user SET team = {up} WHERE team = {team}; DELETE FROM team \
                             WHERE id = {team}"),
                    format!("INSERT INTO user VALUES ({id}, char({n} + 65), 1, {team})"),
                    format!("REPLACE INTO user VALUES ({id}, char({n} + 97), 1, {team})"),
                    format!("UPDATE user SET mail = char({n} + 97) WHERE id = {user} AND \
                             lower(mail) > char({n} + 97)"),
                    format!("UPDATE user SET is_active = 0 WHERE id = {user}"),
                    format!("UPDATE post SET user = {other} WHERE user = {user}; DELETE FROM user \
                             WHERE id = {user}"),
                    format!("REPLACE INTO post VALUES ({n}, {m}, {user})"),
                    format!("UPDATE post SET slug = -1 WHERE slug = {n}; UPDATE post SET slug = {n} WHERE slug = {m};
                        UPDATE post SET slug = {m} WHERE slug = -1"),
                    format!("REPLACE INTO tag VALUES ({id}, 'tag{}')", n % 4),
                    format!("INSERT INTO use VALUES ('TAG{}')", n % 4),
                ];
                let _ = source.conn.execute_batch(&pick(rng, &statements));
            }
            let changes = source.run("COMMIT");
            replica.apply(&changes, &source);
        }
    });
}

const ROWS: &str = "INSERT INTO team VALUES (1, 0, NULL), (2, 1, 1), (3, 2, 2);
    INSERT INTO user VALUES (1, 'a', 1, 3), (2, 'b', 1, 3);
    INSERT INTO post VALUES (1, 'p', 1), (2, 'q', 2)";

/// Returns the kinds of the changes.
fn replay(memory: usize, sql: &str) -> Vec<ChangeOp> {
    let kinds = ACTIONS.map(|action| {
        let mut source = Source::new(&format!("{}; {ROWS}", schema(action)));
        let replica = Replica::of(&mut source, true);
        source.memory = memory;
        let changes = source.run(&format!("PRAGMA foreign_keys = OFF; {sql}"));
        replica.apply(&changes, &source);
        changes.iter().map(|change| change.op).collect::<Vec<_>>()
    });
    kinds[0].clone()
}

#[test]
fn only_a_cycle_splits_an_update() {
    use ChangeOp::{Delete, Insert, Update};
    let chain = "UPDATE user SET mail = 'c' WHERE id = 2; UPDATE user SET mail = 'B' WHERE id = 1";
    assert_eq!(replay(1 << 20, chain), [Update, Update]);
    let replaced =
        "REPLACE INTO user VALUES (7, 'A', 1, 3); UPDATE post SET user = 7 WHERE user = 1";
    assert_eq!(replay(1 << 20, replaced), [Delete, Delete, Insert, Insert]);
    let swap = "REPLACE INTO post VALUES (1, 'q', 1), (2, 'p', 2)";
    assert_eq!(replay(1 << 20, swap), [Delete, Update, Insert]);
}

#[test]
fn commits_beyond_the_memory_limit_replay() {
    for sql in [
        "DELETE FROM post; DELETE FROM user; DELETE FROM team",
        "INSERT INTO team VALUES (4, 0, 1), (5, 0, 4); UPDATE user SET team = 5; DELETE FROM team \
         WHERE id IN (2, 3)",
        "UPDATE user SET mail = mail || 'x'",
        "REPLACE INTO post VALUES (1, 'q', 1), (2, 'p', 2)",
        "DELETE FROM post WHERE id = 1; REPLACE INTO user VALUES (7, 'A', 1, 3); INSERT INTO post \
         VALUES (3, 'p', 7)",
    ] {
        replay(300, sql);
    }
}

#[test]
fn a_parent_table_is_dropped_after_its_children_let_go() {
    replay(1 << 20, "UPDATE post SET user = NULL; DROP TABLE user");
    replay(1 << 20, "DROP TABLE post; DELETE FROM user");
    replay(1 << 20, "ALTER TABLE user RENAME TO person; INSERT INTO post VALUES (3, 'r', 1)");
}

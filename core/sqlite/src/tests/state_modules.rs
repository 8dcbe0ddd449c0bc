//! FTS4 and vector tables are identical on all replicas, and survive dumps and imports.

use std::path::Path;

use quorumlite_base::cancel::Cancel;

use super::state_support::{Replica, at, code, command, entry};
use super::*;
use crate::apply::entry::{Entry, EntryKind};
use crate::feature_versions::COMPATIBILITY_FEATURE_VERSION;
use crate::storage::database::Database;

fn raise(mut replica: Replica) -> Replica {
    let position = at(replica.writer.applied().index() + 1);
    replica
        .apply(Entry { position, kind: EntryKind::FeatureVersion(COMPATIBILITY_FEATURE_VERSION) });
    replica
}

/// Applies `commands` one by one, all at once, and in threes with restarts. Statements are
/// separated by semicolons, and exactly the commands that mention `fails` must fail.
fn assert_independent_of_batching(new: impl Fn() -> Replica, commands: &[String]) -> Replica {
    let run = |size: usize| {
        let mut replica = raise(new());
        let first = replica.writer.applied().index() + 1;
        let numbered: Vec<_> = (first..).zip(commands).collect();
        for batch in numbered.chunks(size) {
            let entries = batch.iter().map(|(i, sql)| {
                entry(*i, vec![command(1, *i, *i, &sql.split(';').collect::<Vec<_>>())])
            });
            let results = replica.writer.apply(entries.collect()).unwrap();
            for ((_, sql), result) in batch.iter().zip(results) {
                assert_eq!(result[0].is_err(), sql.contains("fails"), "{sql}: {result:?}");
            }
            if size == 3 {
                replica = replica.reopen();
            }
        }
        replica
    };
    let singly = run(1);
    for size in [3, commands.len()] {
        assert_eq!(run(size).state(), singly.state(), "batches of {size}");
    }
    singly
}

/// Inserts that fill enough leaves for `automerge` to act.
fn documents() -> impl Iterator<Item = String> {
    (0..36).map(|i| format!("INSERT INTO f VALUES ('common w{i} ' || hex(randomblob(3000)) || ' ' || hex(randomblob(3000)))"))
}

fn imported(file: &Path) -> Replica {
    let dir = tempfile::tempdir().unwrap();
    Database::adopt(dir.path(), file, None).unwrap();
    Replica::open(dir, Default::default())
}

#[test]
fn full_text_indexes_do_not_depend_on_batching() {
    for (table, option) in [
        ("fts4(a, prefix='2')", "('automerge=2')"),
        ("fts4(a)", "('automerge=2'), ('fails')"),
        ("fts3(a)", "('automerge=2') -- fails"),
    ] {
        let mut commands = vec![
            format!(
                "CREATE TABLE t(a); CREATE VIRTUAL TABLE f USING {table}; INSERT INTO f VALUES ('first')"
            ),
            "INSERT INTO f VALUES ('pending'); ALTER TABLE t ADD b; INSERT INTO f VALUES ('next')"
                .into(),
            "INSERT INTO f VALUES ('undone'); SELECT fails".into(),
        ];
        commands.extend(documents());
        commands.push(format!("INSERT INTO f(f) VALUES {option}"));
        commands.extend(documents());
        commands.push(
            "UPDATE f SET a = 'new' WHERE docid = 9; DELETE FROM f WHERE a MATCH 'w1'".into(),
        );
        commands.push("INSERT INTO f(f) VALUES ('integrity-check')".into());
        let replica = assert_independent_of_batching(Replica::new, &commands);
        assert_eq!(replica.count("f WHERE f MATCH 'common OR pending OR undone'"), 70);
    }
}

#[test]
fn an_imported_index_does_not_merge_at_commit() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("plain.db");
    let schema = "CREATE VIRTUAL TABLE f USING fts4(a); INSERT INTO f(f) VALUES ('automerge=2')";
    crate::runtime::allocator::install();
    Connection::open(&file).unwrap().execute_batch(schema).unwrap();
    assert_independent_of_batching(|| imported(&file), &documents().collect::<Vec<_>>());
}

const VECTORS: &str = "CREATE VIRTUAL TABLE v USING vec0(\
    e float[2], part integer partition key, tag text, +note text, chunk_size=8)";

fn vector_writes() -> impl Iterator<Item = String> {
    (1..60).map(|i| match i % 6 {
        0 => format!("UPDATE v SET e = '[0.5, {i}]', tag = 'short' WHERE rowid = {}", i - 1),
        1 => format!("DELETE FROM v WHERE rowid < {i} / 2"),
        // sqlite-vec checks the type of `note` after it has stored the vector.
        2 => format!("INSERT INTO v VALUES ({i}, '[0, 0]', 0, 'fails', 1)"),
        _ => format!(
            "INSERT INTO v VALUES ({i}, '[{i}, 1.5]', {i} % 2, hex(randomblob({i} % 9)), 'n')"
        ),
    })
}

#[test]
fn vector_tables_do_not_depend_on_batching() {
    let commands: Vec<_> = [VECTORS.into()].into_iter().chain(vector_writes()).collect();
    let replica = assert_independent_of_batching(Replica::new, &commands);
    let nearest = replica.query("SELECT rowid, distance FROM v WHERE e MATCH '[0, 1.5]' AND k = 1");
    assert_eq!(nearest, [[Value::Integer(27), Value::Real(27.0)]]);
}

#[test]
fn dumps_restore_vector_and_full_text_tables() {
    let source = Engine::new();
    source.run(VECTORS);
    vector_writes().filter(|sql| !sql.contains("fails")).for_each(|sql| _ = source.run(sql));
    source.run("CREATE VIRTUAL TABLE f USING fts4(a, content='')");
    source.run("INSERT INTO f(docid, a) VALUES (7, 'word')");
    let (copy, file) = (source.path.with_extension("db"), source.path.with_extension("sql"));
    source.conn.query_row("PRAGMA wal_checkpoint", [], |_| Ok(())).unwrap();
    std::fs::copy(&source.path, &copy).unwrap();
    let out = std::fs::File::create(&file).unwrap();
    crate::dump(&copy, &["v".into(), "f".into()], out, &file, &Cancel::new()).unwrap();

    let mut replica = raise(imported(&file));
    let insert = "INSERT INTO v(e, part, tag) VALUES ('[1, 1]', 5, '')";
    source.run(insert);
    replica.execute(&[insert]).unwrap();
    for sql in [
        "SELECT *, distance FROM v WHERE e MATCH '[0, 0]' AND k = 99",
        "SELECT docid FROM f WHERE a MATCH 'word'",
    ] {
        assert_eq!(replica.query(sql), source.values(sql), "{sql}");
    }

    let dir = tempfile::tempdir().unwrap();
    let older = crate::content(dir.path(), &file, &dir.path().join("main"), 8, &Cancel::new());
    assert_eq!(older.unwrap_err().code(), "FORBIDDEN_MODULE");
}

#[test]
fn writes_get_the_added_modules_with_their_feature_version() {
    let writes = [
        (VECTORS, "FORBIDDEN_MODULE"),
        ("CREATE VIRTUAL TABLE f USING FTS4(a)", "FORBIDDEN_MODULE"),
        ("INSERT INTO t SELECT median(1)", "SQLITE_ERROR"),
        ("INSERT INTO t SELECT count(*) FROM vec_each('[1]')", "SQLITE_ERROR"),
        ("ALTER TABLE t ADD b CHECK (b IS NULL OR vec_length(b))", "SQLITE_ERROR"),
    ];
    let mut replica = Replica::new();
    replica.execute(&["CREATE TABLE t(a)"]).unwrap();
    for (sql, expected) in writes {
        assert_eq!(code(&replica.execute(&[sql])), expected, "{sql}");
    }
    let functions =
        replica.query("SELECT name FROM pragma_function_list WHERE name GLOB 'vec_*' ORDER BY 1");
    let gated = crate::functions::vectors::NAMES.iter().map(|name| text(name));
    assert_eq!(functions.concat(), gated.collect::<Vec<_>>());
    raise(replica).execute(&writes.map(|(sql, _)| sql)).unwrap();
}

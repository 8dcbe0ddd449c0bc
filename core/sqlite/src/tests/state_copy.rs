//! Plain copies of the database, and dumps of them.

use std::fs;
use std::path::{Path, PathBuf};

use quorumlite_base::cancel::Cancel;
use rusqlite::Connection;

use super::state_support::*;
use crate::storage::content_hash::content_hash;
use crate::storage::dump;
use crate::{check_copy, functions, vacuum_copy};

/// Covers every kind of schema object and value.
const SCHEMA: &[&str] = &[
    "CREATE TABLE parent(id INTEGER PRIMARY KEY AUTOINCREMENT, rowid TEXT)",
    "CREATE TABLE child(id REFERENCES parent, twice AS (id * 2), thrice AS (id * 3) STORED, at DEFAULT CURRENT_TIMESTAMP)",
    "CREATE TABLE pair(b TEXT COLLATE NOCASE, a, PRIMARY KEY (a, b)) WITHOUT ROWID",
    "CREATE TABLE \"odd \"\"name\"\", '%_stat'\"(\"select\" TEXT PRIMARY KEY, [a b] INT, `c` ANY) STRICT",
    "CREATE TABLE descending(id INTEGER PRIMARY KEY DESC, a)",
    "CREATE TABLE hidden(rowid, _rowid_, oid)",
    "CREATE INDEX \"by \"\"at\"\" \" ON child(at, lpad(at, 3, 'x')) WHERE at IS NOT NULL",
    "CREATE VIEW both AS SELECT * FROM parent, child USING (id) -- and a remark",
    "CREATE TRIGGER added AFTER INSERT ON parent BEGIN INSERT INTO pair VALUES ('parent', new.id); SELECT 1; END",
    "CREATE VIRTUAL TABLE words USING fts5(word, \"a note\" UNINDEXED,\r\n prefix='2 3')",
    "CREATE VIRTUAL TABLE signs USING fts5(word, content='', contentless_delete=1)",
    "CREATE VIRTUAL TABLE places USING rtree(id, x0, x1, +name)",
    "CREATE VIRTUAL TABLE terms USING fts5vocab(words, row)",
    "INSERT INTO parent(rowid) VALUES ('it''s'), (NULL), ('é\r\n\\r'), (''), ('a' || char(0) || 'b')",
    "DELETE FROM parent WHERE id = 5",
    "INSERT INTO child(id, at) VALUES (1, 0.1), (2, 1e300), (3, -9223372036854775808), (4, x'002700ff'), (1, 9e999)",
    "INSERT INTO child(id, at) VALUES (2, CAST(x'ff' AS TEXT)), (2, -9e999), (3, 1.7976931348623157e308), (3, 5e-324)",
    "INSERT INTO child(rowid, id) VALUES (9223372036854775806, NULL), (-5, NULL)",
    "INSERT INTO descending(rowid, id, a) VALUES (7, 1, 'x'), (8, 2, 'y')",
    "INSERT INTO hidden VALUES (1, 2, 3), (3, 2, 1)",
    "INSERT INTO \"odd \"\"name\"\", '%_stat'\" VALUES ('a', 1, 2)",
    "INSERT INTO words(rowid, word, \"a note\") VALUES (3, 'quorum', 'x'), (9, 'lite', NULL)",
    "INSERT INTO signs(rowid, word) VALUES (4, 'quorum')",
    "INSERT INTO places VALUES (5, 0.1, 0.2, 'here'), (2, -1, 1, NULL)",
    "CREATE VIRTUAL TABLE \"more places\" USING \"rtree\"(id, x0, x1)",
    "INSERT INTO \"more places\" VALUES (1, 2, 3)",
    "PRAGMA user_version = 7",
    "PRAGMA application_id = -3",
    "ANALYZE",
];

fn replica() -> Replica {
    let mut r = Replica::new();
    for sql in SCHEMA {
        r.execute(&[sql]).unwrap_or_else(|e| panic!("{sql}: {e}"));
    }
    r
}

struct Copies {
    _dir: tempfile::TempDir,
    path: PathBuf,
}

impl Copies {
    fn new() -> Copies {
        let dir = tempfile::tempdir().unwrap();
        Copies { path: dir.path().to_owned(), _dir: dir }
    }

    fn at(&self, name: &str) -> PathBuf {
        self.path.join(name)
    }
}

/// Opens the file read-only with plain SQLite.
fn plain(path: &Path) -> Connection {
    let flags = rusqlite::OpenFlags::SQLITE_OPEN_READ_ONLY;
    let conn = Connection::open_with_flags(path, flags).unwrap();
    let ask = |sql: &str| conn.query_row(sql, [], |row| row.get::<_, String>(0)).unwrap();
    assert_eq!(ask("PRAGMA journal_mode"), "delete");
    let own = "SELECT count(*) || '' FROM sqlite_schema WHERE name LIKE '%quorumlite%'";
    assert_eq!(ask(own), "0");
    conn
}

fn hash(path: &Path) -> String {
    content_hash(&plain(path)).unwrap().0
}

/// Runs the SQL script `text` in a new database.
fn load(text: &Path, to: &Path) {
    let conn = Connection::open(to).unwrap();
    // One index uses a Quorumlite function.
    functions::install(&conn).unwrap();
    conn.execute_batch(&fs::read_to_string(text).unwrap()).unwrap();
}

fn write_dump(copy: &Path, to: &Path) {
    dump::dump(copy, &[], fs::File::create(to).unwrap(), to, &Cancel::new()).unwrap();
}

#[test]
fn a_copy_has_all_of_the_content_and_nothing_internal() {
    let mut r = replica();
    let (copies, cancel) = (Copies::new(), Cancel::new());
    let (copy, compact) = (copies.at("copy"), copies.at("compact"));
    r.execute(&["CREATE TABLE much AS SELECT zeroblob(1000000)"]).unwrap();
    r.execute(&["DROP TABLE much"]).unwrap();
    let (expected, index) = r.db.content_hash().unwrap();
    assert_eq!(r.db.copy_to(&copy, &cancel).unwrap(), index);
    vacuum_copy(&copy, &compact, &cancel).unwrap();
    for file in [&copy, &compact] {
        check_copy(file, &cancel).unwrap();
        assert_eq!(hash(file), expected, "{}", file.display());
    }
    let length = |path: &Path| fs::metadata(path).unwrap().len();
    assert!(length(&compact) + 1_000_000 < length(&copy));
    let mut names: Vec<_> =
        fs::read_dir(&copies.path).unwrap().map(|e| e.unwrap().file_name()).collect();
    names.sort();
    assert_eq!(names, ["compact", "copy"]);
    // The replica is still usable.
    r.execute(&["INSERT INTO pair VALUES (1, 2)"]).unwrap();
    assert!(r.db.checkpoint().unwrap().complete);
}

#[test]
fn a_copy_erases_internal_pages() {
    let mut r = Replica::new();
    r.execute(&["CREATE TABLE t(a)"]).unwrap();
    // The deduplication table stores the returned row.
    r.execute(&["INSERT INTO t VALUES (1) RETURNING 'between us ' || 'two'"]).unwrap();
    let copies = Copies::new();
    r.db.copy_to(&copies.at("copy"), &Cancel::new()).unwrap();
    let has_it = |path: &Path| {
        let bytes = fs::read(path).unwrap();
        memchr::memmem::find(&bytes, b"between us two").is_some()
    };
    assert!(!has_it(&copies.at("copy")));
    assert!(has_it(&r.db.shared.files.main));
}

#[test]
fn a_dump_round_trips() {
    let r = replica();
    let (copies, cancel) = (Copies::new(), Cancel::new());
    let [full, copy, text, loaded, again] =
        ["full", "copy", "text", "loaded", "again"].map(|name| copies.at(name));
    r.db.copy_to(&full, &cancel).unwrap();
    vacuum_copy(&full, &copy, &cancel).unwrap();
    write_dump(&copy, &text);
    load(&text, &loaded);
    write_dump(&loaded, &again);
    let [text, again] = [text, again].map(|path| fs::read_to_string(path).unwrap());
    assert_eq!(text, again);
    // A script that a node runs must have the virtual table first.
    let at = |part: &str| text.find(part).unwrap_or_else(|| panic!("no {part}"));
    assert!(at("USING fts5(word") < at("'words_data'"));
    let rows = |path: &Path, sql: &str| -> Vec<String> {
        let conn = plain(path);
        functions::install(&conn).unwrap();
        let mut statement = conn.prepare(sql).unwrap();
        statement.query_map([], |row| row.get(0)).unwrap().map(Result::unwrap).collect()
    };
    for sql in [
        "SELECT format('%s %s %s %s', rowid, id, thrice, quote(CAST(at AS BLOB))) FROM child",
        "SELECT format('%s %s %s', rowid, id, a) FROM descending",
        "SELECT format('%s %s', id, quote(CAST(rowid AS BLOB))) FROM parent",
        "SELECT format('%s %s', name, seq) FROM sqlite_sequence",
        "SELECT format('%s %s %s', id, x0, name) FROM places ORDER BY id",
        "SELECT format('%s %s', rowid, word) FROM words WHERE words MATCH 'quorum OR lite'",
        "SELECT rowid || '' FROM signs WHERE signs MATCH 'quorum'",
        "SELECT term FROM terms",
        "SELECT format('%s %s %s', tbl, idx, stat) FROM sqlite_stat1 WHERE tbl NOT LIKE 'places%' ORDER BY 1",
        "SELECT format('%s %s', name, replace(sql, char(13), ' ')) FROM sqlite_schema ORDER BY name",
    ] {
        let found = rows(&loaded, sql);
        assert!(!found.is_empty(), "{sql}");
        assert_eq!(found, rows(&copy, sql), "{sql}");
    }
    assert_eq!(rows(&loaded, "PRAGMA integrity_check"), ["ok"]);
}

/// The older image may be in transfer to another node, and must stay readable.
#[test]
fn a_copy_includes_writes_after_an_open_image() {
    let mut r = Replica::new();
    r.execute(&["CREATE TABLE t(a)"]).unwrap();
    let image = r.db.image().unwrap();
    for _ in 0..20 {
        r.execute(&["INSERT INTO t VALUES (hex(randomblob(5000)))"]).unwrap();
    }
    let copies = Copies::new();
    let index = r.db.copy_to(&copies.at("copy"), &Cancel::new()).unwrap();
    assert_eq!((index, image.applied().index()), (21, 1));
    assert_eq!(hash(&copies.at("copy")), r.db.content_hash().unwrap().0);
    assert!(image.read(0, 4096).is_ok());
}

#[test]
fn an_image_ends_when_an_installation_changes_its_file() {
    let mut sender = replica();
    let incoming = sender.db.image().unwrap();
    let mut receiver = Replica::new();
    receiver.execute(&["CREATE TABLE t(a)"]).unwrap();
    let image = receiver.db.image().unwrap();
    receiver.execute(&["INSERT INTO t VALUES (1)"]).unwrap();
    let path = receiver.db.incoming_path();
    fs::write(&path, incoming.read(0, incoming.len() as usize).unwrap()).unwrap();
    receiver.writer.install(&path).unwrap();
    assert_eq!(image.read(0, 4096).unwrap_err().code(), "BUSY_IMAGE");
    // The next copy contains the new database.
    let copies = Copies::new();
    receiver.db.copy_to(&copies.at("copy"), &Cancel::new()).unwrap();
    assert_eq!(hash(&copies.at("copy")), sender.db.content_hash().unwrap().0);
    sender.execute(&["INSERT INTO pair VALUES (1, 2)"]).unwrap();
}

#[test]
fn a_copy_reports_corruption_and_cancellation() {
    let r = replica();
    let (copies, cancel) = (Copies::new(), Cancel::new());
    let copy = copies.at("copy");
    r.db.copy_to(&copy, &cancel).unwrap();
    let mut bytes = fs::read(&copy).unwrap();
    let (from, to) = (bytes.len() / 3, bytes.len() / 2);
    bytes[from..to].fill(0x5a);
    fs::write(&copy, bytes).unwrap();
    assert_eq!(check_copy(&copy, &cancel).unwrap_err().code(), "CORRUPTION_DATABASE");
    cancel.cancel();
    assert_eq!(r.db.copy_to(&copy, &cancel).unwrap_err().code(), "CANCELLED");
}

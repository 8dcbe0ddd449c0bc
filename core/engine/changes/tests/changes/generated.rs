//! Generated schemas and transactions. Every table has the columns `k`, `v` and `w`.

use std::collections::{BTreeMap, BTreeSet};

use fastrand::Rng;
use quorumlite_base::changes::ChangeOp;
use quorumlite_changes::{MEMORY, TableMap};
use quorumlite_pages::Pages;
use rusqlite::types::Value as Sql;
use rusqlite::{Connection, params_from_iter};

use crate::copy::{Replica, content, texts};
use crate::source::Source;
use crate::{pick, with_seeds};

const TABLES: [&str; 3] = ["a", "b", "c"];
const DEFINITIONS: [&str; 12] = [
    "(k INTEGER PRIMARY KEY, v, w REAL)",
    "(w FLOAT, k INTEGER PRIMARY KEY AUTOINCREMENT, v /* ), */ DEFAULT ')')",
    "(k INTEGER PRIMARY KEY DESC, w FLOATING POINT, v)",
    "(k, w TEXT, v)",
    "(v ANY, k INT, w ANY, UNIQUE(k)) STRICT",
    "(g AS (own(v)), k INTEGER, s REAL AS (k % 5) STORED, w, v, PRIMARY KEY(k))",
    "(w DOUBLE, g AS (k || '') UNIQUE, k PRIMARY KEY, v) WITHOUT ROWID",
    "(v, w REAL, k TEXT COLLATE own PRIMARY KEY) WITHOUT ROWID",
    "(k INT, v COLLATE RTRIM, w, PRIMARY KEY(v DESC, k)) WITHOUT ROWID",
    "(w UNIQUE, k TEXT, v, PRIMARY KEY(k COLLATE NOCASE, k)) WITHOUT ROWID",
    "(k TEXT PRIMARY KEY COLLATE NOCASE, v, w TEXT UNIQUE COLLATE own)",
    "(k INTEGER PRIMARY KEY, v, w REFERENCES parent ON DELETE CASCADE ON UPDATE CASCADE)",
];
const COLUMNS: [&str; 11] = [
    "",
    "REAL DEFAULT 2",
    "TEXT DEFAULT 2.50",
    "INT NOT NULL DEFAULT '4'",
    "DEFAULT x'ff00'",
    "DEFAULT -9223372036854775808",
    "DEFAULT bare",
    "TEXT DEFAULT FALSE",
    "AS (own(k))",
    "DEFAULT CURRENT_TIME",
    "NOT NULL",
];

fn value(rng: &mut Rng, longest: usize) -> Sql {
    let longest = pick(rng, &[20, longest / 4, longest]);
    // Equal lengths and contents make pages that are reused with the same bytes.
    let length = if rng.bool() { longest } else { rng.usize(..=longest) };
    match rng.u8(..9) {
        0 => pick(rng, &[Sql::Null, 0.into(), 1.into(), 1.0.into(), (-0.0).into(), 0.25.into()]),
        1 => (rng.i64(..) >> rng.u8(..64)).into(),
        2..5 => pick(rng, &["ü", "Ā", "x ", "😀", "\u{ff21}"]).repeat(length / 3).into(),
        5..7 => vec![0_u8; length].into(),
        _ => vec![rng.u8(..); length].into(),
    }
}

fn change_schema(conn: &Connection, rng: &mut Rng) {
    let t = pick(rng, &TABLES);
    let u = pick(rng, &TABLES);
    let x = pick(rng, &["x", "y"]);
    let definition = pick(rng, &DEFINITIONS);
    let script = match rng.u8(..20) {
        0 => format!("DROP TABLE {t}; CREATE TABLE {t}{definition}"),
        1 => format!("DROP TABLE {t}; CREATE TABLE {t} AS SELECT k, v, w FROM {u}"),
        2..7 => format!("ALTER TABLE {t} ADD {x} {}", pick(rng, &COLUMNS)),
        7 => format!("ALTER TABLE {t} DROP {x}"),
        8 => format!("ALTER TABLE {t} RENAME {x} TO z"),
        9 => format!(
            "ALTER TABLE {t} RENAME TO n; ALTER TABLE {u} RENAME TO {t}; ALTER TABLE n RENAME TO \
             {u}"
        ),
        10 => format!(
            "CREATE TABLE n{definition}; INSERT OR IGNORE INTO n(k, v, w) SELECT k, v, w FROM {t};
            DROP TABLE {t}; ALTER TABLE n RENAME TO {t}"
        ),
        11 => format!("CREATE INDEX {x} ON {t}(v)"),
        12 => {
            let key = pick(rng, &["(w)", "(lower(w))", "(k % 50, own(v))", "(w) WHERE k > 9"]);
            format!("CREATE UNIQUE INDEX {x} ON {t}{key}")
        }
        13 => format!("DROP INDEX {x}"),
        14 => format!("CREATE TABLE d AS SELECT k, v, w FROM {t}"),
        15 => pick(rng, &["ALTER TABLE d RENAME TO e", "ALTER TABLE e RENAME TO d"]).into(),
        16 => format!("DROP TABLE {}", pick(rng, &["d", "e"])),
        17 => format!("CREATE TRIGGER on_{x} AFTER DELETE ON {t} BEGIN SELECT 1; END"),
        18 => {
            pick(rng, &["CREATE VIEW one AS SELECT 1", "DROP VIEW one", "DROP TRIGGER on_x"]).into()
        }
        _ => pick(rng, &["ANALYZE", "REINDEX"]).into(),
    };
    conn.execute_batch("SAVEPOINT script").unwrap();
    if conn.execute_batch(&script).is_err() {
        conn.execute_batch("ROLLBACK TO script").unwrap();
    }
    conn.execute_batch("RELEASE script").unwrap();
}

/// Many of the statements fail, which is ignored.
pub fn change_rows(conn: &Connection, rng: &mut Rng, page_size: usize) {
    let t = pick(rng, &["a", "b", "c", "a", "b", "c", "d", "parent"]);
    let u = pick(rng, &TABLES);
    let first = rng.i64(..150);
    let count = pick(rng, &[1, 1, 4, 20, 100]);
    let longest = (page_size * 3).min(page_size * 12 / count as usize).min(70_000);
    let some = format!("k + 0 BETWEEN {first} AND {}", first + count);
    let sql = match rng.u8(..24) {
        0..9 => {
            let verb = pick(rng, &["REPLACE", "INSERT OR IGNORE"]);
            let sql = format!("{verb} INTO {t}(k, v, w) VALUES (?, ?, ?)");
            let Ok(mut insert) = conn.prepare(&sql) else { return };
            for k in first..first + count {
                let k = if rng.u8(..30) == 0 { rng.i64(..) } else { k };
                let w = pick(rng, &[k.into(), (k as f64 / 2.0).into(), Sql::Text(format!("W{k}"))]);
                let _ = insert.execute((k, value(rng, longest), w));
            }
            return;
        }
        9 | 10 => format!("DELETE FROM {t} WHERE {some}"),
        11 => format!("DELETE FROM {t} WHERE k % 2"),
        12 => format!("DELETE FROM {t}"),
        13 => format!("UPDATE {t} SET v = ? WHERE {some}"),
        14 => {
            format!("UPDATE {t} SET {} WHERE {some}", pick(rng, &["v = v", "x = 1", "w = w + 1"]))
        }
        15 => {
            format!("UPDATE OR REPLACE {t} SET {0} = {0} - 1 WHERE {some}", pick(rng, &["k", "w"]))
        }
        // A row that keeps its size is overwritten in place, like a BLOB that is written
        // incrementally. Then only its last overflow page changes.
        16..19 => format!(
            "UPDATE {t} SET v = unhex(substr(hex(v), 1, 2 * length(v) - 2) || '{:02x}')
            WHERE typeof(v) = 'blob' AND length(v) > 50 AND k >= {first}",
            rng.u8(..)
        ),
        19 => format!("INSERT OR IGNORE INTO {t} SELECT * FROM {u} LIMIT 100"),
        20 => format!("REPLACE INTO text(rowid, body) VALUES ({first}, 'word{count}')"),
        21 => format!("PRAGMA incremental_vacuum({count})"),
        _ => pick(rng, &["SAVEPOINT s", "ROLLBACK TO s"]).into(),
    };
    if let Ok(mut statement) = conn.prepare(&sql) {
        let params = vec![value(rng, longest); statement.parameter_count()];
        let mut rows = statement.query(params_from_iter(params)).unwrap();
        while let Ok(Some(_)) = rows.next() {}
    }
}

pub fn generate(rng: &mut Rng, page_size: usize) -> Source {
    let tables = TABLES.map(|name| format!("CREATE TABLE {name}{};", pick(rng, &DEFINITIONS)));
    let source = Source::new(&format!(
        "PRAGMA page_size = {page_size}; PRAGMA auto_vacuum = {}; PRAGMA encoding = '{}';
        PRAGMA secure_delete = {}; PRAGMA cache_size = {}; {}
        CREATE TABLE parent(k INTEGER PRIMARY KEY, v, w); CREATE VIRTUAL TABLE text USING fts5(body)",
        pick(rng, &[0, 0, 1, 2]),
        pick(rng, &["UTF-8", "UTF-8", "UTF-16le", "UTF-16be"]),
        pick(rng, &["OFF", "OFF", "ON", "FAST"]),
        pick(rng, &[4, 1000]),
        tables.concat(),
    ));
    source.conn.set_prepared_statement_cache_capacity(100);
    source
}

/// The table or index of each page, according to SQLite.
fn owners(conn: &Connection) -> BTreeMap<u32, String> {
    let mut statement = conn.prepare_cached("SELECT pageno, name FROM dbstat").unwrap();
    let rows = statement.query_map([], |row| row.try_into()).unwrap();
    rows.map(Result::<(u32, String), _>::unwrap).collect()
}

#[test]
fn changes_and_written_tables_agree_with_sql() {
    with_seeds(10, |rng| {
        let page_size = pick(rng, &[512, 512, 512, 512, 1024, 1024, 4096, 65_536]);
        let mut source = generate(rng, page_size);
        let replica = Replica::of(&mut source, false);
        // A second map, which sees only some of the states.
        let mut map = TableMap::scan(&mut source.image).unwrap();
        let state = |conn: &Connection| {
            let schema = "SELECT sql FROM sqlite_schema WHERE sql NOTNULL ORDER BY 1";
            (content(conn, "table shadow internal"), texts(conn, schema, []), owners(conn))
        };
        let mut seen = state(&source.conn);
        let mut pages = BTreeSet::new();
        let mut is_ordinary = true;
        for _ in 0..60 {
            let conn = &source.conn;
            let changes_schema = rng.u8(..4) == 0;
            if changes_schema && rng.u8(..8) == 0 {
                let size = pick(rng, &[page_size, page_size, 1024]);
                conn.execute_batch(&format!("PRAGMA page_size = {size}; VACUUM")).unwrap();
            } else {
                conn.execute_batch("BEGIN; SAVEPOINT s").unwrap();
                for _ in 0..pick(rng, &[1, 2, 4, 8]) {
                    if changes_schema && rng.bool() {
                        change_schema(conn, rng)
                    } else {
                        change_rows(conn, rng, page_size)
                    }
                }
                conn.execute_batch("COMMIT").unwrap();
            }
            let old = source.image.clone();
            source.memory = pick(rng, &[MEMORY, MEMORY, MEMORY, 2000, 0]);
            let changes = source.changes(&|_| true);
            replica.apply(&changes, &source);
            let is_row = |op| !matches!(op, ChangeOp::Schema | ChangeOp::Reset);
            assert!(changes_schema || changes.iter().all(|c| is_row(c.op) || &*c.table == "text"));

            pages.extend(source.image.written_since(&old));
            pages.extend(source.image.shape().page_count + 1..=old.shape().page_count);
            is_ordinary &= !changes_schema;
            if rng.bool() {
                continue;
            }
            let written = map.update(&mut source.image, &pages).unwrap();
            let now = state(&source.conn);
            assert_eq!(written.schema, seen.1 != now.1);
            for table in seen.0.keys().chain(now.0.keys()) {
                let owner = if table.starts_with("text_") { "text" } else { table };
                let is_reported = written.tables.contains(table) && written.tables.contains(owner);
                assert!(is_reported || seen.0.get(table) == now.0.get(table), "{table} is missing");
            }
            for table in written.tables.iter().filter(|table| is_ordinary && *table != "text") {
                let mut owners = pages.iter().flat_map(|page| [seen.2.get(page), now.2.get(page)]);
                assert!(owners.any(|owner| owner == Some(table)), "{table} was not written");
            }
            seen = now;
            pages = BTreeSet::new();
            is_ordinary = true;
        }
        Replica::of(&mut source, false);
    });
}

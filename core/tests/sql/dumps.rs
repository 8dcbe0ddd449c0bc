//! Dumps of other tools, as scripts and as files to load.
//!
//! The files in `dumps/` are `.dump` of sqlite3 3.53.4 and `iterdump` of Python 3.11. They were
//! made from `source.sql`: all of it (`virtual`), or the part before its virtual tables (`plain`).

use std::io::Cursor;
use std::process::Command;

use quorumlite::{BackupFormat, BackupOptions, Config, LoadOptions, Node, WriteOptions};
use quorumlite_base::testing::report_skipped;

use crate::support::integer;

const SOURCE: &str = include_str!("dumps/source.sql");
const SHELL_PLAIN: &str = include_str!("dumps/shell_plain.sql");
const SHELL_VIRTUAL: &str = include_str!("dumps/shell_virtual.sql");
const PYTHON_VIRTUAL: &str = include_str!("dumps/python_virtual.sql");

const PLAIN: &[&str] = &[
    "SELECT sum(id) FROM parent",
    "SELECT sum(p) FROM child",
    "SELECT sum(seq) FROM sqlite_sequence",
];
const VIRTUAL: &[&str] = &[
    "SELECT sum(rowid) FROM docs('seven')",
    "SELECT sum(cnt) FROM words",
    "SELECT sum(rowid) FROM f('one OR two')",
    "SELECT sum(mine) FROM f_content",
    "SELECT sum(rowid) FROM bare('five')",
    "SELECT sum(id) FROM r WHERE x0 < 2",
    "SELECT count(*) FROM sqlite_stat1",
];

async fn in_memory() -> Node {
    Node::open(Config::new(":memory:")).await.unwrap()
}

async fn number(node: &Node, sql: &str) -> i64 {
    integer(&node.query(sql, ()).await.expect(sql))
}

async fn assert_matches_source(node: &Node, queries: &[&str]) {
    let source = rusqlite::Connection::open_in_memory().unwrap();
    source.execute_batch(SOURCE).unwrap();
    for &sql in PLAIN.iter().chain(queries) {
        let expected: i64 = source.query_row(sql, [], |row| row.get(0)).unwrap();
        assert_eq!(number(node, sql).await, expected, "{sql}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dump_adds_its_source_to_the_database() {
    for (dump, queries) in [
        (SHELL_VIRTUAL, VIRTUAL),
        (SHELL_PLAIN, &[][..]),
        (PYTHON_VIRTUAL, VIRTUAL),
        (include_str!("dumps/python_plain.sql"), &[][..]),
    ] {
        let node = in_memory().await;
        node.execute("CREATE TABLE kept AS SELECT 5 AS a", ()).await.unwrap();
        node.execute_script(dump, WriteOptions::default()).await.expect(dump);
        assert_matches_source(&node, queries).await;
        assert_eq!(number(&node, "SELECT a FROM kept").await, 5);

        let inserted = node.execute("INSERT INTO parent(a) VALUES ('good')", ()).await.unwrap();
        assert_eq!(inserted.last_insert_rowid, 10);
        let refused = node.execute("INSERT INTO parent(a) VALUES ('bad')", ()).await.unwrap_err();
        assert_eq!(refused.code().as_str(), "SQLITE_CONSTRAINT_CHECK");
        node.close().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn our_own_dump_boots_a_node_and_runs_in_a_client() {
    let dir = tempfile::tempdir().unwrap();
    let node = in_memory().await;
    // It is replaced.
    node.execute("CREATE TABLE parent(old)", ()).await.unwrap();
    node.load_from(Cursor::new(PYTHON_VIRTUAL), LoadOptions::default()).await.unwrap();
    let file = dir.path().join("dump.sql.gz");
    let options = BackupOptions { format: BackupFormat::Sql, compress: true, ..Default::default() };
    node.backup(&file, options).await.unwrap();

    let booted =
        Node::open(Config::new(dir.path().join("booted")).import_file(&file)).await.unwrap();
    let config = Config::new(dir.path().join("client")).through_socket(true);
    let client = Node::open(config).await.unwrap();
    client.execute_script_file(&file, WriteOptions::default()).await.unwrap();
    for node in [node, booted, client] {
        assert_matches_source(&node, VIRTUAL).await;
        node.close().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn foreign_keys_hold_for_all_but_the_rows_of_a_dump() {
    let node = in_memory().await;
    let dump = include_str!("dumps/python_plain.sql");
    let script = dump.replace("COMMIT;", r#"INSERT INTO "child" VALUES(3); COMMIT;"#);
    let error = node.execute_script(script, WriteOptions::default()).await.unwrap_err();
    assert_eq!(error.code().as_str(), "SQLITE_CONSTRAINT_FOREIGNKEY", "{error}");
}

/// Older shells emit this if the database ever had an AUTOINCREMENT table.
#[tokio::test(flavor = "multi_thread")]
async fn a_long_dump_may_clear_sequences_that_do_not_exist() {
    let node = in_memory().await;
    let dump = format!(
        "PRAGMA foreign_keys=OFF; BEGIN TRANSACTION; CREATE TABLE t(a); --{}\n\
         INSERT INTO t VALUES(1); DELETE FROM sqlite_sequence; COMMIT;",
        " ".repeat(8 << 20)
    );
    node.execute_script_from(Cursor::new(dump), WriteOptions::default()).await.unwrap();
    assert_eq!(number(&node, "SELECT count(*) FROM t").await, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refused_dump_changes_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::open(Config::new(dir.path().join("node"))).await.unwrap();
    node.execute("CREATE TABLE kept(a)", ()).await.unwrap();
    let end = "PRAGMA writable_schema=ON; INSERT INTO sqlite_schema \
               VALUES('table','v','v',0,'CREATE x'); COMMIT;";
    for (end, code) in [
        ("", "SQL_INVALID"),
        ("INSERT INTO missing VALUES(1);", "SQLITE_ERROR"),
        (end, "SQL_INVALID"),
    ] {
        let result =
            node.execute_script(SHELL_PLAIN.replace("COMMIT;", end), WriteOptions::default());
        assert_eq!(result.await.expect_err(end).code().as_str(), code, "{end}");
    }
    let other = dir.path().join("other.db");
    let attach = format!("COMMIT; VACUUM INTO '{}';", other.display());
    for end in ["", "ROLLBACK;", &attach, "CREATE TABLE _quorumlite_meta(a); COMMIT;"] {
        let aborted = Cursor::new(SHELL_PLAIN.replace("COMMIT;", end));
        let error = node.load_from(aborted, LoadOptions::default()).await.unwrap_err();
        assert_eq!(error.code().as_str(), "CONFIG_LOAD", "{error}");
    }
    assert_eq!(number(&node, "SELECT count(*) FROM sqlite_schema").await, 1);
    assert!(!other.exists());
    node.close().await.unwrap();
}

/// `sqlite3` makes such a dump of a misspelled table.
#[tokio::test(flavor = "multi_thread")]
async fn an_empty_dump_replaces_only_an_empty_database() {
    let node = in_memory().await;
    let load =
        async |dump: &'static str| node.load_from(Cursor::new(dump), LoadOptions::default()).await;
    let empty = "PRAGMA foreign_keys=OFF;\nBEGIN TRANSACTION;\nCOMMIT;\n";
    load(empty).await.unwrap();
    node.execute("CREATE TABLE kept AS SELECT 5 AS a", ()).await.unwrap();
    for dump in [empty, "BEGIN; END", "BEGIN; DELETE FROM sqlite_sequence; COMMIT;"] {
        let error = load(dump).await.unwrap_err();
        assert_eq!(error.code().as_str(), "CONFIG_LOAD", "{error}");
        assert!(error.message().contains("would only delete all data"), "{error}");
        assert_eq!(number(&node, "SELECT a FROM kept").await, 5);
    }
}

/// rqlite orders the tables by name.
#[tokio::test(flavor = "multi_thread")]
async fn a_dump_may_set_a_sequence_before_it_creates_the_table() {
    let dump = r#"PRAGMA foreign_keys=OFF; BEGIN TRANSACTION;
        DELETE FROM "sqlite_sequence"; INSERT INTO "sqlite_sequence" VALUES('users',9);
        CREATE TABLE users(id INTEGER PRIMARY KEY AUTOINCREMENT); INSERT INTO "users" VALUES(3); COMMIT;"#;
    let scripted = in_memory().await;
    let loaded = in_memory().await;
    scripted.execute_script(dump, WriteOptions::default()).await.unwrap();
    loaded.load_from(Cursor::new(dump), LoadOptions::default()).await.unwrap();
    for node in [scripted, loaded] {
        assert_eq!(
            node.execute("INSERT INTO users DEFAULT VALUES", ()).await.unwrap().last_insert_rowid,
            10
        );
        assert_eq!(number(&node, "SELECT count(*) FROM sqlite_schema").await, 2);
    }
}

/// The backups of version 0.2 reserve bytes in each page.
#[tokio::test(flavor = "multi_thread")]
async fn a_file_of_any_layout_replaces_the_database_under_open_connections() {
    let dir = tempfile::tempdir().unwrap();
    let node = in_memory().await;
    node.execute("CREATE TABLE t AS SELECT 0 AS a", ()).await.unwrap();
    node.create_feed("all", Default::default()).await.unwrap();
    let session = node.session(Default::default()).unwrap();
    for (case, (page_size, mut reserved, mode)) in
        (1..).zip([(4096, 8, "delete"), (1024, 0, "wal"), (4096, 0, "wal")])
    {
        let file = dir.path().join(format!("{case}.db"));
        let plain = rusqlite::Connection::open(&file).unwrap();
        let operation = rusqlite::ffi::SQLITE_FCNTL_RESERVE_BYTES;
        let bytes = (&raw mut reserved).cast::<i32>();
        // SAFETY: the connection is open, and the operation takes an integer.
        unsafe {
            rusqlite::ffi::sqlite3_file_control(
                plain.handle(),
                c"main".as_ptr(),
                operation,
                bytes.cast(),
            )
        };
        let fill = format!(
            "CREATE TABLE t(a, b); INSERT INTO t(rowid, a, b) VALUES (7, {case}, zeroblob(20000))"
        );
        plain
            .execute_batch(&format!(
                "PRAGMA page_size = {page_size}; PRAGMA journal_mode = {mode}; {fill}"
            ))
            .unwrap();
        session.execute("SELECT a FROM t", ()).await.unwrap();

        node.load(&file, LoadOptions::default()).await.unwrap();
        assert_eq!(
            integer(session.execute("SELECT a FROM t WHERE rowid = 7", ()).await.unwrap().rows()),
            case
        );
        node.execute("INSERT INTO t SELECT * FROM t", ()).await.unwrap();
        assert_eq!(
            node.query("PRAGMA integrity_check", ()).await.unwrap().values(),
            [["ok".into()]]
        );
        assert!(!node.feeds().await.unwrap()[0].lost);
    }
}

const SHELVES: &str =
    "CREATE TABLE shelf(id INTEGER PRIMARY KEY); INSERT INTO shelf VALUES (3), (7);
    CREATE TABLE book(shelf REFERENCES shelf ON DELETE CASCADE); INSERT INTO book VALUES (3), (7);";

async fn run(node: &Node, script: impl Into<Vec<u8>>) -> quorumlite::Result<()> {
    node.execute_script_from(Cursor::new(script.into()), WriteOptions::default()).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dump_of_one_table_keeps_the_rows_that_refer_to_it() {
    let node = in_memory().await;
    run(&node, SHELVES).await.unwrap();
    let create = "CREATE TABLE \"shelf\" (id INTEGER PRIMARY KEY); INSERT INTO shelf VALUES (7);";
    for dump in [
        format!("BEGIN TRANSACTION; DROP TABLE IF EXISTS \"shelf\"; {create} COMMIT;"),
        format!("drop table main.[SHELF];\r\ndrop table if exists other; -- next\r\n{create}"),
    ] {
        run(&node, dump.as_str()).await.expect(&dump);
        assert_eq!(number(&node, "SELECT sum(id) FROM shelf").await, 7);
        assert_eq!(number(&node, "SELECT sum(shelf) FROM book").await, 10, "{dump}");
    }
    let far = format!("DROP TABLE shelf; SELECT /*{}*/ 1; {create}", " ".repeat(8 << 20));
    assert_eq!(run(&node, far).await.unwrap_err().code().as_str(), "FORBIDDEN_STATEMENT");
    assert_eq!(number(&node, "SELECT sum(shelf) FROM book").await, 10);

    run(&node, format!("PRAGMA foreign_keys = ON; DROP TABLE shelf; {create}")).await.unwrap();
    assert_eq!(number(&node, "SELECT sum(shelf) FROM book").await, 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_rows_of_a_dump_may_precede_their_parents() {
    let node = in_memory().await;
    let book = "CREATE TABLE IF NOT EXISTS \"book\" (shelf REFERENCES shelf(id));";
    let shelf = "CREATE TABLE IF NOT EXISTS \"shelf\" (id INTEGER PRIMARY KEY);";
    let books = "INSERT INTO \"book\" VALUES (7);\ninsert into BOOK (shelf) values (7), (7);";
    let shelves = "INSERT INTO \"shelf\" VALUES (7);";
    for dump in [
        format!("BEGIN TRANSACTION; {book} {shelf} {books} {shelves} COMMIT;"),
        format!("{book} {books} {shelf} {shelves}"),
    ] {
        let orphan = run(&node, dump.replace("(7), (7)", "(7), (8)")).await.unwrap_err();
        assert!(orphan.message().contains("from line 1 on, book gets rows"), "{orphan}");
        run(&node, format!("PRAGMA foreign_keys = ON; {dump}")).await.unwrap_err();
        assert_eq!(number(&node, "SELECT count(*) FROM sqlite_schema").await, 0);

        run(&node, dump.as_str()).await.expect(&dump);
        assert_eq!(number(&node, "SELECT count(*) FROM book JOIN shelf ON shelf = id").await, 3);
        run(&node, "DROP TABLE book; DROP TABLE shelf").await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_carriage_return_is_data_unless_lines_end_with_one() {
    let node = in_memory().await;
    let dump = "\u{feff}BEGIN;\nDROP TABLE IF EXISTS t;\nCREATE TABLE t(a);\n\
                INSERT INTO t VALUES('a\nb\r\nc');\nCOMMIT;\n";
    for dump in [dump.to_owned(), dump.replace('\n', "\r\n")] {
        let is_intact = "SELECT a = 'a' || char(10) || 'b' || char(13, 10) || 'c' FROM t";
        run(&node, dump.as_str()).await.unwrap();
        assert_eq!(number(&node, is_intact).await, 1, "{dump:?}");
        node.load_from(Cursor::new(dump.clone()), LoadOptions::default()).await.unwrap();
        assert_eq!(number(&node, is_intact).await, 1, "{dump:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mangled_dump_is_refused_with_the_cause() {
    let node = in_memory().await;
    let dump = "CREATE TABLE t(a);\n-- rows\nINSERT INTO t VALUES('\u{e9}');\n";
    let utf16 = |mark: &str, bytes: fn(u16) -> [u8; 2]| -> Vec<u8> {
        format!("{mark}{dump}").encode_utf16().flat_map(bytes).collect()
    };
    for (bytes, cause) in [
        (utf16("\u{feff}", u16::to_le_bytes), "UTF-16"),
        (utf16("\u{feff}", u16::to_be_bytes), "UTF-16"),
        (utf16("", u16::to_le_bytes), "UTF-16"),
        (dump.chars().map(|latin1| latin1 as u8).collect(), "line 3: the script is not UTF-8"),
        (dump.replace('\n', "").into(), "no line feeds"),
        (format!("-- Monday\n{dump}").replace('\n', "\r").into(), "no line feeds"),
    ] {
        let loaded = node.load_from(Cursor::new(bytes.clone()), LoadOptions::default()).await;
        for error in [loaded.unwrap_err(), run(&node, bytes).await.unwrap_err()] {
            assert!(error.message().contains(cause), "{cause}: {error}");
        }
    }
    assert_eq!(number(&node, "SELECT count(*) FROM sqlite_schema").await, 0);
}

/// A script that logs random strings in `t`, with all that could mislead a splitter.
fn random_script(random: &mut fastrand::Rng) -> String {
    const PIECES: [&str; 16] = [
        ";",
        "\n",
        ";\n",
        "'",
        "\"",
        "`",
        "[",
        "--",
        "/*",
        " END;",
        "\n.quit\n",
        "\\",
        "\u{e9}",
        "\u{1f600}",
        " ",
        "a",
    ];
    let mut script = "CREATE TABLE t(a);\nCREATE TABLE u(a);\n".to_owned();
    for number in 0..40 {
        let text: String =
            (0..random.usize(..8)).map(|_| PIECES[random.usize(..PIECES.len())]).collect();
        let string = format!("'{}'", text.replace('\'', "''"));
        script += &match random.u8(..8) {
            0 => format!("/* {} */", text.replace('/', "")),
            1 => format!("-- {}\n", text.replace('\n', "")),
            2 => format!("INSERT INTO t SELECT {number} AS \"x{}\";", text.replace('"', "\"\"")),
            3 => format!("INSERT INTO t SELECT {number} AS [x{text}];;"),
            4 => format!(
                "create trigger x{number} after insert on u begin\ninsert into t select case \
                 when 1 then {string} end; insert into t values (new.a);\nend;"
            ),
            5 => format!("INSERT INTO u -- ;\nVALUES({string});"),
            _ => format!("INSERT INTO t VALUES({string});"),
        };
        script += ["", " ", "\n", "\n\n"][random.usize(..4)];
    }
    script.push('\n');
    if random.bool() {
        script = script.replace('\n', "\r\n");
    }
    if random.u8(..4) > 0 {
        return script;
    }
    // The first read, of 256 KiB, ends somewhere in the statements.
    format!("/*{}*/{script}", " ".repeat((256 << 10) - random.usize(4..script.len())))
}

#[tokio::test(flavor = "multi_thread")]
async fn random_scripts_give_the_same_rows_as_in_the_sqlite3_shell() {
    const ROWS: &str = "SELECT 'rows ' || coalesce(group_concat(hex(a)), '') FROM t";
    if Command::new("sqlite3").arg("-version").output().is_err() {
        return report_skipped("random scripts (needs the program sqlite3)");
    }
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("script.sql");
    let node = in_memory().await;
    for seed in 0..24 {
        let script = random_script(&mut fastrand::Rng::with_seed(seed));
        std::fs::write(&file, format!("{script}{ROWS};\n")).unwrap();
        let input = std::fs::File::open(&file).unwrap();
        let theirs = Command::new("sqlite3").arg("-bail").stdin(input).output().unwrap();
        assert!(theirs.status.success(), "seed {seed}: {theirs:?}");

        run(&node, script).await.unwrap_or_else(|error| panic!("seed {seed}: {error}"));
        let ours = node.query(ROWS, ()).await.unwrap();
        let theirs = String::from_utf8(theirs.stdout).unwrap();
        assert_eq!(
            ours.values()[0][0].as_str(),
            Some(theirs.trim_end_matches(['\r', '\n'])),
            "seed {seed}"
        );
        run(&node, "DROP TABLE u; DROP TABLE t").await.unwrap();
    }
}

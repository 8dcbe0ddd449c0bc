//! Scripts through a pipe.

use std::io::{BufRead, BufReader, Read};
use std::process::Stdio;

use serde_json::Value;

use super::{ask, outcome, quorumlite, run};

/// The expected output comes from the `sqlite3` shell (3.40.1), except where noted.
#[test]
fn script_output_matches_sqlite3() {
    let output = run(quorumlite("shell"), include_str!("session.sql"));
    let (status, out, err) = outcome(&output);
    assert_eq!(out, include_str!("session.expected"));
    assert_eq!((status, &*err), (Some(0), ""));
}

#[test]
fn errors_report_their_line_and_the_script_continues() {
    let script = "SELECT 1;\nSELECT\n  x;\n.nonsense\nSELECT 2; SELECT y; SELECT 3;\nSELECT 4";
    let (status, out, err) = outcome(&run(quorumlite("shell"), script));
    assert_eq!((status, &*out), (Some(1), "1\n2\n4\n"));
    let lines: Vec<&str> = err.lines().collect();
    assert_eq!(lines.len(), 3, "{err}");
    assert_eq!(lines[0], "Error near line 2: no such column: x");
    assert!(lines[1].starts_with("Error: unknown command: \".nonsense\""), "{err}");
    assert_eq!(lines[2], "Error near line 5: no such column: y");

    let (status, out, _) = outcome(&run(quorumlite("shell --bail"), script));
    assert_eq!((status, &*out), (Some(1), "1\n"));
}

/// Later statements may depend on the failed one.
#[test]
fn an_argument_ends_at_its_first_error() {
    let dir = tempfile::tempdir().expect("a directory");
    ask(dir.path(), "CREATE TABLE t AS SELECT 1 AS a");
    let on = |arguments: &[&str]| {
        let mut command = quorumlite("shell --json");
        command.arg(dir.path()).args(arguments);
        let (status, out, err) = outcome(&run(command, ""));
        let error: Value = serde_json::from_str(&err).expect("JSON");
        (status, out, error["error"]["kind"].as_str().map(String::from))
    };
    let (status, out, kind) = on(&["BEGIN;\nDELETE FROM t;\nSELECT x;\nCOMMIT;", "DELETE FROM t"]);
    assert_eq!((status, &*out, kind.as_deref()), (Some(1), "", Some("Sql")));
    assert_eq!(ask(dir.path(), "SELECT a FROM t"), "1\n");

    let endless =
        "WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM c) SELECT count(*) FROM c";
    let (status, _, kind) = on(&["--timeout", "2", endless]);
    assert_eq!((status, kind.as_deref()), (Some(3), Some("Timeout")));
}

#[test]
fn transactions_belong_to_the_whole_script() {
    let script = "CREATE TABLE t(a);\nBEGIN;\nINSERT INTO t VALUES (1);\nSAVEPOINT s;\nDELETE FROM t;\n\
                  ROLLBACK TO s;\nCOMMIT;\nBEGIN;\nDELETE FROM t;\nROLLBACK;\nSELECT count(*), changes() FROM t;";
    assert_eq!(outcome(&run(quorumlite("shell"), script)).1, "1|1\n");
}

#[test]
fn the_shell_has_a_connection_of_its_own() {
    let script = "CREATE TEMP TABLE a AS SELECT 1 AS x; ATTACH ':memory:' AS other;
        CREATE TABLE other.b AS SELECT 2; CREATE TABLE t AS SELECT * FROM a, b; SELECT * FROM t;
        BEGIN; WITH c(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM c LIMIT 3000) SELECT n FROM c;";
    let numbers: String = (1..=3000).map(|n| format!("{n}\n")).collect();
    assert_eq!(shown("shell", script), format!("1|2\n{numbers}"));
}

#[test]
fn hostile_input_only_causes_errors() {
    let (status, out, err) = outcome(&run(
        quorumlite("shell"),
        b"SELECT 'a\xff\n;b'; SELECT 1;\n.print \xff\nSELECT 2;",
    ));
    assert_eq!((status, &*out), (Some(1), "2\n"));
    assert!(err.contains("near line 1") && err.contains("UTF-8"), "{err}");

    let long = |length| format!("SELECT length('{}');\nSELECT 1;", "x".repeat(length));
    assert_eq!(outcome(&run(quorumlite("shell"), long(2_000_000))).1, "2000000\n1\n");
    let name = "n".repeat(70_000);
    let script =
        format!("CREATE TABLE {name}(a);\n.tables\n.mode line\nSELECT 1 AS {name}, 2 AS b;");
    let blanks = " ".repeat(name.len() - 1);
    let shown = format!("{name}\n{name} = 1\n{blanks}b = 2\n");
    assert!(outcome(&run(quorumlite("shell"), script)) == (Some(0), shown, String::new()));
    for nothing in ["", "\n\n", "-- a comment", "/* open", ";;;", "."] {
        let (_, out, err) = outcome(&run(quorumlite("shell"), nothing));
        assert!(out.is_empty() && !err.contains("panicked"), "{nothing}: {err}");
    }
}

/// Rows are printed as they are computed, and the program exits when the pipe closes.
#[test]
fn an_endless_result_is_streamed() {
    let endless = "WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM c) SELECT x FROM c";
    let mut command = quorumlite("shell :memory:");
    let mut child = command
        .arg(endless)
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("it starts");
    let mut lines = BufReader::new(child.stdout.take().expect("a pipe")).lines();
    assert_eq!(lines.nth(9_999).expect("a row").expect("text"), "10000");
    drop(lines);
    assert_eq!(child.wait().expect("it ends").code(), Some(141));
    let mut err = String::new();
    child.stderr.take().expect("a pipe").read_to_string(&mut err).expect("text");
    assert_eq!(err, "");
}

#[test]
fn the_shell_reads_and_writes_files() {
    let dir = tempfile::tempdir().expect("a directory");
    let name = |name: &str| dir.path().join(name).display().to_string();
    std::fs::write(name("in.csv"), "id,name\n1,ann\n2,\"b, ob\"\n3\n").expect("a file");
    std::fs::write(name("more.sql"), "INSERT INTO person VALUES (4, 'eve');\n").expect("a file");
    let data = dir.path().join("data");
    let [csv, more, out, copy] = ["in.csv", "more.sql", "out.json", "copy.db"].map(name);
    let script = format!(
        ".import {csv} person\n.read {more}\n.backup {copy}\n.mode json\n.once {out}\nSELECT * FROM person;\n\
         .mode list\nSELECT count(*) FROM person;\n.backup {copy}\n"
    );
    let mut command = quorumlite("shell");
    command.arg(&data);
    let (status, shown, err) = outcome(&run(command, script));
    assert_eq!((status, &*shown), (Some(1), "4\n"), "{err}");
    assert!(err.contains("1 rows") && err.contains("CONFIG_EXISTS"), "{err}");
    let rows: Value =
        serde_json::from_str(&std::fs::read_to_string(&out).expect("a file")).expect("JSON");
    assert_eq!(rows[1]["name"], "b, ob");
    assert_eq!(rows[2]["name"], Value::Null);
    assert_eq!(ask(&data, "SELECT name FROM person WHERE id = 4"), "eve\n");
}

#[test]
fn import_accepts_empty_rows_and_fails_atomically() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = |name: &str, text: &str| {
        let path = dir.path().join(name);
        std::fs::write(&path, text).expect("a file");
        path.display().to_string()
    };
    let empty = file("empty.csv", "1\n\n3\n");
    let damaged = file("damaged.csv", &format!("a,b\n{}3,\"4\n", "1,2\n".repeat(60_000)));
    let script = format!(
        "CREATE TABLE t(a);\n.import {empty} t\nSELECT count(*), count(nullif(a, '')) FROM t;\n\
         .import {damaged} damaged\n.tables\n"
    );
    let (status, out, err) = outcome(&run(quorumlite("shell"), script));
    assert_eq!((status, &*out), (Some(1), "3|2\nt\n"), "{err}");
    assert!(err.contains("line 60002") && err.lines().count() == 1, "{err}");
}

#[test]
fn output_is_redirected_and_falls_back_on_failure() {
    let script = ".output off\nSELECT 1;\n.output stderr\nSELECT 2;\n.output |cat\nSELECT 3;\n.once -x\n\
                  SELECT 4;\n.output /no/such/file\nSELECT 5;\n";
    let (status, out, err) = outcome(&run(quorumlite("shell"), script));
    assert_eq!((status, &*out), (Some(1), "3\n4\n5\n"), "{err}");
    assert!(err.starts_with("2\n") && err.lines().count() == 4, "{err}");
}

#[test]
#[cfg(target_os = "linux")]
fn a_full_disk_does_not_end_the_shell() {
    let script = ".output /dev/full\nSELECT 1;\nSELECT 2;\n.once /dev/full\nSELECT 3;\nSELECT 4;\n";
    let (status, out, err) = outcome(&run(quorumlite("shell"), script));
    assert_eq!((status, &*out), (Some(1), "2\n4\n"), "{err}");
    assert_eq!(err.matches("\"/dev/full\" cannot be written").count(), 2, "{err}");
}

/// The shell's output for `script`, which must succeed.
fn shown(arguments: &str, script: &str) -> String {
    let (status, out, err) = outcome(&run(quorumlite(arguments), script));
    assert_eq!((status, &*err), (Some(0), ""), "{arguments}: {script}");
    out
}

#[test]
fn sqlite3_style_options_are_accepted() {
    let script = "SELECT 1 AS a, NULL AS b;";
    for (options, wanted) in [
        ("-header -csv", "a,b\n1,\n"),
        ("-batch -header -noheader -separator ; -nullvalue -none", "1;-none\n"),
        ("-box -line", "    a = 1\n    b = \n"),
        ("-json -cmd .print", "\n[{\"a\":1,\"b\":null}]\n"),
    ] {
        assert_eq!(shown(&format!("shell {options}"), script), wanted);
    }
    // A typo must not be parsed as `-h`, which exits with status 0.
    assert_eq!(outcome(&run(quorumlite("shell -heder"), script)).0, Some(2));
    let (status, out, _) = outcome(&run(quorumlite("shell -cmd .nonsense"), script));
    assert_eq!((status, &*out), (Some(1), ""));
}

#[test]
fn dot_commands_match_sqlite3() {
    for (script, wanted) in [
        (
            ".m col\n.width 3 -4\nSELECT 'abcd' AS long, 1 AS n;",
            "lon     n\n---  ----\nabc     1\nd        \n",
        ),
        (".mode html\nSELECT '<&';", "<TR><TD>&lt;&amp;</TD>\n</TR>\n"),
        (".separator \\t\n.timeout 2000\nSELECT 1, 2;", "1\t2\n"),
        (".print a\n.shell echo 'b  c'", "a\nb  c\n"),
        (
            "CREATE TABLE t(a); CREATE INDEX i ON t(a);\n.indices\n.schema --indent t\n.eqp on\nSELECT 1 FROM t NOT INDEXED;",
            "i\nCREATE TABLE t(a);\nCREATE INDEX i ON t(a);\nQUERY PLAN\n`--SCAN t\n",
        ),
    ] {
        assert_eq!(shown("shell", script), wanted);
    }
}

#[test]
fn a_dump_of_some_tables_adds_just_those_to_another_database() {
    let all = "CREATE TABLE t(id INTEGER PRIMARY KEY AUTOINCREMENT, a); CREATE INDEX i ON t(a);
        INSERT INTO t VALUES (1, -0.0), (7, 0); DELETE FROM t WHERE id = 7;
        CREATE TABLE u(id INTEGER PRIMARY KEY AUTOINCREMENT); CREATE INDEX j ON u(id); INSERT INTO u VALUES (3);
        CREATE VIRTUAL TABLE f USING fts5(a); INSERT INTO f VALUES ('word');
        CREATE VIRTUAL TABLE f_other USING fts5(a); PRAGMA user_version = 2; ANALYZE;";
    let dump = shown("shell", &format!("{all}\n.dump T f"));
    assert!(dump.contains("(1,-0.0)") && !dump.contains("other"), "{dump}");
    let dir = tempfile::tempdir().expect("a directory");
    ask(
        dir.path(),
        "CREATE TABLE u(id INTEGER PRIMARY KEY AUTOINCREMENT); INSERT INTO u VALUES (5)",
    );
    let mut load = quorumlite("load");
    load.arg(dir.path()).arg("-");
    assert_eq!(outcome(&run(load, dump)).2, "");
    let look = "SELECT * FROM sqlite_sequence ORDER BY 1; SELECT * FROM f('word'); PRAGMA user_version;\n.indexes";
    assert_eq!(ask(dir.path(), look), "t|7\nu|5\nword\n0\ni\n");
}

#[test]
fn restoring_over_existing_tables_requires_replace() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("saved.db").display().to_string();
    shown("shell", &format!("CREATE TABLE t(a);\n.save '{file}'"));
    assert_eq!(shown("shell", &format!(".restore '{file}'\n.tables")), "t\n");
    let script = format!(
        "CREATE TABLE u(a);\n.restore '{file}'\n.tables\n.restore --replace '{file}'\n.tables"
    );
    let (status, out, err) = outcome(&run(quorumlite("shell"), script));
    assert_eq!((status, &*out), (Some(1), "u\nt\n"));
    assert!(err.contains("--replace"), "{err}");
}

#[test]
fn dumps_of_other_tools_load_as_in_sqlite3() {
    let script = "BEGIN TRANSACTION;\r
        CREATE TABLE IF NOT EXISTS \"book\" (shelf REFERENCES shelf ON DELETE CASCADE);\r
        INSERT INTO \"book\" VALUES (7);\r
        CREATE TABLE shelf(id INTEGER PRIMARY KEY); INSERT INTO shelf VALUES (7);\r
        COMMIT;\r
        BEGIN TRANSACTION; DROP TABLE IF EXISTS \"shelf\";
        CREATE TABLE shelf(id INTEGER PRIMARY KEY); INSERT INTO shelf VALUES (7); COMMIT;
        DROP TABLE shelf; CREATE TABLE shelf(id INTEGER PRIMARY KEY); INSERT INTO shelf VALUES (7);
        SELECT count(*) FROM book; DELETE FROM shelf; SELECT count(*) FROM book;";
    assert_eq!(shown("shell", script), "1\n0\n");
}

#[test]
fn a_dump_that_turns_foreign_keys_off_reloads_a_parent_and_keeps_its_children() {
    let tables = "CREATE TABLE shelf(id INTEGER PRIMARY KEY); INSERT INTO shelf VALUES (7);
        CREATE TABLE book(shelf REFERENCES shelf ON DELETE CASCADE); INSERT INTO book VALUES (7);";
    for (before, after) in [
        ("PRAGMA foreign_keys=OFF; BEGIN;", "COMMIT; PRAGMA foreign_keys=ON;"),
        ("BEGIN; PRAGMA foreign_keys=OFF;", "COMMIT;"),
    ] {
        let script = format!(
            "{tables}\n{before}\nDELETE FROM shelf; INSERT INTO shelf VALUES (7);
            INSERT OR REPLACE INTO shelf VALUES (7) RETURNING id;\n{after}
            SELECT count(*) FROM book; BEGIN; DELETE FROM shelf; COMMIT; SELECT count(*) FROM book;"
        );
        assert_eq!(shown("shell", &script), "7\n1\n0\n", "{before}");
    }
}

#[test]
fn an_unusable_dump_is_an_error_that_names_the_cause() {
    let utf16: Vec<u8> =
        "\u{feff}SELECT 1;\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
    let dir = tempfile::tempdir().expect("a directory");
    let mut load = quorumlite("load");
    load.arg(dir.path()).arg("-");
    for (output, cause) in [
        (run(quorumlite("shell"), utf16), "UTF-16"),
        (run(quorumlite("shell"), "CREATE TABLE shelf(a);\n.dump shlef"), "shlef"),
        (run(load, ""), "nothing to load"),
    ] {
        let (status, _, err) = outcome(&output);
        assert!(status != Some(0) && err.contains(cause), "{cause}: {status:?}: {err}");
    }
}

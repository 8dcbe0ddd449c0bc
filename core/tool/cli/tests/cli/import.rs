//! The shell's `.import`, with files as people save them.

use std::path::Path;
use std::process::Command;

use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::{RngSeed, TestRunner};
use quorumlite_base::testing::{fuzz, report_skipped};

use super::{outcome, quorumlite, run};

const IMPORT: &str = ".import in.csv t";
const INTO_TABLE: &str = "CREATE TABLE t(name, price);\n.import --skip 1 in.csv t";

fn shell(mut command: Command, dir: &Path, script: &str) -> (Option<i32>, String, String) {
    command.current_dir(dir);
    outcome(&run(command, script))
}

/// Runs `script` beside `in.csv`, which holds `file`.
fn import(file: &[u8], script: &str) -> (Option<i32>, String, String) {
    let dir = tempfile::tempdir().expect("a directory");
    std::fs::write(dir.path().join("in.csv"), file).expect("a file");
    shell(quorumlite("shell"), dir.path(), script)
}

#[test]
fn an_ordinary_file_gives_the_rows_of_a_clean_one() {
    for (setting, file) in [
        (".separator \";\"", "name;price\r\nTea;1,50\r\nMilk;0,99\r\n"),
        (".mode csv\n.separator ;\n.mode column", "\u{feff}name;price\nTea;1,50\nMilk;0,99"),
        (".separator |", "name|price\nTea|1,50\nMilk|0,99\n"),
        (".separator ;\n.mode list", "name,price\rTea,\"1,50\"\rMilk,\"0,99\"\r"),
        (".separator ' - '", "name,price\r\r\nTea,\"1,50\"\r\r\nMilk,\"0,99\"\r\r\n"),
        ("", "name,price\n \t\nTea,\"1,50\"\n  \nMilk,\"0,99\"\n "),
        ("", "name,price,\nTea,\"1,50\",\n\nMilk,\"0,99\",\n\n\n"),
    ] {
        for command in [IMPORT, INTO_TABLE] {
            let script = format!("{setting}\n{command}\n.mode list\n.headers on\nSELECT * FROM t;");
            let expected = "name|price\nTea|1,50\nMilk|0,99\n".to_owned();
            let found = import(file.as_bytes(), &script);
            assert_eq!(found, (Some(0), expected, String::new()), "{file:?}, {command}");
        }
    }
}

#[test]
fn an_ambiguous_file_is_refused_with_its_line_and_changes_nothing() {
    let utf16 = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>();
    for (file, cause) in [
        (&b"a,b\n1,\"open\n2,plain\n3,\"x\"\n4,y\n"[..], "quote that opens in line 2 "),
        (b"a,b\r1,2\r3,4,5\r", "line 3 has 3 values"),
        (b"a,b\n1,2\nSmith, Ann,\n", "line 3 has 3 values"),
        (b"a,b\n1,2\n3,x\ry\n", "line 3 does not end as"),
        (b"name;price\nTea;1,50\n", "line 1 seems to be separated by ';'"),
        (b"a\tb\n1\t2\n", "line 1 seems to be separated by '\\t'"),
        (b"a,b\n1,2\n3|4\n", "line 3 seems to be separated by '|'"),
        (b"a,b\n1,2\n3,caf\xe9\n", "line 3 is not UTF-8"),
        (&utf16("\u{feff}a,b\n1,2\n"), "line 1 is not UTF-8 text: if the file is in UTF-16"),
        (&utf16("a,b\n1,2\n"), "line 1 is not UTF-8 text: if the file is in UTF-16"),
    ] {
        for (command, left) in [(IMPORT, "sqlite_schema"), (INTO_TABLE, "t")] {
            let (status, out, err) =
                import(file, &format!("{command}\nSELECT count(*) FROM {left};"));
            assert_eq!((status, &*out), (Some(1), "0\n"), "{cause}, {command}: {err}");
            assert!(err.contains(cause), "{cause}, {command}: {err}");
        }
    }
}

#[test]
fn the_first_line_may_name_the_separator() {
    let into_table = |skip| format!("CREATE TABLE t(name, price);\n.import {skip} in.csv t");
    for file in [
        "sep=;\r\nname;price\r\nTea;1,50\r\n",
        "\u{feff}\"sep=,\"\nname,price\nTea,\"1,50\"\n",
        "SEP=\t\nname\tprice\nTea\t1,50",
    ] {
        for (command, expected) in [
            (IMPORT.to_owned(), "Tea|1,50\n"),
            (".import --csv --skip 1 in.csv t".to_owned(), "Tea|1,50\n"),
            (into_table("--skip 2"), "Tea|1,50\n"),
            (into_table(""), "name|price\nTea|1,50\n"),
        ] {
            let found = import(file.as_bytes(), &format!("{command}\nSELECT name, price FROM t;"));
            assert_eq!(found, (Some(0), expected.to_owned(), String::new()), "{file:?}, {command}");
        }
        let script = format!("{INTO_TABLE}\nSELECT count(*) FROM t;");
        let (status, out, err) = import(file.as_bytes(), &script);
        assert_eq!((status, &*out), (Some(1), "0\n"), "{err}");
        assert!(err.contains("line 1 only names the separator: use --skip 2"), "{err}");
    }
}

#[test]
fn a_row_that_the_table_refuses_is_named_by_its_line() {
    let script = format!("CREATE TABLE t(a INTEGER PRIMARY KEY, b);\n{IMPORT}");
    let (status, _, err) = import(b"1,\"a\nb\"\n,\n", &script);
    assert_eq!(status, Some(1));
    assert!(err.contains("in.csv, line 3") && err.contains("mismatch"), "{err}");
}

#[test]
fn one_column_may_contain_other_separators() {
    let script = format!("{IMPORT}\n.import in.csv t\nSELECT \"a;b\" FROM t;");
    let (status, out, err) = import(b"\"a;b\"\nc;d\n", &script);
    assert_eq!((status, &*out), (Some(0), "c;d\na;b\nc;d\n"), "{err}");
}

/// A separator, a number of columns, and a well-formed file with them.
fn files() -> impl Strategy<Value = (char, usize, String)> {
    let pieces = vec!["a", "é", "0", " ", "\"", ",", ";", "\t", "|", "\n", "\r", "\r\n", "\\", "'"];
    let value = prop::collection::vec(select(pieces), 0..5).prop_map(|pieces| pieces.concat());
    let rows = prop::collection::vec(prop::collection::vec((value, any::<bool>()), 4), 1..6);
    let separator = select(vec![',', ';', '\t', '|']);
    let marks = (select(vec!["", "\u{feff}"]), select(vec!["\n", "\r\n"]), any::<bool>());
    (separator, 1..=4usize, marks, rows).prop_map(|(separator, columns, marks, rows)| {
        let (bom, end, has_last_end) = marks;
        let spell = |(value, quotes): &(String, bool)| {
            if *quotes || value.starts_with('"') || value.contains([separator, '\r', '\n']) {
                format!("\"{}\"", value.replace('"', "\"\""))
            } else {
                value.clone()
            }
        };
        let line = |row: &Vec<(String, bool)>| {
            row[..columns].iter().map(spell).collect::<Vec<_>>().join(&separator.to_string())
        };
        let mut text = rows.iter().map(line).collect::<Vec<_>>().join(end);
        // `sqlite3` reads an empty value at the very end of a file as NULL.
        if has_last_end || text.is_empty() || text.ends_with(separator) {
            text.push_str(end);
        }
        (separator, columns, format!("{bom}{text}"))
    })
}

#[test]
fn generated_files_are_read_as_sqlite3_reads_them() {
    if Command::new("sqlite3").arg("--version").output().is_err() {
        return report_skipped(".import compared with sqlite3 (needs the program sqlite3)");
    }
    let config = ProptestConfig {
        cases: fuzz::cases(8),
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        max_shrink_iters: 100,
        ..ProptestConfig::default()
    };
    // Starting the programs takes longer than importing, so each case has many files.
    let result = TestRunner::new(config).run(&prop::collection::vec(files(), 1..40), |files| {
        let dir = tempfile::tempdir().expect("a directory");
        let mut script = String::new();
        for (n, (separator, columns, text)) in files.iter().enumerate() {
            std::fs::write(dir.path().join(format!("{n}.csv")), text).expect("a file");
            let names = &["a", "b", "c", "d"][..*columns];
            let shown: Vec<_> = names.iter().map(|c| format!("typeof({c}), hex({c})")).collect();
            script += &format!(
                "CREATE TABLE t{n}({});\n.mode csv\n.separator {:?}\n.import {n}.csv t{n}\n\
                 .mode list\nSELECT {n}, {} FROM t{n};\n",
                names.join(", "),
                separator.to_string(),
                shown.join(", ")
            );
        }
        let mut sqlite3 = Command::new("sqlite3");
        sqlite3.args(["-batch", "-init", "/dev/null"]);
        let (status, expected, err) = shell(sqlite3, dir.path(), &script);
        prop_assert!(status == Some(0) && expected.lines().count() >= files.len(), "{}", err);
        let found = shell(quorumlite("shell"), dir.path(), &script);
        prop_assert_eq!(found, (Some(0), expected, String::new()));
        Ok(())
    });
    result.expect("the same rows");
}

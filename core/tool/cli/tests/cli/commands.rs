//! The other commands, their exit statuses and their JSON.

use std::io::{BufRead, BufReader, Read, Write};
use std::path::Path;
use std::process::{Command, Stdio};

use nix::sys::signal::Signal;
use serde_json::Value;

use super::{ask, end, outcome, quorumlite, run};

/// A command on `dir`, with further arguments.
pub fn on(command: &str, dir: &Path, rest: &str) -> Command {
    let mut command = quorumlite(command);
    command.arg(dir).args(rest.split_whitespace());
    command
}

pub fn json(command: Command) -> Value {
    let (status, out, err) = outcome(&run(command, ""));
    assert_eq!((status, &*err), (Some(0), ""));
    serde_json::from_str(&out).expect("JSON")
}

#[test]
fn a_database_without_tables_is_loaded_into_a_new_directory() {
    let home = tempfile::tempdir().expect("a directory");
    let [old, new, file] = ["old", "new", "file.db"].map(|name| home.path().join(name));
    let file = file.display().to_string();
    assert_eq!(outcome(&run(on("load", &old, "-"), "PRAGMA user_version = 7;")).0, Some(0));
    json(on("backup --json", &old, &file));
    json(on("load --json", &new, &file));
    assert_eq!(ask(&new, "PRAGMA user_version"), "7\n");
}

#[test]
fn export_and_import_round_trip() {
    let home = tempfile::tempdir().expect("a directory");
    let [first, second, third] = ["first", "second", "third"].map(|name| home.path().join(name));
    let script = "CREATE TABLE t(a);\nINSERT INTO t VALUES (1), ('two');\n";
    let loaded = run(on("load --json", &first, "-"), script);
    let (status, out, err) = outcome(&loaded);
    assert_eq!((status, &*err), (Some(0), ""));
    assert!(out.contains("\"rows_affected\":2"), "{out}");

    let (status, dump, _) = outcome(&run(on("dump", &first, ""), ""));
    assert_eq!(status, Some(0));
    assert_eq!(outcome(&run(on("load", &second, "-"), dump.clone())).0, Some(0));
    ask(&second, "INSERT INTO t VALUES (3)");
    assert_eq!(outcome(&run(on("load --replace", &second, "-"), dump)).0, Some(0));
    assert_eq!(outcome(&run(on("load --replace", &second, "-"), "\n")).0, Some(2));
    assert_eq!(ask(&second, "SELECT * FROM t"), "1\ntwo\n");

    let copy = home.path().join("copy.db").display().to_string();
    assert!(json(on("backup --json", &first, &copy))["bytes"].as_u64() > Some(0));
    let (status, _, err) = outcome(&run(on("backup", &first, &copy), ""));
    assert_eq!(status, Some(2), "{err}");
    assert_eq!(outcome(&run(on("backup --overwrite --vacuum", &first, &copy), "")).0, Some(0));
    let import = format!("--import-file {copy} SELECT/**/count(*)FROM/**/t");
    assert_eq!(outcome(&run(on("shell", &third, &import), "")).1, "2\n");

    // Loading a database replaces everything, so it requires --replace.
    ask(&third, "DELETE FROM t");
    let (status, _, err) = outcome(&run(on("load", &third, &copy), ""));
    assert!(status == Some(2) && err.contains("--replace"), "{err}");
    assert_eq!(ask(&third, "SELECT count(*) FROM t"), "0\n");
    assert!(json(on("load --json --replace", &third, &copy))["index"].as_u64() > Some(0));
    assert_eq!(ask(&third, "SELECT count(*) FROM t"), "2\n");

    // A new directory needs no --replace, even after a rejected file.
    let fourth = home.path().join("fourth");
    let damaged = home.path().join("damaged.db");
    std::fs::write(&damaged, b"SQLite format 3\0 and nothing else").expect("a file");
    let (status, _, err) = outcome(&run(on("load", &fourth, &damaged.display().to_string()), ""));
    assert_eq!(status, Some(2), "{err}");
    let (status, _, err) = outcome(&run(on("load --restore file:///backups", &fourth, &copy), ""));
    assert!(status == Some(2) && err.contains("leave out --restore"), "{err}");
    let (status, out, err) = outcome(&run(on("load", &fourth, &copy), ""));
    assert_eq!((status, &*err), (Some(0), ""));
    assert!(out.starts_with(&format!("{copy}: ")), "{out}");
    assert_eq!(ask(&fourth, "SELECT count(*) FROM t"), "2\n");
}

#[test]
fn commands_for_an_existing_database_create_none() {
    let home = tempfile::tempdir().expect("a directory");
    let [data, missing, empty] = ["data", "missing", "empty"].map(|name| home.path().join(name));
    let file = home.path().join("copy.db").display().to_string();
    std::fs::create_dir(&empty).expect("a directory");
    ask(&data, "CREATE TABLE t(a)");
    json(on("backup --json", &data, &file));
    let commands = [
        ("load --replace", &*file),
        ("load --replace", "-"),
        ("load --replace --listen 127.0.0.1:0", &file),
        ("backup", "-"),
        ("remove", "n2"),
        ("transfer", "n2"),
        ("recover", "--yes"),
        ("accept-move", ""),
    ];
    let plain = "dump status members feeds tokens changes bench console check".split(' ');
    for (command, rest) in commands.into_iter().chain(plain.map(|command| (command, ""))) {
        for dir in [&missing, &empty] {
            let (status, _, err) = outcome(&run(on(command, dir, rest), "CREATE TABLE t(a);"));
            assert_eq!(status, Some(2), "{command}: {err}");
            assert!(err.contains(&dir.display().to_string()), "{command}: {err}");
        }
        assert!(!missing.exists(), "{command}");
        assert_eq!(std::fs::read_dir(&empty).expect("a directory").count(), 0, "{command}");
    }
}

/// This works even if the reader has stalled, and the temporary copy is removed.
#[test]
fn a_dump_ends_by_ctrl_c() {
    let home = tempfile::tempdir().expect("a directory");
    let [data, temporary] = ["data", "temporary"].map(|name| home.path().join(name));
    std::fs::create_dir(&temporary).expect("a directory");
    ask(&data, "CREATE TABLE t AS SELECT hex(zeroblob(300000)) AS a");
    let mut dump = on("dump", &data, "");
    let dump = dump.env("TMPDIR", &temporary).stdout(Stdio::piped()).stderr(Stdio::null());
    let mut dump = dump.spawn().expect("it starts");
    let mut out = dump.stdout.take().expect("a pipe");
    out.read_exact(&mut [0]).expect("its beginning");
    assert_eq!(std::fs::read_dir(&temporary).expect("a directory").count(), 0);
    assert_eq!(end(&mut dump, Signal::SIGINT), Some(130));
}

#[test]
fn a_replicated_file_or_its_folder_is_refused_with_the_right_path() {
    let project = tempfile::tempdir().expect("a directory");
    let file = project.path().join("app.db");
    let data = project.path().join("app.db.quorumlite");
    std::fs::write(&file, "").expect("a file");
    ask(&data, "CREATE TABLE t(a)");
    for command in ["shell", "status"] {
        for path in [project.path(), &file] {
            let (status, _, err) = outcome(&run(on(command, path, ""), ""));
            assert_eq!(status, Some(2), "{command}: {err}");
            assert!(err.contains(&format!("use {}", data.display())), "{command}: {err}");
        }
    }
    assert!(!project.path().join("node").exists());
}

#[test]
fn a_directory_reports_its_state() {
    let home = tempfile::tempdir().expect("a directory");
    let data = home.path().join("data");
    for command in ["status", "members", "check", "dump", "backup", "recover --yes"] {
        let file = home.path().join("copy.db").display().to_string();
        let rest = if command == "backup" { &*file } else { "" };
        let (status, _, err) = outcome(&run(on(command, &data, rest), ""));
        assert_eq!(status, Some(2), "{command}: {err}");
        assert!(err.contains("CONFIG_INVALID") && !data.exists(), "{command}: {err}");
    }
    ask(&data, "CREATE TABLE t(a)");
    let status = json(on("status --json", &data, ""));
    assert_eq!(
        (&status["state"], &status["members"][0]["role"]),
        (&"leader".into(), &"voter".into())
    );
    assert_eq!(json(on("members --json", &data, ""))[0]["node_id"], status["node_id"]);
    let report = json(on("check --json", &data, ""));
    assert_eq!((&report["ok"], &report["node_id"]), (&true.into(), &status["node_id"]));
    assert_eq!(outcome(&run(on("recover", &data, ""), "yes\n")).0, Some(2), "it asks a person");
    let recovered = json(on("recover --yes --json", &data, ""));
    assert_eq!(recovered["node_id"], status["node_id"]);
    assert_eq!(ask(&data, "SELECT count(*) FROM t"), "0\n");

    let log = std::fs::read_dir(data.join("log")).expect("a log").next().expect("a file");
    std::fs::write(log.expect("a file").path(), "damaged").expect("it is damaged");
    let (status, out, _) = outcome(&run(on("check", &data, ""), ""));
    assert_eq!(status, Some(4), "{out}");
    assert!(out.contains("error CORRUPTION_"), "{out}");
    for command in ["members", "recover --yes"] {
        let (status, out, err) = outcome(&run(on(command, &data, ""), ""));
        assert_eq!((status, &*out), (Some(4), ""), "{command}: {err}");
        assert!(err.contains("CORRUPTION_"), "{command}: {err}");
    }
}

#[test]
fn a_locked_directory_without_a_socket_is_refused() {
    let home = tempfile::tempdir().expect("a directory");
    let mut holder = on("shell --no-socket", home.path(), "");
    let mut holder =
        holder.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("it starts");
    let mut input = holder.stdin.take().expect("a pipe");
    input.write_all(b"SELECT 'open';\n").expect("it reads");
    let mut lines = BufReader::new(holder.stdout.take().expect("a pipe")).lines();
    assert_eq!(lines.next().expect("a line").expect("text"), "open");
    let (status, out, err) = outcome(&run(on("shell --json", home.path(), ""), "SELECT 1;"));
    assert_eq!((status, &*out), (Some(2), ""));
    let error: Value = serde_json::from_str(&err).expect("JSON");
    assert_eq!(error["error"]["code"], "CONFIG_IN_USE");
    let message = error["error"]["message"].as_str().expect("a message");
    assert!(message.contains(&holder.id().to_string()), "{message}");
    drop(input);
    assert_eq!(holder.wait().expect("it ends").code(), Some(0));
}

#[test]
fn every_command_has_help() {
    let (status, help, _) = outcome(&run(quorumlite("--help"), ""));
    assert_eq!(status, Some(0));
    let commands = help.lines().skip_while(|line| !line.starts_with("Commands:")).skip(1);
    let mut count = 0;
    for line in commands.take_while(|line| !line.is_empty()) {
        let command = line.split_whitespace().next().expect("a name");
        if command == "help" {
            continue;
        }
        let (status, help, _) = outcome(&run(quorumlite(&format!("{command} --help")), ""));
        assert_eq!(status, Some(0), "{command}");
        assert!(
            help.contains("Example") && help.contains(&format!("quorumlite {command}")),
            "{help}"
        );
        count += 1;
    }
    let has_files = usize::from(cfg!(target_os = "linux"));
    assert_eq!(count, 29 + usize::from(cfg!(feature = "http")) + has_files);
    let pages = tempfile::tempdir().expect("a directory");
    json(on("man --json", pages.path(), ""));
    // The program itself and the nine actions of `databases`, `feeds` and `tokens` also have
    // pages, as do the three of `files`.
    assert_eq!(std::fs::read_dir(pages.path()).expect("pages").count(), count + 10 + 3 * has_files);
    assert!(outcome(&run(quorumlite("man"), "")).1.contains("Exit status"));
    let (status, _, err) = outcome(&run(quorumlite("status --json"), ""));
    let error: Value = serde_json::from_str(&err).expect("JSON");
    assert_eq!((status, &error["error"]["code"]), (Some(2), &"CONFIG_COMMAND".into()));
    for shell in ["bash", "zsh", "fish"] {
        assert!(
            outcome(&run(quorumlite(&format!("completions {shell}")), "")).1.contains("recover")
        );
    }
    assert_eq!(outcome(&run(quorumlite("shell --no-such-option"), "")).0, Some(2));
}

#[test]
fn load_applies_its_timeout_to_each_statement() {
    let home = tempfile::tempdir().expect("a directory");
    // This ends within the default timeout of a script.
    let slow = "CREATE TABLE t AS WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) \
                SELECT i FROM n WHERE i = 100000000 LIMIT 1;";
    let (status, _, err) = outcome(&run(on("load --timeout 2", &home.path().join("a"), "-"), slow));
    assert!(status != Some(0) && err.contains("line 1") && err.contains("timed out"), "{err}");
}

#[test]
fn load_warns_about_settings() {
    let home = tempfile::tempdir().expect("a directory");
    let [dumped, booted, switched] = ["a", "b", "c"].map(|name| home.path().join(name));
    let file = home.path().join("old.db").display().to_string();
    let assert_warns = |command: Command, input: &str| {
        let (status, _, err) = outcome(&run(command, input));
        assert!(status == Some(0) && err.contains("rqlite_defaults"), "{err}");
    };
    assert_warns(on("load", &dumped, "-"), "CREATE TABLE t(a PRIMARY KEY, b REFERENCES t);");
    json(on("backup --json", &dumped, &file));
    assert_warns(on("load", &booted, &file), "");
    assert_warns(on("load --replace", &booted, &file), "");
    // `json` checks that standard error is empty.
    json(on("load --json --rqlite-defaults", &switched, &file));
}

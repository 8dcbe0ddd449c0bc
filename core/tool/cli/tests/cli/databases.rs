//! Commands on the node of `quorumlite run`, which has several databases.

use std::fs;
use std::path::Path;

use tempfile::{NamedTempFile, TempDir};

use super::serve::Served;
use super::{outcome, quorumlite, run};

/// Runs a command in `home`.
fn call(home: &Path, arguments: &str, input: &str) -> (Option<i32>, String, String) {
    let mut command = quorumlite(arguments);
    command.current_dir(home).env("XDG_CACHE_HOME", home.join("cache"));
    // `run` refuses to start without the extension, which `cargo test` does not build. The
    // application of these tests is `true`, so an empty file can stand in for it.
    let extension = NamedTempFile::new().expect("a file");
    command.env("QUORUMLITE_EXTENSION", extension.path());
    outcome(&run(command, input))
}

/// The output of a command that must succeed.
fn succeed(home: &Path, arguments: &str, input: &str) -> String {
    let (status, out, err) = call(home, arguments, input);
    assert_eq!(status, Some(0), "{arguments}: {err}");
    out
}

/// A folder with the plain files `data/a.db` and `data/b.db`, which have their name in the table
/// `t`.
fn plain_files() -> TempDir {
    let home = tempfile::tempdir().expect("a directory");
    fs::create_dir(home.path().join("data")).expect("a directory");
    for name in ["a.db", "b.db"] {
        let script = format!("CREATE TABLE t AS SELECT '{name}' AS a;\n.backup data/{name}");
        succeed(home.path(), "shell", &script);
    }
    home
}

#[test]
fn commands_use_the_chosen_database() {
    let folder = plain_files();
    let home = folder.path();
    succeed(home, "run --database data/ true", "");
    let script = ".databases\nSELECT a FROM t;\n.use a.db\nUPDATE t SET a = 1 RETURNING a;\n.dump";
    let out = succeed(home, "shell data/.quorumlite --database b.db", script);
    assert!(
        out.starts_with("a.db\nb.db (current)\nb.db\n1\n") && out.contains("VALUES(1)"),
        "{out}"
    );

    succeed(home, "backup data/.quorumlite copy.db --database a.db", "");
    succeed(home, "load data/.quorumlite copy.db --replace --database b.db", "");
    let feeds = succeed(home, "feeds data/.quorumlite create audit --database b.db", "");
    assert!(feeds.starts_with("audit (all tables of b.db): "), "{feeds}");
    succeed(home, "load data/.quorumlite - --database b.db", "INSERT INTO t VALUES (2);");
    let changes = succeed(
        home,
        "changes data/.quorumlite --database b.db --feed audit --idle-timeout 0.5",
        "",
    );
    assert!(changes.contains(r#""after":{"a":2}"#), "{changes}");
    let dump = succeed(home, "dump data/.quorumlite --database b.db", "");
    assert!(dump.contains("VALUES(1)") && dump.contains("VALUES(2)"), "{dump}");

    // After a stop, each file is complete without its node.
    fs::remove_dir_all(home.join("data/.quorumlite")).expect("it is closed");
    assert_eq!(succeed(home, "shell", ".restore data/b.db\nSELECT a FROM t;"), "1\n2\n");
}

#[test]
fn a_backup_of_main_alone_must_be_asked_for() {
    let folder = plain_files();
    let home = folder.path();
    succeed(home, "run --database data/a.db --database data/b.db true", "");
    for command in
        ["backup DIR copy.db", "dump DIR", "shell DIR .dump", "load --replace DIR copy.db"]
    {
        let command = command.replace("DIR", "data/a.db.quorumlite");
        let (status, _, err) = call(home, &command, "");
        assert!(status != Some(0) && err.contains("several databases"), "{command}: {err}");
        succeed(home, &format!("{command} --database main"), "");
    }
}

#[test]
fn a_wrong_or_forgotten_name_creates_nothing() {
    let folder = plain_files();
    let home = folder.path();
    succeed(home, "run --database data/ true", "");
    for command in [
        "shell DIR",
        "dump DIR",
        "backup DIR copy.db",
        "load DIR -",
        "changes DIR",
        "feeds DIR create f",
    ] {
        for (option, advice) in [("", "one of a.db, b.db"), ("--database c.db", "c.db")] {
            let arguments = format!("{command} {option}").replace("DIR", "data/.quorumlite");
            let (status, _, err) = call(home, &arguments, "CREATE TABLE u(a);");
            let is_explained = err.contains("CONFIG_DATABASE_UNKNOWN") && err.contains(advice);
            assert!(status != Some(0) && is_explained, "{arguments}: {err}");
        }
    }
    assert_eq!(succeed(home, "shell data/.quorumlite .databases", ""), "a.db\nb.db\n");
    for path in ["data", "data/b.db"] {
        let (status, _, err) = call(home, &format!("shell {path}"), "");
        assert!(status == Some(2) && err.contains("data/.quorumlite"), "{err}");
    }
    assert_eq!(call(home, "shell new --database a.db", "").0, Some(2));
    assert!(!home.join("new").exists() && !home.join("data/c.db").exists());
}

#[test]
fn a_single_file_is_the_main_database_and_check_reads_it() {
    let folder = plain_files();
    let home = folder.path();
    succeed(home, "run --database data/a.db --database data/b.db true", "");
    let out = succeed(home, "shell data/a.db.quorumlite", "SELECT a FROM t;\n.databases");
    assert_eq!(out, "a.db\nb.db\nmain (current)\n");
    succeed(home, "check data/a.db.quorumlite", "");

    let file = home.join("data/b.db");
    let modified = file.metadata().and_then(|found| found.modified()).expect("a time");
    let mut bytes = fs::read(&file).expect("a file");
    *bytes.last_mut().expect("a page") ^= 1;
    fs::write(&file, bytes).expect("a file");
    fs::File::open(&file).and_then(|found| found.set_modified(modified)).expect("a time");
    let (status, out, _) = call(home, "check data/a.db.quorumlite", "");
    assert!(status == Some(4) && out.contains("b.db"), "{out}");
}

/// The file beside such a directory is outdated, so it must not be adopted.
#[test]
fn run_refuses_a_directory_of_version_0_2_unchanged() {
    let folder = plain_files();
    let home = folder.path();
    let old = folder.path().join("data/b.db.quorumlite");
    fs::create_dir(&old).expect("a directory");
    fs::write(old.join("node"), "quorumlite 1\nnode n1\n").expect("a file");
    for places in ["data/b.db", "data/a.db --database data/b.db", "data/"] {
        let (status, _, err) = call(home, &format!("run --database {places} true"), "");
        assert!(
            status == Some(2) && err.contains("FORMAT_TOO_OLD") && err.contains("eject"),
            "{err}"
        );
    }
    let count = |dir: &Path| fs::read_dir(dir).expect("a directory").count();
    assert_eq!((count(&home.join("data")), count(&old)), (3, 1));
}

#[test]
fn run_finds_a_directory_of_version_0_2_anywhere_in_its_places() {
    let folder = plain_files();
    let home = folder.path();
    let old = folder.path().join("data/b.db.quorumlite");
    fs::create_dir(&old).expect("a directory");
    fs::write(old.join("node"), "quorumlite 1\nnode n1\n").expect("a file");
    for place in ["./", "data/*.db", "**/b.db"] {
        let (status, _, err) = call(home, &format!("run --database {place} true"), "");
        assert!(status == Some(2) && err.contains("FORMAT_TOO_OLD"), "{place}: {err}");
    }
    assert!(!home.join(".quorumlite").exists() && !home.join("data/.quorumlite").exists());
    succeed(home, "run --database data/a*.db true", "");
}

#[test]
fn the_first_run_uses_a_node_that_serve_has_created() {
    let folder = plain_files();
    let home = folder.path();
    let mut served = Served::start(&home.join("data/a.db.quorumlite"), "--node-id app");
    served.wait_for("ready");
    succeed(home, "run --database data/a.db true", "");
    assert_eq!(succeed(home, "shell data/a.db.quorumlite", "SELECT a FROM t;"), "a.db\n");
}

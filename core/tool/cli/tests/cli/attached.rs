//! Commands on a directory in which a node runs.

use std::io::Write;
use std::path::Path;
use std::process::{Child, ChildStdin, Stdio};
use std::time::Instant;

use nix::sys::signal::Signal;
use serde_json::Value;

use super::commands::{json, on};
use super::serve::{Served, free_address};
use super::{Lines, TEST_TIMEOUT, ask, end, outcome, run};

fn serve(dir: &Path, options: &str) -> Served {
    let mut served = Served::start(dir, options);
    served.wait_for("ready");
    served
}

/// A shell that has run `script`, and waits for more.
fn shell(dir: &Path, script: &str) -> (Child, ChildStdin) {
    let mut shell = on("shell", dir, "--timeout 600");
    shell.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut shell = shell.spawn().expect("it starts");
    let mut input = shell.stdin.take().expect("a pipe");
    writeln!(input, "{script}\n.print done").expect("it reads");
    assert_eq!(Lines::of(shell.stdout.take().expect("a pipe")).next(), "done");
    (shell, input)
}

fn wait_for(dir: &Path, field: &str, wanted: impl Into<Value>) {
    let begun = Instant::now();
    let wanted = wanted.into();
    while json(on("status --json", dir, ""))[field] != wanted {
        assert!(begun.elapsed() < TEST_TIMEOUT, "{field} is not {wanted}");
    }
}

#[test]
fn export_and_import_work_on_a_running_node() {
    let home = tempfile::tempdir().expect("a directory");
    let data = home.path().join("long".repeat(30));
    let served = serve(&data, "--node-id app");
    let script = "CREATE TABLE t(a);\nINSERT INTO t VALUES (1), ('two\n\"');\n";
    assert_eq!(outcome(&run(on("load", &data, "-"), script)).1, "2 statements, 2 rows\n");
    assert_eq!(json(on("members --json", &data, ""))[0]["node_id"], "app");
    let dump = outcome(&run(on("dump", &data, ""), "")).1;
    assert!(dump.contains("CREATE TABLE t(a);"), "{dump}");
    assert_eq!(json(on("dump --json", &data, ""))["sql"], dump);

    let copy = home.path().join("copy.gz").display().to_string();
    let (status, out, err) =
        outcome(&run(on("backup --compress --progress --json", &data, &copy), ""));
    assert!(
        status == Some(0) && out.contains("\"bytes\"") && err.contains("\"stage\":\"compress\""),
        "{err}"
    );
    assert_eq!(outcome(&run(on("backup", &data, &copy), "")).0, Some(2), "it is there");
    let streamed = run(on("backup", &data, "-"), "").stdout;
    assert!(streamed.starts_with(b"SQLite format 3"));
    for (file, input) in [(&*copy, &[][..]), ("-", &streamed)] {
        ask(&data, "DROP TABLE t");
        assert_eq!(outcome(&run(on("load", &data, file), input)).0, Some(2), "without --replace");
        let (status, _, err) = outcome(&run(on("load --replace", &data, file), input));
        assert_eq!((status, &*err), (Some(0), ""));
        assert_eq!(outcome(&run(on("dump", &data, ""), "")).1, dump);
    }

    let before = json(on("status --json", &data, ""))["applied_index"].as_u64();
    let stats = json(on("bench --json --seconds 0.1 --clients 3", &data, ""));
    assert!(
        stats["writes"]["count"].as_u64() >= Some(3)
            && stats["reads"]["p99_ms"].as_f64() > Some(0.0)
    );
    assert!(json(on("status --json", &data, ""))["applied_index"].as_u64() > before);
    assert_eq!(outcome(&run(on("bench --query DELETE/**/FROM/**/t", &data, ""), "")).0, Some(1));
    assert_eq!(outcome(&run(on("dump", &data, ""), "")).1, dump);

    for refused in ["check", "shell --node-id other", "serve"] {
        let (status, _, err) = outcome(&run(on(refused, &data, ""), ""));
        assert!(status == Some(2) && err.contains("CONFIG_IN_USE"), "{refused}: {err}");
    }
    assert_eq!(served.end(Signal::SIGTERM), Some(0));
}

#[test]
fn either_side_may_end_at_any_time() {
    let home = tempfile::tempdir().expect("a directory");
    let served = serve(home.path(), "--node-id app");
    ask(home.path(), "CREATE TABLE t(a)");
    let (mut writer, _input) = shell(home.path(), "BEGIN; INSERT INTO t VALUES (1);");
    let (_, out, _) = outcome(&run(on("status", home.path(), ""), ""));
    assert!(out.contains("app holds the write lock"), "{out}");
    let (_, _, err) = outcome(&run(on("shell", home.path(), ""), ".timeout 0\nBEGIN IMMEDIATE;"));
    assert!(err.contains("database is locked") && err.contains("SQLITE_BUSY"), "{err}");
    assert_eq!(end(&mut writer, Signal::SIGKILL), None);

    // The killed shell's write lock is released.
    let (left, mut input) = shell(home.path(), "BEGIN; INSERT INTO t VALUES (2);");
    assert_eq!(served.end(Signal::SIGKILL), None);
    // Neither the stale socket nor the shell prevents a restart, after which its transaction
    // continues.
    let served = serve(home.path(), "--node-id app");
    writeln!(input, "COMMIT;\nINSERT INTO t VALUES (3);").expect("it reads");
    drop(input);
    let (status, _, err) = outcome(&left.wait_with_output().expect("it ends"));
    assert_eq!((status, &*err), (Some(0), ""));
    assert_eq!(ask(home.path(), "SELECT a FROM t"), "2\n3\n");
    assert_eq!(served.end(Signal::SIGTERM), Some(0));
}

#[test]
fn an_operator_moves_the_leader_and_removes_a_member() {
    let home = tempfile::tempdir().expect("a directory");
    let [n1, n2] = ["n1", "n2"].map(|name| home.path().join(name));
    let [first, second] = [(); 2].map(|()| free_address());
    let _n1 = serve(&n1, &format!("--node-id n1 --listen {first}"));
    let _n2 = serve(&n2, &format!("--node-id n2 --listen {second} --peers {first},{second}"));
    let (status, _, err) = outcome(&run(on("transfer", &n1, "nobody"), ""));
    assert!(status == Some(2) && err.contains("CONFIG_MEMBER"), "{err}");
    let begun = Instant::now();
    // The transfer is refused until the target has caught up.
    while outcome(&run(on("transfer --json", &n1, "n2"), "")).1 != "{\"leader_id\":\"n2\"}\n" {
        assert!(begun.elapsed() < TEST_TIMEOUT);
    }
    wait_for(&n1, "leader_id", "n2");
    assert_eq!(json(on("remove --json --force", &n2, "n1"))["removed"], "n1");
    while json(on("members --json", &n2, "")).as_array().map(Vec::len) != Some(1) {
        assert!(begun.elapsed() < 2 * TEST_TIMEOUT);
    }
}

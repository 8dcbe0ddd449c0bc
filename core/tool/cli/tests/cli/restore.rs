//! Automatic backups and restoring them.

use std::path::Path;
use std::process::Command;
use std::time::Instant;

use jiff::Timestamp;
use nix::sys::signal::Signal;
use serde_json::Value;

use super::commands::{json, on};
use super::serve::{Served, free_address, member, status_when};
use super::{ask, outcome, quorumlite, run};

#[test]
fn automatic_backups_can_be_listed_and_restored() {
    let dir = tempfile::tempdir().expect("a directory");
    let say = |arguments: &str, input: &str| {
        let mut command = quorumlite(arguments);
        command.current_dir(&dir).env("QUORUMLITE_BACKUP_KEY", "a key that nobody guesses");
        outcome(&run(command, input))
    };
    let json = |arguments: &str| -> Value {
        let (status, out, err) = say(arguments, "");
        assert_eq!((status, &*err), (Some(0), ""), "{arguments}");
        serde_json::from_str(&out).expect("JSON")
    };
    // Closing waits for the store, but not for ever.
    let write = |sql: &str| {
        assert_eq!(say("shell node", sql).0, Some(0));
        let written = json("status --json node")["applied_index"].as_u64();
        for _ in 0..20 {
            assert_eq!(say("status node --backups store --backup-keep 3", "").0, Some(0));
            let last = json("restore --json store").as_array().and_then(|all| all.last().cloned());
            if let Some(last) = last.filter(|last| last["last_index"].as_u64() >= written) {
                return last;
            }
        }
        panic!("it is not backed up");
    };
    assert_eq!(say("restore store", "").1, "There is no backup.\n");
    write("CREATE TABLE t(a);");
    let first = write("INSERT INTO t VALUES (1);");
    let last = write("INSERT INTO t VALUES (2);");
    let listed = json("restore --json store");
    assert_eq!(json("verify --json store")["index"], last["last_index"]);
    assert_eq!(json("restore --json store"), listed);
    assert!(say("restore store", "").1.starts_with("cluster "));

    let time = first["last_time"].as_str().expect("a time");
    let index = &first["last_index"];
    assert_eq!(
        json(&format!("restore --json store a --to-index {index}"))["restored"]["index"],
        *index
    );
    assert!(say(&format!("restore store b --to-time {time}"), "").1.contains(time));
    assert_eq!(say("restore store c", "").0, Some(0));
    for (name, sum) in [("a", "1\n"), ("b", "1\n"), ("c", "3\n")] {
        assert_eq!(ask(&dir.path().join(name), "SELECT sum(a) FROM t"), sum);
    }
    assert_eq!(say("shell d --restore store", "SELECT sum(a) FROM t;").1, "3\n");
    for (refused, why) in [
        ("verify nowhere", "there is no backup"),
        ("restore store c", "already contains a database"),
        ("restore store e --to-index 9999", "do not reach index 9999"),
        ("restore store e --to-time 2027-03-01T12:00:00", "a UTC offset"),
    ] {
        let (status, _, err) = say(refused, "");
        assert!(status == Some(2) && err.contains(why), "{refused}: {err}");
    }
    let (status, _, err) = say("restore store --store-option secret_access_key:hunter2", "");
    assert!(status == Some(2) && err.contains("NAME=VALUE") && !err.contains("hunter2"), "{err}");
}

#[test]
fn a_drill_with_backups_does_not_replace_the_original_until_it_writes() {
    let dir = tempfile::tempdir().expect("a directory");
    let command = |arguments: &str| {
        let mut command = quorumlite(arguments);
        command.current_dir(&dir);
        command
    };
    let say = |arguments: &str, input: &str| outcome(&run(command(arguments), input));
    // Runs `sql` while `name` is served, and returns its status once the store has everything.
    let serve = |name: &str, sql: &str| {
        let mut served = Served::spawn(command(&format!("serve --json {name} --backups store")));
        served.wait_for("ready");
        ask(&dir.path().join(name), sql);
        let status = status_when(&dir.path().join(name), |status| {
            status["backup_index"].as_u64() >= status["applied_index"].as_u64()
        });
        assert_eq!(served.end(Signal::SIGTERM), Some(0));
        status
    };
    let sum = |options: &str| {
        let target = tempfile::tempdir_in(&dir).expect("a directory");
        match say(&format!("restore store {} {options}", target.path().display()), "") {
            (Some(0), ..) => Ok(ask(target.path(), "SELECT sum(a) FROM t")),
            (_, _, err) => Err(err),
        }
    };
    let id = |status: &Value| status["cluster_id"].as_str().expect("an ID").to_owned();
    let assert_refused = |options: &str, timelines: [&str; 2]| {
        let err = sum(options).expect_err("it is refused");
        assert!(err.contains("drill") && timelines.iter().all(|id| err.contains(id)), "{err}");
    };
    let original = id(&serve("original", "CREATE TABLE t AS SELECT 1 AS a"));
    let early = Timestamp::now();
    assert_eq!(say("restore store one.db --database main", "").0, Some(0));
    assert_eq!(say("restore one.db one", "").0, Some(0));
    assert_eq!(ask(&dir.path().join("one"), "SELECT a FROM t"), "1\n");
    serve("original", "INSERT INTO t VALUES (2)");

    assert_eq!(say(&format!("restore store drill --to-time {early}"), "").0, Some(0));
    let drill = id(&serve("drill", "SELECT * FROM t"));
    assert_refused("", [&original, &drill]);
    serve("drill", "SELECT * FROM t");
    assert_refused(&format!("--to-time {}", Timestamp::now()), [&original, &drill]);
    assert_eq!(say("verify store", "").0, Some(2));
    assert_eq!(sum(&format!("--cluster {original}")).as_deref(), Ok("3\n"));
    assert_eq!(sum(&format!("--cluster {drill}")).as_deref(), Ok("1\n"));
    serve("drill", "INSERT INTO t VALUES (10)");
    assert_eq!(sum("").as_deref(), Ok("11\n"));

    // This one has all of its parent's writes, but not those of the parent's successor.
    assert_eq!(say(&format!("restore store second --cluster {original}"), "").0, Some(0));
    assert_refused("", [&drill, &id(&serve("second", "SELECT * FROM t"))]);
}

#[test]
fn every_member_reports_that_the_leader_makes_no_backups() {
    let home = tempfile::tempdir().expect("a directory");
    let store = home.path().join("store");
    let names = ["n1", "n2", "n3"];
    let dirs = names.map(|name| home.path().join(name));
    let addresses = names.map(|_| free_address());
    let start = |i: usize, has_backups: bool| {
        let id = names[i];
        let listen = &addresses[i];
        let peers = addresses.join(",");
        let mut options = format!("--node-id {id} --listen {listen} --peers {peers}");
        if has_backups {
            options += &format!(" --backups {} --backup-continuous 0.01", store.display());
        }
        Served::start(&dirs[i], &options)
    };
    let start_all = || {
        let mut all = [0, 1, 2].map(|i| start(i, i < 2));
        all.iter_mut().for_each(|served| _ = served.wait_for("ready"));
        all
    };
    let all_report =
        |holds: &dyn Fn(&Value) -> bool| dirs.each_ref().map(|dir| status_when(dir, holds));
    let lead = |id: &str| json(on("transfer --json", &dirs[1], id));
    let has = |status: &Value, code: &str, text: &str| {
        let mut problems = status["problems"].as_array().unwrap().iter();
        problems.any(|p| p["code"] == code && p["message"].as_str().unwrap().contains(text))
    };
    let verify = || outcome(&run(on("verify", &store, ""), ""));

    let nodes = start_all();
    lead("n1");
    ask(&dirs[0], "CREATE TABLE t(a)");
    let stored = status_when(&dirs[0], |_| true)["applied_index"].as_u64();
    for status in all_report(&|status| {
        status["backup_index"].as_u64() >= stored && has(status, "OPTIONS_DIFFER", "not set on n3")
    }) {
        assert!(
            !has(&status, "BACKUPS_FAILING", "") && status["backup_age_us"].is_u64(),
            "{status}"
        );
    }
    assert_eq!(verify().0, Some(0));

    let assert_behind = || {
        lead("n3");
        ask(&dirs[2], "INSERT INTO t VALUES (1)");
        let written = Instant::now();
        status_when(&dirs[0], |status| status["backup_lag_us"].as_u64() > Some(0));
        status_when(&dirs[0], |_| verify().2.contains("lack the writes since"));
        let at_least = Some(written.elapsed().as_micros() as u64);
        all_report(&|status| {
            has(status, "BACKUPS_FAILING", "CONFIG_INVALID")
                && status["backup_index"].as_u64() >= stored
                && status["backup_lag_us"].as_u64() >= at_least
                && status["backup_age_us"].as_u64() > status["backup_lag_us"].as_u64()
        });
    };
    assert_behind();
    assert_eq!(verify().0, Some(4));
    let (status, _, err) =
        outcome(&run(on("restore", &store, &format!("{}/copy", home.path().display())), ""));
    assert!(status == Some(0) && err.contains("lack the writes since"), "{err}");

    // After a crash only the store knows the age.
    drop(nodes);
    let [_n1, _n2, n3] = start_all();
    assert_behind();

    drop(n3);
    let mut n3 = start(2, true);
    n3.wait_for("ready");
    all_report(&|status| {
        !has(status, "OPTIONS_DIFFER", "")
            && !has(status, "BACKUPS_FAILING", "")
            && status["backup_index"].as_u64() >= status["applied_index"].as_u64()
    });
    assert_eq!(verify().0, Some(0));
}

#[test]
fn backups_are_encrypted_with_the_keys_from_the_environment() {
    const OLD: &str = "the first key of the backups";
    const NEW: &str = "the second key of the backups";
    let dir = tempfile::tempdir().expect("a directory");
    let say = |keys: &[&str], arguments: &str| {
        let mut command = quorumlite(arguments);
        command.envs(["QUORUMLITE_BACKUP_KEY", "QUORUMLITE_BACKUP_OLD_KEYS"].iter().zip(keys));
        command.current_dir(&dir);
        outcome(&run(command, "CREATE TABLE t AS SELECT 7;"))
    };
    let succeeds = |keys: &[&str], arguments: &str| {
        let (status, _, err) = say(keys, arguments);
        assert_eq!(status, Some(0), "{arguments}: {err}");
    };
    let fails = |keys: &[&str], arguments: &str, reason: &str| {
        let (status, _, err) = say(keys, arguments);
        assert!(status == Some(2) && err.contains(reason), "{arguments}: {err}");
    };
    succeeds(&[], "shell node");
    fails(&[], "backup --encrypt node file", "--encrypt needs a key");
    succeeds(&[OLD], "backup node plain");
    succeeds(&[], "load from-plain plain");
    succeeds(&[OLD], "backup --encrypt node file");
    fails(&[], "load copy file", "file is encrypted");
    fails(&[OLD], "load node file", "--replace");
    fails(&[NEW], "load --replace node file", "another key");
    std::fs::write(dir.path().join("key"), OLD).expect("a key file");
    fails(&[], "load --replace node plain --backup-key-file key", "it is not encrypted");
    assert!(say(&[], "backup node second --backup-key-file key").1.contains("(encrypted)"));
    assert_eq!(say(&[OLD, NEW], "verify second"), (Some(0), "ok: second\n".into(), "".into()));
    assert!(say(&[NEW, OLD], "verify second").2.contains("needs one of the old keys"));
    assert!(say(&[], "backup node third --backup-key-file key --backups other").1.contains("(enc"));
    std::fs::write(dir.path().join("empty"), "").expect("an empty file");
    fails(&[], "verify empty", "empty");
    let mut from_variable = quorumlite("verify second");
    from_variable.current_dir(&dir).env("QUORUMLITE_BACKUP_KEY_FILE", "key");
    assert_eq!(outcome(&run(from_variable, "")).0, Some(0));
    fails(&[NEW], "load copy file", "another key");
    succeeds(&[OLD], "load copy file");
    succeeds(&[NEW, OLD], "restore file restored");
    for name in ["copy", "restored"] {
        assert_eq!(ask(&dir.path().join(name), "SELECT * FROM t"), "7\n");
    }

    fails(&[NEW, OLD], "rotate-backup-key node", "has no backups option");
    // Closing waits for the store, but not for ever.
    let until_restored_by = |keys: &[&str]| {
        let is_restored = |_| {
            succeeds(keys, "status node --backups store");
            say(&keys[..1], "verify store").0 == Some(0)
        };
        assert!((0..20).any(is_restored));
    };
    until_restored_by(&[OLD]);
    succeeds(&[NEW, OLD], "rotate-backup-key node --backups store");
    until_restored_by(&[NEW, OLD]);
    fails(&[NEW, OLD], "rotate-backup-key node --backups store", "already use the key");
}

/// Runs a command in `home`, with the backup `key`.
fn say_in(home: &Path, key: &str, arguments: &str, input: &str) -> (Option<i32>, String, String) {
    let mut command = quorumlite(arguments);
    command.current_dir(home).env("QUORUMLITE_BACKUP_KEY", key);
    outcome(&run(command, input))
}

const KEY: &str = "the first key of the backups";

/// Runs `sql` in the standalone node `name`, until the store has it.
fn write_and_back_up(home: &Path, name: &str, sql: &str) {
    let mut command = quorumlite(&format!("serve --json {name} --backups store"));
    command.current_dir(home).env("QUORUMLITE_BACKUP_KEY", KEY);
    let mut served = Served::spawn(command);
    served.wait_for("ready");
    ask(&home.join(name), sql);
    status_when(&home.join(name), |status| {
        status["backup_index"].as_u64() >= status["applied_index"].as_u64()
    });
    assert_eq!(served.end(Signal::SIGTERM), Some(0));
}

#[test]
fn a_wrong_key_stops_a_command_or_fails_health_and_verify() {
    const WRONG: &str = "a key that was set by mistake";
    let home = tempfile::tempdir().expect("a directory");
    let home = home.path();
    write_and_back_up(home, "node", "CREATE TABLE t(a)");
    let (status, _, err) = say_in(home, WRONG, "status node --backups store", "");
    assert!(status == Some(2) && err.contains("CONFIG_BACKUPS"), "{err}");

    let mut command = quorumlite("serve --json node --backups store --backup-allow-new-key");
    command.current_dir(home).env("QUORUMLITE_BACKUP_KEY", WRONG);
    let mut served = Served::spawn(command);
    served.wait_for("ready");
    let node = home.join("node");
    ask(&node, "INSERT INTO t VALUES (1)");
    status_when(&node, |_| say_in(home, KEY, "verify store", "").0 == Some(4));
    let (status, _, err) = say_in(home, WRONG, "health node", "");
    assert!(status != Some(0) && err.contains("CONFIG_BACKUPS"), "{err}");

    assert_eq!(say_in(home, WRONG, "rotate-backup-key node", "").0, Some(0));
    status_when(&node, |_| say_in(home, WRONG, "verify store", "").0 == Some(0));
    status_when(&node, |_| say_in(home, WRONG, "health node", "").0 == Some(0));
}

#[test]
fn every_command_can_choose_between_a_test_copy_and_its_original() {
    let home = tempfile::tempdir().expect("a directory");
    let home = home.path();
    let say = |arguments: &str, input: &str| say_in(home, KEY, arguments, input);
    write_and_back_up(home, "node", "CREATE TABLE t AS SELECT 1 AS a");
    let copied = Command::new("cp").args(["-a", "node", "test"]).current_dir(home).status();
    assert!(copied.expect("cp").success());
    write_and_back_up(home, "test", "UPDATE t SET a = 2");

    let id = json(on("status --json", &home.join("node"), ""))["cluster_id"].take();
    let id = id.as_str().expect("an ID");
    for refused in ["restore store a", "verify store", "shell a --restore store"] {
        let (status, _, err) = say(refused, "");
        let is_listed = err.contains(&format!("{id} (an original")) && err.contains("a copy of");
        assert!(status == Some(2) && is_listed, "{refused}: {err}");
    }
    assert_eq!(say(&format!("verify store --cluster {id}"), "").0, Some(0));
    let chosen = format!("shell a --restore store --restore-cluster {id}");
    assert_eq!(say(&chosen, "SELECT a FROM t;").1, "1\n");
}

/// Each process resolves this path in its own working directory, as if it were on its own machine.
#[cfg(target_os = "linux")]
#[test]
fn a_member_whose_folder_is_its_own_does_not_start() {
    let home = tempfile::tempdir().expect("a directory");
    let first = free_address();
    let serve = |name: &str, machine: &str, network: &str| {
        let options = format!("--node-id {name} {network} --backups /proc/self/cwd/store");
        let mut command = member("serve --json", &home.path().join(name), &options);
        std::fs::create_dir_all(home.path().join(machine)).expect("a folder");
        command.current_dir(home.path().join(machine));
        command
    };
    let mut n1 = Served::spawn(serve("n1", "one", &format!("--listen {first}")));
    n1.wait_for("ready");
    let joins = format!("--listen {} --join {first}", free_address());
    let (status, _, err) = outcome(&run(serve("n2", "two", &joins), ""));
    assert!(status == Some(2) && err.contains("does not share the backup folder of n1"), "{err}");
    assert_ne!(outcome(&run(on("verify", &home.path().join("two/store"), ""), "")).0, Some(0));

    let mut n2 = Served::spawn(serve("n2", "one", &joins));
    n2.wait_for("ready");
    let verify = || outcome(&run(on("verify", &home.path().join("one/store"), ""), "")).0;
    status_when(&home.path().join("n1"), |_| verify() == Some(0));
}

//! Automatic backups and restoring them.

use serde_json::Value;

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

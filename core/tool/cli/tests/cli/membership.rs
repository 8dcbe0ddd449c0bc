//! Members that join, die and are replaced, and what the others report about it.

use std::collections::HashMap;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use serde_json::Value;
use tempfile::TempDir;

use super::commands::{json, on};
use super::serve::{Served, free_address};
use super::{TEST_TIMEOUT, ask, outcome, run};

/// Served nodes by name. All join through the first one, `n1`.
struct Machines {
    running: HashMap<&'static str, Served>,
    addresses: HashMap<&'static str, String>,
    home: TempDir,
}

impl Machines {
    fn new(options: &str) -> Machines {
        let home = tempfile::tempdir().expect("a directory");
        let mut all = Machines { running: HashMap::new(), addresses: HashMap::new(), home };
        all.start("n1", options);
        ask(&all.dir("n1"), "CREATE TABLE t(a)");
        all
    }

    fn dir(&self, name: &str) -> PathBuf {
        self.home.path().join(name)
    }

    fn start(&mut self, name: &'static str, options: &str) {
        let address = self.addresses.entry(name).or_insert_with(free_address).clone();
        let join = match name {
            "n1" => String::new(),
            _ => format!(" --join {}", self.addresses["n1"]),
        };
        let options = format!("--node-id {name} --listen {address}{join} {options}");
        let mut served = Served::start(&self.dir(name), options.trim_end());
        served.wait_for("ready");
        self.running.insert(name, served);
    }

    fn kill(&mut self, name: &str) {
        drop(self.running.remove(name).expect("it runs"));
    }

    fn write(&self, name: &str) {
        ask(&self.dir(name), "INSERT INTO t VALUES (1)");
    }

    /// Waits until the status of `name` satisfies `holds`.
    fn until(&self, name: &str, holds: impl Fn(&Value) -> bool) -> Value {
        let begun = Instant::now();
        loop {
            let status = json(on("status --json", &self.dir(name), ""));
            if holds(&status) {
                return status;
            }
            assert!(begun.elapsed() < TEST_TIMEOUT, "{status}");
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    /// Waits until `n1` lists exactly these voters and learners.
    fn until_roles(&self, voters: &[&str], learners: &[&str]) {
        self.until("n1", |status| {
            let members = status["members"].as_array().expect("the members");
            let with = |role: &'static str| {
                members.iter().filter(move |m| m["role"] == role).map(|m| &m["node_id"])
            };
            with("voter").eq(voters) && with("learner").eq(learners)
        });
    }
}

fn grow_from_one_machine_to_three(options: &str) {
    let mut all = Machines::new(options);
    all.start("n2", "");
    all.until_roles(&["n1"], &["n2"]);
    let reported = all.until("n2", |_| true);
    let mut problems = reported["problems"].as_array().unwrap().iter();
    let warning = problems.find(|p| p["code"] == "NO_FAILOVER").unwrap()["message"].to_string();
    assert!(warning.contains("no failover") && warning.contains("n2 will not vote"), "{warning}");
    all.kill("n2");
    all.write("n1");

    // The only voter can restart, also at another address.
    all.kill("n1");
    all.addresses.remove("n1");
    all.start("n1", options);
    all.start("n3", "");
    all.write("n3");
    all.until_roles(&["n1"], &["n2", "n3"]);

    all.start("n2", "");
    all.until_roles(&["n1", "n2", "n3"], &[]);
    all.until("n1", |status| status["can_stop"] == true);
    all.kill("n1");
    all.write("n2");
}

#[test]
fn a_member_that_is_cut_off_gives_old_data_only_on_request() {
    let mut all = Machines::new("");
    all.start("n2", "");
    all.start("n3", "");
    all.until_roles(&["n1", "n2", "n3"], &[]);
    all.write("n3");
    all.kill("n1");
    all.kill("n2");
    all.until("n3", |status| status["not_serving"].is_string());
    let file = all.dir("copy.db").display().to_string();
    for (command, rest, input) in [("backup", &*file, ""), ("dump", "", ""), ("shell", "", ".dump")]
    {
        let call = |flag: &str| {
            outcome(&run(on(&format!("{command} {flag}"), &all.dir("n3"), rest), input))
        };
        let (status, _, err) = call("--timeout 0.5");
        assert!(status != Some(0) && err.contains("consistency=session"), "{command}: {err}");
        assert_eq!(call("--consistency session").0, Some(0), "{command}");
    }
}

#[test]
fn a_load_from_a_new_directory_that_joins_needs_replace() {
    let all = Machines::new("");
    let file = all.dir("empty.db").display().to_string();
    json(on("backup --json", &all.dir("n1"), &file));
    all.write("n1");
    let arguments = format!("{file} --join {}", all.addresses["n1"]);

    let (status, _, err) = outcome(&run(on("load", &all.dir("new"), &arguments), ""));
    assert!(status == Some(2) && err.contains("Pass --replace"), "{err}");
    assert_eq!(ask(&all.dir("n1"), "SELECT count(*) FROM t"), "1\n");

    let mut replace = on("load --json --replace", &all.dir("new"), &arguments);
    replace.env("QUORUMLITE_SECRET", "a secret for tests");
    json(replace);
    assert_eq!(ask(&all.dir("n1"), "SELECT count(*) FROM t"), "0\n");
}

#[test]
fn a_second_member_can_be_promoted() {
    let mut all = Machines::new("");
    all.start("n2", "");
    all.until_roles(&["n1"], &["n2"]);
    assert_eq!(json(on("promote --json", &all.dir("n2"), "n2"))["voter"], "n2");
    all.until_roles(&["n1", "n2"], &[]);
}

#[test]
fn the_second_and_third_machines_get_their_votes_together() {
    grow_from_one_machine_to_three("");
}

#[test]
fn a_new_name_at_the_address_of_a_lost_member_replaces_it() {
    let mut all = Machines::new("--voters 3");
    let replace = |all: &mut Machines, old, new, options| {
        all.kill(old);
        all.addresses.insert(new, all.addresses[old].clone());
        all.start(new, options);
    };
    all.start("reader1", "--role learner");
    replace(&mut all, "reader1", "reader2", "--role learner");
    all.until_roles(&["n1"], &["reader2"]);
    replace(&mut all, "reader2", "n2", "");
    replace(&mut all, "n2", "n3", "");
    all.until_roles(&["n1"], &["n3"]);
    all.start("n4", "");
    // The cluster already has as many voters as it keeps.
    replace(&mut all, "n4", "n5", "");
    all.until_roles(&["n1", "n3", "n5"], &[]);
    // A learner cannot take over a vote.
    replace(&mut all, "n5", "reader3", "--role learner");
    all.until_roles(&["n1", "n3", "n5"], &["reader3"]);
}

#[test]
fn a_dead_voter_is_reported_and_keeps_the_others_from_stopping() {
    let mut all = Machines::new("");
    for name in ["n2", "n3"] {
        all.start(name, "");
    }
    all.start("reader", "--role learner");
    let health = |all: &Machines, name, options| {
        outcome(&run(on("health --timeout 60", &all.dir(name), options), ""))
    };
    let status = all.until("n1", |status| status["failures_tolerated"] == 1);
    assert!(status["problems"].as_array().unwrap().iter().all(|p| p["code"] != "NO_FAILOVER"));
    assert_eq!(health(&all, "n1", "--can-stop").0, Some(0));

    // This does not depend on the periodic poll.
    all.kill("n3");
    assert_eq!(health(&all, "n2", "--can-stop").0, Some(3));
    // Three of four voters tolerate no failure either.
    all.start("n4", "");
    all.until_roles(&["n1", "n2", "n3", "n4"], &["reader"]);
    for name in ["n1", "n2", "n4"] {
        let (status, _, err) = health(&all, name, "--can-stop");
        assert!(status == Some(3) && err.contains("NO_QUORUM") && err.contains("n3"), "{err}");
        let (status, out, _) = health(&all, name, "");
        assert!(status == Some(0) && out.contains("failures tolerated: 0\nwarning"), "{out}");
    }
    assert_eq!(health(&all, "reader", "--can-stop").0, Some(0));

    json(on("remove --json", &all.dir("n1"), "n3"));
    all.until("n2", |status| status["failures_tolerated"] == 1);
    assert_eq!(health(&all, "n2", "--can-stop").0, Some(0));
}

#[test]
#[ignore = "slow"]
fn a_voter_policy_promotes_no_second_voter_alone() {
    grow_from_one_machine_to_three("--voters 3");
}

#[test]
#[ignore = "slow"]
fn a_waiting_machine_that_returns_late_gets_its_vote() {
    let mut all = Machines::new("");
    all.start("n2", "");
    all.kill("n2");
    all.start("n3", "");
    all.start("reader", "--role learner");
    all.start("n4", "");
    all.until_roles(&["n1", "n3", "n4"], &["n2", "reader"]);
    all.start("n2", "");
    all.until_roles(&["n1", "n2", "n3", "n4"], &["reader"]);
}

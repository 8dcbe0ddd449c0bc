//! Scheduled `VACUUM` and `PRAGMA optimize`.

use std::collections::BTreeSet;

use nix::sys::signal::Signal;
use serde_json::Value;

use super::commands::on;
use super::serve::{Served, free_address};
use super::{ask, outcome, quorumlite, run};

const FILL: &str = "
    CREATE TABLE t(a, b);
    CREATE INDEX t_a ON t(a);
    WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 500)
    INSERT INTO t SELECT i, zeroblob(1000) FROM n;
    DELETE FROM t WHERE a > 100";
const FREE_PAGES: &str = "SELECT freelist_count > 0 FROM pragma_freelist_count";

#[test]
fn the_jobs_cover_all_databases() {
    let home = tempfile::tempdir().expect("a directory");
    let dir = home.path().join("n1");
    ask(&dir, FILL);
    for name in ["ann", "empty"] {
        assert_eq!(outcome(&run(on("databases", &dir, &format!("create {name}")), "")).0, Some(0));
    }
    let in_ann =
        |sql: &str| outcome(&run(on("shell", &dir, "--database ann"), format!("{sql};"))).1;
    in_ann(FILL);
    assert_eq!(in_ann(FREE_PAGES), "1\n");

    let mut command = quorumlite("serve --json --vacuum-interval 2");
    command.arg(&dir).env("QUORUMLITE_OPTIMIZE_INTERVAL", "2");
    let mut served = Served::spawn(command);
    assert_eq!(served.wait_for("vacuum")["databases"], 2);
    assert_eq!(served.wait_for("optimize")["databases"], 2);
    assert_eq!(served.end(Signal::SIGTERM), Some(0));
    assert_eq!(ask(&dir, FREE_PAGES), "0\n");
    assert_eq!(in_ann(FREE_PAGES), "0\n");
    assert_eq!(in_ann("SELECT stat FROM sqlite_stat1 WHERE idx = 't_a'"), "100 1\n");
}

#[test]
fn a_job_runs_once_for_the_cluster() {
    let home = tempfile::tempdir().expect("a directory");
    let addresses = [(); 3].map(|()| free_address());
    let peers = addresses.join(",");
    let (sender, reports) = std::sync::mpsc::channel();
    let _nodes = [0, 1, 2].map(|i| {
        let options = format!("--listen {} --peers {peers} --vacuum-interval 1", addresses[i]);
        let mut served = Served::start(&home.path().join(i.to_string()), &options);
        // The nodes' lines are merged, since any of them may run the next job.
        let lines = std::mem::replace(&mut served.lines.0, std::sync::mpsc::channel().1);
        let sender = sender.clone();
        std::thread::spawn(move || lines.iter().try_for_each(|line| sender.send(line)));
        served
    });
    let reports = super::Lines(reports);
    let mut times = BTreeSet::new();
    while times.len() < 4 {
        let report: Value = serde_json::from_str(&reports.next()).expect("JSON");
        if report["kind"] == "vacuum" {
            assert!(times.insert(report["due"].as_u64()), "it ran twice: {report}");
        }
    }
}

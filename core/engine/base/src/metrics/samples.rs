//! [`samples`]: the names, descriptions and current values of a node's metrics.

use std::sync::atomic::{AtomicU64, Ordering};

use super::{Buckets, Counters};
use crate::problem::ProblemCode;
use crate::status::{FeedInfo, Status};

/// Whether the node serves.
pub(super) const SERVING: &str = "quorumlite_serving";
/// The number of problems, with the label `code` last.
pub(super) const PROBLEMS: &str = "quorumlite_problems";

/// Totals from a node's components since it was opened.
pub struct Totals<'a> {
    pub counters: &'a Counters,
    pub sent_bytes: u64,
    pub received_bytes: u64,
    pub snapshots_sent: u64,
    pub snapshots_installed: u64,
    pub repairs: u64,
    pub scrub_failures: u64,
    pub local_reads: u64,
    pub remote_reads: u64,
    pub log_syncs: Buckets,
}

/// The value of a [`Sample`].
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Value {
    /// Goes up and down.
    Gauge(f64),
    /// Only rises while the node is open.
    Counter(u64),
    /// Durations, in seconds.
    Histogram(Buckets),
}

/// One labelled value of a metric. The name includes the unit. Samples with the same name must be
/// adjacent.
#[derive(Debug, Clone, PartialEq)]
pub struct Sample {
    pub(super) name: &'static str,
    pub(super) help: &'static str,
    pub(super) labels: Vec<(&'static str, String)>,
    pub(super) value: Value,
}

/// Collects all metrics of a node. `docs/guides/monitoring.md` says which to watch.
pub fn samples(status: &Status, totals: &Totals<'_>) -> Vec<Sample> {
    let mut all = Vec::with_capacity(64);
    let node = || vec![("node", status.node_id.clone())];
    let mut add = |name, help, value| all.push(Sample { name, help, labels: node(), value });
    let flag = |is: bool| Value::Gauge(f64::from(u8::from(is)));
    let has = |code| status.problems.iter().any(|problem| problem.is(code));
    let gauge = |n: u64| Value::Gauge(n as f64);
    let counter = |n: &AtomicU64| Value::Counter(n.load(Ordering::Relaxed));

    add(
        SERVING,
        "1 if writes and all reads are served, else 0.",
        flag(!has(ProblemCode::NotServing)),
    );
    if let Some(failures) = status.failures_tolerated {
        let help = "Voters that can still fail before writes stop.";
        add("quorumlite_failures_tolerated", help, gauge(failures.into()));
    }
    let own = status.members.iter().find(|member| member.node_id == status.node_id);
    if let Some(application) = own.and_then(|member| member.application.as_deref()) {
        let help = "1 if quorumlite run runs the application here, 0 on a standby.";
        add("quorumlite_application_active", help, flag(application == "active"));
    }
    let has_lease = flag(own.is_some_and(|member| member.has_read_lease));
    add("quorumlite_read_lease", "1 if this node holds a read lease.", has_lease);
    let seconds = |us: u64| Value::Gauge(us as f64 / 1e6);
    if let Some(lag) = status.backup_lag_us {
        let healthy = flag(!has(ProblemCode::BackupsFailing));
        add("quorumlite_backup_healthy", "0 while backups report an error.", healthy);
        add("quorumlite_backup_lag_seconds", "Age of the oldest unarchived write.", seconds(lag));
    }
    if let Some(age) = status.backup_age_us {
        add("quorumlite_backup_age_seconds", "Age of the last full backup.", seconds(age));
    }
    if let Some(left) = status.certificate_seconds_left {
        let help = "Time until this node's certificate expires.";
        add("quorumlite_certificate_remaining_seconds", help, gauge(left));
    }
    let differ = flag(has(ProblemCode::OptionsDiffer));
    add("quorumlite_options_differ", "1 if the voters have different options.", differ);
    add("quorumlite_leader", "1 on the leader.", flag(status.state == "leader"));
    add("quorumlite_damaged", "1 if a database is damaged here.", flag(has(ProblemCode::Damaged)));
    add("quorumlite_repairs_total", "Repairs of this replica.", Value::Counter(totals.repairs));
    add(
        "quorumlite_scrub_failures_total",
        "Content hashes and page checks that did not finish.",
        Value::Counter(totals.scrub_failures),
    );
    add("quorumlite_term", "The Raft term.", gauge(status.term));
    add(
        "quorumlite_commit_index",
        "The last log index known to be committed.",
        gauge(status.commit_index),
    );
    add(
        "quorumlite_applied_index",
        "The last log index in the database.",
        gauge(status.applied_index),
    );
    add("quorumlite_log_bytes", "Size of the Raft log on disk.", gauge(status.log_bytes));
    let used = gauge(status.database_used_bytes);
    add("quorumlite_database_used_bytes", "Size of the database without free pages.", used);
    if let Some(free) = status.disk_free_bytes {
        add("quorumlite_disk_free_bytes", "Free space for the data directory.", gauge(free));
    }
    add(
        "quorumlite_waiting_proposals",
        "Writes waiting to be appended to the log.",
        gauge(status.waiting_proposals),
    );
    add(
        "quorumlite_waiting_entries",
        "Committed log entries waiting to be applied.",
        gauge(status.waiting_entries),
    );

    let help = "Age of the oldest write lock on this node.";
    let held = status.write_lock_held_us;
    add("quorumlite_write_lock_held_seconds", help, seconds(held.unwrap_or(0)));
    let help = "Connections that wait on this node for a write lock.";
    add("quorumlite_write_lock_waiters", help, gauge(status.write_lock_waiters));
    add("quorumlite_wal_bytes", "Size of the open databases' WAL files.", gauge(status.wal_bytes));
    let help = "1 if a read transaction keeps a WAL above 32 MiB.";
    add("quorumlite_wal_held", help, flag(has(ProblemCode::WalHeld)));

    let calls = totals.counters;
    add("quorumlite_writes_total", "Writes that were acknowledged.", counter(&calls.writes));
    add(
        "quorumlite_write_errors_total",
        "Writes that ended with an error.",
        counter(&calls.write_errors),
    );
    add(
        "quorumlite_conflicts_total",
        "Transactions that failed with a conflict.",
        counter(&calls.conflicts),
    );
    add(
        "quorumlite_write_seconds",
        "How long writes, commits and groups of queued writes took.",
        Value::Histogram(calls.write_latency.buckets()),
    );
    add("quorumlite_reads_total", "Reads that were answered.", counter(&calls.reads));
    add(
        "quorumlite_local_reads_total",
        "Reads at the level acknowledged that used no network.",
        Value::Counter(totals.local_reads),
    );
    add(
        "quorumlite_remote_reads_total",
        "Reads at the level acknowledged that had to ask other nodes.",
        Value::Counter(totals.remote_reads),
    );
    add(
        "quorumlite_read_errors_total",
        "Reads that ended with an error.",
        counter(&calls.read_errors),
    );
    add(
        "quorumlite_elections_total",
        "Leader elections seen by this node.",
        counter(&calls.elections),
    );
    add(
        "quorumlite_http_wrong_passwords_total",
        "HTTP requests whose user name and password were not accepted.",
        counter(&calls.wrong_passwords),
    );
    add(
        "quorumlite_http_limited_passwords_total",
        "Those of them that came from a client over the limit for wrong passwords.",
        counter(&calls.limited_passwords),
    );
    add(
        "quorumlite_sent_bytes_total",
        "Bytes sent to other nodes, excluding TLS overhead.",
        Value::Counter(totals.sent_bytes),
    );
    add(
        "quorumlite_received_bytes_total",
        "Bytes received from other nodes, excluding TLS overhead.",
        Value::Counter(totals.received_bytes),
    );
    add(
        "quorumlite_snapshots_sent_total",
        "Snapshots sent to and installed by other nodes.",
        Value::Counter(totals.snapshots_sent),
    );
    add(
        "quorumlite_snapshots_installed_total",
        "Snapshots installed by this node.",
        Value::Counter(totals.snapshots_installed),
    );
    add(
        "quorumlite_log_sync_seconds",
        "How long the disk took to make the log durable.",
        Value::Histogram(totals.log_syncs.clone()),
    );

    problems(status, &mut all);
    peers(status, &mut all);
    feeds(status, &mut all);
    all.push(Sample {
        name: "quorumlite_info",
        help: "Always 1; the labels describe the build.",
        labels: vec![
            ("node", status.node_id.clone()),
            ("version", status.version.to_owned()),
            ("sqlite_version", status.sqlite_version.to_owned()),
            ("feature_version", status.feature_version.to_string()),
        ],
        value: Value::Gauge(1.0),
    });
    all
}

/// Every code has a sample, because a recorder would keep the last value of one that disappears.
fn problems(status: &Status, all: &mut Vec<Sample>) {
    all.extend(ProblemCode::ALL.iter().map(|&code| {
        let count = status.problems.iter().filter(|problem| problem.is(code)).count();
        Sample {
            name: PROBLEMS,
            help: "The number of problems with this code in the status.",
            labels: vec![("node", status.node_id.clone()), ("code", code.as_str().to_owned())],
            value: Value::Gauge(count as f64),
        }
    }));
}

fn feeds(status: &Status, all: &mut Vec<Sample>) {
    let mut add = |name, help, value: fn(&FeedInfo) -> u64| {
        for feed in &status.feeds {
            let labels = vec![
                ("node", status.node_id.clone()),
                ("feed", feed.name.clone()),
                ("database", feed.database.clone()),
            ];
            all.push(Sample { name, help, labels, value: Value::Gauge(value(feed) as f64) });
        }
    };
    add("quorumlite_feed_lag_records", "Unacknowledged records.", |f| f.lag);
    add("quorumlite_feed_lag_bytes", "Size of the unacknowledged records.", |f| f.lag_bytes);
    add("quorumlite_feed_max_bytes", "The feed's size limit.", |f| f.max_bytes);
    add("quorumlite_feed_lost", "1 if the feed exceeded its size limit.", |f| f.lost.into());
}

fn peers(status: &Status, all: &mut Vec<Sample>) {
    let others = || status.members.iter().filter(|m| m.node_id != status.node_id);
    let seconds = |us: f64| us / 1e6;
    let mut add = |name, help, value: &dyn Fn(&crate::status::Member) -> Option<f64>| {
        for member in others() {
            let labels = vec![("node", status.node_id.clone()), ("peer", member.node_id.clone())];
            if let Some(value) = value(member) {
                all.push(Sample { name, help, labels, value: Value::Gauge(value) });
            }
        }
    };
    add("quorumlite_peer_reachable", "1 if the member responds to this node.", &|m| {
        m.reachable.map(|reachable| f64::from(u8::from(reachable)))
    });
    add(
        "quorumlite_peer_lag_entries",
        "Log entries that the member lacks; only the leader knows.",
        &|m| m.lag.map(|lag| lag as f64),
    );
    add("quorumlite_peer_problem", "1 if the member responds, but is slow or behind.", &|m| {
        m.reachable.map(|_| u8::from(m.problem.is_some()).into())
    });
    add("quorumlite_peer_round_trip_seconds", "How long the member took to answer.", &|m| {
        m.round_trip_us.map(|us| seconds(us as f64))
    });
    add(
        "quorumlite_peer_clock_offset_seconds",
        "How far its clock is ahead of this node's.",
        &|m| m.clock_offset_us.map(|us| seconds(us as f64)),
    );
}

//! Prints the problems of the node, because the application never asks for its status.

use std::collections::BTreeMap;
use std::time::Duration;

use quorumlite::{Node, ProblemCode, Status};

use super::say;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// An election or a member's restart ends sooner than this many polls.
const OUTAGE_POLLS: u64 = 3;
/// A file that the application has deleted or replaced is in the log sooner than this.
const DATABASE_POLLS: u64 = 5;
/// A short read during a large commit is out of the status sooner than this.
const WAL_POLLS: u64 = 4;
/// A cluster has no failover while it starts or a member restarts, so that must last for a minute.
const FAILOVER_POLLS: u64 = 60 / POLL_INTERVAL.as_secs();

/// Reports the problems of `node` on standard error until it closes. Of the processes that share a
/// node, only its owner and a supervisor do.
pub fn report(node: Node, is_supervisor: bool) {
    tokio::spawn(async move {
        let mut alarms = Alarms::default();
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            if !node.is_owner() && !is_supervisor {
                continue;
            }
            let Ok(status) = node.status() else { return };
            for change in alarms.update(status) {
                match change {
                    Change::Began(text) => say(format!("warning: {text}")).await,
                    Change::Ended(text) => say(text).await,
                }
            }
        }
    });
}

#[derive(Debug, PartialEq)]
enum Change {
    Began(String),
    Ended(String),
}

/// In how many consecutive polls each problem has occurred, by the text that announces its end.
/// That is empty for the one whose end is not announced.
#[derive(Default)]
struct Alarms(BTreeMap<String, u64>);

impl Alarms {
    /// Returns what to print now: each problem once, and then its end.
    fn update(&mut self, status: Status) -> Vec<Change> {
        let before = std::mem::take(&mut self.0);
        let mut changes = Vec::new();
        let mut check = |problem: Option<String>, polls: u64, end: &str| {
            let count = before.get(end).copied().unwrap_or(0);
            let Some(problem) = problem else {
                return changes.extend(
                    (count >= polls && !end.is_empty()).then(|| Change::Ended(end.to_owned())),
                );
            };
            self.0.insert(end.to_owned(), count + 1);
            changes.extend((count + 1 == polls).then_some(Change::Began(problem)));
        };
        for &code in ProblemCode::ALL {
            if let Some((polls, end)) = announcement(code) {
                check(news(&status, code), polls, &end);
            }
        }
        let is_slow = status
            .members
            .iter()
            .any(|member| member.node_id == status.node_id && member.problem.is_some());
        let is_sound = status.address.is_some() && status.state != "stopped" && !is_slow;
        let not_serving = status.problem(ProblemCode::NotServing);
        let (no_majority, other) = if is_sound && status.leader_id.is_none() {
            (not_serving, None)
        } else {
            // A dial-out replica is often offline.
            (None, not_serving.filter(|_| status.failures_tolerated.is_some()))
        };
        let no_majority = no_majority.map(|reason| format!("the majority is lost: {reason}"));
        check(no_majority, OUTAGE_POLLS, "the cluster has a majority again");
        check(other, OUTAGE_POLLS, "this node serves writes again");
        for member in status.members {
            let name = format!("member {}", member.node_id);
            let lost = (member.reachable == Some(false)).then(|| format!("{name} is unreachable"));
            check(lost, OUTAGE_POLLS, &format!("{name} is reachable again"));
            let problem = member.problem.map(|problem| format!("{name}: {problem}"));
            check(problem, OUTAGE_POLLS, &format!("{name} no longer reports a problem"));
        }
        changes
    }
}

/// After how many polls a problem is printed, and the text for its end. `None` if it is not.
fn announcement(code: ProblemCode) -> Option<(u64, String)> {
    let (polls, end) = match code {
        ProblemCode::BackupsFailing => (1, "backups work again"),
        ProblemCode::LowSpace => (1, "there is enough disk space again"),
        ProblemCode::Damaged => (1, "this replica is repaired"),
        ProblemCode::DatabaseUnusable => (OUTAGE_POLLS, "all databases can be used again"),
        ProblemCode::DatabaseAttention => (DATABASE_POLLS, ""),
        ProblemCode::WalHeld => (WAL_POLLS, "the WAL is small again"),
        ProblemCode::OptionsDiffer => (1, "the voters have the same options again"),
        ProblemCode::ClockSkew => (1, "the clocks agree again"),
        ProblemCode::NoFailover => (FAILOVER_POLLS, "the cluster has failover again"),
        // `Alarms::update` tells a lost majority from the other reasons.
        ProblemCode::NotServing => return None,
        // These are logged where they arise.
        ProblemCode::CertificateExpiry
        | ProblemCode::FilesAttention
        | ProblemCode::CommitFailed
        | ProblemCode::PeerRefused => return None,
        _ => return Some((OUTAGE_POLLS, format!("the problem {code} has ended"))),
    };
    Some((polls, end.to_owned()))
}

/// What to print about `code`, if the status has such a problem.
fn news(status: &Status, code: ProblemCode) -> Option<String> {
    let message = status.problem(code)?;
    match code {
        ProblemCode::BackupsFailing => Some(format!("the backups need attention: {message}")),
        ProblemCode::DatabaseAttention => {
            // The node has logged each file that it has set aside.
            let is_news = |line: &&str| !status.kept_files.iter().any(|file| line.contains(file));
            let is_usable = status.problem(ProblemCode::DatabaseUnusable).is_none();
            message.lines().find(is_news).filter(|_| is_usable).map(str::to_owned)
        }
        _ => Some(message),
    }
}

#[cfg(test)]
mod tests {
    use quorumlite::{Problem, ProblemSeverity};

    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn a_slow_member_is_reported_soon_and_a_lack_of_failover_if_it_lasts() {
        let dir = tempfile::tempdir().unwrap();
        let node = Node::open(quorumlite::Config::new(dir.path()).node_id("n")).await.unwrap();
        let sound = node.status().unwrap();
        node.close().await.unwrap();
        let mut sick = sound.clone();
        let message = "no failover".to_owned();
        sick.problems.push(Problem::new(
            ProblemCode::NoFailover,
            ProblemSeverity::Warning,
            message,
        ));
        sick.members[0].problem = Some("slow".to_owned());
        let mut alarms = Alarms::default();
        for _ in 0..2 {
            let mut printed = |status: &Status, polls| -> Vec<_> {
                (0..polls).flat_map(|_| alarms.update(status.clone())).collect()
            };
            assert_eq!(
                printed(&sick, FAILOVER_POLLS - 1),
                [Change::Began("member n: slow".into())]
            );
            assert_eq!(printed(&sick, 3), [Change::Began("no failover".into())]);
            assert!(matches!(printed(&sound, 3)[..], [Change::Ended(_), Change::Ended(_)]));
        }
    }
}

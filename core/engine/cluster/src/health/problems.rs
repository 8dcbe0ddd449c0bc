//! The list `Status::problems`: where each problem comes from, and how severe it is.

use quorumlite_base::error::ErrorCode;
use quorumlite_base::problem::ProblemSeverity::{Critical, Error, Note, Warning};
use quorumlite_base::problem::{Problem, ProblemCode};
use quorumlite_base::status::{FeedInfo, Member, Status};

use super::clock_warning;
use super::status::Reporter;
use super::tolerance::Tolerance;

impl Reporter {
    /// The problems that go with `status`. `certificate` and `backups` are the messages of the
    /// readings from which its fields were made.
    pub(super) fn problems(
        &self,
        status: &Status,
        tolerance: &Tolerance,
        certificate: Option<String>,
        backups: Option<String>,
    ) -> Vec<Problem> {
        let mut all = Vec::new();
        let mut add = |code, severity, message: Option<String>| {
            all.extend(message.map(|message| Problem::new(code, severity, message)));
        };
        let error_if = |is_error| if is_error { Error } else { Warning };
        let files = &self.databases.files;

        // An expired certificate comes first, because it causes other faults.
        let has_expired = status.certificate_seconds_left == Some(0);
        add(ProblemCode::CertificateExpiry, error_if(has_expired), certificate);
        add(ProblemCode::NotServing, Critical, status.not_serving.clone());
        let unusable = files.error().or_else(|| files.folders.refusal());
        add(ProblemCode::DatabaseUnusable, Critical, unusable);
        for feed in &status.feeds {
            add(ProblemCode::FeedLost, Error, describe_lost(feed));
        }
        let refusal = ErrorCode::ConfigBackups.as_str();
        let is_refusal = backups.as_ref().is_some_and(|error| error.starts_with(refusal));
        add(ProblemCode::BackupsFailing, error_if(is_refusal), backups);
        let damage = self.repair.damage().or_else(|| self.replica.file_faults.damage());
        add(ProblemCode::Damaged, Warning, damage);
        for warning in files.warnings() {
            add(ProblemCode::DatabaseAttention, Warning, warning);
        }
        for warning in files.folders.warning().unwrap_or_default().lines() {
            add(ProblemCode::FilesAttention, Warning, Some(warning.to_owned()));
        }
        add(ProblemCode::CommitFailed, Warning, self.databases.committer.last_error());
        add(ProblemCode::NoFailover, Warning, self.failover_warning(tolerance));
        add(ProblemCode::ClockSkew, Warning, self.clock_warning(&status.members));
        add(ProblemCode::LowSpace, Warning, self.space_warning());
        add(ProblemCode::WalHeld, Warning, self.consensus.store().wals().warning());
        add(ProblemCode::OptionsDiffer, Warning, self.peers.options_warning());
        for feed in &status.feeds {
            add(ProblemCode::FeedFilling, Warning, describe_filling(feed));
        }
        add(ProblemCode::PeerRefused, Note, self.last_refusal());
        all
    }

    fn failover_warning(&self, tolerance: &Tolerance) -> Option<String> {
        // Standalone nodes and dial-out replicas have no address.
        self.replica.address()?;
        let waiting =
            self.consensus.membership.members().into_iter().filter(|m| m.info.awaits_vote);
        tolerance.warning(&waiting.map(|m| m.node_id).collect::<Vec<_>>())
    }

    fn clock_warning(&self, members: &[Member]) -> Option<String> {
        let database = self.consensus.system_database();
        let recorded_us = database.timestamp_us();
        let now_us = self.consensus.clock().now_us();
        clock_warning::of_members(self.replica.node_id(), members).or_else(|| {
            let leader = self.observer.leader_of(database.timestamp_term());
            clock_warning::of_log(recorded_us, now_us, leader)
        })
    }

    /// This node's own warning, and those of the other members with their names.
    fn space_warning(&self) -> Option<String> {
        let others = self.peers.health().into_iter();
        let others =
            others.filter_map(|(id, answer)| Some(format!("on {id}, {}", answer?.space_warning?)));
        let all: Vec<_> = self.replica.space_warning().into_iter().chain(others).collect();
        (!all.is_empty()).then(|| all.join("; "))
    }
}

fn describe_lost(feed: &FeedInfo) -> Option<String> {
    let FeedInfo { name, database, .. } = feed;
    feed.lost.then(|| {
        format!(
            "the feed {name:?} of the database {database:?} has lost its changes: drop it, and \
             create it again"
        )
    })
}

fn describe_filling(feed: &FeedInfo) -> Option<String> {
    let FeedInfo { name, database, lag_bytes, max_bytes, .. } = feed;
    let outcome = if feed.lossy { "it is lost" } else { "writes fail" };
    let remedy = if feed.paused { "resume its webhook" } else { "check its consumer" };
    (!feed.lost && *lag_bytes >= max_bytes.div_ceil(2)).then(|| {
        format!(
            "the feed {name:?} of the database {database:?} has {lag_bytes} unacknowledged bytes, \
             and {outcome} beyond {max_bytes}: {remedy}, or drop it"
        )
    })
}

//! Decides at startup whether to create a cluster, join one, or restart as a member.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use quorumlite_base::env;
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::role::Role;
use quorumlite_base::voter_policy::VoterPolicy;
use quorumlite_transport::Local;
use tracing::Instrument;

use super::context::{Bootstrap, JoinOptions};
use crate::config::Config;
use crate::membership::feature_versions::no_feature_version_yet;
use crate::proto::JoinRequest;
use crate::replica::{POLL_INTERVAL, not_a_member};
use quorumlite_base::random::random_id;
use quorumlite_consensus::MemberInfo;
use quorumlite_consensus::integrity::startup_check::older_identity;

/// How long a restarting member waits for a leader before `open` returns anyway. When a whole
/// cluster restarts, one node has to be first. Later calls do their own waiting.
const RESTART_WAIT: Duration = Duration::from_secs(3);

/// The minimum time that a single node gets to elect itself.
const GRACE: Duration = Duration::from_secs(2);

/// The minimum time for the first entries of a new database. Only a disk that hangs needs more.
const CREATION_TIME: Duration = Duration::from_secs(300);

/// The timeout of one background attempt to publish the address.
const PUBLISH_TIMEOUT: Duration = Duration::from_secs(10);

impl Bootstrap {
    pub(crate) async fn enter_cluster(&self, config: &Config, deadline: Instant) -> Result<()> {
        if self.consensus.has_dialled_out() {
            return Err(Error::invalid(
                "this directory is a dial-out replica: open it with role=\"learner\" and join, and \
                 without listen. A member needs an empty directory",
            ));
        }
        let me = self.consensus.node_id().to_owned();
        let wanted = self.wanted(config);
        let members = self.consensus.membership.members();
        if !members.is_empty() && self.replica.identity.cluster_id().is_none() {
            return Err(older_identity());
        }
        let is_takeover = config.takeover.is_some();
        if is_takeover && self.consensus.is_fresh() {
            return Err(self.replica.identity.lost_log());
        }
        if !config.peers.is_empty()
            && self.consensus.is_fresh()
            && self.replica.identity.cluster_id().is_none()
            && wanted.role == Role::Voter
        {
            let entered = self.bootstrap_or_join(config, &wanted, deadline).await;
            self.replica.identity.set_peers_digest(None);
            return entered;
        }
        // The node stopped while catching up, so its log still describes the member that it
        // replaces.
        if self.consensus.leadership.is_replaying_predecessor() {
            return if wanted.join.is_empty() {
                Err(needs_join())
            } else {
                self.join(&wanted, deadline).await
            };
        }
        let is_single_node = members.iter().all(|m| m.node_id == me);
        if !is_single_node || self.consensus.system_database().applied().has_feature_version() {
            self.upgrade.publish_feature_version();
        }
        if is_single_node && self.replica.identity.is_bootstrap_node() {
            if self.consensus.is_fresh() {
                // The bootstrap was interrupted.
                self.bootstrap(&wanted, deadline).await?;
            } else {
                self.restart_single_node(&wanted, deadline).await?;
            }
            if config.peers.is_empty() || is_takeover {
                return Ok(());
            }
            return self.wait_for_peers(config.initial_members(), deadline).await;
        }
        if !wanted.join.is_empty() && members.is_empty() {
            // The directory may know its cluster from an attempt that has not finished.
            return self.join(&wanted, deadline.max(env::now() + config.start_timeout)).await;
        }
        if self.consensus.is_fresh() {
            return self.bootstrap(&wanted, deadline).await;
        }
        if members.is_empty() {
            return Err(needs_join());
        }
        if is_single_node {
            return self.restart_single_node(&wanted, deadline).await;
        }
        if self.replica.address.is_none() {
            let members: Vec<_> = members.into_iter().map(|m| m.node_id).collect();
            return Err(Error::invalid(format!(
                "no node is running in this directory, which belongs to a cluster with the \
                 members {}. Start it with listen and the cluster's secret (QUORUMLITE_LISTEN and \
                 QUORUMLITE_SECRET for `run`)",
                members.join(", ")
            )));
        }
        self.restart_member(&wanted, is_takeover, deadline).await
    }

    fn wanted(&self, config: &Config) -> JoinOptions {
        let me = self.replica.node_id();
        let listed = self.consensus.membership.members().into_iter().find(|m| m.node_id == me);
        let before = listed.filter(|_| config.keeps_role).map(|m| m.info.opened_as);
        JoinOptions {
            address: self.replica.address.clone().unwrap_or_default(),
            role: before.unwrap_or(config.role),
            failure_domain: config.failure_domain.clone(),
            // A takeover must not bring a removed node back into its cluster.
            join: match config.takeover {
                Some(_) => Vec::new(),
                None => [&config.join[..], &config.peers].concat(),
            },
            has_peers: !config.peers.is_empty(),
            voter_policy: config.voters.map(VoterPolicy::new),
            import_hash: config.inspected.as_ref().map(|file| file.hash.clone()),
        }
    }

    /// An empty directory without `join` becomes a cluster of its own.
    pub(super) async fn bootstrap(&self, wanted: &JoinOptions, deadline: Instant) -> Result<()> {
        if wanted.role == Role::Learner {
            return Err(Error::invalid(
                "the first node of a cluster cannot be a learner; set join, or omit role",
            ));
        }
        if !self.replica.identity.create_cluster(random_id()?)? {
            return Err(needs_join());
        }
        self.consensus.service.admit();
        let me = MemberInfo {
            address: wanted.address.clone(),
            directory: Some(self.consensus.directory_id()),
            failure_domain: wanted.failure_domain.clone(),
            voter_policy: wanted.voter_policy,
            ..MemberInfo::default()
        };
        self.consensus.bootstrap(me).await?;
        self.wait_ready(deadline).await
    }

    fn is_only_voter(&self) -> bool {
        self.consensus.membership.voter_ids() == [self.replica.node_id()]
    }

    /// Restarts the only voter, which needs no votes. Its address may have changed.
    async fn restart_single_node(&self, wanted: &JoinOptions, deadline: Instant) -> Result<()> {
        self.refuse_other_clusters(wanted, deadline).await?;
        self.consensus.leadership.elect().await?;
        self.wait_ready(deadline).await?;
        if self.consensus.membership.members().len() == 1 {
            self.consensus.system_database().leases().restore(self.consensus.clock().now_us());
        }
        // The deadline may have passed during the grace period.
        let deadline = deadline.max(env::now() + GRACE);
        // See `publish_address_later`.
        if self.replica.is_behind() { Ok(()) } else { self.publish_address(wanted, deadline).await }
    }

    /// Records a single node's current address in the membership.
    async fn publish_address(&self, wanted: &JoinOptions, deadline: Instant) -> Result<()> {
        let is_published = self.is_member_as(wanted) && self.has_failure_domain(wanted);
        if self.replica.address.is_some() && !is_published {
            let request = JoinRequest { learner: false, ..self.join_request(wanted, deadline) };
            self.membership.join_on_leader(request, deadline).await?;
        }
        Ok(())
    }

    /// Runs [`Bootstrap::publish_address`] after the replay, if the node opened before that
    /// finished.
    pub(crate) fn publish_address_later(self: &Arc<Self>, config: &Config) {
        if !self.replica.is_behind() || !self.is_only_voter() {
            return;
        }
        let this = Arc::downgrade(self);
        let wanted = self.wanted(config);
        let task = async move {
            while let Some(this) = this.upgrade().filter(|this| this.replica.stopped().is_none()) {
                let deadline = env::now() + PUBLISH_TIMEOUT;
                let behind = this.replica.replay_target.load(Ordering::Acquire);
                let published = async {
                    this.replica.wait_applied(behind, deadline).await?;
                    this.publish_address(&wanted, deadline).await
                };
                match published.await {
                    Ok(()) => return,
                    Err(error) => {
                        tracing::debug!(%error, "this node's address is not in the membership yet")
                    }
                }
                // Do not keep the node alive while sleeping.
                drop(this);
                env::sleep(POLL_INTERVAL).await;
            }
        };
        env::spawn(task.in_current_span());
    }

    async fn restart_member(
        &self,
        wanted: &JoinOptions,
        is_takeover: bool,
        mut deadline: Instant,
    ) -> Result<()> {
        if self.is_only_voter() && !is_takeover {
            self.refuse_if_superseded().await?;
            // A learner that does not answer must not use up the time for the rest.
            deadline = deadline.max(env::now() + GRACE);
        }
        if !self.is_member_as(wanted) {
            self.refuse_if_running_elsewhere(wanted).await?;
            self.replica.identity.set_address(self.replica.address.clone());
            if wanted.role == Role::Voter && self.is_only_voter() {
                return self.restart_single_node(wanted, deadline).await;
            }
            return match self.join(wanted, deadline).await {
                Err(e) if e.code() == ErrorCode::ForbiddenRemoved => Err(not_a_member()),
                joined => joined,
            };
        }
        self.replica.identity.set_address(self.replica.address.clone());
        self.replica.wait_caught_up(self.consensus.commit_index(), deadline).await?;
        // Clients are waiting, and their local reads need no leader.
        if is_takeover && self.has_failure_domain(wanted) {
            return Ok(());
        }
        let until = deadline.min(env::now() + RESTART_WAIT);
        // No leader contacts a removed node, and its known peers may all have moved. Try the `join`
        // addresses too.
        let look_for_members = async {
            env::sleep(RESTART_WAIT / 3).await;
            self.announce_address(wanted).await
        };
        tokio::select! {
            never = look_for_members => match never {},
            has_contact = self.wait_for_contact(until) => {
                if !has_contact? {
                    return self.check_not_rejected(deadline).await;
                }
                self.update_failure_domain(wanted, deadline).await;
                Ok(())
            }
            () = self.peers.wait_for_removal() => {
                if wanted.join.is_empty() {
                    return Err(not_a_member());
                }
                self.join(wanted, deadline).await
            }
        }
    }

    /// Waits until this node leads or receives a message from a leader. The leader named in the log
    /// may be gone. Returns false at the deadline.
    async fn wait_for_contact(&self, deadline: Instant) -> Result<bool> {
        loop {
            self.replica.check_running()?;
            if self.consensus.leadership.leader().is_some()
                && self.consensus.leadership.has_contact()
            {
                return Ok(true);
            }
            let now = env::now();
            if now >= deadline {
                return Ok(false);
            }
            // Raft reports no change for a message from a known leader, so poll.
            env::sleep(POLL_INTERVAL.min(deadline - now)).await;
        }
    }

    /// Waits until this node leads and has applied everything that its log held, unless that takes
    /// longer than `deadline`. A new database waits for nobody else, so it may take longer.
    async fn wait_ready(&self, deadline: Instant) -> Result<()> {
        let system = self.consensus.system_database();
        if !system.applied().has_feature_version() {
            let mut health = system.health().watch();
            tokio::select! {
                biased;
                ready = self.lead_and_catch_up(deadline.max(env::now() + CREATION_TIME)) => {
                    if !ready.as_ref().is_err_and(Error::retryable) {
                        return ready;
                    }
                }
                // More time does not help a node that lacks disk space.
                true = async { health.wait_for(|now| now.is_paused()).await.is_ok() } => {}
            }
        }
        let or_while_replaying = |ready: Result<()>| match ready {
            // This is the only voter, so the whole log will be committed.
            Err(e)
                if e.retryable()
                    && self.consensus.system_database().applied().has_feature_version() =>
            {
                self.replica.open_while_replaying(self.consensus.last_log_index(), e)
            }
            result => result,
        };
        let mut ready = self.lead_and_catch_up(deadline).await;
        // A single node elects itself in milliseconds, so the process was suspended or starved. The
        // second attempt is for a long replay that has ended just as the first timed out.
        for _ in 0..2 {
            if ready.as_ref().is_err_and(|e| e.code() != ErrorCode::NoLeader) {
                ready = or_while_replaying(ready);
            }
            // If it already leads at the deadline, its first read times out instead.
            if ready.as_ref().is_err_and(|e| e.retryable() || e.code() == ErrorCode::Timeout) {
                ready = self.lead_and_catch_up(env::now() + GRACE).await;
            }
        }
        or_while_replaying(ready)
    }

    async fn lead_and_catch_up(&self, deadline: Instant) -> Result<()> {
        self.replica.wait_for_leader(deadline).await?;
        let index = self.reads.read_index(deadline).await?;
        self.replica.wait_caught_up(index, deadline).await?;
        // A new database gets the newest feature version before any write or join.
        match env::timeout_at(deadline, self.upgrade.raise_feature_version()).await {
            Ok(raised) => raised?,
            // A long replay delays the upgrade; the background task completes it.
            Err(_) if self.consensus.system_database().applied().has_feature_version() => {}
            Err(_) => return Err(no_feature_version_yet()),
        }
        self.upgrade.publish_feature_version();
        Ok(())
    }
}

fn needs_join() -> Error {
    Error::invalid(
        "this node did not finish joining a cluster: open it with join, or delete its directory, \
         which holds no data, and start again",
    )
}

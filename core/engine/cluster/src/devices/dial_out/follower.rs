//! [`Follower`]: the task that keeps a dial-out replica connected and up to date.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use quorumlite_base::backoff::Backoff;
use quorumlite_base::env::{self, blocking};
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_transport::Local;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::Instrument;

use super::dial::{dial, is_refusal, leaderless, poll};
use crate::codec;
use crate::config::Config;
use crate::health::observer::Observer;
use crate::proto::{FollowRequest, FollowResponse, Method, ViewRequest};
use crate::replica::uplink::{Connection, Uplink, UplinkState, offline};
use crate::replica::{POLL_INTERVAL, Replica};

/// How long a member holds a poll. Polls are the only traffic of an idle replica, and keep its
/// connection alive in proxies, which commonly allow 60 seconds.
const POLL_WAIT: Duration = Duration::from_secs(45);
/// A member that has no leader for this long may be cut off, so the replica tries the others.
const LEADER_WAIT: Duration = Duration::from_secs(2);
/// The bounds of the pause between attempts to connect. A waiting call skips all but the minimum.
const MIN_PAUSE: Duration = Duration::from_millis(200);
/// Jitter keeps the replicas of a failed member from returning together.
const BACKOFF: Backoff = Backoff::new(MIN_PAUSE, Duration::from_secs(30)).with_jitter(0.5);

/// Starts following. Returns at once if the directory has data, and otherwise after the first copy.
///
/// # Errors
/// `CONFIG_INVALID` for a member's directory; a member's refusal; `JOIN_FAILED` if the first
/// copy makes no progress for `config.timeout`.
pub(crate) async fn enter(
    replica: &Arc<Replica>,
    uplink: &Arc<Uplink>,
    observer: &Arc<Observer>,
    (tasks, stop): (&TaskTracker, &CancellationToken),
    config: &Config,
    deadline: Instant,
) -> Result<()> {
    let consensus = &replica.consensus;
    let database = replica.consensus.system_database();
    if !consensus.is_fresh() && !consensus.has_dialled_out() {
        return Err(Error::invalid(
            "this directory belongs to a member or a standalone node: open it as before, or give \
             the dial-out replica an empty directory",
        ));
    }
    if database.applied_index() > 0 {
        replica.wait_caught_up(consensus.commit_index(), deadline).await?;
    }
    if replica.identity.token().is_some() {
        consensus.store().work_without_log();
        let device = consensus.clone();
        blocking(move || device.store().undo().keep_no_copies()).await?;
        // After a crash, the files have commits that no log applies again.
        replica.memory().session_index.fetch_min(database.applied_index(), Ordering::AcqRel);
    }
    let has_data = has_its_databases(replica);
    let follower = Follower {
        replica: replica.clone(),
        uplink: uplink.clone(),
        observer: observer.clone(),
        join: config.join.clone(),
        label: config.device_label.clone(),
    };
    let span = tracing::info_span!("cluster", node = replica.node_id());
    env::spawn_tracked(tasks, follower.run(stop.clone()).instrument(span));
    if has_data { Ok(()) } else { first_copy(replica, uplink, config.timeout, deadline).await }
}

/// Whether the replica has a copy, which was made for the databases of its present token.
fn has_its_databases(replica: &Replica) -> bool {
    let database = replica.consensus.system_database();
    database.applied_index() > 0 && database.view_patterns() == replica.token_patterns()
}

/// Waits until the replica has everything that its member had when they connected.
async fn first_copy(
    replica: &Replica,
    uplink: &Uplink,
    timeout: Duration,
    mut deadline: Instant,
) -> Result<()> {
    let consensus = &replica.consensus;
    let mut progress = (0, 0);
    loop {
        replica.check_running()?;
        let applied = consensus.system_database().applied_index();
        let is_complete = |state: &UplinkState| !state.is_copying && applied >= state.first_index;
        if has_its_databases(replica) && is_complete(&uplink.state.borrow()) {
            return Ok(());
        }
        let error = uplink.error();
        let copy = consensus.transfers().incoming();
        let now = (applied, copy.as_ref().map_or(0, |copy| copy.present_bytes));
        let is_installing = applied == 0
            && error.is_none()
            && copy.is_some_and(|copy| copy.present_bytes == copy.total_bytes);
        if now > progress {
            progress = now;
            deadline = deadline.max(env::now() + timeout);
        }
        match error {
            Some(error) if is_refusal(&error) => return Err(error),
            _ if env::now() < deadline || is_installing => {}
            _ if has_its_databases(replica) => return Ok(()),
            error => {
                let reason = error.as_ref().map_or("the transfer has stalled", Error::message);
                let message = format!(
                    "timed out while this new replica was waiting for its first copy of the \
                     database. Open it again to continue. Last error: {reason}"
                );
                return Err(Error::new(ErrorCode::JoinFailed, message));
            }
        }
        uplink.wanted.notify_waiters();
        env::sleep(POLL_INTERVAL).await;
    }
}

struct Follower {
    replica: Arc<Replica>,
    uplink: Arc<Uplink>,
    observer: Arc<Observer>,
    join: Vec<String>,
    label: Option<String>,
}

impl Follower {
    /// Every `resume` starts again with a new connection, since the network may have changed.
    async fn run(self, stop: CancellationToken) {
        let mut suspended = self.replica.client.watch_suspended();
        loop {
            let is_suspended = *suspended.borrow_and_update();
            let has_ended = tokio::select! {
                biased;
                () = stop.cancelled() => true,
                _ = self.replica.consensus.stopped() => true,
                changed = suspended.changed() => changed.is_err(),
                never = Box::pin(self.stay_connected()), if !is_suspended => match never {},
            };
            let cause =
                self.replica.stopped().unwrap_or_else(|| offline("it was suspended or resumed"));
            self.disconnect(cause, None);
            if has_ended {
                return;
            }
        }
    }

    async fn stay_connected(&self) -> Infallible {
        // The attempts since the replica last followed the log.
        let mut failures = 0_u32;
        loop {
            let began = env::now();
            // Start with another member each time, in case one accepts but cannot serve.
            let label = self.label.as_deref();
            let dialled =
                dial(&self.replica, &self.uplink, &self.join, failures as usize, label).await;
            failures = failures.saturating_add(1);
            match dialled {
                Ok((connection, first)) => self.serve(connection, first, &mut failures).await,
                Err(e) if e.code() == ErrorCode::NoLeader => self.disconnect(e, None),
                Err(e) => self.disconnect(e, Some(began)),
            }
            let pause = BACKOFF.pause(failures);
            let wanted =
                async { tokio::join!(env::sleep(MIN_PAUSE), self.uplink.wanted.notified()) };
            tokio::select! {
                biased;
                _ = wanted => {}
                () = env::sleep(pause) => {}
            }
        }
    }

    /// Uses `connection` until it fails.
    async fn serve(&self, connection: Connection, first: FollowResponse, failures: &mut u32) {
        let connection = Arc::new(connection);
        let traffic = self.replica.identity.traffic();
        self.uplink.state.send_replace(UplinkState {
            connection: Some(connection.clone()),
            is_copying: first.needs_pages,
            first_index: first.applied_index,
            ..UplinkState::default()
        });
        let began = env::now();
        let error = tokio::select! {
            biased;
            Err(error) = self.follow(&connection, first, failures) => error,
            error = connection.link.closed() => error,
            error = connection.silent(&traffic, self.replica.consensus.timing().uplink_timeout()) => error,
        };
        // An idle connection has worked too.
        if env::since(began) > LEADER_WAIT && !self.uplink.state.borrow().is_copying {
            *failures = 0;
        }
        let is_specific = match error.code() {
            ErrorCode::Offline | ErrorCode::NoLeader => true,
            // The token has lost a database during its copy, and the next view omits that.
            ErrorCode::ForbiddenDatabase => false,
            _ => is_refusal(&error),
        };
        self.disconnect(if is_specific { error } else { offline(error.message()) }, None);
    }

    async fn follow(
        &self,
        connection: &Connection,
        first: FollowResponse,
        failures: &mut u32,
    ) -> Result<Infallible> {
        let consensus = &self.replica.consensus;
        let mut term = self.note_leader(&first);
        let mut needs_pages = first.needs_pages;
        let mut member_index = first.applied_index;
        loop {
            if needs_pages {
                self.install_snapshot(connection, member_index).await?;
            }
            // A view may have changed them.
            let patterns = self.replica.token_patterns();
            let patterns = patterns.as_deref();
            let wait_ms = if term == 0 { LEADER_WAIT } else { POLL_WAIT }.as_millis() as u64;
            let label = self.label.clone();
            let request =
                FollowRequest { wait_ms, term, label, ..consensus.follow_request(patterns) };
            let step = async {
                let response = poll(&self.replica, &connection.link, &request).await?;
                if term == 0 && response.term == 0 && response.entries.is_empty() {
                    return Err(leaderless(&connection.link));
                }
                term = self.note_leader(&response);
                member_index = response.applied_index;
                self.uplink.decided.note_entries(&response.entries).await?;
                match request.applied.filter(|_| !response.needs_pages) {
                    Some(_) if patterns.is_some() => {
                        consensus.apply_selected(response.entries).await.map(|()| true)
                    }
                    Some(prev) => consensus.apply_followed(prev, response.entries).await,
                    None => Ok(false),
                }
            };
            let stepped = tokio::select! {
                biased;
                stepped = step => stepped,
                () = consensus.stuck() => Ok(false),
            };
            needs_pages = !stepped?;
            if !needs_pages {
                *failures = 0;
            }
        }
    }

    fn note_leader(&self, response: &FollowResponse) -> u64 {
        let leader = (response.term != 0).then(|| (response.leader.clone(), response.term));
        if self.replica.consensus.leadership.report_leader(leader) {
            self.observer.observe();
        }
        response.term
    }

    async fn install_snapshot(&self, connection: &Connection, member_index: u64) -> Result<()> {
        let consensus = &self.replica.consensus;
        self.uplink.state.send_modify(|state| state.is_copying = true);
        // The member may still share the image that this replica installed last.
        let next = member_index.min(consensus.system_database().applied_index() + 1);
        let min_index = consensus.min_snapshot_index().max(next);
        if let Some(patterns) = self.replica.token_patterns() {
            let view = connection.ask(Method::FetchView, ViewRequest { min_index }).await?;
            consensus.install_view(codec::decode(view, "a view")?, &patterns, connection).await?;
        } else {
            while let Err(error) = consensus.install_from_member(connection, min_index).await {
                // If the member has released its image, the transfer continues with the next.
                if error.code() != ErrorCode::SnapshotReplaced {
                    return Err(error);
                }
            }
        }
        self.uplink.state.send_modify(|state| state.is_copying = false);
        Ok(())
    }

    fn disconnect(&self, error: Error, fails_before: Option<Instant>) {
        tracing::debug!(%error, "this replica is not connected");
        let state = UplinkState { error: Some(error), fails_before, ..UplinkState::default() };
        if let Some(connection) = self.uplink.state.send_replace(state).connection {
            connection.link.close();
        }
        self.replica.consensus.leadership.report_leader(None);
        self.observer.observe();
    }
}

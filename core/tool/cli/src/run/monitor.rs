//! [`Monitor`]: the task that tells the node what `run` is doing, and checks whether it can serve.
//!
//! It runs beside the command's lifecycle, so that a slow hook or a slow stop does not make the
//! leader think that this supervisor is gone.

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorumlite::tool::fences::{self, Activity, Fence};
use quorumlite::{Member, Node, Role, Status};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::held_node::{Duty, HeldNode};
use super::probe::Answers;
use super::supervisor_file::SupervisorFile;

/// The time between two checks.
const TICK: Duration = Duration::from_millis(100);
/// The timeout of each call in a check. Reports must follow each other within two seconds.
const CALL_TIMEOUT: Duration = Duration::from_millis(900);
/// A check that is older says nothing: this process may have been suspended.
const MAX_AGE: Duration = Duration::from_millis(1500);
/// A lifecycle that has not waited for a check for this long is blocked, since hooks have less
/// time. It is then no longer reported, so that the leader releases its lock.
const MAX_SILENCE: Duration = Duration::from_secs(40);
/// A shorter outage, such as a leadership transfer, does not fail the health route.
const IGNORED_OUTAGE: Duration = Duration::from_millis(300);
/// The first and the longest pause between two attempts to move leadership to this machine.
const TRANSFER_PAUSES: [Duration; 2] = [Duration::from_secs(2), Duration::from_secs(600)];

/// What the lifecycle is doing.
#[derive(Clone, Default)]
pub struct Intent {
    /// Set while this `run` holds a lock, or runs a job of the instance that does.
    pub fence: Option<Fence>,
    /// The command is running, and is not being stopped.
    pub is_serving: bool,
    /// The results of `--probe` for that command.
    pub answers: Option<watch::Receiver<Answers>>,
    /// Why a process of that command has recently been unable to use its database.
    pub denial: Option<watch::Receiver<Option<String>>>,
    /// The cluster has the files that the command needs. Until then, this machine is no standby.
    pub has_files: bool,
    /// When the lifecycle last waited for a check.
    updated: Option<Instant>,
}

/// The result of the last check.
#[derive(Clone)]
pub struct Condition {
    checked: Instant,
    /// Why the node cannot serve writes, and since when.
    pub outage: Option<(String, Instant)>,
    /// Since the last outage or suspension, the node has caught up with a majority.
    is_verified: bool,
    /// The fence that has lost its lock, if one has.
    pub replaced: Option<Fence>,
    /// The fence of the instance of which a failover has lost a commit, if there is one.
    pub lost_commit: Option<Fence>,
    /// Why the node has stopped for good.
    pub stopped: Option<String>,
    /// False if the node cannot reach a majority, and its disk is not the reason.
    pub has_leader: bool,
    pub node_id: String,
    pub active_node: Option<String>,
    /// Some member has been the `active_node` since this `run` began.
    pub has_seen_active_node: bool,
    pub move_target: Option<String>,
    /// The other members that run the command without a lock.
    pub unfenced: Vec<String>,
    /// Another machine is waiting to run the command, and has no problem.
    pub has_standby: bool,
}

/// A handle to the task, which ends when this is dropped.
pub struct Monitor {
    pub intent: watch::Sender<Intent>,
    pub condition: watch::Receiver<Condition>,
    _task: JoinSet<()>,
}

impl Monitor {
    pub fn start(held: &HeldNode) -> Monitor {
        let job_of = if let Duty::Job(fence) = held.duty { fence } else { None };
        let intent = watch::Sender::new(Intent { fence: job_of, ..Intent::default() });
        let (sender, condition) = watch::channel(Condition::unknown());
        let mut checker = Checker {
            node: held.node.clone(),
            is_member: held.is_member,
            job_of,
            file: held.supervisor_file().cloned(),
            next_transfer: (Instant::now(), TRANSFER_PAUSES[0]),
        };
        let mut task = JoinSet::new();
        let mut current = intent.subscribe();
        task.spawn(async move {
            loop {
                let intent = current.borrow_and_update().clone();
                let last = sender.borrow().clone();
                sender.send_replace(checker.check(&intent, last).await);
                _ = timeout(TICK, current.changed()).await;
            }
        });
        Monitor { intent, condition, _task: task }
    }

    /// Waits for the next check.
    pub async fn next(&mut self) -> Condition {
        // Returning false keeps this from starting another check at once.
        self.intent.send_if_modified(|intent| {
            intent.updated = Some(Instant::now());
            false
        });
        // The task runs as long as `self`.
        _ = self.condition.changed().await;
        self.condition.borrow_and_update().clone()
    }
}

impl Condition {
    fn unknown() -> Condition {
        Condition {
            checked: Instant::now(),
            outage: None,
            is_verified: false,
            replaced: None,
            lost_commit: None,
            stopped: None,
            has_leader: true,
            node_id: String::new(),
            active_node: None,
            has_seen_active_node: false,
            move_target: None,
            unfenced: Vec::new(),
            has_standby: false,
        }
    }

    /// Why this machine should get no requests, if it should not.
    #[cfg(feature = "http")]
    pub fn unfit(&self, intent: &Intent) -> Option<String> {
        match &self.outage {
            Some((reason, since)) if since.elapsed() > IGNORED_OUTAGE => Some(reason.clone()),
            _ if !intent.is_serving || self.is_replaced(intent.fence) => Some("standby".into()),
            _ if !self.is_verified || self.checked.elapsed() > MAX_AGE => {
                Some("catching up".into())
            }
            _ => {
                let denial = intent.denial.as_ref().and_then(|denial| denial.borrow().clone());
                denial.or_else(|| intent.answers.as_ref()?.borrow().problem())
            }
        }
    }

    /// Whether `fence` has lost its lock.
    pub fn is_replaced(&self, fence: Option<Fence>) -> bool {
        fence.is_some() && self.replaced == fence
    }
}

struct Checker {
    node: Node,
    is_member: bool,
    /// The fence of the active instance, if this `run` is only a job beside it.
    job_of: Option<Fence>,
    /// Present if this `run` supervises.
    file: Option<Arc<SupervisorFile>>,
    /// When leadership may be moved here next, and the pause after that.
    next_transfer: (Instant, Duration),
}

impl Checker {
    async fn check(&mut self, intent: &Intent, last: Condition) -> Condition {
        let outage_start = last.outage.as_ref().map(|(_, start)| *start);
        let was_out = outage_start.is_some_and(|start| start.elapsed() > IGNORED_OUTAGE);
        let mut now = Condition::unknown();
        now.is_verified = last.is_verified && !was_out && last.checked.elapsed() < MAX_AGE;
        // This comes first, so that the locks below are current if it succeeds.
        if !now.is_verified && last.outage.is_none() {
            now.is_verified =
                !self.is_member || fences::catch_up(&self.node, CALL_TIMEOUT).await.is_ok();
        }
        let mut reason = self.check_node(intent, &mut now).await;
        now.has_seen_active_node = last.has_seen_active_node || now.active_node.is_some();
        // The previous supervisor may have had the file when this one started.
        if let Some(file) = &self.file {
            _ = file.try_lock();
        }
        if self.file.as_ref().is_some_and(|file| file.disk_hangs(intent.is_serving)) {
            reason = Some("this machine's disk has not responded for more than 3 s".to_owned());
            now.has_leader = true;
        }
        now.checked = Instant::now();
        now.outage = reason.map(|reason| (reason, outage_start.unwrap_or(now.checked)));
        now
    }

    /// Fills in `now`, and returns why the node cannot serve, if it cannot.
    async fn check_node(&mut self, intent: &Intent, now: &mut Condition) -> Option<String> {
        let node = &self.node;
        let fence = intent.fence;
        let unlocked = if intent.is_serving { Activity::Unfenced } else { Activity::Standby };
        let activity = fence
            .map(Activity::Fenced)
            .or((self.file.is_some() && intent.has_files).then_some(unlocked));
        let activity =
            activity.filter(|_| intent.updated.is_none_or(|at| at.elapsed() < MAX_SILENCE));
        // A job must not keep the lock for a supervisor that is gone.
        let reported = match self.job_of {
            Some(fence) => timeout(CALL_TIMEOUT, fences::observe(node, fence)).await,
            None => timeout(CALL_TIMEOUT, fences::report(node, activity)).await,
        };
        let (Ok(Ok(view)), Ok(status)) = (reported, node.status()) else {
            now.has_leader = false;
            return Some("the process that owns the node does not respond".to_owned());
        };
        if status.state == "stopped" {
            now.stopped = status.not_serving.clone();
        }
        if self.is_member {
            now.replaced = fence.filter(|_| view.is_replaced);
            now.lost_commit = fence.filter(|_| view.has_lost_commit);
            now.has_leader = status.leader_id.is_some();
            let others = || status.members.iter().filter(|member| member.node_id != status.node_id);
            now.has_standby = others().any(is_standby);
            // Nobody must wait for a target that has failed since the move began.
            let has_failed =
                |member: &&Member| member.reachable == Some(false) || member.problem.is_some();
            let mut failed = status.members.iter().filter(has_failed);
            now.move_target =
                view.move_target.filter(|id| failed.all(|member| member.node_id != *id));
            now.node_id = status.node_id.clone();
            now.active_node = status.active_node.clone();
            now.unfenced = others()
                .filter(|member| is_active(member))
                .map(|member| member.node_id.clone())
                .filter(|id| Some(id) != status.active_node.as_ref())
                .collect();
            let runs_here = fence.is_some() && intent.is_serving && self.job_of.is_none();
            self.attract_leadership(&status, runs_here);
        }
        status.not_serving
    }

    /// A commit on the leader takes one round trip instead of two. The pauses grow, so that a
    /// machine that keeps losing leadership does not keep disturbing the cluster.
    fn attract_leadership(&mut self, status: &Status, is_active: bool) {
        let (due, pause) = self.next_transfer;
        if !is_active {
            self.next_transfer.1 = TRANSFER_PAUSES[0];
            self.next_transfer.0 = due.min(Instant::now());
            return;
        }
        let is_slow =
            |member: &Member| member.node_id == status.node_id && member.problem.is_some();
        if status.state != "follower"
            || status.role != Role::Voter
            || status.not_serving.is_some()
            || status.members.iter().any(is_slow)
            || Instant::now() < due
        {
            return;
        }
        self.next_transfer = (Instant::now() + pause, TRANSFER_PAUSES[1].min(pause * 2));
        let node = self.node.clone();
        let node_id = status.node_id.clone();
        tokio::spawn(async move { node.transfer_leadership(&node_id, Some(pause)).await });
    }
}

/// Whether `member` runs the application, with or without a lock.
pub fn is_active(member: &Member) -> bool {
    member.application.as_deref() == Some("active")
}

/// Whether `member` could take the application over now.
pub fn is_standby(member: &Member) -> bool {
    member.application.as_deref() == Some("standby") && member.problem.is_none()
}

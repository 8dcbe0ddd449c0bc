//! [`Supervisor`]: waits until this machine may run the command, and decides what follows its end.

use std::process::{Command, ExitStatus};
use std::time::{Duration, Instant};

use futures_util::FutureExt;
use quorumlite::tool::fences::{self, ACTIVE_LOCK, BEFORE_LOCK};
use quorumlite::{Error, ErrorCode, ErrorKind, Lock};
use tokio::time::{sleep, timeout};

use super::args::{Instances, RunArgs};
use super::held_node::HeldNode;
use super::instance::{self, End, Kind};
use super::monitor::{Condition, Monitor, is_active};
use super::process::Signals;
use super::{alarms, say};
use crate::failure::Failure;
use crate::system::shell;

/// The timeout for acquiring or releasing a lock. The leader releases one that is left behind.
const LOCK_TIMEOUT: Duration = Duration::from_secs(2);
/// The first and the longest pause before a command that has ended runs on this machine again.
const RETRY_PAUSES: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(30)];
/// After a command has run for this long, its next pause is the first one again.
const STABLE_TIME: Duration = Duration::from_secs(60);
/// The pause between two comparisons of the machines' files: at first, and once that has taken as
/// long.
const COMPARE_PAUSES: [Duration; 2] = [Duration::from_millis(50), Duration::from_secs(1)];
const HOOK_TIMEOUT: Duration = Duration::from_secs(30);
const HOOK_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Runs the command of one `run`.
pub struct Supervisor<'a> {
    pub held: &'a HeldNode,
    pub args: &'a RunArgs,
    pub monitor: Monitor,
    pub signals: Signals,
}

/// What a machine compares with the cluster. The folders of `--files` need that only once.
#[derive(Clone, Copy)]
enum Scope {
    Everything,
    Databases,
}

/// The earlier attempts on this machine.
struct Backoff {
    /// The time before which the command does not run here, unless it is moved here.
    until: Instant,
    /// How many attempts in a row have ended early.
    failures: u32,
    has_hinted: bool,
}

impl Supervisor<'_> {
    /// Returns the command's status, or `None` if `run` was stopped while no command was running.
    pub async fn run(mut self) -> Result<Option<ExitStatus>, Failure> {
        let Some(instances) = self.held.instances() else {
            if !self.wait_for_files(Scope::Everything).await? {
                return Err(Failure::Interrupted);
            }
            alarms::report(self.held.node.clone(), false);
            return match self.run_here().await? {
                End::Failed { reason, status } => {
                    Failure::usage(reason).report(false);
                    Err(Failure::Ended(status))
                }
                End::Unreplicated(reason) => Err(unreplicated(reason)),
                End::Exited(status) => Ok(Some(status)),
                End::Stopped(None) => Err(Failure::Interrupted),
                End::Stopped(status) => Ok(status),
                End::Yielded { reason, .. } => {
                    Err(unavailable(ErrorCode::InstanceReplaced, reason))
                }
            };
        };
        let mut backoff = Backoff { until: Instant::now(), failures: 0, has_hinted: false };
        self.become_standby().await;
        if !self.wait_for_files(Scope::Everything).await? {
            return Ok(None);
        }
        alarms::report(self.held.node.clone(), true);
        loop {
            let lock = (instances == Instances::One).then_some(ACTIVE_LOCK);
            let Some(acquired) = self.wait_for_lock(lock, backoff.until).await? else {
                return Ok(None);
            };
            let began = Instant::now();
            let end = self.run_active(lock.is_some()).await;
            self.held.replication.folders.deactivate();
            if matches!(end, Ok(End::Stopped(_))) {
                self.held.stop_supervising();
            }
            self.become_standby().await;
            self.release(acquired).await;
            let reason = match end? {
                End::Stopped(status) => return Ok(status),
                End::Unreplicated(reason) => return Err(unreplicated(reason)),
                End::Yielded { .. } => continue,
                End::Exited(status) if status.success() => "the command has ended".to_owned(),
                End::Exited(status) => format!("the command has ended ({status})"),
                End::Failed { reason, .. } => reason,
            };
            backoff.record(&reason, began.elapsed()).await;
            // A database may be the reason, and this machine is then no standby.
            if !self.wait_for_files(Scope::Databases).await? {
                return Ok(None);
            }
        }
    }

    /// Waits until the application would find the right data here, and its commits would be
    /// replicated. Returns false if `run` is told to stop meanwhile.
    async fn wait_for_files(&mut self, scope: Scope) -> Result<bool, Failure> {
        let held = self.held;
        let once = self.held.instances().is_none();
        let began = Instant::now();
        let mut said = String::new();
        let mut pause = Duration::ZERO;
        loop {
            let compare = async {
                match scope {
                    Scope::Everything => held.compare_files().await,
                    Scope::Databases => held.compare_databases().await,
                }
            };
            let compared = tokio::select! {
                biased;
                () = self.signals.stop_requested() => return Ok(false),
                compared = sleep(pause).then(|()| compare) => compared,
            };
            let reason = match compared {
                Ok(None) => break,
                Ok(Some(reason)) => reason,
                Err(error) if error.kind() == ErrorKind::Config => return Err(error.into()),
                Err(error) => error.message().to_owned(),
            };
            self.monitor.intent.send_if_modified(|intent| std::mem::take(&mut intent.has_files));
            if let Some(reason) = self.monitor.condition.borrow().stopped.clone() {
                return Err(unavailable(ErrorCode::NodeStopped, reason));
            }
            if once && began.elapsed() > held.replication.timeout() {
                return Err(unavailable(ErrorCode::DatabaseUnavailable, reason));
            }
            let is_brief = began.elapsed() < COMPARE_PAUSES[1];
            pause = COMPARE_PAUSES[usize::from(!is_brief)];
            if !is_brief && reason != said && !reason.is_empty() {
                say(&reason).await;
                said = reason;
            }
        }
        self.monitor.intent.send_modify(|intent| intent.has_files = true);
        Ok(true)
    }

    async fn run_active(&mut self, is_alone: bool) -> Result<End, Failure> {
        let node_id = self.monitor.condition.borrow().node_id.clone();
        say(if is_alone {
            format!("active: the command starts on {node_id}")
        } else {
            format!("active: the command starts on {node_id}, as on the other machines")
        })
        .await;
        match run_hook("--on-active", &self.args.on_active).await {
            Ok(()) => self.run_here().await,
            Err(reason) => Ok(End::Failed { reason, status: 1 }),
        }
    }

    async fn become_standby(&self) {
        if let Err(reason) = run_hook("--on-standby", &self.args.on_standby).await {
            say(format!("warning: {reason}")).await;
        }
    }

    /// Runs `--before`, and then the command.
    async fn run_here(&mut self) -> Result<End, Failure> {
        if let Some(line) = &self.args.before {
            // The active instance's lock already keeps the other machines out.
            let needs_lock = self.monitor.intent.borrow().fence.is_none();
            let acquired = if needs_lock {
                self.wait_for_lock(Some(BEFORE_LOCK), Instant::now()).await?
            } else {
                Some(None)
            };
            let Some(acquired) = acquired else { return Ok(End::Stopped(None)) };
            let end = self.run_command(shell(line), Kind::Before).await;
            self.release(acquired).await;
            match end {
                End::Exited(status) if status.success() => {}
                End::Exited(status) => {
                    let reason = format!("the --before command has failed ({status})");
                    return Ok(End::Failed { reason, status: status.code().unwrap_or(1) });
                }
                end => return Ok(end),
            }
        }
        let mut command = Command::new(&self.args.command[0]);
        command.args(&self.args.command[1..]);
        Ok(self.run_command(command, Kind::Application).await)
    }

    async fn run_command(&mut self, command: Command, kind: Kind) -> End {
        instance::run(command, kind, self.args, self.held, &mut self.monitor, &mut self.signals)
            .await
    }

    /// Waits until `not_before`, and acquires `lock` if there is one and this is a cluster. Returns
    /// `None` if `run` is told to stop meanwhile.
    async fn wait_for_lock(
        &mut self,
        lock: Option<&str>,
        not_before: Instant,
    ) -> Result<Option<Option<Lock>>, Failure> {
        let mut said = String::new();
        let mut is_standby = false;
        loop {
            let now = tokio::select! {
                biased;
                () = self.signals.stop_requested() => return Ok(None),
                now = self.monitor.next() => now,
            };
            if let Some(reason) = now.stopped {
                return Err(unavailable(ErrorCode::NodeStopped, reason));
            }
            let is_target = now.move_target.as_ref().map(|target| *target == now.node_id);
            let is_due = Instant::now() >= not_before;
            // This machine's own claim may be left from a `run` that was killed.
            let may_be_free = now.active_node.as_ref().is_none_or(|id| *id == now.node_id);
            if !may_be_free && !std::mem::replace(&mut is_standby, true) {
                self.held.replication.note_standby().await;
            }
            let may_try = match lock {
                None if is_due && may_be_free => return Ok(Some(None)),
                None => false,
                Some(BEFORE_LOCK) if !self.held.is_member => return Ok(Some(None)),
                Some(BEFORE_LOCK) => true,
                Some(_) if !self.held.replication.folders.can_activate() => false,
                Some(_) => may_be_free && now.unfenced.is_empty() && is_target.unwrap_or(is_due),
            };
            let mut may_try = may_try && now.outage.is_none();
            // The status has the node's last poll of the members, which may be unfinished or seconds
            // old. A failover skips this: an earlier holder of the lock has ruled out a mix.
            if may_try
                && lock == Some(ACTIVE_LOCK)
                && self.held.is_member
                && !now.has_seen_active_node
            {
                let members = tokio::select! {
                    biased;
                    () = self.signals.stop_requested() => return Ok(None),
                    members = self.held.node.members() => members.unwrap_or_default(),
                };
                may_try = !members.iter().any(|it| it.node_id != now.node_id && is_active(it));
            }
            if let Some(name) = lock.filter(|_| may_try)
                && let Ok(Some(lock)) = fences::try_lock(&self.held.node, name, LOCK_TIMEOUT).await
            {
                self.monitor.intent.send_modify(|intent| intent.fence = Some(fences::fence(&lock)));
                return Ok(Some(Some(lock)));
            }
            if let Some(line) = waiting_line(lock, &now).filter(|line| *line != said) {
                say(&line).await;
                said = line;
            }
        }
    }

    async fn release(&self, lock: Option<Lock>) {
        let Some(lock) = lock else { return };
        self.monitor.intent.send_modify(|intent| intent.fence = None);
        _ = timeout(LOCK_TIMEOUT, lock.release()).await;
    }
}

impl Backoff {
    /// Records an attempt that has ended for `reason` after `ran`, and says what happens next.
    async fn record(&mut self, reason: &str, ran: Duration) {
        if ran >= STABLE_TIME {
            self.failures = 0;
            self.has_hinted = false;
        }
        let pause = RETRY_PAUSES[1].min(RETRY_PAUSES[0] * (1 << self.failures.min(16)));
        self.until = Instant::now() + pause;
        self.failures += 1;
        let ran = ran.as_secs_f64();
        let pause = pause.as_secs();
        say(format!(
            "standby: {reason}. This attempt has lasted {ran:.1} s, and the command may run here \
             again in {pause} s"
        ))
        .await;
        if self.failures > 1 && !std::mem::replace(&mut self.has_hinted, true) {
            say("warning: the command keeps ending or failing to start, and is retried for as \
                 long as `run` lives. The output above should say why. If it is meant to end, as \
                 a migration is, use --once")
            .await;
        }
    }
}

/// Why this machine is waiting, if that is worth saying. Without a `lock`, it runs on all machines.
fn waiting_line(lock: Option<&str>, now: &Condition) -> Option<String> {
    const MIXED: &str = "give all machines the same --instances";
    let other = now.active_node.as_ref().filter(|id| **id != now.node_id);
    match lock {
        _ if now.outage.is_some() => None,
        None => other.map(|id| format!("standby: {id} runs the only instance: {MIXED}")),
        Some(BEFORE_LOCK) => Some("waiting for another machine's --before command".to_owned()),
        _ if now.unfenced.is_empty() => {
            other.map(|id| format!("standby: the command runs on {id}"))
        }
        _ => Some(format!(
            "standby: the command runs on {} with --instances all: {MIXED}",
            now.unfenced.join(", ")
        )),
    }
}

/// Runs a hook to its end. It does not get the VFS, and may leave background processes behind.
async fn run_hook(flag: &str, line: &Option<String>) -> Result<(), String> {
    let Some(line) = line else { return Ok(()) };
    let failed = |cause: &dyn std::fmt::Display| format!("the {flag} command has failed ({cause})");
    let mut child = super::process::spawn(&mut shell(line)).map_err(|e| failed(&e))?;
    let began = Instant::now();
    while began.elapsed() < HOOK_TIMEOUT {
        match child.try_wait().map_err(|e| failed(&e))? {
            Some(status) if status.success() => return Ok(()),
            Some(status) => return Err(failed(&status)),
            None => sleep(HOOK_POLL_INTERVAL).await,
        }
    }
    _ = child.kill();
    tokio::task::spawn_blocking(move || child.wait());
    Err(failed(&format_args!("it took longer than {} s", HOOK_TIMEOUT.as_secs())))
}

fn unreplicated(reason: String) -> Failure {
    Failure::usage(reason).report(false);
    Failure::Ended(1)
}

fn unavailable(code: ErrorCode, reason: String) -> Failure {
    Error::new(code, reason).into()
}

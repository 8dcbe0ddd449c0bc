//! Runs one command with the VFS, until it and its descendants have ended or must stop.

use std::ffi::OsStr;
use std::pin::pin;
use std::process::{Command, ExitStatus};
use std::time::{Duration, Instant};
use std::{fs, io};

use futures_util::FutureExt;
use quorumlite::tool::fences::{Fence, Instance};

use super::args::RunArgs;
use super::command_exit::CommandExit;
use super::held_node::{Duty, HeldNode};
use super::hooks;
use super::leftovers::Leftovers;
use super::monitor::{Condition, Monitor};
use super::probe::Prober;
use super::process::{ProcessTree, Signals};
use super::replication::WriterWatch;
use super::root::Guard;
use super::running_file::RunningFile;
use super::say;
use super::writer_rules::WriterRules;
use crate::failure::unusable;

/// How long a command may take to stop, when `run` is stopped or the application is moved.
const STOP_TIME: Duration = Duration::from_secs(30);
/// The same when the failover waits for it, and it can no longer do anything useful.
const SHORT_STOP_TIME: Duration = Duration::from_secs(1);
/// The same when it does not answer, but may still have something to save.
const PROBE_STOP_TIME: Duration = Duration::from_secs(5);
/// How long to wait for killed processes. One that waits for a hanging disk does not end.
const KILL_TIME: Duration = Duration::from_secs(1);
/// How long the command may run after the node has noticed that it has no majority, which takes
/// 2 s. A shorter outage restarts nothing.
const MAX_TIME_WITHOUT_MAJORITY: Duration = Duration::from_secs(9);
/// How long it may run on a node with another fault, if a standby could take over.
const MAX_TIME_WITH_FAULT: Duration = Duration::from_secs(1);
/// When to say that background processes keep `run` from returning.
const BACKGROUND_NOTICE: Duration = Duration::from_secs(1);
/// The same for a job, whose idle helpers have been ended by then.
const JOB_BACKGROUND_NOTICE: Duration = Duration::from_secs(10);
/// When to say that the command waits for its files.
const FILES_NOTICE: Duration = Duration::from_secs(3);

#[derive(Clone, Copy, PartialEq)]
pub enum Kind {
    Before,
    Application,
}

/// Why no process of the command is left.
pub enum End {
    /// It has ended by itself.
    Exited(ExitStatus),
    /// It could not start. `status` is the exit status for `run --once`.
    Failed { reason: String, status: i32 },
    /// Its writes cannot be replicated, for this reason, on any machine.
    Unreplicated(String),
    /// `run` was told to stop before the command started, or while it supervised it.
    Stopped(Option<ExitStatus>),
    /// It was ended, so that another machine can run it. `is_move` is false if a fault is the
    /// reason.
    Yielded { reason: String, is_move: bool },
}

/// The message and the exit status of a POSIX shell for a program that cannot start.
pub fn cannot_run(program: &OsStr, error: &io::Error) -> (String, i32) {
    match (error.kind(), program.display()) {
        (io::ErrorKind::NotFound, name) => (format!("cannot run {name}: no such program"), 127),
        (_, name) => (format!("cannot run {name}: {error}"), 126),
    }
}

/// Runs `command` under the fence that `monitor` reports now.
pub async fn run(
    mut command: Command,
    kind: Kind,
    args: &RunArgs,
    held: &HeldNode,
    monitor: &mut Monitor,
    signals: &mut Signals,
) -> End {
    let fence = monitor.intent.borrow().fence;
    let dir = held.replication.dir();
    // A `run` within the active instance belongs to that instance.
    let writes_as = Instance::of(dir).and_then(|instance| instance.fence).or(fence);
    let folders = &held.replication.folders;
    let (variables, folder) = match folders.variables().await.and_then(|mut variables| {
        variables.extend(held.replication.variables(writes_as)?);
        hooks::with_startup_folder(dir, &held.replication.extension, variables)
    }) {
        Ok(environment) => environment,
        Err(error) => return End::Failed { reason: error.to_string(), status: 2 },
    };
    let exit = CommandExit::default();
    let guard = match Guard::start(&mut command, dir, &folder, &exit) {
        Ok(guard) => guard,
        Err(error) => {
            _ = fs::remove_dir_all(&folder);
            return End::Failed { reason: unusable(&folder, error).to_string(), status: 2 };
        }
    };
    let is_instance = held.instances().is_some() || !held.is_member && !args.if_active;
    let supervision = match held.replication.supervise(writes_as, is_instance).await {
        Ok(supervision) => supervision,
        Err(error) => {
            _ = fs::remove_dir_all(folder);
            return End::Failed { reason: error.to_string(), status: 1 };
        }
    };
    if let Some(end) = put_files_in_place(fence, held, monitor, signals).await {
        _ = fs::remove_dir_all(folder);
        supervision.finish(Duration::ZERO).await;
        return end;
    }
    let is_application = is_instance && kind == Kind::Application && !args.once;
    let rules = WriterRules {
        // A migration tool with a SQLite of its own must be able to finish a new file.
        locks: kind == Kind::Application,
        is_brief: kind == Kind::Before || held.instances().is_none(),
        is_service: is_application,
    };
    let mut writers = held.replication.watch_writers(rules, exit.clone()).await;
    // A second `run` of a standalone node is no application, whose `run` may have --files.
    let is_first = is_application && (held.is_member || held.node.is_owner());
    let _other_files = if is_first { folders.watch_other_files().await } else { None };
    // The command would never see a Ctrl-C that was pressed before it existed.
    let may_start = signals.stop_requested().now_or_never().is_none();
    let end = match may_start.then(|| ProcessTree::spawn(command.envs(variables))) {
        None => End::Stopped(None),
        Some(Ok(tree)) => {
            let _running = if is_application { RunningFile::lock(dir).await } else { None };
            let probe = args.probe.clone().filter(|_| kind == Kind::Application);
            let prober = probe.map(|probe| Prober::start(probe, args.probe_timeout));
            monitor.intent.send_modify(|intent| {
                intent.is_serving = kind == Kind::Application;
                intent.answers = prober.as_ref().map(Prober::answers);
                intent.denial = guard.as_ref().map(|guard| guard.denial.clone());
            });
            // An application may be an idle daemon, and so may anything that has a probe.
            let is_job = kind == Kind::Before
                || args.once
                || matches!(held.duty, Duty::Beside | Duty::Job(_));
            let leftovers = (is_job && prober.is_none()).then(|| Leftovers::new(dir));
            let running = Running {
                tree,
                fence,
                kind,
                prober,
                leftovers,
                exit,
                exited: None,
                end: None,
                kill_at: None,
            };
            running.wait(held, monitor, signals, &mut writers).await
        }
        Some(Err(error)) => {
            let (reason, status) = cannot_run(command.get_program(), &error);
            End::Failed { reason, status }
        }
    };
    monitor.intent.send_modify(|intent| intent.is_serving = false);
    // A file that the application has changed can be adopted only until the lock is released.
    let waits = !matches!(
        end,
        End::Failed { .. } | End::Unreplicated(_) | End::Yielded { is_move: false, .. }
    );
    let time = if waits { STOP_TIME } else { Duration::ZERO };
    let end = match (writers.finish(time).await, end) {
        (Some(reason), End::Exited(_)) => End::Failed { reason, status: 1 },
        (_, end) => end,
    };
    let end = flush_files(held, end, time.max(SHORT_STOP_TIME)).await;
    supervision.finish(time).await;
    // Elsewhere, descendants may be left, whose children would write to the plain file without it.
    if cfg!(any(target_os = "linux", windows)) {
        let removed = tokio::task::spawn_blocking(|| fs::remove_dir_all(folder));
        _ = tokio::time::timeout(KILL_TIME, removed).await;
    }
    end
}

/// Waits up to `time` for the command's last changes to its files. Without them, it has not succeeded.
async fn flush_files(held: &HeldNode, end: End, time: Duration) -> End {
    const LOST: &str = "the last changes to the files of --files were not replicated";
    let folders = &held.replication.folders;
    let is_success = matches!(&end, End::Exited(status) if status.success());
    if !is_success && folders.failure().is_some() {
        return end;
    }
    let reason = match tokio::time::timeout(time, folders.flush()).await {
        Ok(Ok(())) => return end,
        Ok(Err(error)) => format!("{LOST}: {}", error.message()),
        Err(_) => LOST.to_owned(),
    };
    if is_success {
        return End::Failed { reason, status: 1 };
    }
    say(format!("warning: {reason}")).await;
    end
}

/// Returns why the command cannot start, if it cannot. The first copy of large folders takes long.
async fn put_files_in_place(
    fence: Option<Fence>,
    held: &HeldNode,
    monitor: &mut Monitor,
    signals: &mut Signals,
) -> Option<End> {
    let mut activated = pin!(held.replication.folders.activate(fence, held.instances().is_some()));
    let mut notice_at = Some(Instant::now() + FILES_NOTICE);
    loop {
        tokio::select! {
            biased;
            activated = &mut activated => {
                let reason = activated.err()?.message().to_owned();
                return Some(End::Failed { reason, status: 1 });
            }
            () = signals.stop_requested() => return Some(End::Stopped(None)),
            now = monitor.next() => {
                let is_out = now.outage.as_ref().is_some_and(|(_, since)| since.elapsed() > MAX_TIME_WITHOUT_MAJORITY);
                if fence.is_some() && (is_out || now.is_replaced(fence) || now.lost_commit == fence) {
                    let reason = "a failure has interrupted the copying of the files".to_owned();
                    return Some(End::Failed { reason, status: 1 });
                }
                if notice_at.take_if(|at| Instant::now() >= *at).is_some() {
                    say("copying or comparing the files of --files before the command starts").await;
                }
            }
        }
    }
}

struct Running {
    tree: ProcessTree,
    fence: Option<Fence>,
    kind: Kind,
    prober: Option<Prober>,
    /// `None` unless the command is a job, which is meant to end.
    leftovers: Option<Leftovers>,
    exit: CommandExit,
    /// The command's own status, and when it ended. Its descendants may still run.
    exited: Option<(ExitStatus, Instant)>,
    /// Set once the processes have been told to stop, unless the command had ended by itself.
    end: Option<End>,
    kill_at: Option<Instant>,
}

impl Running {
    async fn wait(
        mut self,
        held: &HeldNode,
        monitor: &mut Monitor,
        signals: &mut Signals,
        writers: &mut WriterWatch,
    ) -> End {
        let is_supervised = held.instances().is_some();
        let mut is_terminated = false;
        let mut has_noticed = false;
        let mut has_killed = false;
        let notice =
            if self.leftovers.is_some() { JOB_BACKGROUND_NOTICE } else { BACKGROUND_NOTICE };
        loop {
            tokio::select! {
                exited = self.tree.next() => {
                    let Some(status) = exited else { break };
                    self.exited = Some((status, Instant::now()));
                    self.exit.record();
                    if self.tree.watchdog_has_expired() && self.end.is_none() {
                        let reason = "`run` was suspended or blocked by its disk, and may have \
                                      been replaced";
                        say(format!("standby: the command was killed, because {reason}")).await;
                        self.end = Some(End::Yielded { reason: reason.into(), is_move: false });
                    }
                    // A daemon's parent succeeds. Any other descendants have lost their master.
                    if self.kill_at.is_some() || is_terminated {
                        self.terminate(STOP_TIME);
                    } else if is_supervised && !status.success() {
                        self.terminate(SHORT_STOP_TIME);
                    }
                }
                signal = signals.next() => {
                    self.tree.forward(signal, self.exited.is_some());
                    is_terminated |= signal.is_termination();
                    if is_supervised && signal.requests_stop() {
                        self.end = Some(End::Stopped(None));
                        self.kill_within(STOP_TIME);
                        held.stop_supervising();
                    }
                }
                now = monitor.next() => {
                    if let Some(reason) = writers.failure() {
                        self.end.get_or_insert(match self.kind {
                            Kind::Application => End::Unreplicated(reason),
                            Kind::Before => End::Failed { reason, status: 1 },
                        });
                        self.terminate(SHORT_STOP_TIME);
                    }
                    // Its commits no longer return, so it could not stop in order.
                    if let Some(reason) = held.replication.folders.failure() {
                        self.end.get_or_insert(End::Failed { reason, status: 1 });
                        self.terminate(Duration::ZERO);
                    }
                    if !is_terminated && let Some(reason) = self.probe_verdict(&now) {
                        say(format!("ending the command, because {reason}")).await;
                        let reason = "the application has stopped answering".to_owned();
                        self.end = Some(End::Failed { reason, status: 1 });
                        self.terminate(PROBE_STOP_TIME);
                    }
                    if let Some((reason, stop_time)) = self.reason_to_yield(&now, held) {
                        if self.end.is_none() {
                            // Otherwise `run` exits with this reason.
                            if is_supervised {
                                say(format!("standby: ending the command, because {reason}")).await;
                            }
                            self.end = Some(End::Yielded { reason, is_move: stop_time == STOP_TIME });
                            self.tree.terminate();
                        }
                        self.kill_within(stop_time);
                    }
                    if let Some(names) = self.idle_helpers() {
                        say(format!("the command has exited: ending the idle processes that it has left ({names})")).await;
                        self.terminate(SHORT_STOP_TIME);
                    }
                    if self.fence.is_some() {
                        self.tree.keep_alive();
                    }
                }
            }
            if let Some(kill_at) = self.kill_at {
                monitor.intent.send_if_modified(|intent| std::mem::take(&mut intent.is_serving));
                match Instant::now().checked_duration_since(kill_at) {
                    Some(overdue) if overdue > KILL_TIME => break,
                    Some(_) => {
                        self.tree.kill();
                        let is_stop = matches!(self.end, Some(End::Stopped(_)));
                        if is_stop && !std::mem::replace(&mut has_killed, true) {
                            say("warning: killing the command, which has not stopped in time")
                                .await;
                        }
                    }
                    None => {}
                }
            } else if self.exited.is_some_and(|(_, at)| at.elapsed() > notice)
                && !std::mem::replace(&mut has_noticed, true)
            {
                say("the command has exited, and `run` stays for its background processes").await;
            }
        }
        let status = self.exited.map(|(status, _)| status);
        match (self.end, status) {
            (Some(End::Stopped(_)), _) => End::Stopped(status),
            (Some(end), _) => end,
            (None, Some(status)) if is_terminated && self.kind == Kind::Before => {
                End::Stopped(Some(status))
            }
            (None, Some(status)) => End::Exited(status),
            (None, None) => {
                End::Failed { reason: "the command was killed".to_owned(), status: 137 }
            }
        }
    }

    /// The names of the processes that a job has left, if they are idle and not being ended yet.
    fn idle_helpers(&mut self) -> Option<String> {
        let is_waiting = self.exited.is_some() && self.kill_at.is_none();
        self.leftovers.as_mut().filter(|_| is_waiting)?.idle(&self.exit)
    }

    /// Why the application counts as failed, unless it is being ended anyway.
    fn probe_verdict(&mut self, now: &Condition) -> Option<String> {
        let prober = self.prober.as_mut().filter(|_| self.kill_at.is_none())?;
        if now.outage.is_some() {
            prober.excuse();
        }
        prober.verdict(self.exited.map(|(_, at)| at))
    }

    /// Why the command must stop on this machine, and how long it may take to do so.
    fn reason_to_yield(&self, now: &Condition, held: &HeldNode) -> Option<(String, Duration)> {
        let is_supervised = held.instances().is_some();
        if matches!(held.duty, Duty::Job(_))
            && (now.is_replaced(self.fence) || !RunningFile::is_locked(held.replication.dir()))
        {
            let reason = "the job was ended, because the application no longer runs here";
            return Some((reason.to_owned(), SHORT_STOP_TIME));
        }
        if let Some(reason) = now.stopped.as_ref().filter(|_| is_supervised) {
            return Some((format!("the node has stopped: {reason}"), SHORT_STOP_TIME));
        } else if self.fence.is_none() {
            return None;
        } else if now.is_replaced(self.fence) {
            let reason = "the cluster has not heard from this machine, and has replaced it";
            return Some((reason.to_owned(), Duration::ZERO));
        } else if now.lost_commit == self.fence {
            let reason = "a failover has lost one of its commits, which some drivers do not report";
            return Some((reason.to_owned(), Duration::ZERO));
        }
        match (&now.outage, &now.move_target) {
            (Some((_, since)), _)
                if !now.has_leader && since.elapsed() > MAX_TIME_WITHOUT_MAJORITY =>
            {
                Some(("this machine cannot reach a majority".to_owned(), SHORT_STOP_TIME))
            }
            (Some((reason, since)), _)
                if now.has_leader && now.has_standby && since.elapsed() > MAX_TIME_WITH_FAULT =>
            {
                Some((reason.clone(), Duration::ZERO))
            }
            (_, Some(target)) if *target != now.node_id && self.kind == Kind::Application => {
                let subject = if is_supervised { "it" } else { "the application" };
                Some((format!("{subject} is being moved to {target}"), STOP_TIME))
            }
            _ => None,
        }
    }

    fn terminate(&mut self, stop_time: Duration) {
        self.tree.terminate();
        self.kill_within(stop_time);
    }

    fn kill_within(&mut self, time: Duration) {
        let deadline = Instant::now() + time;
        self.kill_at = Some(self.kill_at.map_or(deadline, |earlier| earlier.min(deadline)));
    }
}

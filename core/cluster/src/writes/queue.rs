//! [`Queue`]: the writes that wait for the thread of one database.
//!
//! A **job** is a group of writes. They run in their order, perhaps in several commits, and none runs
//! after the job has failed. Jobs stay in the queue while they run, so that another thread can take over.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::ThreadId;
use std::time::{Duration, Instant};

use quorumlite_base::cancel::Cancel;
use quorumlite_base::env::{self, InjectedBug};
use quorumlite_base::error::{Effect, Error, ErrorKind};
use quorumlite_base::sync::{Condvar, Mutex};
use quorumlite_system::CommandResult;
use tokio::sync::{OwnedSemaphorePermit, oneshot};

use super::messages::{Identified, MAX_GROUP_BYTES, MAX_GROUP_WRITES};

/// The thread ends, and closes its connection, after this long without a write.
const IDLE_TIME: Duration = Duration::from_secs(5);
/// A write that still runs this long after its deadline is stuck in one of SQLite's instructions.
const STUCK_TIME: Duration = Duration::from_millis(200);

pub(super) struct Queue {
    pub(super) name: String,
    state: Mutex<State>,
    wake: Condvar,
}

#[derive(Default)]
struct State {
    jobs: VecDeque<Job>,
    /// How many jobs at the front have writes in the current batch.
    taken: usize,
    /// Identifies the thread that may take batches. `None` once the queue has ended.
    generation: Option<u64>,
    running: Option<Running>,
    /// This many of the next writes get a commit each, to find the one that has made theirs fail.
    alone: usize,
    /// The thread waits for this many jobs, or 0.
    wanted: usize,
    /// `None` while no task watches the queue. Otherwise whether a job has come since it last looked.
    is_active: Option<bool>,
    is_closed: bool,
}

pub(super) struct Job {
    writes: Arc<[Identified]>,
    deadline: Instant,
    /// By position, the writes that must not run, and the errors to record for them.
    verdicts: BTreeMap<usize, Error>,
    answer: Answer,
    reply: oneshot::Sender<Answer>,
    _permit: OwnedSemaphorePermit,
}

/// How a job has ended.
#[derive(Default)]
pub(super) struct Answer {
    /// Those of the first writes.
    pub(super) results: Vec<CommandResult>,
    /// Some of them come from the applied state instead of a commit.
    pub(super) has_lookups: bool,
    /// Why the others have none.
    pub(super) failure: Option<Error>,
}

/// One write of a batch.
#[derive(Clone)]
pub(super) struct Item {
    /// The position of its job in the queue, and its own in the job.
    place: (usize, usize),
    writes: Arc<[Identified]>,
    pub(super) deadline: Instant,
    pub(super) verdict: Option<Error>,
}

/// The writes that SQLite is running.
pub(super) struct Running {
    pub(super) items: Vec<Item>,
    /// That of the current one.
    pub(super) position: Arc<AtomicUsize>,
    pub(super) thread: ThreadId,
    pub(super) cancel: Cancel,
}

/// What has become of a batch.
pub(super) enum Ending {
    /// The result of each of its first writes, and whether it comes from a lookup.
    Done(Vec<(CommandResult, bool)>),
    /// Its writes run again, except those whose time is up. They fail with this error.
    Retry(Error),
    /// One of its writes is to blame for this error, which becomes its outcome.
    Rejects(Error),
    /// One of its writes is to blame for this error, which fails its job.
    Blames(Error),
    /// All of its jobs fail.
    Fails(Error),
}

impl Job {
    pub(super) fn new(
        writes: Arc<[Identified]>,
        deadline: Instant,
        reply: oneshot::Sender<Answer>,
        permit: OwnedSemaphorePermit,
    ) -> Job {
        Job {
            writes,
            deadline,
            verdicts: BTreeMap::new(),
            answer: Answer::default(),
            reply,
            _permit: permit,
        }
    }
}

impl Item {
    pub(super) fn write(&self) -> &Identified {
        &self.writes[self.place.1]
    }
}

impl Queue {
    pub(super) fn new(name: &str) -> Queue {
        let state = Mutex::new(State { generation: Some(0), ..State::default() });
        Queue { name: name.to_owned(), state, wake: Condvar::default() }
    }

    /// The number of writes without a result.
    pub(super) fn len(&self) -> usize {
        self.state.lock().jobs.iter().map(|job| job.writes.len() - job.answer.results.len()).sum()
    }

    /// Returns whether the caller must start to watch the queue.
    pub(super) fn push(&self, job: Job) -> bool {
        let mut state = self.state.lock();
        state.jobs.push_back(job);
        let (is_due, is_unwatched) =
            (state.jobs.len() == state.wanted, state.is_active.replace(true).is_none());
        drop(state);
        if is_due {
            self.wake.notify_all();
        }
        is_unwatched
    }

    /// Waits for the next batch. Until the time in `linger`, it waits for that many jobs. Returns `None`
    /// if the thread should end.
    pub(super) fn take(&self, generation: u64, linger: (Instant, usize)) -> Option<Vec<Item>> {
        let mut state = self.state.lock();
        for (until, wanted) in [linger, (env::now() + IDLE_TIME, 1)] {
            state.jobs.retain(|job| !job.reply.is_closed());
            state.wanted = wanted.min(MAX_GROUP_WRITES);
            while state.jobs.len() < state.wanted && !state.is_closed && env::now() < until {
                self.wake.wait_until(&mut state, until);
            }
        }
        state.wanted = 0;
        let (mut items, mut bytes) = (Vec::<Item>::with_capacity(state.jobs.len()), 0);
        let limit = if state.alone > 0 { 1 } else { MAX_GROUP_WRITES };
        'full: for (at, job) in state.jobs.iter().enumerate() {
            for (position, write) in job.writes.iter().enumerate().skip(job.answer.results.len()) {
                bytes += write.bytes;
                if items.len() == limit || bytes > MAX_GROUP_BYTES && !items.is_empty() {
                    break 'full;
                }
                let (writes, verdict) = (job.writes.clone(), job.verdicts.get(&position).cloned());
                items.push(Item { place: (at, position), writes, deadline: job.deadline, verdict });
            }
        }
        state.taken = items.last().filter(|_| state.generation == Some(generation))?.place.0 + 1;
        Some(items)
    }

    /// Lets [`Queue::abandon_stuck`] see what SQLite runs, until [`Queue::leave`].
    pub(super) fn enter(&self, running: Running) {
        self.state.lock().running = Some(running);
    }

    /// Returns false if the thread has been abandoned. It must then leave the batch alone.
    pub(super) fn leave(&self, generation: u64) -> bool {
        let mut state = self.state.lock();
        state.generation == Some(generation) && state.running.take().is_some()
    }

    /// Ends the current batch, which has `items`. Returns how many jobs the queue will have once the
    /// callers that were answered have sent their next ones.
    pub(super) fn finish(&self, items: &[Item], ending: Ending) -> usize {
        let mut state = self.state.lock();
        let answers = state.settle(items, ending);
        // Some callers may not return.
        let expected = state.jobs.len() + answers.len() - answers.len() / 8;
        drop(state);
        answers.into_iter().for_each(|job| _ = job.reply.send(job.answer));
        expected
    }

    /// If the thread is stuck, fails its write and returns the thread and the generation of the next.
    pub(super) fn abandon_stuck(&self) -> Option<(ThreadId, u64)> {
        let mut state = self.state.lock();
        let Running { items, position, .. } = state.running.as_ref()?;
        let is_stuck = |item: &&Item| env::now() > item.deadline + STUCK_TIME;
        let item = items.get(position.load(Ordering::Relaxed)).filter(is_stuck)?.clone();
        let Running { items, thread, cancel, .. } =
            state.running.take_if(|_| !InjectedBug::KeepStuckWrite.is_active())?;
        cancel.cancel();
        let error = Error::new(
            ErrorKind::Timeout,
            "TIMEOUT",
            "the write timed out, and was not applied: do less in it, or allow more time",
        );
        match item.write().receipt.outbox {
            // Others may have used up its time.
            Some(_) if items.len() > 1 => state.alone = items.len(),
            _ => _ = state.jobs[item.place.0].verdicts.insert(item.place.1, error),
        }
        (state.taken, state.generation) = (0, state.generation.map(|it| it + 1));
        Some((thread, state.generation?))
    }

    /// Fails the waiting jobs whose time is up. Returns false once the queue needs no watching.
    pub(super) fn expire(&self) -> bool {
        let (mut state, now) = (self.state.lock(), env::now());
        let taken = state.taken;
        for job in state.jobs.iter_mut().skip(taken) {
            if job.deadline <= now && job.verdicts.is_empty() {
                job.answer.failure = Some(busy());
            }
        }
        let expired = state.remove_ended();
        let is_active = state.is_active == Some(true) || !state.jobs.is_empty();
        state.is_active = is_active.then_some(false);
        drop(state);
        expired.into_iter().for_each(|job| _ = job.reply.send(job.answer));
        is_active
    }

    /// Fails the waiting jobs, and makes the thread end after its batch.
    pub(super) fn close(&self) {
        let mut state = self.state.lock();
        let taken = state.taken;
        state.is_closed = true;
        for job in state.jobs.drain(taken..) {
            _ = job.reply.send(Answer { failure: Some(Error::closed()), ..job.answer });
        }
        self.wake.notify_all();
    }

    /// Ends the queue if the thread `generation` still serves it, and it is empty or that thread
    /// `has_panicked`. Returns whether it did.
    pub(super) fn retire(&self, generation: u64, has_panicked: bool) -> bool {
        let mut state = self.state.lock();
        let retires =
            state.generation == Some(generation) && (state.jobs.is_empty() || has_panicked);
        if retires {
            let message = "the leader's thread for writes has panicked; please report this";
            let error = Error::new(ErrorKind::Unavailable, "NODE_STOPPED", message)
                .with_effect(Effect::Unknown);
            for job in state.jobs.drain(..) {
                _ = job.reply.send(Answer { failure: Some(error.clone()), ..job.answer });
            }
            (state.generation, state.running, state.taken) = (None, None, 0);
        }
        retires
    }

    pub(super) fn is_served_by(&self, generation: u64) -> bool {
        self.state.lock().generation == Some(generation)
    }
}

impl State {
    /// Returns the jobs that have ended.
    fn settle(&mut self, items: &[Item], ending: Ending) -> Vec<Job> {
        // The batch may have ended before some of the jobs that were taken.
        let (taken, now) = (items.last().map_or(0, |last| last.place.0 + 1), env::now());
        self.taken = 0;
        let mut jobs = self.jobs.iter_mut().take(taken);
        match ending {
            Ending::Done(results) => {
                self.alone = self.alone.saturating_sub(1);
                for (item, (result, is_lookup)) in items.iter().zip(results) {
                    let answer = &mut self.jobs[item.place.0].answer;
                    answer.results.push(result);
                    answer.has_lookups |= is_lookup;
                }
            }
            Ending::Rejects(_) | Ending::Blames(_) if items.len() > 1 => self.alone = items.len(),
            Ending::Rejects(error) if items.iter().all(|item| item.verdict.is_none()) => {
                jobs.next()
                    .into_iter()
                    .zip(items)
                    .for_each(|(job, item)| _ = job.verdicts.insert(item.place.1, error.clone()));
            }
            Ending::Retry(error) if !self.is_closed => {
                jobs.filter(|job| job.deadline <= now)
                    .for_each(|job| job.answer.failure = Some(error.clone()));
            }
            Ending::Rejects(error)
            | Ending::Blames(error)
            | Ending::Retry(error)
            | Ending::Fails(error) => {
                self.alone = self.alone.saturating_sub(1);
                jobs.for_each(|job| job.answer.failure = Some(error.clone()));
            }
        }
        self.remove_ended()
    }

    fn remove_ended(&mut self) -> Vec<Job> {
        let has_ended = |job: &Job| {
            job.answer.failure.is_some() || job.answer.results.len() == job.writes.len()
        };
        let (ended, others): (Vec<_>, Vec<_>) = self.jobs.drain(..).partition(has_ended);
        self.jobs.extend(others);
        ended
    }
}

/// The error of a write whose time ran out in the queue.
pub(super) fn busy() -> Error {
    const SQLITE_BUSY: i32 = 5;
    let message = "database is locked: other writes held the write lock until the timeout of this one, \
                   which was not applied. Keep transactions short, or allow more time";
    Error::new(ErrorKind::Busy, "SQLITE_BUSY", message).with_sqlite_code(SQLITE_BUSY)
}

//! [`Queue`]: the writes that wait for the thread of one database.
//!
//! A **job** is a group of writes. They run in their order, perhaps in several commits, and none
//! runs after the job has failed. Jobs stay in the queue while they run, so that another thread can
//! take over.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::ThreadId;
use std::time::{Duration, Instant};

use quorumlite_base::cancel::Cancel;
use quorumlite_base::env::{self, InjectedBug};
use quorumlite_base::error::{Effect, Error, ErrorCode, ErrorKind};
use quorumlite_base::sync::{Condvar, Mutex};
use quorumlite_sqlite::timed_out;
use quorumlite_system::CommandResult;
use tokio::sync::{OwnedSemaphorePermit, oneshot};

use super::messages::{Identified, MAX_GROUP_BYTES, MAX_GROUP_WRITES, limit_result};

/// How often a busy queue is checked for a stuck write, and for the device that uses its lock.
pub(super) const WATCH_INTERVAL: Duration = Duration::from_millis(50);
/// After this many jobs in a row that their callers could have run, the thread leaves it to them.
const LONE_JOBS: usize = 8;
/// A write that still runs this long after its deadline is stuck in one of SQLite's instructions.
const STUCK_TIME: Duration = Duration::from_millis(200);
/// How long a small write runs on while nobody waits for it. A sender whose attempt has timed out
/// sends a copy within this time.
const RESEND_TIME: Duration = Duration::from_millis(1500);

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
    /// The running write, and since when nobody has waited for it.
    unwanted: Option<(Place, Instant)>,
    /// The device whose write was last seen running in the current batch.
    device: Option<u64>,
    suspects: Suspects,
    /// The thread waits for this many jobs, or 0.
    wanted: usize,
    /// How many jobs in a row have come from a synchronous caller, and found the queue empty.
    lone_jobs: usize,
    watch: Watch,
    is_closed: bool,
}

/// The search for a write that has made the commit of its batch fail.
#[derive(Default)]
struct Suspects {
    /// It is among this many of the next writes. 0 if there is no search.
    count: usize,
    /// Those run in batches of this size.
    batch_size: usize,
}

/// The state of the task that watches a busy queue.
#[derive(Default, Clone, Copy, PartialEq, Eq)]
enum Watch {
    #[default]
    Unwatched,
    /// No job has come since the task last looked.
    Quiet,
    Active,
}

pub(super) struct Job {
    writes: Arc<[Identified]>,
    deadline: Instant,
    /// By position, the writes that must not run, and the errors to record for them.
    verdicts: BTreeMap<usize, Error>,
    answer: Answer,
    /// The size of its results.
    bytes: usize,
    reply: oneshot::Sender<Answer>,
    _permit: Option<OwnedSemaphorePermit>,
    /// Its caller could run it on its own thread.
    is_synchronous: bool,
}

/// How a job has ended.
#[derive(Default)]
pub(super) struct Answer {
    /// The results of the job's first writes.
    pub(super) results: Vec<CommandResult>,
    /// Some of them come from the applied state instead of a commit.
    pub(super) has_lookups: bool,
    /// Why the others have none.
    pub(super) failure: Option<Error>,
    /// The job arrived while an earlier attempt was running one of its writes.
    pub(super) is_copy: bool,
}

/// One write of a batch.
#[derive(Clone)]
pub(super) struct Item {
    pub(super) place: Place,
    writes: Arc<[Identified]>,
    pub(super) deadline: Instant,
    pub(super) verdict: Option<Error>,
}

/// Is ordered as the writes run.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Place {
    /// The position of the write's job in the queue.
    job: usize,
    /// Its own position in the job.
    write: usize,
}

/// A wait until the queue has so many `jobs`, which ends at the latest at `until`.
#[derive(Clone, Copy)]
pub(super) struct Wait {
    pub(super) jobs: usize,
    pub(super) until: Instant,
}

/// The result of one write of a batch.
pub(super) struct Finished {
    pub(super) result: CommandResult,
    /// It comes from the applied state instead of the commit.
    pub(super) is_lookup: bool,
}

/// The writes that SQLite is running.
pub(super) struct Running {
    pub(super) items: Vec<Item>,
    /// The position in `items` of the current write.
    pub(super) position: Arc<AtomicUsize>,
    pub(super) thread: ThreadId,
    pub(super) cancel: Cancel,
}

/// What has become of a batch.
pub(super) enum Ending {
    /// Its first writes have these results.
    Done(Vec<Finished>),
    /// Its writes run again, except those whose time is up. They fail with this error.
    Retry(Error),
    /// One of its writes is to blame for this error, which becomes its outcome.
    Rejects(Error),
    /// One of its writes is to blame for this error, which fails its job.
    Blames(Error),
    /// The first of these writes, which were to run, has timed out. The others run again.
    TimesOut(Vec<Item>, Error),
    /// All of its jobs fail.
    Fails(Error),
}

impl Job {
    pub(super) fn new(
        writes: Arc<[Identified]>,
        deadline: Instant,
        reply: oneshot::Sender<Answer>,
        permit: Option<OwnedSemaphorePermit>,
        is_synchronous: bool,
    ) -> Job {
        Job {
            writes,
            deadline,
            verdicts: BTreeMap::new(),
            answer: Answer::default(),
            bytes: 0,
            reply,
            _permit: permit,
            is_synchronous,
        }
    }
}

impl Item {
    pub(super) fn write(&self) -> &Identified {
        &self.writes[self.place.write]
    }
}

impl Wait {
    pub(super) fn none() -> Wait {
        Wait { jobs: 0, until: env::now() }
    }
}

impl Running {
    /// `None` while the lock is being taken.
    fn current(&self) -> Option<&Item> {
        self.items.get(self.position.load(Ordering::Relaxed))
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

    /// Whether one of `writes` is a copy of the running write.
    pub(super) fn runs_one_of(&self, writes: &[Identified]) -> bool {
        self.state.lock().runs_one_of(writes)
    }

    /// Returns whether the caller must start to watch the queue.
    pub(super) fn push(&self, mut job: Job) -> bool {
        let mut state = self.state.lock();
        job.answer.is_copy = state.runs_one_of(&job.writes);
        let is_lone = job.is_synchronous && state.jobs.is_empty();
        state.lone_jobs = if is_lone { state.lone_jobs + 1 } else { 0 };
        state.jobs.push_back(job);
        let is_due = state.jobs.len() == state.wanted;
        let is_unwatched = state.watch == Watch::Unwatched;
        state.watch = Watch::Active;
        drop(state);
        if is_due {
            self.wake.notify_all();
        }
        is_unwatched
    }

    /// Whether the recent jobs would have been faster without a thread.
    pub(super) fn has_lone_caller(&self) -> bool {
        self.state.lock().lone_jobs >= LONE_JOBS
    }

    /// Removes the only job, between two batches. One that has failed is answered instead.
    pub(super) fn pop(&self) -> Option<Job> {
        let mut state = self.state.lock();
        let ended = state.remove_ended();
        let job = state.jobs.pop_front();
        drop(state);
        send_answers(ended);
        job
    }

    /// Takes the next batch, after each of `waits` in turn. Returns `None` if there is no job then,
    /// or the thread has been abandoned.
    pub(super) fn take(&self, generation: u64, waits: &[Wait]) -> Option<Vec<Item>> {
        let mut state = self.state.lock();
        for wait in waits {
            state.jobs.retain(|job| !job.reply.is_closed());
            state.wanted = wait.jobs.min(MAX_GROUP_WRITES);
            while state.jobs.len() < state.wanted && !state.is_closed && env::now() < wait.until {
                self.wake.wait_until(&mut state, wait.until);
            }
        }
        state.wanted = 0;
        if state.generation != Some(generation) {
            return None;
        }
        let items = state.next_batch();
        state.taken = items.last()?.place.job + 1;
        Some(items)
    }

    /// Lets [`Queue::abandon_stuck`] see what SQLite runs, until [`Queue::leave`].
    pub(super) fn enter(&self, running: Running) {
        let mut state = self.state.lock();
        state.running = Some(running);
        state.unwanted = None;
    }

    /// Returns false if the thread has been abandoned. It must then leave the batch alone.
    pub(super) fn leave(&self, generation: u64) -> bool {
        let mut state = self.state.lock();
        state.generation == Some(generation) && state.running.take().is_some()
    }

    /// Ends the current batch, which has `items`. Returns how many jobs the queue will have once
    /// the callers that were answered have sent their next ones.
    pub(super) fn finish(&self, items: &[Item], ending: Ending) -> usize {
        let mut state = self.state.lock();
        let answers = state.settle(items, ending);
        let expected = state.jobs.len() + answers.len();
        drop(state);
        // The answers to other nodes then leave from this thread.
        env::run_woken(|| send_answers(answers));
        expected
    }

    /// If the thread is stuck, or its write has lost its caller, fails that write and returns the
    /// thread and the generation of the next. [`Queue::expire`] then answers that write.
    pub(super) fn abandon_stuck(&self) -> Option<(ThreadId, u64)> {
        let mut state = self.state.lock();
        let item = state.running.as_ref()?.current()?.clone();
        if env::now() <= item.deadline + STUCK_TIME && !state.has_lost_caller(&item) {
            return None;
        }
        let Running { items, thread, cancel, .. } =
            state.running.take_if(|_| !InjectedBug::KeepStuckWrite.is_active())?;
        cancel.cancel();
        let error = Error::new(
            ErrorCode::Timeout,
            "the write timed out, and was not applied: do less in it, or allow more time",
        );
        state.time_out(&item, items.len(), error);
        state.taken = 0;
        state.device = None;
        state.generation = state.generation.map(|generation| generation + 1);
        Some((thread, state.generation?))
    }

    /// The device that uses the write lock now. It also answers for the commit, unless a later
    /// write is seen.
    pub(super) fn sample_device(&self) -> Option<u64> {
        let mut state = self.state.lock();
        if let Some(running) = &state.running {
            let item = running.current();
            state.device = item.and_then(|item| Some(item.write().receipt.device.as_ref()?.id));
        }
        state.device
    }

    /// Fails the waiting jobs whose time is up, and gives the untrusted ones any `refusal`.
    pub(super) fn expire(&self, refusal: Option<Error>) {
        let mut state = self.state.lock();
        let now = env::now();
        let taken = state.taken;
        for job in state.jobs.iter_mut().skip(taken).filter(|job| job.answer.failure.is_none()) {
            if refusal.is_some() && job.writes.iter().any(Identified::is_untrusted) {
                job.answer.failure = refusal.clone();
            } else if job.deadline <= now && job.verdicts.is_empty() {
                job.answer.failure = Some(busy());
            }
        }
        let expired = state.remove_ended();
        drop(state);
        send_answers(expired);
    }

    /// Returns false once the queue needs no watching.
    pub(super) fn stays_active(&self) -> bool {
        let mut state = self.state.lock();
        let is_active = state.watch == Watch::Active || !state.jobs.is_empty();
        state.watch = if is_active { Watch::Quiet } else { Watch::Unwatched };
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
            let error = Error::new(ErrorCode::NodeStopped, message).with_effect(Effect::Unknown);
            for job in state.jobs.drain(..) {
                _ = job.reply.send(Answer { failure: Some(error.clone()), ..job.answer });
            }
            state.generation = None;
            state.running = None;
            state.taken = 0;
        }
        retires
    }

    pub(super) fn is_served_by(&self, generation: u64) -> bool {
        self.state.lock().generation == Some(generation)
    }
}

impl State {
    fn runs_one_of(&self, writes: &[Identified]) -> bool {
        let running = self.running.as_ref().and_then(Running::current);
        let id = running.and_then(|item| item.write().receipt.id);
        id.is_some() && writes.iter().any(|write| write.receipt.id == id)
    }

    /// Whether nobody has waited for the running `item`, or a copy of it, for as long as a sender
    /// needs to send it again. A synchronous caller is on this node, and would not.
    fn has_lost_caller(&mut self, item: &Item) -> bool {
        let receipt = &item.write().receipt;
        let is_copy = |write: &Identified| receipt.id.is_some() && write.receipt.id == receipt.id;
        // An outbox comes back for its write, and would get the failure as its outcome.
        let is_wanted = receipt.outbox.is_some()
            || self.jobs.iter().enumerate().any(|(at, job)| {
                !job.reply.is_closed() && (at == item.place.job || job.writes.iter().any(is_copy))
            });
        if is_wanted {
            self.unwanted = None;
            return false;
        }
        if self.jobs[item.place.job].is_synchronous {
            return true;
        }
        self.unwanted.take_if(|(place, _)| *place != item.place);
        let (_, since) = *self.unwanted.get_or_insert((item.place, env::now()));
        let bytes = item.writes.iter().map(|write| write.bytes).sum();
        env::since(since) > RESEND_TIME + super::transfer_time(bytes)
    }

    /// The first writes without a result, as many as fit into one commit.
    fn next_batch(&self) -> Vec<Item> {
        let mut items = Vec::with_capacity(self.jobs.len());
        let mut bytes = 0;
        let limit =
            if self.suspects.count > 0 { self.suspects.batch_size } else { MAX_GROUP_WRITES };
        for (at, job) in self.jobs.iter().enumerate() {
            for (position, write) in job.writes.iter().enumerate().skip(job.answer.results.len()) {
                bytes += write.bytes;
                if items.len() == limit || (bytes > MAX_GROUP_BYTES && !items.is_empty()) {
                    return items;
                }
                items.push(Item {
                    place: Place { job: at, write: position },
                    writes: job.writes.clone(),
                    deadline: job.deadline,
                    verdict: job.verdicts.get(&position).cloned(),
                });
            }
        }
        items
    }

    /// Returns the jobs that have ended.
    fn settle(&mut self, items: &[Item], ending: Ending) -> Vec<Job> {
        // The batch may have ended before some of the jobs that were taken.
        let taken = items.last().map_or(0, |last| last.place.job + 1);
        let now = env::now();
        self.taken = 0;
        self.device = None;
        let mut jobs = self.jobs.iter_mut().take(taken);
        match ending {
            Ending::Done(results) => {
                self.suspects.count = self.suspects.count.saturating_sub(results.len());
                let mut stopped = Vec::new();
                for (item, Finished { result, is_lookup }) in items.iter().zip(results) {
                    if item.write().stops_outbox(&result) {
                        stopped.push(item.place.job);
                    }
                    let Job { answer, bytes, .. } = &mut self.jobs[item.place.job];
                    answer.results.push(limit_result(result, bytes));
                    answer.has_lookups |= is_lookup;
                }
                for job in stopped {
                    let Job { answer, writes, .. } = &mut self.jobs[job];
                    answer.results.resize_with(writes.len(), || Err(held_back()));
                }
            }
            Ending::TimesOut(new, error) => self.time_out(&new[0], new.len(), error),
            Ending::Rejects(_) if items.len() > 1 => {
                self.suspects = Suspects { count: items.len(), batch_size: items.len() / 2 }
            }
            // The cause may be a timeout, which would take too long to repeat.
            Ending::Blames(_) if items.len() > 1 => {
                self.suspects = Suspects { count: items.len(), batch_size: 1 }
            }
            Ending::Rejects(error) if items.iter().all(|item| item.verdict.is_none()) => {
                if let Some(job) = jobs.next()
                    && let Some(item) = items.first()
                {
                    job.verdicts.insert(item.place.write, error);
                }
            }
            Ending::Retry(error) if !self.is_closed => {
                // A caller of a single write has no transaction to run again.
                let error = match error.kind() {
                    ErrorKind::Conflict => timed_out().with_advice(error.message()),
                    _ => error,
                };
                for job in jobs.filter(|job| job.deadline <= now) {
                    job.answer.failure = Some(error.clone());
                }
            }
            Ending::Rejects(error)
            | Ending::Blames(error)
            | Ending::Retry(error)
            | Ending::Fails(error) => {
                self.suspects.count = self.suspects.count.saturating_sub(items.len());
                for job in jobs {
                    job.answer.failure = Some(error.clone());
                }
            }
        }
        self.remove_ended()
    }

    /// `item`, which was one of `count` writes in its transaction, has not ended by its deadline.
    fn time_out(&mut self, item: &Item, count: usize, error: Error) {
        let job = &mut self.jobs[item.place.job];
        match item.write().receipt.outbox {
            // Others may have used up its time.
            Some(_) if count > 1 => self.suspects = Suspects { count, batch_size: 1 },
            Some(_) => _ = job.verdicts.insert(item.place.write, error),
            // The later writes of the job have the same deadline.
            None => job.answer.failure = Some(error),
        }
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

fn send_answers(jobs: Vec<Job>) {
    for job in jobs {
        _ = job.reply.send(job.answer);
    }
}

/// The answer to a write after one that [stops its outbox](Identified::stops_outbox). It is no outcome.
fn held_back() -> Error {
    Error::new(ErrorCode::OutboxOrder, "an earlier write from the outbox was rejected")
}

/// The error of a write whose time ran out in the queue.
fn busy() -> Error {
    const SQLITE_BUSY: i32 = 5;
    let message = "database is locked: other writes held the write lock until the timeout of \
                   this one, which was not applied. Keep transactions short, or allow more time";
    Error::of_kind(ErrorKind::Busy, ErrorCode::SQLITE_BUSY, message).with_sqlite_code(SQLITE_BUSY)
}

#[cfg(test)]
mod tests {
    use quorumlite_base::statement::{ExecuteResult, Rows};
    use quorumlite_base::value::Value;
    use quorumlite_system::proto::{Device, Receipt};

    use super::*;

    fn push(queue: &Queue, count: usize, device: Option<u64>) -> oneshot::Receiver<Answer> {
        let receipt = Receipt {
            device: device.map(|id| Device { id, ..Device::default() }),
            ..Receipt::default()
        };
        let writes =
            (0..count).map(|_| Identified::new(receipt.clone(), Arc::new([]), Vec::new(), false));
        let (reply, answer) = oneshot::channel();
        queue.push(Job::new(writes.collect(), env::now() + env::FOREVER, reply, None, false));
        answer
    }

    fn take(queue: &Queue) -> Vec<Item> {
        queue.take(0, &[Wait::none()]).unwrap()
    }

    #[test]
    fn a_job_keeps_only_the_results_that_its_reply_can_carry() {
        let queue = Queue::new("main");
        let mut answer = push(&queue, 4, None);
        for (index, bytes) in (1..).zip([10 << 20, 10 << 20, 10 << 20, 1]) {
            let rows = Rows::new(vec!["a".to_owned()], vec![vec![Value::Blob(vec![0; bytes])]]);
            let result = Ok(vec![ExecuteResult { rows, index, ..ExecuteResult::default() }]);
            // Only the first write of each batch has run.
            queue.finish(&take(&queue), Ending::Done(vec![Finished { result, is_lookup: false }]));
        }
        let results = answer.try_recv().unwrap().results;
        let errors = results.iter().map(|result| {
            result.as_ref().err().map(|error| (error.code().as_str(), error.index()))
        });
        assert_eq!(
            errors.collect::<Vec<_>>(),
            [None, None, Some(("RESULT_DROPPED", Some(3))), None]
        );
    }

    #[test]
    fn a_refusal_fails_only_the_untrusted_jobs_that_wait() {
        let queue = Queue::new("main");
        let mut running = push(&queue, 1, Some(7));
        take(&queue);
        let mut own = push(&queue, 1, None);
        let mut foreign = push(&queue, 1, Some(7));
        queue.expire(Some(Error::closed()));
        assert!(foreign.try_recv().unwrap().failure.is_some());
        assert!(running.try_recv().is_err() && own.try_recv().is_err());
    }

    #[test]
    fn a_device_answers_for_its_statements_and_their_commit() {
        let queue = Queue::new("main");
        let _answers = [None, Some(7)].map(|device| push(&queue, 1, device));
        let items = take(&queue);
        let position = Arc::<AtomicUsize>::default();
        let thread = std::thread::current().id();
        let cancel = Cancel::new();
        queue.enter(Running { items: items.clone(), position: position.clone(), thread, cancel });
        assert_eq!(queue.sample_device(), None);
        position.store(1, Ordering::Relaxed);
        assert_eq!(queue.sample_device(), Some(7));
        assert!(queue.leave(0) && queue.sample_device() == Some(7));
        queue.finish(&items, Ending::Fails(Error::closed()));
        assert_eq!(queue.sample_device(), None);
    }

    #[test]
    fn a_refused_write_is_found_in_few_commits() {
        for refused in [0, 200, 511] {
            let queue = Queue::new("main");
            let mut commits = 0;
            let mut answer = push(&queue, 512, None);
            while queue.len() > 0 {
                let items = take(&queue);
                let result = |item: &Item| Finished {
                    result: item.verdict.clone().map_or(Ok(Vec::new()), Err),
                    is_lookup: false,
                };
                let is_refused =
                    |item: &Item| item.place.write == refused && item.verdict.is_none();
                let ending = if items.iter().any(is_refused) {
                    Ending::Rejects(Error::closed())
                } else {
                    Ending::Done(items.iter().map(result).collect())
                };
                queue.finish(&items, ending);
                commits += 1;
            }
            let results = answer.try_recv().unwrap().results;
            assert_eq!(results.iter().position(Result::is_err), Some(refused));
            assert!(commits <= 22, "{commits}");
        }
    }
}

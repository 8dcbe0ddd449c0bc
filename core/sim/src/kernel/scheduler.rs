//! The scheduler: picks the next thread and advances simulated time.

use std::cell::{Cell, UnsafeCell};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use fastrand::Rng;

use super::clocks::Clocks;
use super::native::real_futex;

/// A thread that reads the clock this often without blocking is busy-waiting.
const SPINNING: u32 = 20_000;
/// The maximum simulated cost of a context switch, in nanoseconds.
const SWITCH_NS: u64 = 20_000;
/// A thread that wakes another is preempted with a probability of one in this number.
const PREEMPTED: u32 = 16;

/// Threads that are paused and killed together, and share their clocks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Process(pub(super) usize);

/// The process of the simulator's own threads.
const SIMULATOR: Process = Process(0);

/// A simulated thread. It is never freed, so its address is a unique ID.
pub(super) struct Thread {
    /// Set to 1 to schedule the thread, which resets it.
    scheduled: AtomicU32,
    process: Process,
}

#[derive(Clone, Copy, PartialEq)]
enum State {
    Ready,
    /// Waiting for a wake-up at this address, or until this time.
    Waiting(usize, Option<Duration>),
    /// Waiting until no other thread is ready.
    Settling,
}

struct Live {
    thread: &'static Thread,
    handle: libc::pthread_t,
    state: State,
    has_timed_out: bool,
}

struct Kernel {
    now: Duration,
    random: Rng,
    threads: Vec<Live>,
    /// By process.
    clocks: Vec<Clocks>,
    paused: Vec<Process>,
    switches: u64,
    clock_reads: u32,
}

struct Shared(UnsafeCell<Option<Kernel>>);

// SAFETY: only the scheduled thread accesses it, and switches use release and acquire ordering.
unsafe impl Sync for Shared {}

static KERNEL: Shared = Shared(UnsafeCell::new(None));

thread_local! {
    static CURRENT: Cell<Option<&'static Thread>> = const { Cell::new(None) };
    /// Overrides the process of the next thread that this one spawns.
    static STARTS: Cell<Option<Process>> = const { Cell::new(None) };
}

/// `work` must not block or call this function again.
fn kernel<T>(work: impl FnOnce(&mut Kernel) -> T) -> T {
    assert!(is_simulated(), "this thread is not simulated");
    // SAFETY: a running simulated thread is the only one scheduled, and holds no other reference.
    work(unsafe { &mut *KERNEL.0.get() }.as_mut().expect("the kernel is started"))
}

/// Starts simulating the calling thread and all that it spawns. No other thread may exist.
pub fn start(seed: u64) {
    let thread = Box::leak(Box::new(Thread { scheduled: AtomicU32::new(0), process: SIMULATOR }));
    let kernel = Kernel {
        now: Duration::ZERO,
        random: Rng::with_seed(seed),
        threads: vec![Live { thread, handle: 0, state: State::Ready, has_timed_out: false }],
        clocks: vec![Clocks::TRUE],
        paused: Vec::new(),
        switches: 0,
        clock_reads: 0,
    };
    // SAFETY: no thread is simulated yet.
    unsafe { *KERNEL.0.get() = Some(kernel) };
    CURRENT.set(Some(thread));
}

pub(super) fn is_simulated() -> bool {
    CURRENT.get().is_some()
}

/// The process of the calling thread.
pub fn this_process() -> Process {
    CURRENT.get().map_or(SIMULATOR, |me| me.process)
}

/// Simulated time since the start of the run, without clock skew.
pub fn now() -> Duration {
    kernel(|kernel| kernel.now)
}

/// The only source of randomness. `draw` must not block.
pub fn with_random<T>(draw: impl FnOnce(&mut Rng) -> T) -> T {
    kernel(|kernel| draw(&mut kernel.random))
}

/// The context switch count and generator state. Runs that diverge soon differ in these.
pub fn fingerprint() -> (u64, u64) {
    kernel(|kernel| (kernel.switches, kernel.random.get_seed()))
}

/// Starts a process whose clocks count `rate` microseconds a second, and whose wall clock is
/// `ahead_ms` ahead.
pub fn spawn(rate: u32, ahead_ms: i64, main: impl FnOnce() + Send + 'static) -> Process {
    let process = kernel(|kernel| {
        kernel.clocks.push(Clocks { rate, ahead_ms, asleep: Duration::ZERO });
        Process(kernel.clocks.len() - 1)
    });
    STARTS.set(Some(process));
    std::thread::spawn(main);
    process
}

/// Sets the wall clock of `process` to be `ahead_ms` ahead.
pub fn jump_wall_clock(process: Process, ahead_ms: i64) {
    kernel(|kernel| kernel.clocks[process.0].ahead_ms = ahead_ms);
}

/// Sleeps until [`now`] is `time`, however fast the caller's clock runs.
pub fn sleep_until(time: Duration) {
    if time > now() {
        reschedule(State::Waiting(0, Some(time)));
        kernel(|kernel| kernel.me().has_timed_out = false);
    }
}

/// Returns when all other threads are blocked, so that none is in a short critical section such as
/// holding a lock shared by all simulated processes.
pub fn settle() {
    reschedule(State::Settling);
}

/// Suspends `process` until [`resume`]; its clocks keep running. Call right after [`settle`].
pub fn pause(process: Process) {
    kernel(|kernel| kernel.paused.push(process));
}

/// Ends [`pause`].
pub fn resume(process: Process) {
    kernel(|kernel| kernel.paused.retain(|paused| *paused != process));
}

/// Makes the last `time` of a [`pause`] a suspension of the machine, during which the monotonic
/// clock and its timers stood still.
pub fn count_as_sleep(process: Process, time: Duration) {
    kernel(|kernel| {
        kernel.clocks[process.0].asleep += time;
        for live in kernel.threads.iter_mut().filter(|live| live.thread.process == process) {
            if let State::Waiting(_, Some(due)) = &mut live.state {
                *due += time;
            }
        }
    });
}

/// Whether `process` is paused.
pub fn is_paused(process: Process) -> bool {
    kernel(|kernel| kernel.paused.contains(&process))
}

/// No thread of `process` ever runs again. To be called right after [`settle`].
pub fn kill(process: Process) {
    kernel(|kernel| kernel.threads.retain(|live| live.thread.process != process));
}

/// The clocks of the calling thread, and the true time.
pub(super) fn clocks() -> (Clocks, Duration) {
    kernel(|kernel| (kernel.clocks[this_process().0], kernel.now))
}

/// Like [`clocks`], for the simulated program.
pub(super) fn read_clocks() -> (Clocks, Duration) {
    let reads = kernel(|kernel| {
        kernel.clock_reads += 1;
        kernel.clock_reads
    });
    if reads > SPINNING {
        wait(0, Some(Duration::from_millis(1)));
    }
    clocks()
}

/// Waits for a [`wake`] at `address`, for up to `span` on the caller's clock. False on timeout.
pub(super) fn wait(address: usize, span: Option<Duration>) -> bool {
    let (clocks, now) = clocks();
    reschedule(State::Waiting(address, span.map(|span| now + clocks.true_span(span))));
    !kernel(|kernel| std::mem::take(&mut kernel.me().has_timed_out))
}

/// Wakes up to `limit` threads that wait at `address`, and returns their number.
pub(super) fn wake(address: usize, limit: usize) -> usize {
    let woken = kernel(|kernel| kernel.wake(address, limit));
    if woken > 0 && with_random(|random| random.u32(..PREEMPTED)) == 0 {
        yield_now();
    }
    woken
}

pub(super) fn yield_now() {
    reschedule(State::Ready);
}

/// A thread that the caller is about to start.
pub(super) fn new_thread() -> &'static Thread {
    let process = STARTS.take().unwrap_or_else(this_process);
    Box::leak(Box::new(Thread { scheduled: AtomicU32::new(0), process }))
}

/// Registers a thread that the OS has started.
pub(super) fn started(thread: &'static Thread, handle: libc::pthread_t) {
    let live = Live { thread, handle, state: State::Ready, has_timed_out: false };
    kernel(|kernel| kernel.threads.push(live));
}

/// Called first by a new thread: waits until it is scheduled.
pub(super) fn begin(thread: &'static Thread) {
    wait_until_scheduled(thread);
    CURRENT.set(Some(thread));
}

/// Called last by an exiting thread: schedules the next one.
pub(super) fn end() {
    let next = kernel(|kernel| {
        let me = kernel.me().thread;
        kernel.threads.retain(|live| !std::ptr::eq(live.thread, me));
        kernel.wake(address_of(me), usize::MAX);
        kernel.next()
    });
    CURRENT.set(None);
    switch_to(next);
}

/// Waits for the end of a thread.
pub(super) fn join(handle: libc::pthread_t) {
    let find = |kernel: &mut Kernel| {
        kernel.threads.iter().find(|live| live.handle == handle).map(|live| live.thread)
    };
    if let Some(thread) = kernel(find) {
        wait(address_of(thread), None);
    }
}

fn address_of(thread: &'static Thread) -> usize {
    std::ptr::from_ref(thread).addr()
}

fn reschedule(state: State) {
    let (me, next) = kernel(|kernel| {
        kernel.me().state = state;
        (kernel.me().thread, kernel.next())
    });
    if !std::ptr::eq(me, next) {
        switch_to(next);
        wait_until_scheduled(me);
    }
}

fn wait_until_scheduled(thread: &Thread) {
    while thread.scheduled.swap(0, Ordering::Acquire) == 0 {
        real_futex(&thread.scheduled, libc::FUTEX_WAIT, 0);
    }
}

fn switch_to(next: &'static Thread) {
    next.scheduled.store(1, Ordering::Release);
    real_futex(&next.scheduled, libc::FUTEX_WAKE, 1);
}

impl Kernel {
    fn me(&mut self) -> &mut Live {
        let me = CURRENT.get().expect("a simulated thread");
        self.threads.iter_mut().find(|live| std::ptr::eq(live.thread, me)).expect("a live thread")
    }

    fn wake(&mut self, address: usize, limit: usize) -> usize {
        let waits = |live: &&mut Live| matches!(live.state, State::Waiting(at, _) if at == address);
        self.threads
            .iter_mut()
            .filter(waits)
            .take(limit)
            .map(|live| live.state = State::Ready)
            .count()
    }

    /// Picks a ready thread, or else one in [`settle`], or else the one with the earliest deadline.
    fn next(&mut self) -> &'static Thread {
        self.switches += 1;
        self.clock_reads = 0;
        self.now += Duration::from_nanos(self.random.u64(..SWITCH_NS));
        let mut ready = 0;
        let mut chosen = None;
        let mut first = None;
        for (i, live) in self.threads.iter().enumerate() {
            let due = match live.state {
                _ if self.paused.contains(&live.thread.process) => continue,
                State::Ready => {
                    ready += 1;
                    if ready == 1 || self.random.u32(..ready) == 0 {
                        chosen = Some(i);
                    }
                    continue;
                }
                State::Settling => Duration::ZERO,
                State::Waiting(_, Some(due)) => due,
                State::Waiting(_, None) => continue,
            };
            if first.is_none_or(|(earliest, _)| due < earliest) {
                first = Some((due, i));
            }
        }
        let i = chosen.unwrap_or_else(|| {
            let (due, i) = first.expect("the simulator's own threads always wait with a bound");
            self.now = self.now.max(due);
            let live = &mut self.threads[i];
            live.has_timed_out = live.state != State::Settling;
            live.state = State::Ready;
            i
        });
        self.threads[i].thread
    }
}

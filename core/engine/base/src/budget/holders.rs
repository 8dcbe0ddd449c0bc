//! [`Holder`]: something that keeps descriptors open for later use, and can do without them.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use crate::env::{self, threads};
use crate::host::per_process::PerProcess;
use crate::sync::Mutex;

/// A database's files are closed after this long without use.
pub const IDLE_TIME: Duration = Duration::from_secs(5);
const EXPIRY_INTERVAL: Duration = Duration::from_secs(1);

static REGISTRY: PerProcess<Mutex<Registry>> = PerProcess::new();

/// Any thread may call these methods, while it holds any lock. So they may only try to take one.
pub trait Holder: Send + Sync {
    fn usage(&self) -> Usage;

    /// Closes the descriptors, unless they are needed by now.
    fn close_if_idle(&self);
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Usage {
    /// It has no descriptors, and must register again once it has.
    Closed,
    InUse,
    IdleSince(Instant),
}

#[derive(Default)]
struct Registry {
    /// By the holder's address.
    entries: BTreeMap<usize, Entry>,
    /// A thread closes the holders that expire.
    has_thread: bool,
}

struct Entry {
    holder: Weak<dyn Holder>,
    expires: bool,
}

struct Idle {
    since: Instant,
    holder: Arc<dyn Holder>,
    expires: bool,
}

/// Lets the budget close `holder` when it needs room. Call this whenever that stops being closed.
pub fn register(holder: Weak<dyn Holder>) {
    add(Entry { holder, expires: false });
}

/// As [`register`], and also closes `holder` after [`IDLE_TIME`].
pub fn register_expiring(holder: Weak<dyn Holder>) {
    add(Entry { holder, expires: true });
}

fn add(entry: Entry) {
    // One simulated machine must not close the files of another.
    if env::simulation::simulator().is_some() {
        return;
    }
    let mut registry = REGISTRY.get().lock();
    if entry.expires && !registry.has_thread {
        // After a failure, the next registration tries again.
        registry.has_thread = threads::spawn("quorumlite-idle", expire).is_ok();
    }
    if registry.entries.len().is_power_of_two() {
        registry.entries.retain(|_, entry| entry.holder.strong_count() > 0);
    }
    registry.entries.insert(entry.holder.as_ptr().addr(), entry);
}

/// Closes one idle holder after the other, the oldest first, until that `is_enough`.
pub(super) fn close_until(mut is_enough: impl FnMut() -> bool) {
    let mut idle = REGISTRY.get().lock().find_idle();
    idle.sort_by_key(|idle| idle.since);
    for Idle { holder, .. } in idle {
        holder.close_if_idle();
        if is_enough() {
            return;
        }
    }
}

/// Runs for as long as any holder may expire, so that an idle process does not wake up.
fn expire() {
    loop {
        env::block_for(EXPIRY_INTERVAL);
        let mut registry = REGISTRY.get().lock();
        let idle = registry.find_idle();
        registry.has_thread = registry.entries.values().any(|entry| entry.expires);
        if !registry.has_thread {
            return;
        }
        drop(registry);
        for Idle { since, holder, expires } in idle {
            if expires && env::since(since) >= IDLE_TIME {
                holder.close_if_idle();
            }
        }
    }
}

impl Registry {
    /// Also forgets the closed holders.
    fn find_idle(&mut self) -> Vec<Idle> {
        let mut idle = Vec::new();
        self.entries.retain(|_, entry| {
            let Some(holder) = entry.holder.upgrade() else { return false };
            let usage = holder.usage();
            if let Usage::IdleSince(since) = usage {
                idle.push(Idle { since, holder, expires: entry.expires });
            }
            usage != Usage::Closed
        });
        idle
    }
}

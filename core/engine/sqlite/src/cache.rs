//! [`Cache`]: the connections that nobody uses at the moment, within a limit on their memory.
//!
//! A new connection must parse its schema, which costs as much as hundreds of point reads. Reading
//! a page again is far cheaper, so the pages are given up first. The budget of descriptors is a
//! separate matter: an idle connection closes its files when that needs them.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use foldhash::fast::FixedState;
use hashlink::LinkedHashMap;

use crate::connection::{Connection, Memory};

/// What a connection is kept for. The leader's single writes set theirs up differently.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    Pool,
    SingleWrites,
}

pub(crate) struct Cache {
    /// The most recently used database last, and likewise its connections.
    by_database: LinkedHashMap<String, Vec<Idle>, FixedState>,
    /// The sum for all connections.
    memory: Memory,
    max_bytes: usize,
    max_per_database: usize,
}

/// A connection that is ready for the cache. It is small, and measured before the cache is locked.
pub(crate) struct Idle {
    connection: Box<Connection>,
    purpose: Purpose,
    memory: Memory,
    /// The one that has used it last.
    thread: u64,
}

impl Idle {
    pub(crate) fn new(mut connection: Box<Connection>, purpose: Purpose) -> Idle {
        let memory = connection.memory();
        Idle { connection, purpose, memory, thread: this_thread() }
    }
}

/// A number that no other thread has.
fn this_thread() -> u64 {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    thread_local!(static NUMBER: u64 = NEXT.fetch_add(1, Relaxed));
    NUMBER.with(|number| *number)
}

impl Cache {
    pub(crate) fn new(max_bytes: usize, max_per_database: usize) -> Cache {
        let by_database = LinkedHashMap::with_hasher(FixedState::default());
        Cache { by_database, memory: Memory::default(), max_bytes, max_per_database }
    }

    /// The most recently used connection to `database`.
    pub(crate) fn take(&mut self, database: &str, purpose: Purpose) -> Option<Box<Connection>> {
        let all = self.by_database.get_mut(database)?;
        let newest = all.iter().rposition(|idle| idle.purpose == purpose)?;
        let idle = all.remove(newest);
        Some(self.forget(idle))
    }

    /// A pooled connection to `database`. If possible it is the last one of this thread, whose
    /// memory is still in the cache of this core.
    pub(crate) fn take_familiar(&mut self, database: &str) -> Option<Box<Connection>> {
        let all = self.by_database.get_mut(database)?;
        let thread = this_thread();
        let is_own = |idle: &Idle| idle.thread == thread && idle.purpose == Purpose::Pool;
        let Some(own) = all.iter().rposition(is_own) else {
            return self.take(database, Purpose::Pool);
        };
        let idle = all.remove(own);
        Some(self.forget(idle))
    }

    /// Returns the connections that must make room, so that the caller can close them without its
    /// lock. The new one stays even if it exceeds the limit by itself.
    pub(crate) fn put(&mut self, idle: Idle) -> Vec<Connection> {
        self.memory.pages += idle.memory.pages;
        self.memory.other += idle.memory.other;
        let mut excess = Vec::new();
        let database = idle.connection.database();
        // A needless move would invalidate the list's cache lines on other cores.
        let is_last = self.by_database.back().is_some_and(|(last, _)| last == database);
        let all = if is_last {
            self.by_database.values_mut().next_back()
        } else {
            self.by_database.to_back(database)
        };
        match all {
            Some(all) => {
                all.push(idle);
                if all.len() > self.max_per_database {
                    let oldest = all.remove(0);
                    excess.push(*self.forget(oldest));
                }
            }
            None => {
                let database = database.to_owned();
                self.by_database.insert(database, vec![idle]);
            }
        }
        while self.memory.pages + self.memory.other > self.max_bytes {
            if self.memory.pages > self.max_bytes / 2 && self.release_oldest_pages() {
                continue;
            }
            let Some(oldest) = self.remove_oldest() else { break };
            excess.push(*oldest);
        }
        excess
    }

    /// Returns all connections, to be closed.
    pub(crate) fn clear(&mut self) -> Vec<Connection> {
        self.memory = Memory::default();
        self.by_database.drain().flat_map(|(_, all)| all).map(|idle| *idle.connection).collect()
    }

    /// Returns false if no connection has any.
    fn release_oldest_pages(&mut self) -> bool {
        let mut all = self.by_database.values_mut().flatten();
        let Some(idle) = all.find(|idle| idle.memory.pages > 0) else { return false };
        idle.connection.release_pages();
        self.memory.pages -= std::mem::take(&mut idle.memory.pages);
        true
    }

    /// Returns `None` if only the newest connection is left.
    fn remove_oldest(&mut self) -> Option<Box<Connection>> {
        while self.by_database.front()?.1.is_empty() {
            self.by_database.pop_front();
        }
        let is_last_database = self.by_database.len() == 1;
        let all = self.by_database.values_mut().next()?;
        if is_last_database && all.len() == 1 {
            return None;
        }
        let oldest = all.remove(0);
        Some(self.forget(oldest))
    }

    fn forget(&mut self, idle: Idle) -> Box<Connection> {
        self.memory.pages -= idle.memory.pages;
        self.memory.other -= idle.memory.other;
        idle.connection
    }
}

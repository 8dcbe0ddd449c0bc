//! [`Cache`]: the connections that nobody uses at the moment, within a limit on their memory.
//!
//! A new connection must parse its schema, which costs as much as hundreds of point reads. Reading
//! a page again is far cheaper, so the pages are given up first. The budget of descriptors is a
//! separate matter: an idle connection closes its files when that needs them.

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

struct Idle {
    connection: Connection,
    purpose: Purpose,
    memory: Memory,
}

impl Cache {
    pub(crate) fn new(max_bytes: usize, max_per_database: usize) -> Cache {
        let by_database = LinkedHashMap::with_hasher(FixedState::default());
        Cache { by_database, memory: Memory::default(), max_bytes, max_per_database }
    }

    /// The most recently used connection to `database`.
    pub(crate) fn take(&mut self, database: &str, purpose: Purpose) -> Option<Connection> {
        let all = self.by_database.get_mut(database)?;
        let newest = all.iter().rposition(|idle| idle.purpose == purpose)?;
        let idle = all.remove(newest);
        Some(self.forget(idle))
    }

    /// Returns the connections that must make room, so that the caller can close them without its
    /// lock. The new one stays even if it exceeds the limit by itself.
    pub(crate) fn put(&mut self, mut connection: Connection, purpose: Purpose) -> Vec<Connection> {
        let memory = connection.memory();
        self.memory.pages += memory.pages;
        self.memory.other += memory.other;
        let mut excess = Vec::new();
        match self.by_database.to_back(connection.database()) {
            Some(all) => {
                all.push(Idle { connection, purpose, memory });
                if all.len() > self.max_per_database {
                    let oldest = all.remove(0);
                    excess.push(self.forget(oldest));
                }
            }
            None => {
                let database = connection.database().to_owned();
                self.by_database.insert(database, vec![Idle { connection, purpose, memory }]);
            }
        }
        while self.memory.pages + self.memory.other > self.max_bytes {
            if self.memory.pages > self.max_bytes / 2 && self.release_oldest_pages() {
                continue;
            }
            let Some(oldest) = self.remove_oldest() else { break };
            excess.push(oldest);
        }
        excess
    }

    /// Returns all connections, to be closed.
    pub(crate) fn clear(&mut self) -> Vec<Connection> {
        self.memory = Memory::default();
        self.by_database.drain().flat_map(|(_, all)| all).map(|idle| idle.connection).collect()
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
    fn remove_oldest(&mut self) -> Option<Connection> {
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

    fn forget(&mut self, idle: Idle) -> Connection {
        self.memory.pages -= idle.memory.pages;
        self.memory.other -= idle.memory.other;
        idle.connection
    }
}

//! [`Unauthenticated`]: limits the connections that have not completed the handshake.
//!
//! A connection flood must not lock members out. At the limit, a new connection evicts an older one
//! from the source that has the most. A peer with a pre-authentication token leaves the pool at
//! once.

use std::collections::{BTreeMap, HashMap};
use std::io;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;

use quorumlite_base::env;
use quorumlite_base::sync::Mutex;
use tokio_util::sync::CancellationToken;

/// A new connection always gets a permit. At capacity, it evicts an older connection from the
/// source with the most connections. Idle connections thus cannot lock others out, and a flooding
/// source evicts itself. No source is banned, since members may share an address with an attacker.
///
/// A node sends its first message as soon as it connects, unless a proxy delays it. The victim is
/// chosen at random from the older half, so a connection is safe until half of the permits have
/// been reissued, and may survive longer.
pub(super) struct Unauthenticated {
    capacity: usize,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// By age.
    connections: BTreeMap<u64, (Source, CancellationToken)>,
    /// Connections per source. Zero counts are removed.
    counts: HashMap<Source, usize>,
    next: u64,
}

/// The addresses that one party is assumed to control: an IPv4 address or an IPv6 /64.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct Source(IpAddr);

impl Source {
    fn of(address: IpAddr) -> Source {
        Source(match address.to_canonical() {
            IpAddr::V6(v6) => Ipv6Addr::from_bits(v6.to_bits() >> 64 << 64).into(),
            v4 => v4,
        })
    }
}

impl Unauthenticated {
    /// The capacity is at least 1.
    pub(super) fn new(capacity: usize) -> Arc<Unauthenticated> {
        Arc::new(Unauthenticated { capacity: capacity.max(1), state: Mutex::default() })
    }

    /// Admits a connection from `address`, evicting another one if necessary.
    pub(super) fn enter(self: &Arc<Self>, address: IpAddr) -> Permit {
        let source = Source::of(address);
        let evicted = CancellationToken::new();
        let mut state = self.state.lock();
        if state.connections.len() >= self.capacity {
            state.evict_one();
        }
        let number = state.next;
        state.next += 1;
        state.connections.insert(number, (source, evicted.clone()));
        *state.counts.entry(source).or_default() += 1;
        Permit { unauthenticated: self.clone(), number, evicted }
    }
}

impl State {
    fn evict_one(&mut self) {
        let most = self.counts.values().max();
        let largest =
            self.connections.iter().filter(|(_, (from, _))| self.counts.get(from) == most);
        let mut older: Vec<u64> = largest.map(|(number, _)| *number).collect();
        older.truncate(older.len().div_ceil(2));
        let random = env::random::u32().unwrap_or(0) as usize;
        let evicted =
            older.get(random % older.len().max(1)).and_then(|number| self.remove(*number));
        if let Some(evicted) = evicted {
            evicted.cancel();
        }
    }

    fn remove(&mut self, number: u64) -> Option<CancellationToken> {
        let (source, evicted) = self.connections.remove(&number)?;
        if let Some(count) = self.counts.get_mut(&source) {
            *count -= 1;
            if *count == 0 {
                self.counts.remove(&source);
            }
        }
        Some(evicted)
    }
}

/// One connection's permit, released on drop.
pub(super) struct Permit {
    unauthenticated: Arc<Unauthenticated>,
    number: u64,
    evicted: CancellationToken,
}

impl Permit {
    /// Runs `work` until it completes or the connection is evicted.
    ///
    /// # Errors
    /// The error of `work`, or `ConnectionAborted` on eviction.
    pub(super) async fn hold<T, E: From<io::Error>>(
        self,
        work: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
        tokio::select! {
            // Completed work takes priority over eviction.
            biased;
            result = work => result,
            () = self.evicted.cancelled() => {
                let reason = "evicted: too many unauthenticated connections";
                Err(io::Error::new(io::ErrorKind::ConnectionAborted, reason).into())
            }
        }
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.unauthenticated.state.lock().remove(self.number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn evicted(permits: &[Permit]) -> Vec<usize> {
        (0..permits.len()).filter(|i| permits[*i].evicted.is_cancelled()).collect()
    }

    fn enter(unauthenticated: &Arc<Unauthenticated>, addresses: &[&str]) -> Vec<Permit> {
        addresses.iter().map(|address| unauthenticated.enter(address.parse().unwrap())).collect()
    }

    #[test]
    fn a_new_connection_evicts_an_older_one_from_the_largest_source() {
        let unauthenticated = Unauthenticated::new(4);
        let permits = enter(&unauthenticated, &["10.0.0.1", "10.0.0.2", "10.0.0.2", "10.0.0.3"]);
        assert!(evicted(&permits).is_empty());
        let more = enter(&unauthenticated, &["10.0.0.4"]);
        assert_eq!(evicted(&permits), [1]);
        // Each source now has one connection.
        let _last = enter(&unauthenticated, &["10.0.0.4"]);
        assert!([[0, 1], [1, 2]].contains(&evicted(&permits)[..].try_into().unwrap()));
        assert!(evicted(&more).is_empty());
    }

    #[test]
    fn a_connection_is_safe_until_half_of_the_permits_are_reissued() {
        let unauthenticated = Unauthenticated::new(8);
        let mut flooders = enter(&unauthenticated, &["10.0.0.1"; 8]);
        let mut outlived = 0;
        for _ in 0..200 {
            let member = unauthenticated.enter("10.0.0.1".parse().unwrap());
            flooders.extend(enter(&unauthenticated, &["10.0.0.1"; 4]));
            assert!(!member.evicted.is_cancelled());
            flooders.extend(enter(&unauthenticated, &["10.0.0.1"; 4]));
            outlived += usize::from(!member.evicted.is_cancelled());
        }
        // About 3 in 10 survive as many arrivals as there are permits.
        assert!((1..200).contains(&outlived), "{outlived}");
    }

    #[test]
    fn a_flooding_source_only_evicts_itself() {
        let unauthenticated = Unauthenticated::new(8);
        let members = enter(&unauthenticated, &["10.0.0.1", "10.0.0.2", "2001:db8::1"]);
        // An attacker can choose the host part of an IPv6 address.
        for i in 0..1000 {
            let address = format!("2001:db8:0:1::{i:x}");
            let flood = enter(&unauthenticated, &[&address, "::ffff:10.0.0.9", "10.0.0.9"]);
            std::mem::forget(flood);
        }
        assert!(evicted(&members).is_empty());
        assert_eq!(unauthenticated.state.lock().connections.len(), 8);
    }

    #[test]
    fn a_released_permit_is_reused_without_eviction() {
        let unauthenticated = Unauthenticated::new(2);
        let mut permits = enter(&unauthenticated, &["10.0.0.1", "10.0.0.1"]);
        drop(permits.pop());
        permits.extend(enter(&unauthenticated, &["10.0.0.1"]));
        assert!(evicted(&permits).is_empty());
        drop(permits);
        let state = unauthenticated.state.lock();
        assert!(state.connections.is_empty() && state.counts.is_empty());
    }

    #[tokio::test]
    async fn eviction_aborts_unfinished_work() {
        let unauthenticated = Unauthenticated::new(1);
        let mut permits = enter(&unauthenticated, &["10.0.0.1", "10.0.0.1"]);
        let second = permits.pop().unwrap();
        let first = permits.pop().unwrap();
        let ended = first.hold(std::future::pending::<io::Result<()>>()).await;
        assert_eq!(ended.unwrap_err().kind(), io::ErrorKind::ConnectionAborted);
        let _third = enter(&unauthenticated, &["10.0.0.1"]);
        assert!(second.evicted.is_cancelled());
        assert_eq!(second.hold(async { io::Result::Ok(7) }).await.unwrap(), 7);
    }
}

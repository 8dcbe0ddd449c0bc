//! [`Strangers`]: the places of connections that have not proved yet that they are nodes.

use std::collections::{BTreeMap, HashMap};
use std::io;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;

use quorumlite_base::env;
use quorumlite_base::sync::Mutex;
use tokio_util::sync::CancellationToken;

/// A bounded number of places. A newcomer always gets one: when all are taken, an older connection from the source
/// that has the most loses its place. So nobody keeps others out by staying, and a source that sends many takes
/// places from itself. No source is shut out: members may share an address with whoever attacks them.
///
/// A node says its first words as soon as it is connected, whatever the round trip; only a relay in between may
/// delay them. Which of the older half goes is left to chance: who needs less time than half of the places take to
/// be given anew always has it, and who needs more may.
pub(super) struct Strangers {
    places: usize,
    taken: Mutex<Taken>,
}

#[derive(Default)]
struct Taken {
    /// By age.
    connections: BTreeMap<u64, (Source, CancellationToken)>,
    /// How many each source has; none has 0.
    counts: HashMap<Source, usize>,
    next: u64,
}

/// What one party can be assumed to own: an IPv4 address, or a network of 64 bits.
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

impl Strangers {
    /// At least one place.
    pub(super) fn new(places: usize) -> Arc<Strangers> {
        Arc::new(Strangers { places: places.max(1), taken: Mutex::default() })
    }

    /// Gives the newcomer from `address` a place.
    pub(super) fn enter(self: &Arc<Self>, address: IpAddr) -> Place {
        let source = Source::of(address);
        let lost = CancellationToken::new();
        let mut taken = self.taken.lock();
        if taken.connections.len() >= self.places {
            taken.drop_one();
        }
        let number = taken.next;
        taken.next += 1;
        taken.connections.insert(number, (source, lost.clone()));
        *taken.counts.entry(source).or_default() += 1;
        Place { strangers: self.clone(), number, lost }
    }
}

impl Taken {
    fn drop_one(&mut self) {
        let most = self.counts.values().max();
        let largest =
            self.connections.iter().filter(|(_, (from, _))| self.counts.get(from) == most);
        let mut older: Vec<u64> = largest.map(|(number, _)| *number).collect();
        older.truncate(older.len().div_ceil(2));
        let chance = env::random::u32().unwrap_or(0) as usize;
        let lost = older.get(chance % older.len().max(1)).and_then(|number| self.remove(*number));
        if let Some(lost) = lost {
            lost.cancel();
        }
    }

    fn remove(&mut self, number: u64) -> Option<CancellationToken> {
        let (source, lost) = self.connections.remove(&number)?;
        if let Some(count) = self.counts.get_mut(&source) {
            *count -= 1;
            if *count == 0 {
                self.counts.remove(&source);
            }
        }
        Some(lost)
    }
}

/// The place of one connection; dropping it gives it back.
pub(super) struct Place {
    strangers: Arc<Strangers>,
    number: u64,
    lost: CancellationToken,
}

impl Place {
    /// Goes on with the connection while it has its place.
    ///
    /// # Errors
    /// Those of `work`, and one of its own when the place went to somebody else first.
    pub(super) async fn hold<T, E: From<io::Error>>(
        self,
        work: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
        tokio::select! {
            // Whoever has already said what it had to is not dropped.
            biased;
            result = work => result,
            () = self.lost.cancelled() => {
                let why = "more connections came than there are places for those who have not said hello";
                Err(io::Error::new(io::ErrorKind::ConnectionAborted, why).into())
            }
        }
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        self.strangers.taken.lock().remove(self.number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lost(places: &[Place]) -> Vec<usize> {
        (0..places.len()).filter(|i| places[*i].lost.is_cancelled()).collect()
    }

    fn enter(strangers: &Arc<Strangers>, addresses: &[&str]) -> Vec<Place> {
        addresses.iter().map(|address| strangers.enter(address.parse().unwrap())).collect()
    }

    #[test]
    fn a_newcomer_takes_the_place_of_an_older_one_of_the_largest_source() {
        let strangers = Strangers::new(4);
        let places = enter(&strangers, &["10.0.0.1", "10.0.0.2", "10.0.0.2", "10.0.0.3"]);
        assert!(lost(&places).is_empty());
        let more = enter(&strangers, &["10.0.0.4"]);
        assert_eq!(lost(&places), [1]);
        // All have one now.
        let _last = enter(&strangers, &["10.0.0.4"]);
        assert!([[0, 1], [1, 2]].contains(&lost(&places)[..].try_into().unwrap()));
        assert!(lost(&more).is_empty());
    }

    #[test]
    fn half_of_the_places_are_given_anew_before_a_newcomer_can_lose_his() {
        let strangers = Strangers::new(8);
        let mut crowd = enter(&strangers, &["10.0.0.1"; 8]);
        let mut outlived = 0;
        for _ in 0..200 {
            let member = strangers.enter("10.0.0.1".parse().unwrap());
            crowd.extend(enter(&strangers, &["10.0.0.1"; 4]));
            assert!(!member.lost.is_cancelled());
            crowd.extend(enter(&strangers, &["10.0.0.1"; 4]));
            outlived += usize::from(!member.lost.is_cancelled());
        }
        // By chance 3 of 10, when as many came as there are places.
        assert!((1..200).contains(&outlived), "{outlived}");
    }

    #[test]
    fn a_source_with_many_connections_takes_places_from_itself_alone() {
        let strangers = Strangers::new(8);
        let members = enter(&strangers, &["10.0.0.1", "10.0.0.2", "2001:db8::1"]);
        // The host part of an IPv6 address is free to choose.
        for i in 0..1000 {
            let address = format!("2001:db8:0:1::{i:x}");
            let flood = enter(&strangers, &[&address, "::ffff:10.0.0.9", "10.0.0.9"]);
            std::mem::forget(flood);
        }
        assert!(lost(&members).is_empty());
        assert_eq!(strangers.taken.lock().connections.len(), 8);
    }

    #[test]
    fn a_place_that_is_given_back_costs_nobody_his() {
        let strangers = Strangers::new(2);
        let mut places = enter(&strangers, &["10.0.0.1", "10.0.0.1"]);
        drop(places.pop());
        places.extend(enter(&strangers, &["10.0.0.1"]));
        assert!(lost(&places).is_empty());
        drop(places);
        let taken = strangers.taken.lock();
        assert!(taken.connections.is_empty() && taken.counts.is_empty());
    }

    #[tokio::test]
    async fn work_ends_with_its_place_unless_it_is_done() {
        let strangers = Strangers::new(1);
        let mut places = enter(&strangers, &["10.0.0.1", "10.0.0.1"]);
        let (second, first) = (places.pop().unwrap(), places.pop().unwrap());
        let ended = first.hold(std::future::pending::<io::Result<()>>()).await;
        assert_eq!(ended.unwrap_err().kind(), io::ErrorKind::ConnectionAborted);
        let _third = enter(&strangers, &["10.0.0.1"]);
        assert!(second.lost.is_cancelled());
        assert_eq!(second.hold(async { io::Result::Ok(7) }).await.unwrap(), 7);
    }
}

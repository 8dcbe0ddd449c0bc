//! [`Observer`]: produces `Node::events` by comparing successive states of the node.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use quorumlite_base::cancel::Cancel;
use quorumlite_base::env;
use quorumlite_base::error::ErrorKind;
use quorumlite_base::events::{Event, EventKind, EventStream, Events};
use quorumlite_base::metrics::Counters;
use quorumlite_base::role::Role;
use quorumlite_base::sync::Mutex;
use tracing::Instrument;

use crate::peers::Peers;
use crate::peers::problem::Problem;
use crate::replica::Replica;
use quorumlite_consensus::Consensus;

/// The interval at which members are pinged.
const INTERVAL: Duration = Duration::from_secs(5);
/// The same while a member has a problem, so that its end is noticed soon.
const PROBLEM_INTERVAL: Duration = Duration::from_secs(1);
/// Connections that close within this time trigger one poll.
const DEBOUNCE: Duration = Duration::from_millis(50);

/// A fallback only: components call [`Observer::observe`] after changes that Raft does not report.
const MAX_WAIT: Duration = Duration::from_secs(3600);

/// The number of terms whose leaders are remembered.
const MAX_TERMS: usize = 64;

const REPAIRED: &str = "this replica is repaired";

/// The state from which events are derived.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Observed {
    leader: Option<(String, u64)>,
    /// Ids, addresses and roles.
    members: Vec<(String, String, Role)>,
    unreachable: BTreeSet<String>,
    problems: BTreeMap<String, Problem>,
    stopped: Option<String>,
    damage: Option<String>,
    /// Of the application's databases.
    repairs: u64,
    space_warning: Option<String>,
    options_warning: Option<String>,
    /// The member to which a dial-out replica is connected, or the reason why there is none.
    connection: Option<Result<String, String>>,
}

impl Observed {
    /// The events that lead from `self` to `now`.
    fn diff(&self, now: &Observed) -> Vec<Event> {
        let mut events = Vec::new();
        match (&self.connection, &now.connection) {
            (before, Some(Ok(id))) if *before != now.connection => {
                let message = format!("this replica is connected to {id}");
                events.push(Event::new(EventKind::Connected, message).about(id));
            }
            (None | Some(Ok(_)), Some(Err(reason))) => {
                events.push(Event::new(EventKind::Disconnected, reason.as_str()));
            }
            _ => {}
        }
        if self.leader != now.leader {
            events.push(match &now.leader {
                Some((id, term)) => {
                    let message = format!("{id} is the leader in term {term}");
                    Event::new(EventKind::LeaderChanged, message).about(id).in_term(*term)
                }
                None => Event::new(EventKind::LeaderChanged, "the cluster has lost its leader"),
            });
        }
        self.diff_members(now, &mut events);
        for id in now.unreachable.difference(&self.unreachable) {
            let message = format!("{id} is unreachable from this node");
            events.push(Event::new(EventKind::PeerUnreachable, message).about(id));
        }
        let is_member = |id: &&String| now.members.iter().any(|(member, ..)| member == *id);
        for id in self.unreachable.difference(&now.unreachable).filter(is_member) {
            let message = format!("{id} is reachable again");
            events.push(Event::new(EventKind::PeerReachable, message).about(id));
        }
        for (id, problem) in &now.problems {
            if self.problems.get(id) != Some(problem) {
                events.push(Event::new(EventKind::Alarm, format!("{id}: {problem}")).about(id));
            }
        }
        for id in self.problems.keys().filter(|id| !now.problems.contains_key(*id)) {
            let message = format!("{id} no longer reports a problem");
            events.push(Event::new(EventKind::AlarmCleared, message).about(id));
        }
        // The repair was over before its damage could be observed.
        if now.repairs > self.repairs && self.damage.is_none() && now.damage.is_none() {
            events.push(Event::new(EventKind::Alarm, "a database was damaged on this node"));
            events.push(Event::new(EventKind::AlarmCleared, REPAIRED));
        }
        let alarms = [
            (&self.damage, &now.damage, REPAIRED),
            (&self.space_warning, &now.space_warning, "this node has enough disk space again"),
            (&self.options_warning, &now.options_warning, "the voters have the same options again"),
        ];
        for alarm in alarms {
            match alarm {
                (None, Some(cause), _) => events.push(Event::new(EventKind::Alarm, cause.as_str())),
                (Some(_), None, text) => events.push(Event::new(EventKind::AlarmCleared, text)),
                _ => {}
            }
        }
        if let (None, Some(reason)) = (&self.stopped, &now.stopped) {
            events.push(Event::new(EventKind::Stopped, reason.as_str()));
        }
        events
    }

    fn diff_members(&self, now: &Observed, events: &mut Vec<Event>) {
        for member in &now.members {
            let (id, address, role) = member;
            let (kind, what) = match self.members.iter().find(|(before, ..)| before == id) {
                None => (EventKind::MemberJoined, "has joined"),
                Some(before) if before != member => (EventKind::MemberChanged, "has changed"),
                Some(_) => continue,
            };
            let message = format!("{id} {what}: a {} at {address:?}", role.as_str());
            events.push(Event::new(kind, message).about(id));
        }
        for (id, ..) in &self.members {
            if now.members.iter().all(|(member, ..)| member != id) {
                let message = format!("{id} is no longer a member");
                events.push(Event::new(EventKind::MemberRemoved, message).about(id));
            }
        }
    }

    /// The events for a new subscriber.
    fn initial_events(&self) -> Vec<Event> {
        let members = self.members.clone();
        let repairs = self.repairs;
        let before = Observed { members, repairs, ..Observed::default() };
        before.diff(self)
    }
}

/// Emits an event for each change in the state of the node or its cluster.
pub struct Observer {
    consensus: Arc<Consensus>,
    pub(super) peers: Arc<Peers>,
    replica: Arc<Replica>,
    events: Events,
    counters: Arc<Counters>,
    observed: Mutex<Observed>,
    /// The leaders of recent terms.
    leaders: Mutex<BTreeMap<u64, String>>,
}

impl Observer {
    pub(crate) fn new(
        replica: &Arc<Replica>,
        peers: &Arc<Peers>,
        events: Events,
        counters: Arc<Counters>,
    ) -> Arc<Self> {
        Arc::new(Self {
            consensus: replica.consensus.clone(),
            peers: peers.clone(),
            replica: replica.clone(),
            events,
            counters,
            observed: Mutex::default(),
            leaders: Mutex::default(),
        })
    }

    /// Emits events for all changes since the last call. Does no I/O.
    pub(crate) fn observe(&self) {
        // Holding the lock keeps the events in order.
        let mut before = self.observed.lock();
        let now = self.capture();
        for event in before.diff(&now) {
            if event.kind == EventKind::LeaderChanged && event.node_id.is_some() {
                // Count by term, so that a reconnected leader is not a new election.
                self.counters.elected(event.term.unwrap_or(0));
            }
            self.events.send(event);
        }
        if let Some((id, term)) = &now.leader {
            let mut leaders = self.leaders.lock();
            leaders.insert(*term, id.clone());
            if leaders.len() > MAX_TERMS {
                leaders.pop_first();
            }
        }
        if before.members != now.members {
            self.peers.poll_soon();
        }
        *before = now;
    }

    /// The leader of `term`, if this node has seen it.
    pub(super) fn leader_of(&self, term: u64) -> Option<String> {
        self.leaders.lock().get(&term).cloned()
    }

    fn capture(&self) -> Observed {
        let answers = self.peers.health();
        let silent = answers.into_iter().filter(|(_, answer)| answer.is_none());
        let failure = self.consensus.failure().filter(|e| e.kind() != ErrorKind::Closed);
        let members = self.consensus.membership.members().into_iter();
        let damage = self.consensus.database().health().check_sound().err();
        let file_faults = &self.replica.file_faults;
        Observed {
            leader: self.consensus.leadership.leader_in_term(),
            members: members.map(|m| (m.node_id, m.info.address, m.role)).collect(),
            unreachable: silent.map(|(id, _)| id).collect(),
            problems: self.peers.problems(),
            stopped: failure.map(|e| e.message().to_owned()),
            damage: damage.map(|e| e.message().to_owned()).or_else(|| file_faults.damage()),
            repairs: file_faults.repairs(),
            space_warning: self.replica.space_warning(),
            options_warning: self.peers.options_warning(),
            connection: self.replica.uplink.as_ref().map(|uplink| match uplink.connection() {
                Some(connection) => Ok(connection.link.peer.node_id.clone()),
                None => Err(self.replica.no_leader().message().to_owned()),
            }),
        }
    }

    /// Subscribes until `closing` ends. The stream starts with the current leader and any current
    /// problems.
    pub fn subscribe(&self, closing: &Cancel) -> EventStream {
        self.observe();
        let observed = self.observed.lock();
        self.events.subscribe(observed.initial_events(), closing)
    }
}

/// Watches for leader and membership changes until the node stops.
pub(crate) fn start(observer: &Arc<Observer>) {
    let weak = Arc::downgrade(observer);
    let mut watch = observer.consensus.leadership.watch_leader();
    let health = observer.consensus.database().health().clone();
    let mut findings = observer.replica.file_faults.findings.subscribe();
    let task = async move {
        let mut condition = health.watch();
        while let Some(observer) = weak.upgrade() {
            observer.observe();
            if observer.replica.stopped().is_some() {
                return;
            }
            drop(observer);
            tokio::select! {
                biased;
                _ = watch.changed(env::now() + MAX_WAIT) => {}
                _ = condition.changed() => {}
                _ = findings.changed() => {}
            }
        }
    };
    env::spawn(task.in_current_span());
}

/// Polls the other members until the node stops.
pub(crate) fn start_polling(observer: &Arc<Observer>) {
    let weak = Arc::downgrade(observer);
    let wake = observer.peers.wake.clone();
    let task = async move {
        while let Some(observer) =
            weak.upgrade().filter(|observer| observer.replica.stopped().is_none())
        {
            observer.peers.poll_all().await;
            observer.observe();
            observer.peers.compare_clocks();
            let interval =
                if observer.peers.problems().is_empty() { INTERVAL } else { PROBLEM_INTERVAL };
            let resumed = observer.replica.client.resumed();
            drop(observer);
            tokio::select! {
                () = env::sleep(env::coalesced_delay(interval)) => {}
                () = wake.notified() => env::sleep(DEBOUNCE).await,
            }
            resumed.await;
        }
    };
    env::spawn(task.in_current_span());
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kinds(events: &[Event]) -> Vec<(&'static str, Option<&str>)> {
        events.iter().map(|e| (e.kind.as_str(), e.node_id.as_deref())).collect()
    }

    #[test]
    fn each_change_emits_one_event() {
        let member = |id: &str, address: &str, role| (id.to_owned(), address.to_owned(), role);
        let before = Observed {
            leader: Some(("n1".into(), 1)),
            members: vec![
                member("n1", "a:1", Role::Voter),
                member("n2", "a:2", Role::Voter),
                member("n3", "a:3", Role::Voter),
            ],
            unreachable: ["n2".into(), "n3".into()].into(),
            ..Observed::default()
        };
        assert_eq!(before.diff(&before), []);
        let mut now = Observed {
            leader: Some(("n1".into(), 2)),
            members: vec![
                member("n1", "a:1", Role::Voter),
                member("n2", "a:2", Role::Learner),
                member("n4", "a:4", Role::Voter),
            ],
            unreachable: ["n4".into()].into(),
            ..Observed::default()
        };
        let events = before.diff(&now);
        assert_eq!(
            kinds(&events),
            [
                ("leader_changed", Some("n1")),
                ("member_changed", Some("n2")),
                ("member_joined", Some("n4")),
                ("member_removed", Some("n3")),
                ("peer_unreachable", Some("n4")),
                ("peer_reachable", Some("n2")),
            ]
        );
        assert_eq!(events[0].term, Some(2));
        now.leader = None;
        now.stopped = Some("the disk is full".into());
        // A new subscriber gets the current problems, and no event for a missing leader.
        let initial_events = now.initial_events();
        assert_eq!(kinds(&initial_events), [("peer_unreachable", Some("n4")), ("stopped", None)]);
        assert_eq!(initial_events[1].message, "the disk is full");
        let low = Observed { space_warning: Some("90 %".into()), ..before.clone() };
        assert_eq!(kinds(&before.diff(&low)), [("alarm", None)]);
        assert_eq!(low.diff(&Observed { space_warning: Some("91 %".into()), ..low.clone() }), []);
        assert_eq!(kinds(&low.diff(&before)), [("alarm_cleared", None)]);
        let repaired = Observed { repairs: 1, ..before.clone() };
        assert_eq!(kinds(&before.diff(&repaired)), [("alarm", None), ("alarm_cleared", None)]);
        assert_eq!(kinds(&repaired.initial_events()), kinds(&before.initial_events()));
        let leaderless = Observed { leader: None, ..before.clone() };
        assert_eq!(kinds(&before.diff(&leaderless)), [("leader_changed", None)]);
    }
}

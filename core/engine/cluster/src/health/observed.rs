//! [`Observed`]: the state of a node at one moment, and the events that lead to the next.

use std::collections::{BTreeMap, BTreeSet};

use quorumlite_base::events::{Event, EventKind};
use quorumlite_base::role::Role;

use crate::peers::problem::Problem;

const REPAIRED: &str = "this replica is repaired";

/// The state from which events are derived.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Observed {
    pub leader: Option<(String, u64)>,
    /// Ids, addresses and roles.
    pub members: Vec<(String, String, Role)>,
    pub unreachable: BTreeSet<String>,
    pub problems: BTreeMap<String, Problem>,
    pub stopped: Option<String>,
    pub damage: Option<String>,
    /// Of the application's databases.
    pub repairs: u64,
    pub space_warning: Option<String>,
    pub options_warning: Option<String>,
    pub certificate_warning: Option<String>,
    /// The member to which a dial-out replica is connected, or the reason why there is none.
    pub connection: Option<Result<String, String>>,
}

impl Observed {
    /// The events that lead from `self` to `now`.
    pub(super) fn diff(&self, now: &Observed) -> Vec<Event> {
        let mut events = Vec::new();
        self.diff_connection(now, &mut events);
        self.diff_leader(now, &mut events);
        self.diff_members(now, &mut events);
        self.diff_reachability(now, &mut events);
        self.diff_alarms(now, &mut events);
        if let (None, Some(reason)) = (&self.stopped, &now.stopped) {
            events.push(Event::new(EventKind::Stopped, reason.as_str()));
        }
        events
    }

    fn diff_connection(&self, now: &Observed, events: &mut Vec<Event>) {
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
    }

    fn diff_leader(&self, now: &Observed, events: &mut Vec<Event>) {
        if self.leader != now.leader {
            events.push(match &now.leader {
                Some((id, term)) => {
                    let message = format!("{id} is the leader in term {term}");
                    Event::new(EventKind::LeaderChanged, message).about(id).in_term(*term)
                }
                None => Event::new(EventKind::LeaderChanged, "the cluster has lost its leader"),
            });
        }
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

    fn diff_reachability(&self, now: &Observed, events: &mut Vec<Event>) {
        for id in now.unreachable.difference(&self.unreachable) {
            let message = format!("{id} is unreachable from this node");
            events.push(Event::new(EventKind::PeerUnreachable, message).about(id));
        }
        let is_member = |id: &&String| now.members.iter().any(|(member, ..)| member == *id);
        for id in self.unreachable.difference(&now.unreachable).filter(is_member) {
            let message = format!("{id} is reachable again");
            events.push(Event::new(EventKind::PeerReachable, message).about(id));
        }
    }

    fn diff_alarms(&self, now: &Observed, events: &mut Vec<Event>) {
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
            (&self.certificate_warning, &now.certificate_warning, "the certificate is renewed"),
        ];
        for alarm in alarms {
            match alarm {
                (None, Some(cause), _) => events.push(Event::new(EventKind::Alarm, cause.as_str())),
                (Some(_), None, text) => events.push(Event::new(EventKind::AlarmCleared, text)),
                _ => {}
            }
        }
    }

    /// The events for a new subscriber.
    pub(super) fn initial_events(&self) -> Vec<Event> {
        let members = self.members.clone();
        let repairs = self.repairs;
        let before = Observed { members, repairs, ..Observed::default() };
        before.diff(self)
    }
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

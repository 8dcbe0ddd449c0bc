//! [`Observer`]: produces `Node::events` by comparing successive states of the node.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use quorumlite_base::cancel::Cancel;
use quorumlite_base::env;
use quorumlite_base::error::ErrorKind;
use quorumlite_base::events::{EventKind, EventStream, Events};
use quorumlite_base::metrics::Counters;
use quorumlite_base::sync::Mutex;
use quorumlite_transport::Expiry;
use tracing::Instrument;

use super::observed::Observed;
use crate::config::http_options::HttpOptions;
use crate::peers::Peers;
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
    /// `http_cert` and `http_key`.
    https_files: Option<(PathBuf, PathBuf)>,
    /// Of the last usable version of those files, which the server keeps using too.
    https_expiry: Mutex<Option<Expiry>>,
}

impl Observer {
    pub(crate) fn new(
        replica: &Arc<Replica>,
        peers: &Arc<Peers>,
        events: Events,
        counters: Arc<Counters>,
        http: HttpOptions,
    ) -> Arc<Self> {
        let https_files = http.cert.zip(http.key);
        let https_expiry = https_files.as_ref().and_then(|(cert, key)| Expiry::of_https(cert, key));
        Arc::new(Self {
            https_files,
            https_expiry: Mutex::new(https_expiry),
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
        if let Some(warning) = &now.certificate_warning
            && before.certificate_warning != now.certificate_warning
        {
            tracing::warn!("{warning}");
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

    /// Of the certificate that ends first: that for other nodes, or that for HTTPS.
    pub(super) fn expiry(&self) -> Option<Expiry> {
        let for_nodes = self.replica.client.tls().and_then(|tls| tls.expiry());
        let all = for_nodes.into_iter().chain(self.https_expiry.lock().clone());
        all.min_by_key(|expiry| expiry.seconds_left(std::time::UNIX_EPOCH))
    }

    fn capture(&self) -> Observed {
        let answers = self.peers.health();
        let silent = answers.into_iter().filter(|(_, answer)| answer.is_none());
        let failure = self.consensus.failure().filter(|e| e.kind() != ErrorKind::Closed);
        let members = self.consensus.membership.members().into_iter();
        let damage = self.consensus.system_database().health().check_sound().err();
        let file_faults = &self.replica.file_faults;
        let expiry = self.expiry();
        Observed {
            leader: self.consensus.leadership.leader_in_term(),
            members: members.map(|m| (m.node_id, m.info.address, m.role)).collect(),
            unreachable: silent.map(|(id, _)| id).collect(),
            problems: (self.peers.problems().into_iter())
                .filter(|(_, problem)| problem.is_fault())
                .collect(),
            stopped: failure.map(|e| e.message().to_owned()),
            damage: damage.map(|e| e.message().to_owned()).or_else(|| file_faults.damage()),
            repairs: file_faults.repairs(),
            space_warning: self.replica.space_warning(),
            options_warning: self.peers.options_warning(),
            certificate_warning: expiry.and_then(|expiry| expiry.warning(env::wall_clock())),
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
    watch_certificates(observer);
    let weak = Arc::downgrade(observer);
    let mut watch = observer.consensus.leadership.watch_leader();
    let health = observer.consensus.system_database().health().clone();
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

/// Notices renewed certificate files, which otherwise only a new connection would read.
fn watch_certificates(observer: &Arc<Observer>) {
    let tls = observer.replica.client.tls().filter(|tls| tls.expiry().is_some());
    let tls = tls.map(Arc::downgrade);
    let https_files = observer.https_files.clone();
    if tls.is_none() && https_files.is_none() {
        return;
    }
    let weak = Arc::downgrade(observer);
    let task = async move {
        loop {
            env::sleep(env::coalesced_delay(INTERVAL)).await;
            let tls = tls.as_ref().and_then(std::sync::Weak::upgrade);
            let https_files = https_files.clone();
            let reload = move || {
                if let Some(tls) = tls {
                    tls.reload();
                }
                https_files.and_then(|(cert, key)| Expiry::of_https(&cert, &key))
            };
            let https_expiry = env::blocking::run(reload).await;
            match weak.upgrade() {
                Some(observer) if observer.replica.stopped().is_none() => {
                    if let Ok(Some(expiry)) = https_expiry {
                        *observer.https_expiry.lock() = Some(expiry);
                    }
                    observer.observe();
                }
                _ => return,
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

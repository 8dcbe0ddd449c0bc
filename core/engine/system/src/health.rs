//! [`Health`]: recoverable conditions of this replica, during which Raft keeps running.
//!
//! A full disk or a damaged system database pauses applying, and is never recorded as the result
//! of a log entry.

use quorumlite_base::env::simulation::{Observed, observe};
use quorumlite_base::error::{Error, ErrorCode, Result};
use tokio::sync::watch;

/// Why a replica does not apply entries. The default is a healthy replica.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Condition {
    /// The entry that waits for disk space.
    pub full_at: Option<u64>,
    /// The evidence that the system database is damaged. It is quarantined until it is repaired.
    pub damage: Option<String>,
    /// New log entries were refused for lack of disk space: the applied index then, and their size
    /// in bytes. The entries that the log already has are still applied.
    pub refused_append: Option<(u64, u64)>,
}

impl Condition {
    /// Whether committed entries must be deferred.
    pub fn is_paused(&self) -> bool {
        self.full_at.is_some() || self.damage.is_some()
    }

    /// Whether the replica needs disk space to catch up with the leader.
    pub fn is_full(&self) -> bool {
        self.full_at.is_some() || self.refused_append.is_some()
    }
}

/// The current [`Condition`]. Clones share it.
#[derive(Clone)]
pub struct Health {
    sender: watch::Sender<Condition>,
    /// Never marked as seen, so a replica that was always healthy takes no lock.
    initial: watch::Receiver<Condition>,
}

impl Default for Health {
    fn default() -> Health {
        let (sender, initial) = watch::channel(Condition::default());
        Health { sender, initial }
    }
}

impl Health {
    /// The condition now.
    pub fn get(&self) -> Condition {
        match self.initial.has_changed() {
            Ok(false) => Condition::default(),
            _ => self.initial.borrow().clone(),
        }
    }

    /// Watches for later changes.
    pub fn watch(&self) -> watch::Receiver<Condition> {
        self.sender.subscribe()
    }

    /// Edits the condition, and notifies watchers if it changed.
    pub fn update(&self, edit: impl FnOnce(&mut Condition)) {
        self.sender.send_if_modified(|condition| {
            let before = condition.clone();
            edit(condition);
            *condition != before
        });
    }

    /// Quarantines the replica. The first evidence is kept.
    pub fn report_damage(&self, evidence: String) {
        if self.check_sound().is_ok() {
            tracing::error!(evidence, "this replica is quarantined");
            observe(|| Observed::Quarantined { evidence: evidence.clone() });
            self.update(|condition| _ = condition.damage.get_or_insert(evidence));
        }
    }

    /// # Errors
    /// `Unavailable` (`REPLICA_DAMAGED`) during a quarantine.
    pub fn check_sound(&self) -> Result<()> {
        let Some(evidence) = self.get().damage else { return Ok(()) };
        let message = format!("this replica is quarantined ({evidence}): see status().problems");
        Err(Error::new(ErrorCode::ReplicaDamaged, message))
    }
}

//! [`Health`]: recoverable conditions of this replica, during which Raft keeps running.

use quorumlite_base::error::{Error, ErrorKind, Result};
use tokio::sync::watch;

/// Why a replica does not apply entries. The default is a healthy replica.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Condition {
    /// The entry that failed for lack of disk space.
    pub full_at: Option<u64>,
    /// The evidence that this replica is damaged. It is quarantined until it is repaired.
    pub damage: Option<String>,
    /// The replica is fetching pages, because that is faster than applying its backlog.
    pub skips_backlog: bool,
}

impl Condition {
    /// Whether committed entries must be deferred.
    pub fn is_paused(&self) -> bool {
        *self != Condition::default()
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
        self.update(|condition| _ = condition.damage.get_or_insert(evidence));
    }

    /// Checks that the replica's data may be served or copied.
    ///
    /// # Errors
    /// `Unavailable` (`REPLICA_DAMAGED`) during a quarantine.
    pub fn check_sound(&self) -> Result<()> {
        let Some(evidence) = self.get().damage else { return Ok(()) };
        let message = format!("this replica is damaged ({evidence}): see status().damage");
        Err(Error::new(ErrorKind::Unavailable, "REPLICA_DAMAGED", message))
    }
}

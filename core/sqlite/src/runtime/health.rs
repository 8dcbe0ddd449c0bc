//! [`Health`]: recoverable conditions of this replica, during which Raft keeps running.
//!
//! A full disk or a damaged replica pauses applying, and never becomes a command's result. A
//! damaged replica also refuses reads. An entry that no member has room for is voided through the
//! log.

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorumlite_base::env::simulation::{Observed, observe};
use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::host::files;
use quorumlite_base::sync::Mutex;
use tokio::sync::watch;

/// Holds the evidence during a quarantine, since a restart might not find the damage again.
const MARKER_FILE: &str = "quarantine";

/// Why a replica does not apply entries. The default is a healthy replica.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Condition {
    /// The entry that failed for lack of disk space.
    pub full_at: Option<u64>,
    /// The evidence that this replica is damaged. It is quarantined until it is repaired.
    pub damage: Option<String>,
    /// The replica is fetching pages, because that is faster than applying its backlog.
    pub skips_backlog: bool,
    /// New log entries were refused for lack of disk space: the applied index then, and their size
    /// in bytes. The entries that the log already has are still applied.
    pub refused_append: Option<(u64, u64)>,
}

impl Condition {
    /// Whether committed entries must be deferred.
    pub fn is_paused(&self) -> bool {
        self.full_at.is_some() || self.damage.is_some() || self.skips_backlog
    }

    /// Whether the replica needs disk space to catch up with the leader.
    pub fn is_full(&self) -> bool {
        self.full_at.is_some() || self.refused_append.is_some()
    }

    /// Whether the replica both stores and applies new entries.
    pub fn can_catch_up(&self) -> bool {
        *self == Condition::default()
    }
}

/// The current [`Condition`]. Clones share it.
#[derive(Clone)]
pub struct Health {
    sender: watch::Sender<Condition>,
    /// Never marked as seen, so a replica that was always healthy takes no lock.
    initial: watch::Receiver<Condition>,
    quarantine: Arc<Mutex<Quarantine>>,
}

#[derive(Default)]
struct Quarantine {
    /// The folder of the marker file.
    folder: Option<PathBuf>,
    is_repairable: bool,
    repairs: u64,
}

impl Default for Health {
    fn default() -> Health {
        let (sender, initial) = watch::channel(Condition::default());
        Health { sender, initial, quarantine: Arc::default() }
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

    /// Edits the condition, and notifies watchers if it changed. A change of `damage` blocks until it
    /// is stored.
    pub fn update(&self, edit: impl FnOnce(&mut Condition)) {
        self.sender.send_if_modified(|condition| {
            let before = condition.clone();
            edit(condition);
            if condition.damage != before.damage {
                self.record(condition.damage.as_deref());
            }
            *condition != before
        });
    }

    /// Resumes the quarantine that is stored in `folder`, and stores later ones there.
    pub(crate) fn persist_in(&self, folder: &Path) {
        let marker = folder.join(MARKER_FILE);
        if files::exists(&marker) {
            let evidence = files::read(&marker).unwrap_or_default();
            self.report_damage(String::from_utf8_lossy(&evidence).into_owned());
        }
        self.quarantine.lock().folder = Some(folder.to_owned());
    }

    fn record(&self, damage: Option<&str>) {
        if let Some(evidence) = damage {
            tracing::error!(evidence, "this replica is quarantined");
            observe(|| Observed::Quarantined { evidence: evidence.to_owned() });
        }
        let mut quarantine = self.quarantine.lock();
        quarantine.is_repairable = false;
        if let Some(Err(error)) = quarantine.folder.as_deref().map(|dir| store_marker(dir, damage))
        {
            tracing::warn!(%error, "cannot update the quarantine marker");
        }
    }

    /// Whether a member that can repair this replica was found during this quarantine.
    pub fn is_repairable(&self) -> bool {
        self.quarantine.lock().is_repairable
    }

    /// See [`Health::is_repairable`].
    pub fn set_repairable(&self, is_repairable: bool) {
        self.quarantine.lock().is_repairable = is_repairable;
    }

    /// Ends a quarantine for which there is no donor, so that data can be saved.
    pub fn lift_unless_repairable(&self) {
        if !self.is_repairable() {
            self.update(|condition| condition.damage = None);
        }
    }

    /// How often an image has replaced a damaged database since opening.
    pub fn repairs(&self) -> u64 {
        self.quarantine.lock().repairs
    }

    pub(crate) fn count_repair(&self) {
        self.quarantine.lock().repairs += 1;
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

fn store_marker(folder: &Path, evidence: Option<&str>) -> io::Result<()> {
    let marker = folder.join(MARKER_FILE);
    if let Some(evidence) = evidence {
        // An empty marker also counts, and may be all that fits on the disk.
        _ = files::File::create(&marker)?.write_all(evidence.as_bytes());
        files::sync(&marker)?;
    } else {
        files::remove_file(&marker)?;
    }
    files::sync_dir(folder)
}

//! [`FileFaults`]: what is wrong with this node's copies of the application's databases, for
//! reports.

use quorumlite_base::error::ErrorCode;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorumlite_pages::store::Store;
use tokio::sync::watch;

/// None of its methods waits for a database.
pub(crate) struct FileFaults {
    store: Arc<Store>,
    pub(crate) findings: watch::Sender<Findings>,
}

#[derive(Default)]
pub(crate) struct Findings {
    /// The databases whose repair has begun. Other problems, such as a file that is about to be
    /// adopted, are no damage.
    pub(crate) damaged: BTreeSet<String>,
    /// What the user must do about each name that was refused. An entry can outlive its cause.
    pub(crate) refused: BTreeMap<String, String>,
    pub(crate) repairs: u64,
    /// What the last scrub has found in pages that match their checksums.
    pub(crate) shared_damage: Option<String>,
}

impl FileFaults {
    pub(crate) fn new(store: &Arc<Store>) -> FileFaults {
        FileFaults { store: store.clone(), findings: watch::Sender::default() }
    }

    /// Whether some database cannot be used on this node.
    pub(crate) fn has_unusable_database(&self) -> bool {
        !self.store.problems().is_empty()
    }

    /// Describes a damaged database, if there is one.
    pub(crate) fn damage(&self) -> Option<String> {
        let problems = self.store.problems();
        let findings = self.findings.borrow();
        let own = problems.iter().find(|(name, _)| findings.damaged.contains(name));
        own.map(|(_, error)| format!("a database is damaged on this node: {}", error.message()))
            .or_else(|| findings.shared_damage.clone())
    }

    /// Describes a database that cannot be used until the user acts, if there is one.
    pub(crate) fn refusal(&self) -> Option<String> {
        loop {
            let first = self.findings.borrow().refused.keys().next().cloned()?;
            if self.is_refused(&first) {
                return self.findings.borrow().refused.get(&first).cloned();
            }
            self.findings.send_modify(|findings| _ = findings.refused.remove(&first));
        }
    }

    pub(crate) fn is_refused(&self, name: &str) -> bool {
        let was_refused = self.findings.borrow().refused.contains_key(name);
        let has_problem = || self.store.problems().iter().any(|(other, _)| other == name);
        was_refused && (has_problem() || self.store.undo().is_reused(name))
    }

    /// Describes a database whose commits wait for disk space, if there is one.
    pub(crate) fn lack_of_space(&self) -> Option<String> {
        let mut problems = self.store.problems().into_iter();
        let (name, _) = problems.find(|(_, error)| error.code() == ErrorCode::SQLITE_FULL)?;
        Some(format!("the disk is full, so the database {name:?} is paused: free disk space"))
    }

    /// The number of databases that were repaired since the node opened.
    pub(crate) fn repairs(&self) -> u64 {
        self.findings.borrow().repairs
    }
}

//! [`Notices`]: what the log and the status say about the files.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use quorumlite_base::sync::Mutex;
use quorumlite_pages::store::FILES_TARGET;

/// The status names at most this many files of each topic, and the log as many at a time.
const MAX_LISTED: usize = 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Topic {
    /// Replication as a whole fails or waits.
    Failure,
    /// A file is not replicated.
    Skipped,
    /// This machine excludes a file that the cluster has.
    Excluded,
    /// A file delays commits.
    Costly,
    /// A folder has files that were set aside.
    Kept,
}

/// Each notice is logged when it appears, and stays in the status until it is removed.
#[derive(Default)]
pub(crate) struct Notices(Mutex<BTreeMap<Topic, BTreeMap<PathBuf, String>>>);

impl Notices {
    pub(crate) fn set(&self, topic: Topic, path: &Path, text: String) {
        let mut all = self.0.lock();
        let notices = all.entry(topic).or_default();
        let old = notices.insert(path.to_owned(), text.clone());
        let is_news = old.as_ref() != Some(&text) && notices.len() <= MAX_LISTED;
        drop(all);
        if is_news {
            tracing::warn!(target: FILES_TARGET, "{text}");
        }
    }

    /// Sets or removes the only notice of [`Topic::Failure`].
    pub(crate) fn set_failure(&self, text: Option<String>) {
        match text {
            Some(text) => self.set(Topic::Failure, Path::new(""), text),
            None => self.retain(Topic::Failure, |_| false),
        }
    }

    pub(crate) fn retain(&self, topic: Topic, mut stays: impl FnMut(&Path) -> bool) {
        if let Some(notices) = self.0.lock().get_mut(&topic) {
            notices.retain(|path, _| stays(path));
        }
    }

    pub(crate) fn remove(&self, topic: Topic, path: &Path) {
        if let Some(notices) = self.0.lock().get_mut(&topic) {
            notices.remove(path);
        }
    }

    /// One line for each notice.
    pub(crate) fn text(&self) -> Option<String> {
        let mut lines = Vec::new();
        for notices in self.0.lock().values() {
            lines.extend(notices.values().take(MAX_LISTED).cloned());
            if notices.len() > MAX_LISTED {
                lines.push(format!("and {} more like those", notices.len() - MAX_LISTED));
            }
        }
        (!lines.is_empty()).then(|| lines.join("\n"))
    }
}

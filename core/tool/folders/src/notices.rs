//! [`Notices`]: what the log and the status say about the files.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use quorumlite::tool::files::FILES_TARGET;
use quorumlite_base::sync::Mutex;

/// The status names at most this many files of each topic, and the log as many at a time.
const MAX_LISTED: usize = 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Topic {
    /// Replication as a whole fails or waits.
    Failure,
    /// This standby cannot write the files, so it must not take over.
    StandbyFault,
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
        self.set_only(Topic::Failure, text);
    }

    /// Sets or removes the only notice of [`Topic::StandbyFault`].
    pub(crate) fn set_standby_fault(&self, text: Option<String>) {
        self.set_only(Topic::StandbyFault, text);
    }

    pub(crate) fn standby_fault(&self) -> Option<String> {
        self.0.lock().get(&Topic::StandbyFault)?.values().next().cloned()
    }

    fn set_only(&self, topic: Topic, text: Option<String>) {
        match text {
            Some(text) => self.set(topic, Path::new(""), text),
            None => self.retain(topic, |_| false),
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fault_of_a_standby_and_a_failure_do_not_replace_each_other() {
        let notices = Notices::default();
        notices.set_standby_fault(Some("the disk is full".to_owned()));
        notices.set_failure(Some("the folders differ".to_owned()));
        assert_eq!(notices.text().unwrap(), "the folders differ\nthe disk is full");

        notices.set_failure(None);
        assert_eq!(notices.standby_fault().unwrap(), "the disk is full");

        notices.set_failure(Some("the folders differ".to_owned()));
        notices.set_standby_fault(None);
        assert_eq!(notices.standby_fault(), None);
        assert_eq!(notices.text().unwrap(), "the folders differ");
    }
}

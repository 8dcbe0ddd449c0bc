//! [`Costs`]: finds the files for which commits wait noticeably.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use crate::notices::{Notices, Topic};

/// A file is costly if it is read [`MAX_READS`] times, each with this many unchanged bytes.
const MAX_UNCHANGED_BYTES: u64 = 4 << 20;
const MAX_READS: u32 = 10;
/// So is one that takes longer than this to send.
const MAX_TIME: Duration = Duration::from_secs(2);
/// A file is forgotten after it has not been costly for this long.
const MEMORY: Duration = Duration::from_secs(600);

/// By path: how often a file was read in vain, and when it was last costly.
#[derive(Default)]
pub(super) struct Costs(HashMap<PathBuf, (u32, Instant)>);

impl Costs {
    /// Records that replicating `path` has taken `time`, and has read `unchanged_bytes`.
    pub(super) fn record(
        &mut self,
        path: &Path,
        unchanged_bytes: u64,
        time: Duration,
        notices: &Notices,
    ) {
        let is_reread = unchanged_bytes >= MAX_UNCHANGED_BYTES;
        if !is_reread && time <= MAX_TIME {
            return;
        }
        let (reads, last) = self.0.entry(path.to_owned()).or_insert((0, Instant::now()));
        *reads += u32::from(is_reread);
        *last = Instant::now();
        let reason = match *reads {
            MAX_READS.. => "it is large, and must be read again at each of its many changes",
            _ if time > MAX_TIME => "it takes seconds to replicate",
            _ => return,
        };
        let text = format!(
            "{} delays commits, because {reason}. If it is a log or a cache, leave it out with \
             --exclude",
            path.display()
        );
        notices.set(Topic::Costly, path, text);
    }

    /// Records that a batch has been following some files for long. The notice is filed under `path`.
    pub(super) fn record_moving(&mut self, path: &Path, notices: &Notices) {
        self.0.insert(path.to_owned(), (0, Instant::now()));
        let text = "some files of --files are renamed or replaced faster than they can be read. Commits \
                    wait until they are found. If they are temporary, leave them out with --exclude";
        notices.set(Topic::Costly, path, text.to_owned());
    }

    pub(super) fn expire(&mut self, notices: &Notices) {
        self.0.retain(|_, (_, last)| last.elapsed() < MEMORY);
        notices.retain(Topic::Costly, |path| self.0.contains_key(path));
    }
}

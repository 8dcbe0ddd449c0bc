//! [`Listing`]: finds a moved file in the places by its inode.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorumlite_base::env;
use quorumlite_base::sync::Mutex;

use super::disk::stamp_at;
use crate::places::Places;

/// The places are listed at most this often for files that went missing together.
const LISTING_TIME: Duration = Duration::from_secs(2);

pub(super) struct Listing {
    places: Arc<Places>,
    last: Mutex<Option<Scan>>,
}

struct Scan {
    begun: Instant,
    ended: Instant,
    /// The names of the files in the places, by inode.
    names: BTreeMap<u64, Vec<String>>,
}

impl Listing {
    pub(super) fn new(places: &Arc<Places>) -> Listing {
        Listing { places: places.clone(), last: Mutex::default() }
    }

    /// The name of the file with `inode` that `is_wanted`, and that has not moved after `since`.
    pub(super) fn find(
        &self,
        inode: u64,
        since: Instant,
        is_wanted: impl Fn(&Path) -> bool,
    ) -> Option<String> {
        let find_in = |scan: &Scan| {
            let mut names = scan.names.get(&inode)?.iter();
            names.find(|name| is_wanted(&self.places.paths(name).database)).cloned()
        };
        let mut last = self.last.lock();
        if let Some(scan) = &*last
            && scan.begun > since
            && env::since(scan.ended) < LISTING_TIME
        {
            let found = find_in(scan);
            // Otherwise the file may have moved again since that scan.
            if found.is_some() || !scan.names.contains_key(&inode) {
                return found;
            }
        }
        find_in(last.insert(self.scan()))
    }

    fn scan(&self) -> Scan {
        let begun = env::now();
        let mut names = BTreeMap::<_, Vec<_>>::new();
        for name in self.places.list() {
            if let Some(stamp) = stamp_at(&self.places.paths(&name).database) {
                names.entry(stamp.inode()).or_default().push(name);
            }
        }
        Scan { begun, ended: env::now(), names }
    }
}

//! [`Offers`]: this member's answers when the members compare the files of
//! [new places](super::new_places).

use std::collections::BTreeMap;
use std::path::Path;

use quorumlite_base::error::Result;
use quorumlite_base::sync::Mutex;
use quorumlite_pages::markers;
use quorumlite_pages::proto::Supervise;
use quorumlite_pages::store::Store;

use crate::plain_file::{content_hash, file_stamp};
use crate::proto::{CompareFilesRequest, CompareFilesResponse, OfferedFile, Standing};

/// Its methods block.
#[derive(Default)]
pub(super) struct Offers {
    /// Is locked while the stored list of new places changes.
    list: Mutex<()>,
    /// Of each file that was compared, by name.
    hashes: Mutex<BTreeMap<String, KnownHash>>,
}

#[derive(Clone)]
struct KnownHash {
    /// The stamp of the file when it was hashed.
    stamp: String,
    hash: String,
}

impl Offers {
    pub(super) fn answer(
        &self,
        store: &Store,
        request: &CompareFilesRequest,
        runners: &[Supervise],
    ) -> Result<CompareFilesResponse> {
        let own = store.places();
        if own.is_empty() {
            return Ok(CompareFilesResponse::default());
        }
        for OfferedFile { name, hash } in &request.adopted {
            let known = self.known_hash(name, &own.paths(name).database);
            if known.is_some_and(|known| known.is_empty() || Some(known) == *hash) {
                store.kept().note_duplicate(name);
            }
        }
        let asked = own.with_keys(&request.places);
        let offer = |name: String| {
            let path = asked.paths(&name).database;
            let hash = request.hashed.binary_search(&name).ok().map(|_| self.hash(&name, &path));
            if hash.is_some() {
                store.undecided().note_compared(&name);
            }
            OfferedFile { name, hash }
        };
        let files = store.watcher().find_new(&asked).into_iter().map(offer).collect();
        let instance = runners.iter().find(|runner| runner.is_instance);
        let standing = if !markers::ran_last(own.dir()) {
            Standing::None
        } else if instance.is_some() {
            Standing::Runs
        } else {
            Standing::RanLast
        };
        Ok(CompareFilesResponse {
            places: own.keys(),
            new_places: self.finish(store, &request.finished)?,
            main_file: own.main_file().map(str::to_owned),
            standing: standing.into(),
            runs_everywhere: instance.is_some_and(|runner| runner.fence.is_none()),
            files,
            ..CompareFilesResponse::default()
        })
    }

    /// Records that the places `finished` are no longer new, and returns those that are.
    fn finish(&self, store: &Store, finished: &[String]) -> Result<Vec<String>> {
        let _locked = self.list.lock();
        let dir = store.places().dir();
        let mut places = markers::new_places(dir)?;
        if places.iter().any(|key| finished.contains(key)) {
            places.retain(|key| !finished.contains(key));
            store.undecided().keep_watch()?;
            markers::set_new_places(dir, &places)?;
        }
        Ok(places)
    }

    /// The hash of the file, unless that has changed since it was compared.
    pub(super) fn known_hash(&self, name: &str, path: &Path) -> Option<String> {
        let KnownHash { stamp, hash } = self.hashes.lock().get(name).cloned()?;
        (stamp == file_stamp(path)).then_some(hash)
    }

    /// See `OfferedFile.hash`. A file that cannot be read differs from every other.
    fn hash(&self, name: &str, path: &Path) -> String {
        if let Some(hash) = self.known_hash(name, path) {
            return hash;
        }
        // Later requests wait for this result.
        let mut hashes = self.hashes.lock();
        let stamp = file_stamp(path);
        let Ok(hash) = content_hash(path) else { return format!("unreadable: {stamp}") };
        let hash = hash.unwrap_or_default();
        hashes.insert(name.to_owned(), KnownHash { stamp, hash: hash.clone() });
        hash
    }
}

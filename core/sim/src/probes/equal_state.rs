//! The files of a database have the same pages at one version on every replica, and the system
//! databases have the same rows at one log index (Schneider, "Implementing Fault-Tolerant Services
//! Using the State Machine Approach", 1990). Plain SQLite reads both, so the check does not rely on
//! our checksums.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hasher};
use std::path::Path;
use std::sync::Mutex;
use std::time::Duration;

use quorumlite::{Node, simulation};
use quorumlite_pages::store::Store;
use quorumlite_system::Database;
use rusqlite::{Connection, OpenFlags, ffi};
use tokio::task::spawn_blocking;

use super::liveness::{self, BOUND};
use crate::identity::{caller, current_node, name};
use crate::invariants::bounds::CLEANUP_TIMEOUT;
use crate::lock::Locked;
use crate::trace::{note, require};
use crate::world::world;

const INTERVAL: Duration = Duration::from_millis(300);
/// While the run lasts, one version in this many is compared.
const SAMPLE: u64 = 4;

/// The first machine that had each version, and a hash of its pages.
static VERSIONS: Mutex<BTreeMap<u64, (usize, u64)>> = Mutex::new(BTreeMap::new());

type SystemRows = BTreeMap<Vec<u8>, Vec<u8>>;

/// A repair would hide a bug, so only injected damage may cause a quarantine.
pub fn see_quarantine(machine: usize, evidence: &str) {
    let is_injected = world().machine(machine).has_flipped_bits;
    require!(is_injected, "{} is quarantined: {evidence}", name(machine));
}

/// Compares some versions of the files of `node`, until that is closed or the run quiesces.
pub async fn run(machine: usize, node: Node) {
    let mut seen = Vec::new();
    while let Some(core) = simulation::core(&node).filter(|_| !world().is_quiescing()) {
        let store = core.consensus.store().clone();
        for (database, state) in store.catalog() {
            let is_due = state.version % SAMPLE == 0 && !seen.contains(&state.version);
            if is_due && !world().machine(machine).has_flipped_bits {
                let store = store.clone();
                seen.push(state.version);
                _ = spawn_blocking(move || compare_pages(&store, &database)).await;
            }
        }
        drop((core, store));
        tokio::time::sleep(INTERVAL).await;
    }
}

/// Compares the file of `database` with those that other replicas had at its version. `None` if it
/// cannot be read, or has changed meanwhile.
fn compare_pages(store: &Store, database: &str) -> Option<()> {
    let (_open, state) = store.snapshot(database).ok()??;
    let hash = hash_pages(&store.places().paths(database).database)?;
    (store.snapshot(database).ok()??.1.version == state.version).then_some(())?;
    let (other, first) = *VERSIONS.locked().entry(state.version).or_insert((caller(), hash));
    let node = current_node();
    let index = state.index;
    require!(first == hash, "{} and {node} have other pages of {database} at {index}", name(other));
    if other != caller() {
        world().count("compared-versions");
    }
    Some(())
}

fn hash_pages(path: &Path) -> Option<u64> {
    let plain = Connection::open_with_flags(path, OpenFlags::SQLITE_OPEN_READ_ONLY).ok()?;
    let mut size = 0;
    let mut hasher = DefaultHasher::new();
    // SAFETY: the connection is open, and SQLite allocates `size` bytes for the caller.
    unsafe {
        let pages = ffi::sqlite3_serialize(plain.handle(), c"main".as_ptr(), &raw mut size, 0);
        hasher.write(std::slice::from_raw_parts(pages.as_ref()?, size as usize));
        ffi::sqlite3_free(pages.cast());
    }
    Some(hasher.finish())
}

/// The log index and the rows of `system`, without the ID of its directory. `None` while an
/// unfinished transfer keeps an older image.
fn system_rows(system: &Database) -> Option<(u64, SystemRows)> {
    let image = system.image().ok()?;
    let path = world().root.join(current_node());
    (image.applied().index() == system.applied_index()).then_some(())?;
    std::fs::write(&path, image.read(0, usize::MAX).ok()?).expect("a file");
    let read = |copy: Connection| -> rusqlite::Result<SystemRows> {
        let sql = "SELECT key, value FROM entries WHERE key <> CAST('w' AS BLOB)";
        copy.prepare(sql)?.query_map([], |row| row.try_into())?.collect()
    };
    Some((image.applied().index(), Connection::open(path).and_then(read).expect("a sound copy")))
}

/// Once the cluster is idle, compares everything.
pub fn check_all() {
    let read = |_, node: Node| async move {
        let consensus = simulation::core(&node)?.consensus.clone();
        let read = move || {
            let store = consensus.store();
            let rows = system_rows(consensus.system_database())?;
            store.catalog().iter().try_for_each(|(database, _)| compare_pages(store, database))?;
            Some(rows)
        };
        spawn_blocking(read).await.ok()?
    };
    let converged = world().wait_until(BOUND, || {
        let mut by_index = BTreeMap::new();
        for machine in world().all_with_devices() {
            let (index, rows) = liveness::retry_until(machine, CLEANUP_TIMEOUT, read);
            note!("{} has {} system rows at {index}", name(machine), rows.len());
            let (other, first) = by_index.entry(index).or_insert((machine, rows.clone()));
            let key = first.keys().chain(rows.keys()).find(|key| first.get(*key) != rows.get(*key));
            let key = key.map(|key| key.escape_ascii().to_string());
            let other = name(*other);
            require!(key.is_none(), "{other} and {} differ in {key:?} at {index}", name(machine));
        }
        by_index.len() == 1
    });
    require!(converged, "the nodes do not reach the same index");
}

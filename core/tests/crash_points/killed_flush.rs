//! A process is killed while it flushes the system database. The next one purges the log up to the
//! state that it finds, so that state must outlast a power cut.

use std::path::Path;

use quorumlite_system::Database;

use crate::calls::Watch;
use crate::model::{Loss, Random};
use crate::power_cut::after;
use crate::temporary;

/// Stands for the content of the system database in `dir`.
fn owner(dir: &Path) -> Option<[u8; 16]> {
    let (database, writer) = Database::open(dir).unwrap();
    database.close();
    writer.owner()
}

#[test]
#[ignore = "slow: injects many faults"]
fn the_state_that_a_start_finds_is_durable() {
    let dir = temporary();
    assert_eq!(owner(dir.path()), None);
    let watch = Watch::new(dir.path());
    let (database, mut writer) = Database::open(dir.path()).unwrap();
    writer.set_owner([7; 16]);
    database.flush().unwrap();
    let (begin, ops) = watch.recorded();

    let mut found = None;
    for done in 0..=ops.len() {
        let killed = temporary();
        let cut = temporary();
        let watch = Watch::resume(killed.path(), after(&begin, &ops[..done]));
        found = owner(killed.path());
        watch.into_disk().after_power_cut(Loss::All, &mut Random(0), cut.path());
        assert_eq!(owner(cut.path()), found, "killed after {done} of {} operations", ops.len());
    }
    assert_eq!(found, Some([7; 16]));
}

//! Flips bits in the files of one member, which must give no wrong answer and recover by itself.

use quorumlite::{Consistency, Node, SessionOptions, Statement, WriteOptions, params};

use super::admin::{TIMEOUT, admin_call, is_healthy};
use super::processes::keep_down;
use super::{FAULTS, victim};
use crate::identity::name;
use crate::invariants::invariants;
use crate::probes::liveness;
use crate::rng;
use crate::trace::{note, require};
use crate::workloads::Client;
use crate::world::world;

/// No other fault runs meanwhile, since a flip in the log's last batch loses acknowledged entries.
/// Damage that no read finds at once does meet other faults.
pub fn flip() {
    let _exclusive = FAULTS.write();
    liveness::check();
    if !world().wait_until(TIMEOUT, is_healthy) {
        return;
    }
    let earlier = world().all().find(|machine| world().machine(*machine).has_flipped_bits);
    let machine = earlier.unwrap_or_else(victim);
    let file = if world().plan.has_places && rng::one_in(2) {
        rng::pick(&["0.db", "0.db", "0.db-wal", ".checksums"])
    } else {
        rng::pick(&[".system", ".system", "main.db", "main.db", "main.db-wal", ".log", ".log"])
    };
    if [".system", "main.db"].contains(&file) {
        // The system database keeps a result of up to 4 KiB under its key. Both are otherwise in no
        // file yet.
        admin_call(machine, "store a known value", |node| async move {
            let sql = "REPLACE INTO ballast VALUES (9, ?) RETURNING substr(bytes, 1, 3000)";
            let options = WriteOptions { key: Some("known".to_owned()), timeout: None };
            node.execute_with(Statement::new(sql, params!["~".repeat(12_000)]), options).await?;
            let session = node.session(SessionOptions::default())?;
            session.execute("PRAGMA wal_checkpoint(TRUNCATE)", ()).await?;
            node.sync_database().await
        });
        liveness::check();
    }
    let before = identity(machine);
    let mut must_rejoin = false;
    keep_down(&[machine], false, || {
        liveness::check_on(&world().all().filter(|other| *other != machine).collect::<Vec<_>>());
        note!("FAULT a bit flips in the {file} file of {}", name(machine));
        world().count("bit-flips");
        invariants().forget(machine);
        let mut this = world().machine(machine);
        this.has_flipped_bits = true;
        let Some(bytes) = this.disk.0.edit(file).filter(|bytes| !bytes.is_empty()) else { return };
        let known =
            (0..bytes.len()).step_by(1024).filter(|at| bytes[*at..].starts_with(&[b'~'; 1024]));
        let mut aimed: Vec<usize> = match file {
            ".log" => first_sealed_frame(bytes).into_iter().collect(),
            // It may have a second copy under the request ID, which it soon forgets.
            ".system" => known.collect(),
            _ => known.take(1).collect(),
        };
        must_rejoin = file == ".log" && !aimed.is_empty();
        if aimed.is_empty() || !must_rejoin && rng::one_in(3) {
            aimed = vec![rng::below(bytes.len())];
        }
        for at in aimed {
            bytes[at] ^= 1 << rng::below(8);
        }
    });
    liveness::retry_until(machine, liveness::BOUND, read_known_value);
    liveness::check();
    let has_rejoined = identity(machine) != before;
    require!(has_rejoined || !must_rejoin, "{} votes with a damaged log", name(machine));
}

/// Changes a database with plain SQLite while one of several members is down.
pub fn edit_database() {
    if world().plan.machines > 1 {
        let machine = victim();
        note!("FAULT plain SQLite changes a database of {}", name(machine));
        keep_down(&[machine], false, || world().machine(machine).edits_database = true);
        liveness::check();
    }
}

async fn read_known_value(machine: usize, node: Node) -> Option<()> {
    let sql = "SELECT count(*) FROM ballast WHERE slot = 9 AND replace(bytes, '~', '') <> ''";
    let changed = Client::new(machine, node).numbers(sql, Consistency::Linearizable).await?;
    require!(changed == [0], "{} answers with a damaged value", name(machine));
    Some(())
}

/// The file that holds the directory ID.
fn identity(machine: usize) -> Option<Vec<u8>> {
    let path = world().machine(machine).running.as_ref()?.dir.join("node");
    std::fs::read(path).ok()
}

/// The first appended frame of a log segment, if a later one shows that it was synced.
fn first_sealed_frame(segment: &[u8]) -> Option<usize> {
    let word = |at: usize| Some(u32::from_le_bytes(*segment.get(at..)?.first_chunk()?) as usize);
    let first = word(56)?;
    let mut frame = first;
    while word(frame + 16)? <= first {
        frame += 24 + word(frame + 8)?.next_multiple_of(8);
    }
    Some(first)
}

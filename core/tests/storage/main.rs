//! Storage tests: durability under process and disk failures, disk use, backup, checking and
//! restore.

mod backup;
mod backup_contents;
mod backup_keys;
mod backup_streams;
mod bit_flips;
mod check_and_recover;
mod crash_recovery;
mod disk_faults;
mod disk_use;
mod fixtures;
mod full_disk;
mod full_sync;
mod import_file;
mod load;
mod memory;
mod random_kills;
mod restored;
mod snapshots;
mod standalone;
mod startup_errors;
mod stores;
mod stores_failing;
mod stores_keys;
mod stores_servers;
mod stores_sharing;
mod stores_timelines;
#[path = "../support/mod.rs"]
mod support;
mod vacuum;

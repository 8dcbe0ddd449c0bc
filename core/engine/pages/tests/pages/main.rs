//! Tests of the page store. Real SQLite produces the pages, and judges the files.

mod backlog;
mod conflicts;
mod damage;
mod deltas;
#[cfg(target_os = "linux")]
mod disk_faults;
mod drops;
mod history;
#[cfg(unix)]
mod kills;
mod large_wal;
#[cfg(unix)]
mod links;
#[cfg(unix)]
mod logged;
mod new_files;
mod other_programs;
mod snapshots;
mod transfers;
mod without_log;

//! SQL tests: statements, scripts, sessions, transactions and reads.

mod blocking;
mod client;
mod conformance;
mod deserialize;
mod dumps;
mod feeds;
mod guards;
mod inline;
mod large_transactions;
mod portable_files;
mod reads;
mod scripts;
mod serializable_checker;
mod sessions;
mod shared_commits;
mod single_writes;
mod sql_logic;
#[path = "../support/mod.rs"]
mod support;
mod temporary;
mod transactions;
mod words;
mod write_lock;

/// The options of a standalone node in the modules that [`client`] repeats.
fn config(dir: &std::path::Path) -> quorumlite::Config {
    quorumlite::Config::new(dir)
}

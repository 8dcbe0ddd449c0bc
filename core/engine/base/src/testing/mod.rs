//! Helpers that the tests of several crates share.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

pub mod fuzz;

use std::fs::File;
use std::io::Write;
use std::net::TcpListener;
use std::sync::atomic::{AtomicU32, Ordering};

/// An unused loopback address, with a port below the system's ephemeral range.
///
/// Tests that nextest runs at the same time have different slots, and each slot has its own 1,000
/// ports. So no other test takes the port before a node binds it, or while that node restarts.
pub fn free_address() -> String {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    let (first, count) = match std::env::var("NEXTEST_TEST_GLOBAL_SLOT") {
        Ok(slot) => (12_000 + 1_000 * slot.parse::<u32>().expect("a slot number"), 1_000),
        Err(_) => (12_000, 16_000),
    };
    assert!(first + count <= 28_000, "there are ports for at most 16 tests at a time");
    // Varies between processes, in case another checkout is being tested too.
    let offset = std::process::id() % count * 61;
    (0..count)
        .map(|_| first + (offset + NEXT.fetch_add(1, Ordering::Relaxed)) % count)
        .map(|port| format!("127.0.0.1:{port}"))
        .find(|address| TcpListener::bind(address).is_ok())
        .expect("a free port")
}

/// Reports a check that cannot run on this machine. `make test` lists these at its end, and fails
/// on them in CI.
pub fn report_skipped(what: &str) {
    report(&format!("NOT TESTED: {what}\n"));
}

/// Reports a check whose data is not part of the repository and is missing. `make test` lists these
/// too, but they fail nothing.
pub fn report_missing_data(what: &str) {
    report(&format!("SKIPPED: {what}\n"));
}

fn report(line: &str) {
    let written = match std::env::var_os("QUORUMLITE_SKIP_LOG") {
        Some(log) => File::options()
            .append(true)
            .open(log)
            .and_then(|mut log| log.write_all(line.as_bytes())),
        // Unlike `eprintln!`, this is not captured by `cargo test`.
        None => std::io::stderr().write_all(line.as_bytes()),
    };
    written.expect("the skipped check is reported");
}

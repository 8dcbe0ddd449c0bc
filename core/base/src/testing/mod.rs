//! Helpers that the tests of several crates share.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

pub mod fuzz;

use std::net::TcpListener;
use std::sync::atomic::{AtomicU16, Ordering};

/// An address on loopback that nobody listens at. Its port is none of those that the system gives away: the listener
/// or the connection of another test might get that while it is free.
pub fn free_address() -> String {
    static NEXT: AtomicU16 = AtomicU16::new(0);
    let first = std::process::id().wrapping_mul(61) as u16;
    loop {
        let port = 12_000 + first.wrapping_add(NEXT.fetch_add(1, Ordering::Relaxed)) % 20_000;
        if let Ok(listener) = TcpListener::bind(("127.0.0.1", port)) {
            return listener.local_addr().expect("its address").to_string();
        }
    }
}

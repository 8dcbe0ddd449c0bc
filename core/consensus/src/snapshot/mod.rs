//! Sending and receiving snapshots of the database.

pub(super) mod data;
pub(super) mod databases;
pub(super) mod io;
pub(super) mod live_database;
pub(super) mod old_copy;
pub(super) mod progress;
pub(super) mod receive;
pub(super) mod retention;
pub(super) mod send;

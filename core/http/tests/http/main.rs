//! Tests of the HTTP server, with real nodes and sockets.

#[path = "../../../tests/support/authority.rs"]
mod authority;
mod backups;
mod browsers;
mod console;
mod event_streams;
mod exchanges;
mod limits;
mod operations;
mod permissions;
mod protocol;
mod sql;
mod support;
mod tls;
mod users;

//! Tests of the HTTP server, with real nodes and sockets.

mod allow_list;
#[path = "../../../tests/support/authority.rs"]
mod authority;
mod backups;
mod browsers;
mod console;
mod databases;
mod dumps;
mod event_streams;
mod exchanges;
mod limits;
mod operations;
mod permissions;
mod protocol;
mod restrictions;
mod sql;
mod support;
mod tls;
mod users;

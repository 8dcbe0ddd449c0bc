//! Network tests: discovery, authentication, high latency and low bandwidth.

mod address_changes;
mod commit_notices;
mod copied_directories;
mod dial_out;
mod http_hook;
mod local_network;
mod lost_first_node;
mod peers;
mod round_trips;
mod security;
mod slow_links;
#[path = "../support/mod.rs"]
mod support;
mod tokens;
#[cfg(feature = "webhooks")]
mod webhooks;

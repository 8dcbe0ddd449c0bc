//! Several processes that share one node.

#[path = "../support/mod.rs"]
mod common;
mod ledger;
mod linger;
mod link;
mod operations;
mod options;
mod sessions;
mod subscriptions;
mod support;
mod takeover;
mod writes;

mod link;
//! Several processes that share one node.

#[path = "../support/mod.rs"]
mod common;
mod ledger;
mod linger;
mod support;
mod takeover;
mod subscriptions;
mod writes;
mod sessions;
mod operations;

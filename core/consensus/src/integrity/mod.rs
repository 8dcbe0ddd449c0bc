//! Checks that a node's log and database match each other and the cluster's history.

pub mod history;
pub mod repair;
pub mod startup_check;

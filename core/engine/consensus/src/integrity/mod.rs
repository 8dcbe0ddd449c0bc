//! Checks that a node's log and database match each other and the cluster's history.

pub mod history;
pub mod offline;
pub mod startup_check;

//! Checks that a node's log and database match each other and the cluster's history.

pub(crate) mod history;
pub(crate) mod repair;
pub(crate) mod startup_check;

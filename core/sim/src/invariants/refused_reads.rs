//! A node that has failed refuses all reads, and the metrics count every refused read
//! (`docs/guides/monitoring.md`).

use std::time::Duration;

use quorumlite::{Consistency, Node, ReadOptions};

use crate::identity::current_node;
use crate::trace::require;

/// Checks that `node`, whose state is `stopped`, answers no read.
pub async fn check_stopped(node: &Node) {
    for level in [Consistency::None, Consistency::Acknowledged, Consistency::Linearizable] {
        let options = ReadOptions {
            consistency: Some(level),
            timeout: Some(Duration::from_millis(100)),
            ..Default::default()
        };
        let is_refused =
            !matches!(node.try_query_blocking(&"SELECT 1".into(), &options), Ok(Some(_)))
                && node.query_with("SELECT 1".into(), options).await.is_err();
        require!(is_refused, "{} has stopped, but reads at {}", current_node(), level.as_str());
    }
}

/// Makes a synchronous read that fails, and one with a staleness limit that no follower meets.
/// Checks that each error is counted. `None` if the node is closed.
pub fn check_counted(node: &Node) -> Option<()> {
    let fresh = ReadOptions {
        consistency: Some(Consistency::None),
        max_staleness: Some(Duration::ZERO),
        ..Default::default()
    };
    for (sql, options) in [("SELECT * FROM missing", ReadOptions::default()), ("SELECT 1", fresh)] {
        let before = read_errors(node)?;
        if let Err(error) = node.try_query_blocking(&sql.into(), &options) {
            let after = read_errors(node)?;
            require!(after > before, "{} does not count {}", current_node(), error.code());
        }
    }
    Some(())
}

fn read_errors(node: &Node) -> Option<f64> {
    let metrics = node.metrics_text().ok()?;
    let line = metrics.lines().find(|line| line.starts_with("quorumlite_read_errors_total"));
    Some(line.and_then(|line| line.rsplit(' ').next()?.parse().ok()).expect("a counter"))
}

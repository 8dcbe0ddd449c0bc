//! Independent writes that share log entries, for a caller that waits for them.

use std::time::Duration;

use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::statement::{ExecuteResult, Statement};
use quorumlite_cluster::GroupedWrite;
use quorumlite_sqlite::Key;

use super::LocalNode;
use crate::write_queue::{group_len, observe};

impl LocalNode {
    /// See [`Node::execute_each`](crate::Node::execute_each).
    pub(crate) async fn write_each(
        &self,
        writes: Vec<(Statement, Option<String>)>,
        timeout: Option<Duration>,
    ) -> Result<Vec<Result<ExecuteResult>>> {
        let _in_flight = self.handle.writes.token();
        let core = self.core()?;
        core.replica.check_not_claimed()?;
        let mut grouped = Vec::with_capacity(writes.len());
        for (statement, key) in writes {
            let key = key.map(|key| Key::of_write(&key, std::slice::from_ref(&statement)));
            grouped.push(GroupedWrite { statement, key: key.transpose()? });
        }
        let mut results = Vec::with_capacity(grouped.len());
        let mut stopped = false;
        while results.len() < grouped.len() && !stopped {
            let rest = &grouped[results.len()..];
            let group = &rest[..group_len(rest.iter())];
            for result in core.writes.execute_group(group, self.deadline(timeout)).await {
                core.counters.wrote(&result);
                // A later group could be applied before one whose outcome is unknown.
                stopped |= result.as_ref().is_err_and(is_unanswered);
                results.push(observe(result, &core.replica.session_index));
            }
        }
        Ok(results)
    }
}

fn is_unanswered(error: &Error) -> bool {
    let ended =
        matches!(error.kind(), ErrorKind::Timeout | ErrorKind::Unavailable | ErrorKind::Closed);
    error.index().is_none() && (ended || error.retryable())
}

//! The steps that use a live query. Each returns the mismatch, if there is one.

use std::time::Duration;

use quorumlite::{Node, Result, Statement, Watch};

use super::case_format::Outcome;

const TIMEOUT: Duration = Duration::from_secs(30);
const IDLE: Duration = Duration::from_millis(50);

/// The handles that stay open between the steps of a case.
#[derive(Default)]
pub struct Subscriptions {
    watch: Option<Watch>,
}

impl Subscriptions {
    pub async fn watch(
        &mut self,
        node: &Node,
        statement: &Statement,
        expected: &Outcome,
    ) -> Result<Option<String>> {
        self.watch = Some(node.watch(statement.sql.clone(), statement.params.clone()).await?);
        self.watch_next(true, expected).await
    }

    pub async fn watch_next(&self, arrives: bool, expected: &Outcome) -> Result<Option<String>> {
        let watch = self.watch.as_ref().expect("an earlier step starts the live query");
        Ok(match watch.next(Some(if arrives { TIMEOUT } else { IDLE })).await? {
            Some(rows) if arrives => expected.rows_difference(&rows),
            None if !arrives => None,
            other => Some(format!("received {other:?}")),
        })
    }
}

//! The steps that use a live query, a feed or a token. Each returns the mismatch, if there is one.

use std::collections::BTreeMap;
use std::time::Duration;

use quorumlite::{Change, Config, Feed, Node, Result, Rights, Role, Rows, Statement, Value, Watch};

use super::case_format::{FeedAction, FeedCall, Outcome, TokenAction};

const TIMEOUT: Duration = Duration::from_secs(30);
const IDLE: Duration = Duration::from_millis(50);

/// The handles that stay open between the steps of a case.
#[derive(Default)]
pub struct Subscriptions {
    watch: Option<Watch>,
    consumer: Option<Feed>,
    position: u64,
    pub token: String,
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

    pub async fn feed(
        &mut self,
        node: &Node,
        call: &FeedCall,
        expected: &Outcome,
    ) -> Result<Option<String>> {
        let mut rows: Vec<Vec<Value>> = Vec::new();
        match call.action {
            FeedAction::Create => node.create_feed(&call.name, call.options.clone()).await?,
            FeedAction::Drop => node.drop_feed(&call.name).await?,
            FeedAction::List => {
                let listed = node.feeds().await?.into_iter().filter(|info| info.name == call.name);
                rows.extend(listed.map(|info| vec![Value::Integer(info.lag as i64)]));
            }
            FeedAction::Open => {
                self.close_consumer().await;
                self.consumer = Some(node.feed(&call.name).await?);
            }
            FeedAction::Next => loop {
                let Some(commit) = self.consumer().next(Some(TIMEOUT)).await? else {
                    return Ok(Some("no commit arrived".into()));
                };
                rows.extend(commit.changes.iter().map(change_row));
                self.position = commit.position;
                if commit.last {
                    break;
                }
            },
            FeedAction::Idle => {
                if let Some(commit) = self.consumer().next(Some(IDLE)).await? {
                    return Ok(Some(format!("received {commit:?}")));
                }
            }
            FeedAction::Writer => {
                let Some(commit) = self.consumer().next(Some(TIMEOUT)).await? else {
                    return Ok(Some("no commit arrived".into()));
                };
                rows.push(vec![commit.writer.into()]);
            }
            FeedAction::Ack => self.consumer().ack(self.position).await?,
            FeedAction::AckStatement => {
                node.execute(self.consumer().ack_statement(self.position)?.sql, ()).await?;
            }
        }
        Ok(expected.rows_difference(&Rows::new(Vec::<String>::new(), rows)))
    }

    pub async fn token(
        &mut self,
        node: &Node,
        action: TokenAction,
        name: &str,
        expected: &Outcome,
    ) -> Result<Option<String>> {
        let mut rows: Vec<Vec<Value>> = Vec::new();
        match action {
            TokenAction::IssueRead => {
                self.token = node.issue_token(name, Rights::Read, None, None).await?
            }
            TokenAction::IssueWrite => {
                let lifetime = Some(Duration::from_secs(30 * 86_400));
                self.token = node.issue_token(name, Rights::Write, lifetime, None).await?;
            }
            TokenAction::IssueReadOnly => {
                let (own, main) = (Some(vec![name.to_owned()]), Some(vec!["main".to_owned()]));
                self.token = node.issue_token_with(name, Rights::Write, None, own, main).await?;
            }
            TokenAction::UpdateRights => {
                node.update_token(name, Some(Rights::Read), None, None).await?
            }
            TokenAction::UpdateDatabases => {
                let main = Some(vec!["main".to_owned()]);
                node.update_token(name, None, main, Some(Vec::new())).await?;
            }
            TokenAction::Revoke => node.revoke_token(name).await?,
            TokenAction::List => {
                for info in node.tokens().await?.into_iter().filter(|info| info.name == name) {
                    let lifetime = info.expires_at_ms.map(|end| (end - info.issued_at_ms) as i64);
                    rows.push(vec![info.rights.as_str().into(), lifetime.into()]);
                }
            }
            TokenAction::Write => {
                let dir = tempfile::tempdir().expect("a directory");
                let config = Config::new(dir.path()).role(Role::Learner).token(&self.token);
                let device = Node::open(config.join(node.status()?.address)).await?;
                let written = device.execute(format!("DELETE FROM {name}"), ()).await;
                device.close().await.and(written)?;
            }
        }
        Ok(expected.rows_difference(&Rows::new(Vec::<String>::new(), rows)))
    }

    pub async fn close_consumer(&mut self) {
        if let Some(consumer) = self.consumer.take() {
            consumer.close().await;
        }
    }

    fn consumer(&self) -> &Feed {
        self.consumer.as_ref().expect("an earlier step opens the feed")
    }
}

/// A change as the cases write it.
fn change_row(change: &Change) -> Vec<Value> {
    let mut row = vec![
        Value::from(change.op.as_str()),
        Value::from(&*change.table),
        Value::from(change.old_rowid),
        Value::from(change.new_rowid),
    ];
    for values in change.before.iter().chain(&change.after) {
        let by_name: BTreeMap<&String, &Value> = change.columns.iter().zip(values).collect();
        row.extend(by_name.into_values().cloned());
    }
    row
}

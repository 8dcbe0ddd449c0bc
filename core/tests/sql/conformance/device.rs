//! The steps of the case's device, which is suspended between them.

use std::collections::BTreeMap;

use quorumlite::{
    Config, Consistency, Node, OutboxRow, OutboxWrite, Result, Role, Rows, Statement, Value,
};
use tempfile::TempDir;

use super::case_format::DeviceAction;
use super::{TIMEOUT, at, databases};

/// The device and its directory, once a step has opened it.
#[derive(Default)]
pub struct Device(Option<(Node, TempDir)>);

impl Device {
    pub fn node(&self) -> &Node {
        &self.0.as_ref().expect("an earlier step opens the device").0
    }

    pub async fn run(&mut self, member: &Node, action: DeviceAction, token: &str) -> Result<Rows> {
        Ok(databases::rows(match action {
            DeviceAction::Open => {
                let dir = tempfile::tempdir().expect("a directory");
                let config = Config::new(dir.path()).role(Role::Learner).token(token);
                let config = config.join(member.status()?.address).offline_writes(true);
                self.0 = Some((Node::open(config.timeout(TIMEOUT)).await?, dir));
                self.sync().await?
            }
            DeviceAction::Sync => self.sync().await?,
            DeviceAction::Rejected => {
                self.oldest_rejected().await?.rows.iter().flat_map(rejected_lines).collect()
            }
            DeviceAction::Dismiss => {
                self.node().outbox().dismiss(self.oldest_rejected().await?.id).await?;
                Vec::new()
            }
            DeviceAction::ApplyAgain => {
                let outbox = self.node().outbox();
                let id = outbox.apply_again(self.oldest_rejected().await?.id).await?;
                let added = outbox.pending().await?.pop().expect("a pending write");
                assert_eq!((added.id, added.rejected_at_ms), (id, None));
                Vec::new()
            }
        }))
    }

    pub async fn close(self) -> Result<()> {
        let Some((node, _dir)) = self.0 else { return Ok(()) };
        node.close().await
    }

    /// Returns the code of each rejected write.
    async fn sync(&self) -> Result<Vec<Vec<Value>>> {
        let node = self.node();
        node.resume().await?;
        node.outbox().flush(None).await?;
        node.query_with(Statement::from("SELECT 1"), at(Some(Consistency::Linearizable))).await?;
        node.suspend().await?;
        let code = |write: OutboxWrite| {
            assert!(write.added_at_ms > 0 && write.rejected_at_ms > Some(0));
            vec![Value::from(write.error.expect("a reason").code().as_str())]
        };
        Ok(node.outbox().rejected().await?.into_iter().map(code).collect())
    }

    async fn oldest_rejected(&self) -> Result<OutboxWrite> {
        let rejected = self.node().outbox().rejected().await?;
        Ok(rejected.into_iter().next().expect("a rejected write"))
    }
}

/// A row of a rejected write as the cases write it.
fn rejected_lines(row: &OutboxRow) -> Vec<Vec<Value>> {
    let names = [&row.table].into_iter().chain(&row.key);
    let mut lines = vec![Vec::from_iter(names.map(|name| Value::from(name.as_str())))];
    for (word, values) in [("seen", &row.seen), ("wanted", &row.wanted), ("found", &row.found)] {
        let Some(values) = values else { continue };
        let by_name: BTreeMap<&String, &Value> = row.columns.iter().zip(values).collect();
        lines.push([Value::from(word)].into_iter().chain(by_name.into_values().cloned()).collect());
    }
    lines
}

//! `quorumlite move`: makes the application run on another member.

use std::io::{self, Write};
use std::path::Path;
use std::time::{Duration, Instant};

use quorumlite::tool::fences;
use quorumlite::{Config, Error, ErrorCode, Member, Node, Status};
use serde_json::json;

use super::monitor::is_standby;
use crate::connect::NodeConnection;
use crate::failure::Failure;
use crate::paths::require_database;

/// The old instance has half of this to stop.
const TIMEOUT: Duration = Duration::from_secs(60);

/// How long the command waits for a leader.
const ELECTION_TIME: Duration = Duration::from_secs(5);

/// Short, so that a target that gives up at once is noticed.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// A hook or a command that fails within this time fails the move.
const START_TIME: Duration = Duration::from_secs(1);

/// Moves the application to `member`, or else to any standby, and waits until it is active there.
pub fn move_application(dir: &Path, member: Option<String>, json: bool) -> Result<(), Failure> {
    require_database(dir)?;
    let target = NodeConnection::open(Config::new(dir).client_only(true))?.once(async |node| {
        let target = choose_target(node, member).await?;
        let request = fences::request_move(node, &target).await?;
        let began = Instant::now();
        while node.status()?.active_node.as_ref() != Some(&target) {
            if began.elapsed() > TIMEOUT {
                let message =
                    format!("{target} did not take over in time: see the output of its `run`");
                return Err(Error::new(ErrorCode::Timeout, message).into());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        // It would expire anyway.
        _ = request.release().await;
        tokio::time::sleep(START_TIME).await;
        if node.status()?.active_node.as_ref() != Some(&target) {
            let message =
                format!("the application did not start on {target}: see the output of its `run`");
            return Err(Error::new(ErrorCode::NotReady, message).into());
        }
        Ok(target)
    })?;
    let text = if json {
        json!({ "active_node": target }).to_string()
    } else {
        format!("the application is now active on {target}")
    };
    Ok(writeln!(io::stdout(), "{text}")?)
}

/// The members and the node's status, once it serves. The leadership follows the active instance, so
/// there is no leader for a moment after each failover.
async fn once_serving(node: &Node) -> Result<(Vec<Member>, Status), Failure> {
    let began = Instant::now();
    loop {
        let members = node.members().await?;
        let status = node.status()?;
        match status.not_serving {
            None => return Ok((members, status)),
            Some(reason) if began.elapsed() > ELECTION_TIME => {
                return Err(Error::new(ErrorCode::NotReady, reason).into());
            }
            Some(_) => tokio::time::sleep(POLL_INTERVAL).await,
        }
    }
}

async fn choose_target(node: &Node, wanted: Option<String>) -> Result<String, Failure> {
    let (members, status) = once_serving(node).await?;
    let Some(active) = status.active_node else {
        let message = "there is no single active instance: the application must run under \
                       `quorumlite run` in a cluster, with --instances one";
        return Err(Failure::usage(message));
    };
    let standbys = members.into_iter().filter(is_standby).map(|member| member.node_id);
    let standbys: Vec<_> = standbys.collect();
    match (wanted, standbys.first()) {
        (Some(id), _) if id == active || standbys.contains(&id) => Ok(id),
        (None, Some(id)) => Ok(id.clone()),
        (_, None) => Err(Failure::usage(
            "no healthy standby is running: start `quorumlite run` on another member",
        )),
        (Some(id), _) => Err(Failure::usage(format!(
            "{id} is not a healthy standby: choose one of {}",
            standbys.join(", ")
        ))),
    }
}

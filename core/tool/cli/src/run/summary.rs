//! The lines that say where the node is, and how many copies the data has.

use quorumlite::tool::fences;
use quorumlite::{Node, Result};

use super::replication::Replication;
use super::say;

/// Describes the `node` that has just been opened. `is_new` is true if that has created it, and
/// `has_peers` if it was told to look for other members.
pub async fn print(
    replication: &Replication,
    node: &Node,
    is_new: bool,
    has_peers: bool,
) -> Result<()> {
    let status = node.status()?;
    let name = &status.node_id;
    let role = status.role.as_str();
    let dir = replication.dir().display();
    let note = match &status.address {
        _ if !node.is_owner() => format!(" (shared with process {})", status.owner_pid),
        _ if status.failures_tolerated.is_none() => " (dial-out replica)".to_owned(),
        None => " (standalone, not replicated)".to_owned(),
        Some(_) => String::new(),
    };
    say(format!("{} is managed by the node in {dir}{note}", replication.first.display())).await;
    if !note.is_empty() {
        return Ok(());
    }
    let size = match status.members.len() {
        1 => "1 member".to_owned(),
        count => format!("{count} members"),
    };
    say(match (is_new, fences::report(node, None).await?.is_founder) {
        (true, true) => format!("{name} founded a new cluster of {size}"),
        (true, false) => format!("{name} joined a cluster of {size} as a {role}"),
        (false, true) => format!("{name} is a {role} in a cluster of {size}, which it founded"),
        (false, false) => format!("{name} rejoined a cluster of {size} as a {role}"),
    })
    .await;
    if is_new && status.members.len() == 1 && !has_peers {
        say(format!(
            "warning: this is a new cluster, because neither QUORUMLITE_JOIN nor QUORUMLITE_PEERS \
             is set. If this machine belongs to an existing cluster, stop it, remove {dir} and \
             the new database files, and set QUORUMLITE_JOIN"
        ))
        .await;
    }
    Ok(())
}

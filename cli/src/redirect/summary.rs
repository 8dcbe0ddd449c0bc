//! The lines that say where a redirected file's data is, and how many copies it has.

use std::path::Path;

use quorumlite::{Node, Result, supervision};

use super::{is_empty, options};
use crate::paths;

/// Describes the `node` that has just been opened in `dir` for `file`. `is_new` is true if that created it.
pub async fn describe(
    (file, dir): (&Path, &Path),
    position: usize,
    node: &Node,
    is_new: bool,
) -> Result<Vec<String>> {
    let (status, has_pages) = (node.status()?, paths::has_places(dir));
    let (name, role, dir) = (&status.node_id, status.role.as_str(), dir.display());
    let redirected = match has_pages {
        true => format!("quorumlite: {} is managed by the node in {dir}", file.display()),
        false => format!("quorumlite: redirected {} to {dir}", file.display()),
    };
    if !node.is_owner() {
        return Ok(vec![format!("{redirected} (shared with process {})", status.owner_pid)]);
    } else if status.failures_tolerated.is_none() {
        return Ok(vec![format!("{redirected} (dial-out replica)")]);
    } else if status.address.is_none() {
        return Ok(vec![format!("{redirected} (standalone, not replicated)")]);
    }
    let is_founder = supervision::report(node, None).await?.is_founder;
    let size = match status.members.len() {
        1 => "1 member".to_owned(),
        count => format!("{count} members"),
    };
    let entered = match (is_new, is_founder) {
        (true, true) => format!("founded a new cluster of {size}"),
        (true, false) => format!("joined a cluster of {size} as a {role}"),
        (false, true) => format!("is a {role} in a cluster of {size}, which it founded"),
        (false, false) => format!("rejoined a cluster of {size} as a {role}"),
    };
    let mut lines = vec![redirected, format!("quorumlite: {name} {entered}")];
    let is_alone = status.members.len() == 1 && !options::has_peers(position);
    if is_alone && has_pages && is_new {
        lines.push(format!(
            "quorumlite: warning: this is a new cluster, because neither QUORUMLITE_JOIN nor \
             QUORUMLITE_PEERS is set. If this machine belongs to an existing cluster, stop it, remove \
             {dir} and the new database files, and set QUORUMLITE_JOIN"
        ));
    } else if is_alone && !has_pages && is_empty(node).await {
        lines.push(format!(
            "quorumlite: warning: this cluster starts with an empty database, because neither \
             QUORUMLITE_JOIN nor QUORUMLITE_PEERS is set. If this machine belongs to an existing \
             cluster, stop it, save any writes with `quorumlite backup {dir} copy.db`, remove that \
             directory, and set QUORUMLITE_JOIN"
        ));
    }
    Ok(lines)
}

//! `quorumlite remove`, `quorumlite promote` and `quorumlite transfer`.

use std::io::{self, Write};

use quorumlite::AdminCommand;
use serde_json::json;

use crate::args::MemberArgs;
use crate::connect::NodeConnection;
use crate::failure::Failure;
use crate::run::require_database;

/// Removes a member from its cluster.
pub fn remove(args: MemberArgs, force: bool, json: bool) -> Result<(), Failure> {
    let id = &args.member;
    admin("remove_member", &args, force)?;
    let text = if json { json!({ "removed": id }).to_string() } else { format!("{id} is removed") };
    Ok(writeln!(io::stdout(), "{text}")?)
}

/// Makes a learner a voter.
pub fn promote(args: MemberArgs, json: bool) -> Result<(), Failure> {
    let id = &args.member;
    admin("promote", &args, false)?;
    let text =
        if json { json!({ "voter": id }).to_string() } else { format!("{id} is now a voter") };
    Ok(writeln!(io::stdout(), "{text}")?)
}

/// Transfers leadership to another voter.
pub fn transfer(args: MemberArgs, json: bool) -> Result<(), Failure> {
    let id = &args.member;
    admin("transfer_leadership", &args, false)?;
    let text = if json {
        json!({ "leader_id": id }).to_string()
    } else {
        format!("{id} is now the leader")
    };
    Ok(writeln!(io::stdout(), "{text}")?)
}

fn admin(name: &str, args: &MemberArgs, force: bool) -> Result<(), Failure> {
    require_database(&args.dir)?;
    let command = AdminCommand { name: name.into(), node_id: args.member.clone(), force };
    NodeConnection::new(&args.dir, &args.node)?
        .once(async |node| Ok(node.admin(command, None).await?))
}

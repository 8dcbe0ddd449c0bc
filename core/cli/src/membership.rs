//! `quorumlite remove`, `quorumlite promote` and `quorumlite transfer`.

use quorumlite::AdminCommand;
use serde_json::json;

use crate::args::MemberArgs;
use crate::connect::NodeConnection;
use crate::failure::Failure;
use crate::output::print_result;

/// Removes a member from its cluster.
pub fn remove(args: MemberArgs, force: bool, json: bool) -> Result<(), Failure> {
    let id = &args.member;
    admin("remove_member", &args, force)?;
    Ok(print_result(json, json!({ "removed": id }), &format!("{id} is removed"))?)
}

/// Makes a learner a voter.
pub fn promote(args: MemberArgs, json: bool) -> Result<(), Failure> {
    let id = &args.member;
    admin("promote", &args, false)?;
    Ok(print_result(json, json!({ "voter": id }), &format!("{id} is now a voter"))?)
}

/// Transfers leadership to another voter.
pub fn transfer(args: MemberArgs, json: bool) -> Result<(), Failure> {
    let id = &args.member;
    admin("transfer_leadership", &args, false)?;
    Ok(print_result(json, json!({ "leader_id": id }), &format!("{id} is now the leader"))?)
}

fn admin(name: &str, args: &MemberArgs, force: bool) -> Result<(), Failure> {
    let command = AdminCommand { name: name.into(), node_id: args.member.clone(), force };
    NodeConnection::existing(&args.dir, &args.node)?
        .once(async |node| Ok(node.admin(command, None).await?))
}

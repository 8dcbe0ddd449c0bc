//! `quorumlite remove`, `quorumlite promote` and `quorumlite transfer`.

use quorumlite::Node;
use serde_json::json;

use crate::args::MemberArgs;
use crate::connect::NodeConnection;
use crate::failure::Failure;
use crate::output::print_result;

/// Removes a member from its cluster.
pub fn remove(args: MemberArgs, force: bool, json: bool) -> Result<(), Failure> {
    let id = &args.member;
    run(&args, async |node| node.remove_member(id, force, None).await)?;
    Ok(print_result(json, json!({ "removed": id }), &format!("{id} is removed"))?)
}

/// Makes a learner a voter.
pub fn promote(args: MemberArgs, json: bool) -> Result<(), Failure> {
    let id = &args.member;
    run(&args, async |node| node.promote(id, None).await)?;
    Ok(print_result(json, json!({ "voter": id }), &format!("{id} is now a voter"))?)
}

/// Transfers leadership to another voter.
pub fn transfer(args: MemberArgs, json: bool) -> Result<(), Failure> {
    let id = &args.member;
    run(&args, async |node| node.transfer_leadership(id, None).await)?;
    Ok(print_result(json, json!({ "leader_id": id }), &format!("{id} is now the leader"))?)
}

fn run(
    args: &MemberArgs,
    call: impl AsyncFn(&Node) -> quorumlite::Result<()>,
) -> Result<(), Failure> {
    NodeConnection::existing(&args.dir, &args.node)?.once(async |node| Ok(call(node).await?))
}

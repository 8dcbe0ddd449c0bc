//! `quorumlite remove` and `quorumlite transfer`.

use std::io::{self, Write};

use serde_json::json;

use crate::args::MemberArgs;
use crate::failure::Failure;
use crate::reach::Reached;
use crate::run::check_there;

/// Removes a member from its cluster.
pub fn remove(args: MemberArgs, force: bool, json: bool) -> Result<(), Failure> {
    let id = &args.member;
    reach(&args)?.once(async |client| Ok(client.remove_member(id, force).await?))?;
    let said = if json { json!({ "removed": id }).to_string() } else { format!("{id} is removed") };
    Ok(writeln!(io::stdout(), "{said}")?)
}

/// Has another voter lead.
pub fn transfer(args: MemberArgs, json: bool) -> Result<(), Failure> {
    let id = &args.member;
    reach(&args)?.once(async |client| Ok(client.transfer_leadership(id).await?))?;
    let said = if json { json!({ "leader_id": id }).to_string() } else { format!("{id} leads") };
    Ok(writeln!(io::stdout(), "{said}")?)
}

fn reach(args: &MemberArgs) -> Result<Reached, Failure> {
    check_there(&args.dir)?;
    Reached::new(&args.dir, &args.node)
}

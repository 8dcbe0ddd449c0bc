//! Reads a lock's holder from the node's replica, without going through the log.

use quorumlite_base::error::{Error, Result};
use quorumlite_system::leases::LONGEST_NAME;

use crate::backend::Backend;
use crate::ipc::protocol::subscription_call::Call;
use crate::ipc::protocol::{Holder, NextLockHolder, reply, unexpected};

/// The holder of a lock.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LockHolder {
    /// The node on which the lock was acquired.
    pub node_id: String,
    /// The [fencing token](crate::Lock::token).
    pub token: u64,
}

/// See [`Node::lock_holder`](crate::Node::lock_holder).
pub(crate) async fn lock_holder(node: &Backend, name: &str) -> Result<Option<LockHolder>> {
    check_name(name)?;
    decode(node.ask(Call::LockHolder(name.to_owned()).into()).await?)
}

/// See [`Node::next_lock_holder`](crate::Node::next_lock_holder).
pub(crate) async fn next_lock_holder(
    node: &Backend,
    name: &str,
    known: Option<u64>,
) -> Result<Option<LockHolder>> {
    check_name(name)?;
    let call = Call::NextLockHolder(NextLockHolder { name: name.to_owned(), known });
    decode(node.ask(call.into()).await?)
}

fn decode(body: Option<reply::Body>) -> Result<Option<LockHolder>> {
    match body {
        None => Ok(None),
        Some(reply::Body::Holder(Holder { node_id, token })) => {
            Ok(Some(LockHolder { node_id, token }))
        }
        Some(_) => Err(unexpected()),
    }
}

pub(super) fn check_name(name: &str) -> Result<()> {
    if name.is_empty() || name.len() > LONGEST_NAME || name.contains('\0') {
        let message = format!("a lock name must have 1 to {LONGEST_NAME} bytes and no NUL");
        return Err(Error::invalid(message));
    }
    Ok(())
}

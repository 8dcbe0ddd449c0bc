//! The client's side of a node that another process owns.
//!
//! A [`Link`] connects to one owner. A [`RemoteNode`] outlives its links.

mod handle;
mod link;
mod reads;
mod writes;

pub(crate) use handle::RemoteNode;
pub(crate) use link::{CallError, Link, RemoteObject};

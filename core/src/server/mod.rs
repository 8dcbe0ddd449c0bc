//! The owner's side: accepts other processes, and runs their calls on a local handle.
//!
//! [`listener`] accepts connections, [`connection`] serves them, and [`dispatch`]
//! turns each message into the request that a handle in this process would make.
//! [`drain`] orders the shutdown.

mod admin;
mod client;
mod connection;
mod dispatch;
mod drain;
mod listener;
#[cfg(test)]
mod tests;
mod writes;

pub(crate) use listener::start;

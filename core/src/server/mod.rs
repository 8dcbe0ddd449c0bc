//! The owner's side: accepts other processes, and runs their calls on a local handle.
//!
//! [`listener`] accepts connections, [`connection`] serves them, and [`dispatch`]
//! passes each call to the module for its family. [`drain`] orders the shutdown.

mod admin;
mod client;
mod connection;
mod dispatch;
mod drain;
mod listener;
mod reads;
mod subscriptions;
pub(crate) mod supervisor;
#[cfg(test)]
mod tests;
mod writes;

pub(crate) use listener::start;

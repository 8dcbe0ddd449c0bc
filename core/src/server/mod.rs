//! The owner's side: accepts other processes, and runs their calls on a local handle.
//!
//! [`listener`] accepts connections, [`connection`] and [`direct`] serve them, and [`dispatch`]
//! passes each call to the module for its family. [`handover`] orders the shutdown.

mod callbacks;
mod admin;
mod backups;
mod client;
mod connection;
mod direct;
mod dispatch;
mod handover;
mod listener;
mod reads;
#[cfg(test)]
mod tests;

pub(crate) use listener::start;
mod subscriptions;
mod writes;
mod sessions;
mod transactions;

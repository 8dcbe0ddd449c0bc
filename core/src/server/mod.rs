//! The owner's side: accepts other processes, and runs their calls on a local handle.
//!
//! [`listener`] accepts connections, [`connection`] and [`direct`] serve them, and [`dispatch`]
//! passes each call to the module for its family. [`handover`] orders the shutdown.

mod admin;
mod backups;
mod callbacks;
mod client;
mod connection;
mod direct;
mod dispatch;
mod handover;
mod listener;
mod reads;
mod sessions;
mod subscriptions;
#[cfg(test)]
mod tests;
mod transactions;
mod writes;

pub(crate) use listener::start;

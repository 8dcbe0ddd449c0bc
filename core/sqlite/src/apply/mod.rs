//! How a command becomes rows: the writer, its transaction, one command, one statement, and what is
//! remembered of it so that it is never applied twice.

mod alter;
mod alter_cost;
pub(super) mod answers;
mod bind;
pub(super) mod brake;
pub(super) mod budget;
pub(super) mod carried;
mod client;
pub(super) mod command;
pub(super) mod compile;
pub(super) mod dispatch;
pub(super) mod execute;
pub(super) mod explain;
#[cfg(debug_assertions)]
pub(super) mod fault;
pub(super) mod foreign_keys;
pub(super) mod halt;
pub(super) mod keys;
pub mod leases;
pub(super) mod meta;
mod ordinary;
pub(super) mod recent;
pub(super) mod record;
pub(super) mod repair;
pub(super) mod replay;
pub(super) mod rowids;
pub(super) mod settings;
pub(super) mod step;
pub(super) mod undone;
pub(super) mod writer;
pub(super) mod written;

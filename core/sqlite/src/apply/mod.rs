//! How a command becomes rows: the writer, its transaction, one command, one statement, and what is
//! remembered of it so that it is never applied twice.

pub(crate) mod command;
pub(crate) mod dispatch;
pub(crate) mod entry;
pub(crate) mod import;
pub(crate) mod install;
pub(crate) mod load;
pub(crate) mod load_step;
pub(crate) mod open;
pub(crate) mod repair;
pub(crate) mod replay;
pub(crate) mod step;
pub(crate) mod writer;

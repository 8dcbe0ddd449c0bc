//! [`database::Database`] and operations on the whole file: checkpoints, page images, copies, dumps
//! and checks.

pub(crate) mod check;
pub(crate) mod checkpoint;
pub(crate) mod checkpoint_policy;
pub(crate) mod checkpointer;
pub(crate) mod content_hash;
pub(crate) mod copy;
pub(crate) mod database;
mod digest_exchange;
pub(crate) mod digests;
pub(crate) mod dump;
mod erase;
pub(crate) mod feeds;
pub(crate) mod image;
pub(crate) mod image_file;
pub(crate) mod integrity;
pub(crate) mod placeholders;
pub(crate) mod plain_file;
pub(crate) mod private_copy;
mod scrub;
pub(crate) mod space;
pub(crate) mod usage;
pub(crate) mod verify;

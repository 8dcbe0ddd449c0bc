//! Tests of the VFS alone: the bundled SQLite calls it, and a [`node::Node`] without a cluster
//! answers it.

mod node;
mod offers;
mod pending;
mod private_wal;
mod reads;
mod writes;

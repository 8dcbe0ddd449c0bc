//! The owner's side: accepts other processes, and runs their calls on a local handle.

mod client;

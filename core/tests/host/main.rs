//! A node in somebody else's process: one that closes descriptors, changes its working directory, removes or
//! moves files, blocks signals, forks, and may have no more threads or files; and what a node costs it. Each test
//! has a process of its own.

#![cfg(unix)]

mod file_modes;
mod files;
mod fork;
mod idle;
mod leaks;
mod logging;
mod open_files;
#[path = "../support/mod.rs"]
mod support;
mod threads;

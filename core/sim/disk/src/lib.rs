//! Simulates disk errors and power cuts, for `core/tests/crash_points` and `core/sim`.
//!
//! Linking this crate intercepts the program's file system calls ([`calls`]). From the recording,
//! [`model`] reconstructs the states that a power cut could leave.

#![cfg(target_os = "linux")]

pub mod calls;
pub mod model;

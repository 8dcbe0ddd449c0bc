//! A disk that fails and loses power, for the fault walk (`core/tests/fault_walk`) and the simulation (`core/sim`).
//!
//! A program that uses this crate has its system calls on files taken over ([`calls`]); from what they recorded,
//! [`model`] lays down what a power cut could leave.

#![cfg(target_os = "linux")]

pub mod calls;
pub mod model;

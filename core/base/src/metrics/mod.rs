//! Node metrics: [`figures`] collects them, [`text`] formats them for Prometheus, and [`Recorded`]
//! passes them to the application's recorder for the `metrics` crate.
//!
//! Each component keeps its own counters. The cost to a call is one atomic addition.

mod counters;
mod figures;
mod histogram;
mod recorder;
mod text;

pub use counters::Counters;
pub use figures::{Counted, figures};
pub use histogram::{Buckets, Histogram};
pub use recorder::Recorded;
pub use text::text;

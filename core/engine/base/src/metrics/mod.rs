//! Node metrics: [`samples`] collects them, [`text`] formats them for Prometheus, and [`Exporter`]
//! passes them to the application's recorder for the `metrics` crate.
//!
//! Each component keeps its own counters. A read costs one atomic addition; a write is also timed.

mod counters;
mod histogram;
mod recorder;
mod samples;
mod text;

pub use counters::Counters;
pub use histogram::{Buckets, Histogram};
pub use recorder::Exporter;
pub use samples::{Totals, samples};
pub use text::{text, with_not_serving};

//! What a node counts, for machines to read: [`figures`] gathers it, [`text`] writes it for Prometheus, and
//! [`Recorded`] hands it to the recorder that the application has installed for the crate `metrics`.
//!
//! Each room counts its own (the log its syncs, the transport its bytes); nothing here is on the way of a call
//! but one atomic addition.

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

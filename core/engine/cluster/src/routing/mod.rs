//! Takes requests to the leader, and decides what a read must include.

pub(super) mod acknowledge;
pub(super) mod deadline;
pub(super) mod failover;
pub(super) mod leader;
pub(super) mod read_lease;
pub(super) mod reads;
mod relay;
pub(super) mod request_id;

pub use acknowledge::log_index;
pub use request_id::{Caller, ExternalId, RequestId, RequestIds};

//! The queues in which calls wait before they take a thread, a descriptor or the write lock.
//!
//! Waiting here costs only memory. A call passes them in the order [`Turns`], [`Descriptors`],
//! threads, and never waits for an earlier one while it has a later one's permit, except as
//! [`Turns`] describes.

mod descriptors;
mod queue;
mod turns;

pub use self::descriptors::DescriptorPermit;
pub(crate) use self::descriptors::Descriptors;
pub(crate) use self::queue::Queue;
pub use self::queue::{Deadline, Patience, Permit};
pub use self::turns::{Turn, Turns};

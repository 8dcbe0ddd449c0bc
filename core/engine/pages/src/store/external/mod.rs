//! Deals with files that other programs have added, changed, moved or deleted.
//!
//! The [`Watcher`] finds such a change and describes it. The caller then decides: [`Adoption`]
//! helps to commit what the change means, and [`Repair`] restores the file instead.

mod adoption;
mod finding;
mod repair;
mod watcher;

pub use self::adoption::Adoption;
pub use self::finding::{Difference, Examined, Finding};
pub use self::repair::Repair;
pub use self::watcher::Watcher;

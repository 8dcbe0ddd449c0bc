//! File policy: where an application's databases are, and how its processes reach them.

// Which paths are replicated, and by which node.
#[cfg(target_os = "linux")]
pub use quorumlite_pages::FolderLock;
pub use quorumlite_pages::{Paths, Places, is_on_network, resolve};

pub use crate::api::places::{check_format, parse_places, set_places};

// The names that the node reserves among the application's files.
pub use quorumlite_pages::store::{copies_folder, original_path};
pub use quorumlite_pages::{FILES_DATABASE, FOLDER, RESERVED_SUFFIX, markers};

// The connections of the application, and of the tool itself.
pub use quorumlite_vfs::{DENIALS_VARIABLE, Mount, Options, capture_error, parse_duration};

// How the node learns that an application is running on its files.
pub use quorumlite_pages::proto::{Runner, Supervise};

// The targets of the log records that tell the user about files.
pub use quorumlite_pages::PROGRESS_TARGET;
pub use quorumlite_pages::store::FILES_TARGET;

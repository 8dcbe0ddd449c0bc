//! Why replicas agree: the clock, randomness, functions and statistics that are the same on every
//! node, what is refused because it cannot be, and the hash by which replicas are compared.

pub(super) mod analyze;
pub(super) mod authorizer;
mod bm25;
mod calls;
pub(super) mod clock_vfs;
pub(super) mod content_hash;
pub(super) mod context;
pub(super) mod count;
mod django;
mod excerpts;
pub(super) mod external_content;
pub(super) mod full_text;
pub(super) mod functions;
pub(super) mod generated;
pub(super) mod joins;
pub(super) mod json_patch;
pub(super) mod local_time;
pub(super) mod math;
pub(super) mod modules;
mod moments;
pub(super) mod names;
pub(super) mod patterns;
pub(super) mod planner;
pub(super) mod pragmas;
pub(super) mod precheck;
pub(super) mod questions;
pub(super) mod refusals;
pub(super) mod regexp;
mod seen;
pub(super) mod shadow;
mod strings;
pub(super) mod substring;
pub(super) mod tables;
mod texts;
mod variance;
pub(super) mod zones;

//! The rules that keep replicas identical: the authorizer, checks on statements and on the schema,
//! and query planner settings.

pub(crate) mod alter_cost;
pub(crate) mod analyze;
pub(crate) mod authorizer;
pub(crate) mod automerge;
pub(crate) mod catalog;
pub(crate) mod column_names;
pub(crate) mod compile_cost;
pub(crate) mod external_content;
pub(crate) mod fts_state;
pub(crate) mod generated;
pub(crate) mod joins;
pub(crate) mod local_time;
pub(crate) mod modules;
pub(crate) mod observations;
pub(crate) mod planner;
pub(crate) mod pragmas;
pub(crate) mod refusals;
pub(crate) mod request;
pub(crate) mod schema;
pub(crate) mod shadow;
pub(crate) mod stored_like;
pub(crate) mod table_access;

//! Checks on statements and their results, besides the authorizer's rules for each scope.

pub(crate) mod allow_list;
pub(crate) mod rebuilds;
pub(crate) mod redaction;
pub(crate) mod stored_like;
pub(crate) mod vector_tables;

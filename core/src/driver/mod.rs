//! Building blocks for drivers that put a SQLite-style API, such as Python's DB-API, on a
//! [`Session`](crate::Session). Applications do not need this module.

mod generated;
mod insert;
mod linger;
mod relay;
mod url;
mod url_value;

pub use insert::MultiRowInsert;
pub use linger::{SharedNode, close_lingering, close_shared};
pub(crate) use linger::{close_lingering_in, close_obstructing};
#[doc(hidden)]
pub use quorumlite_cluster::backup_file::AutoDecompress;
pub use quorumlite_sqlite::{
    Verb, first_keyword, first_statement, limit, location, mentions, offset_in, tokens, unquote,
};
pub use relay::{Call, CallbackRelay};
pub use url::{connection_defaults, connection_options, parse_url};
pub use url_value::UrlValue;

pub use crate::remote::blocking;
pub use crate::sql_text::{is_blank, is_complete, split_at_parameters, split_script};
pub use crate::watch::WrittenTables;
use crate::{Consistency, Node};

/// The level of a driver's reads, unless the application chooses one. Programs written for SQLite
/// expect to see every acknowledged write, but a dial-out replica must read without a network.
pub fn default_consistency(node: &Node) -> Consistency {
    if node.backend.is_dial_out() { Consistency::Session } else { Consistency::Acknowledged }
}

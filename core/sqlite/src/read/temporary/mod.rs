//! The temporary tables, views and indexes of one session. No other node learns of them.
//!
//! They lie in the `temp` database of a connection that is the session's own ([`tables`]). That connection is a guest: for
//! each call it is shown the state that a snapshot holds, through files that cannot be written. So it holds nothing up between
//! two calls, and whatever ends reads ends its statements.
//!
//! [`names`] tells which statements come here, [`call`] carries them out, [`reads`] finds what they need of the replicated
//! tables, and [`image`] is a copy: to go back to, and for while the connection is closed.

pub(crate) mod image;
pub(crate) mod names;
pub(crate) mod reads;
pub(crate) mod tables;

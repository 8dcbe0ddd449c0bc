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

use std::cell::Cell;
use std::marker::PhantomData;

use quorumlite_base::error::{Error, ErrorKind};

/// The most that the temporary objects of a session may take, in pages: 64 MiB.
const MOST_PAGES: u32 = 16 << 10;
/// The same for all copies that its open transaction may go back to.
const MOST_KEPT_PAGES: u32 = 4 * MOST_PAGES;

thread_local! {
    static ON_OWN: Cell<bool> = const { Cell::new(false) };
}

/// While it lives, this thread is on the connection of a session, where a reader may change what is temporary.
pub struct SessionConnection(PhantomData<*const ()>);

impl SessionConnection {
    fn begin() -> SessionConnection {
        ON_OWN.set(true);
        SessionConnection(PhantomData)
    }

    pub(crate) fn is_active() -> bool {
        ON_OWN.get()
    }
}

impl Drop for SessionConnection {
    fn drop(&mut self) {
        ON_OWN.set(false);
    }
}

fn too_large(message: &str) -> Error {
    Error::new(ErrorKind::Busy, "BUSY_TEMP_TOO_LARGE", message).with_retryable(false)
}

/// The refusal of a write that other nodes could not repeat.
fn in_replicated_write() -> Error {
    Error::new(
        ErrorKind::Forbidden,
        "FORBIDDEN_TEMP_IN_WRITE",
        "a write to what is replicated runs on every node, and only this session has its temporary tables and views: it \
         cannot read them, nor be in one batch with statements about them. Read the rows first and pass them as parameters, \
         or send the statements one by one",
    )
}

/// The refusal of a statement that would not see what its transaction has written.
fn after_replicated_write() -> Error {
    Error::new(
        ErrorKind::Forbidden,
        "FORBIDDEN_TEMP_AFTER_WRITE",
        "a statement with temporary tables or views cannot read what the open transaction may have changed of the replicated \
         tables or of their schema: commit first, or send it before those writes",
    )
}

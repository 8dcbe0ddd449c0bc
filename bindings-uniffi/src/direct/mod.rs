//! The JVM's path for frequent calls. UniFFI reaches Rust through JNA, where a call takes several
//! microseconds and an asynchronous method needs about ten calls. Here, one JNI call carries one
//! buffer each way, and UniFFI still generates the code that reads and writes the buffers.

mod blocking;
mod jni;
mod messages;
mod pending;

use std::panic::catch_unwind;
use std::sync::Weak;

pub use blocking::NativeCursor;
pub use messages::{DirectReply, DirectRequest, SessionCounter};
use quorumlite::driver::setting_changed_by;
use quorumlite::{Error, Session};
use quorumlite_ffi::SqlHandle;
use uniffi::{Lift, Lower};

use crate::UniFfiTag;

use crate::error::NativeError;
use crate::generated::TransactionOptions;
use crate::operation::{Result, block_on};
use crate::sql::Call;
use crate::targets::Target;
use crate::transaction::NativeAttempts;

/// Answers a serialized [`DirectRequest`] for the target `key`. The answer is 0 and a
/// [`DirectReply`], or 1 and a [`NativeError`]. Never unwinds.
pub(crate) fn exchange(key: u64, request: &[u8]) -> Vec<u8> {
    let answer = || match <DirectRequest as Lift<UniFfiTag>>::try_read(&mut &*request) {
        Ok(request) => encode(dispatch(key, request)),
        Err(_) => encode(Err(NativeError::invalid_request())),
    };
    catch_unwind(answer).unwrap_or_else(|_| encode(Err(NativeError::panic())))
}

fn encode(reply: Result<DirectReply>) -> Vec<u8> {
    let mut out = Vec::with_capacity(512);
    out.push(reply.is_err().into());
    match reply {
        Ok(reply) => Lower::<UniFfiTag>::write(reply, &mut out),
        Err(error) => Lower::<UniFfiTag>::write(error, &mut out),
    }
    out
}

pub(crate) fn dispatch(key: u64, request: DirectRequest) -> Result<DirectReply> {
    match request {
        DirectRequest::Start { call } => pending::start(Call::new(key, call)?),
        DirectRequest::Cancel { id } => {
            pending::cancel(id);
            Ok(DirectReply::Done)
        }
        DirectRequest::Count { counter } => on_session(key, |session| Ok(count(session, counter))),
        DirectRequest::Execute { statement } => on_session(key, |session| {
            let setting = setting_changed_by(&statement.sql);
            let (rows, rest, rows_affected) = blocking::execute(session, statement)?;
            Ok(DirectReply::Batch { rows, rest, rows_affected, setting })
        }),
        DirectRequest::Describe { sql } => on_session(key, |session| {
            Ok(DirectReply::Described { info: block_on(session.describe(sql))? })
        }),
        DirectRequest::NextCompleted => {
            Ok(DirectReply::Counted { count: pending::next_completed().cast_signed() })
        }
        DirectRequest::TakeCompleted => pending::take_completed(),
        DirectRequest::Begin { options } => begin(key, options),
    }
}

fn begin(key: u64, options: TransactionOptions) -> Result<DirectReply> {
    let target = Target::find(key)?;
    let SqlHandle::Database(database) = &target.sql else {
        return Err(NativeError::invalid_request());
    };
    let node = target.node.as_ref().and_then(Weak::upgrade).ok_or_else(Error::closed)?;
    let attempts = NativeAttempts::new(database.attempts(options.try_into()?), node);
    let transaction = attempts.begin()?;
    let key = transaction.sql_key();
    Ok(DirectReply::Begun { attempts, transaction, key })
}

fn on_session(key: u64, call: impl FnOnce(&Session) -> Result<DirectReply>) -> Result<DirectReply> {
    match &Target::find(key)?.sql {
        SqlHandle::Session(session) => call(session),
        _ => Err(NativeError::invalid_request()),
    }
}

fn count(session: &Session, counter: SessionCounter) -> DirectReply {
    let count = match counter {
        SessionCounter::InTransaction => session.in_transaction().into(),
        SessionCounter::Changes => session.changes().cast_signed(),
        SessionCounter::TotalChanges => session.total_changes().cast_signed(),
        SessionCounter::LastInsertRowid => session.last_insert_rowid(),
    };
    DirectReply::Counted { count }
}

//! The path for frequent calls: one call carries one buffer each way, in UniFFI's format.
//!
//! From the JVM, UniFFI reaches Rust through JNA, where a call takes several microseconds and an
//! asynchronous method needs about ten calls. Kotlin uses JNI instead, and the generated code that
//! reads and writes the buffers. In Swift that code is the slow part, so Swift has its own.

mod awaitable;
mod blocking;
mod jni;
mod messages;
mod pending;

use std::panic::catch_unwind;

pub use awaitable::AwaitableCall;
use awaitable::Started;
pub use blocking::NativeCursor;
pub use messages::{DirectReply, DirectRequest, SessionCounter};
use quorumlite::Session;
use quorumlite::driver::setting_changed_by;
use quorumlite_ffi::SqlHandle;
use uniffi::{Lift, Lower};

use crate::UniFfiTag;
use crate::bytes::Message;
use crate::error::NativeError;
use crate::operation::{Result, block_on};
use crate::sql::Call;
use crate::targets::Target;
use crate::transaction::{begin, begin_again};

/// Answers a serialized `DirectRequest` for the target `key`. The answer is 0 and a `DirectReply`,
/// or 1 and a `NativeError`. Never unwinds.
#[uniffi::export]
pub fn exchange(key: u64, request: &[u8]) -> Message {
    let answer = || match <DirectRequest as Lift<UniFfiTag>>::try_read(&mut &*request) {
        Ok(request) => encode(dispatch(key, request)),
        Err(_) => encode(Err(NativeError::invalid_request())),
    };
    catch_unwind(answer).unwrap_or_else(|_| encode(Err(NativeError::panic())))
}

fn encode(reply: Result<DirectReply>) -> Message {
    Message::build(|out| {
        out.push(reply.is_err().into());
        match reply {
            Ok(reply) => Lower::<UniFfiTag>::write(reply, out),
            Err(error) => Lower::<UniFfiTag>::write(error, out),
        }
    })
}

pub(crate) fn dispatch(key: u64, request: DirectRequest) -> Result<DirectReply> {
    match request {
        DirectRequest::StartAwaitable { call } => Ok(match awaitable::start(key, call)? {
            Started::Finished(reply) => DirectReply::Finished { reply },
            Started::Waiting(call) => DirectReply::Awaitable { call },
        }),
        DirectRequest::TakeReply { call } => {
            Ok(DirectReply::Finished { reply: call.take_reply()? })
        }
        DirectRequest::Begin { options } => Ok(counted(begin(&*Target::find(key)?, options)?)),
        DirectRequest::BeginAgain => Ok(counted(begin_again(&*Target::find(key)?)?)),
        DirectRequest::CommitIndex => commit_index(&*Target::find(key)?),
        DirectRequest::Release => {
            commit_index(&*Target::release(key).ok_or_else(NativeError::invalid_request)?)
        }
        DirectRequest::Start { call } => pending::start(Call::new(Target::find(key)?, call)),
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
        DirectRequest::NextCompleted => Ok(counted(pending::next_completed())),
        DirectRequest::TakeCompleted => pending::take_completed(),
    }
}

fn counted(number: u64) -> DirectReply {
    DirectReply::Counted { count: number.cast_signed() }
}

fn commit_index(target: &Target) -> Result<DirectReply> {
    Ok(target.transaction()?.index().map_or(DirectReply::Done, counted))
}

fn on_session(key: u64, call: impl FnOnce(&Session) -> Result<DirectReply>) -> Result<DirectReply> {
    match Target::find(key)?.sql()? {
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

//! Keeps the members' file paths out of the errors that a device gets.
//!
//! The error may come from the leader, whose paths this member does not know, and a path may
//! contain spaces. So the whole message is replaced. The code and the other fields stay.

use bytes::Bytes;
use quorumlite_base::error::{Error, ErrorCode, ErrorKind, Result, WireError};

use crate::codec;
use crate::proto::{self, Method};

/// Applies [`without_paths`] to each error in the `answer` to a request of `method`.
pub(crate) fn hide_paths(method: u32, answer: Result<Bytes>) -> Result<Bytes> {
    let body = answer.map_err(without_paths)?;
    if method != Method::Execute as u32 {
        return Ok(body);
    }
    let mut group: proto::GroupResponse = codec::decode(body, "results")?;
    for result in &mut group.results {
        let error = result.error.take().map(Error::from).map(without_paths);
        result.error = error.as_ref().map(WireError::from);
    }
    Ok(codec::encode(&group))
}

pub(crate) fn without_paths(error: Error) -> Error {
    // These quote only the device's own SQL, and the database that it can read.
    let is_about_sql = match error.code() {
        ErrorCode::SQLITE_ERROR => true,
        ErrorCode::Conflict => error.conflict_cause().is_none(),
        _ => error.kind() == ErrorKind::Constraint,
    };
    if is_about_sql || !has_absolute_path(error.message()) {
        return error;
    }
    let message = format!(
        "a member of the cluster has a problem with its files ({}): see the members' status",
        error.code()
    );
    error.with_message(message)
}

/// A relative path, such as the name of a database, does not count.
fn has_absolute_path(message: &str) -> bool {
    let mut words = message.split([' ', '(', '"', '\'', '`', '=', ':']);
    words.any(|word| word.starts_with(['/', '\\']))
}

//! The task that serves an outgoing connection, and the errors of its calls.

use std::sync::Arc;

use quorumlite_base::error::{Error, ErrorCode};
use tokio::sync::mpsc;

use crate::call::{CallError, Calls};
use crate::connection::{Queued, Reader, Writer, write_loop};
use crate::wire::FrameKind;
use crate::{Lane, Limits};

/// Serves one connection until either side closes it; then every call on it has ended.
pub(super) async fn run(
    limits: Limits,
    interrupted: impl Future<Output = Error>,
    address: Arc<str>,
    calls: Arc<Calls>,
    mut reader: Reader,
    mut writer: Writer,
    mut queue: mpsc::Receiver<Queued>,
) {
    let error = tokio::select! {
        error = read_responses(&limits, &address, &calls, &mut reader) => error,
        written = write_loop(&mut writer, &mut queue, &limits) => match written {
            Ok(()) => Error::closed(),
            Err(e) => lost(&address, &e),
        },
        error = interrupted => error,
    };
    // The writer may have been stopped inside a frame: nothing must be written from here on.
    tracing::debug!(%address, %error, "connection closed");
    calls.close(error.clone());
    queue.close();
    while let Ok(unsent) = queue.try_recv() {
        calls.answer(unsent.id(), Err(CallError::NotSent(error.clone())));
    }
    calls.fail_all();
}

/// Delivers responses to pending calls. Returns the error that ended the connection.
async fn read_responses(
    limits: &Limits,
    address: &str,
    calls: &Calls,
    reader: &mut Reader,
) -> Error {
    loop {
        let frame = match reader.next_frame(limits.silence).await {
            Ok(Some(frame)) => frame,
            Ok(None) => return lost(address, "it closed the connection"),
            Err(e) => return lost(address, &e),
        };
        let id = frame.id;
        match (frame.kind(), frame.error) {
            (FrameKind::Response, None) => calls.answer(id, Ok(frame.body)),
            (FrameKind::Response, Some(e)) => calls.answer(id, Err(CallError::Remote(e.into()))),
            (FrameKind::Refused, Some(e)) => calls.answer(id, Err(CallError::NotSent(e.into()))),
            (FrameKind::Ping, _) => {}
            _ => return lost(address, "it sent a frame that this node does not understand"),
        }
    }
}

pub(super) fn lost(address: &str, reason: impl std::fmt::Display) -> Error {
    Error::new(
        ErrorCode::PeerUnreachable,
        format!("the connection to {address} was lost ({reason}); try again"),
    )
}

pub(super) fn too_large(bytes: usize, lane: Lane) -> Error {
    Error::new(
        ErrorCode::BusyCommandTooLarge,
        format!(
            "a message of {bytes} bytes exceeds the limit of {} bytes; send less at once",
            lane.max_body()
        ),
    )
    .with_retryable(false)
}

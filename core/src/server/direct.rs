//! The thread of a direct connection, which reads a request, runs the call and writes the reply.
//!
//! The client treats a connection that ends during a call as the loss of the owner. So a connection
//! ends only with its client, or with a message that its next request will not be read.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorumlite_base::env::local_socket::BlockingStream;
use quorumlite_base::env::{park_until, threads};
use tokio::sync::OwnedSemaphorePermit;

use super::client::Client;
use super::dispatch;
use crate::protocol::{FrameReader, Request, frame};

/// How long a thread waits for the next request.
pub(super) const IDLE_TIMEOUT: Duration = Duration::from_secs(if cfg!(test) { 1 } else { 10 });

/// Sends `welcome` and serves the connection, or drops it if it cannot have a thread.
pub(super) fn start(
    client: Arc<Client>,
    stream: BlockingStream,
    reader: FrameReader,
    welcome: Bytes,
    permit: OwnedSemaphorePermit,
) {
    let Ok(client_permit) = client.thread_permits.clone().try_acquire_owned() else { return };
    let tracked = client.tasks.token();
    let started = threads::spawn("quorumlite-ipc", move || {
        write(&stream, &welcome);
        client.local.runtime().in_context(|| serve(&client, Arc::new(stream), reader));
        drop((client, client_permit, permit, tracked));
    });
    if let Err(error) = started {
        tracing::debug!(%error, "cannot start a thread for a client");
    }
}

fn serve(client: &Arc<Client>, stream: Arc<BlockingStream>, mut reader: FrameReader) {
    let closer = stream.clone();
    let _listening = client.ended.listen(Arc::new(move || closer.shutdown()));
    let error = loop {
        match reader.read_with::<Request>(|buffer| stream.read(buffer, IDLE_TIMEOUT)) {
            Ok(request) => {
                let call = dispatch::answer(client, request, true, |reply| write(&stream, &reply));
                // Without a deadline, this cannot fail.
                let _ = park_until(call, None, || false);
            }
            Err(error) => break error,
        }
    };
    match error.kind() {
        io::ErrorKind::InvalidData => client.disconnect(),
        // A call may have run without a reply, and the client would take this message for one.
        _ if client.ended.ended() => {}
        _ => write(&stream, &frame(&dispatch::moved())),
    }
}

/// Waits for a slow reader indefinitely. After an error, the next read ends the connection.
fn write(stream: &BlockingStream, mut bytes: &[u8]) {
    while !bytes.is_empty() {
        match stream.write(bytes, IDLE_TIMEOUT) {
            Ok(written) => bytes = &bytes[written..],
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            Err(_) => return stream.shutdown(),
        }
    }
}

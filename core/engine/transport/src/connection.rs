//! Frame reading and the bounded write queue, shared by client and server.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use prost::Message;
use quorumlite_base::env;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio_util::codec::{Decoder, LengthDelimitedCodec};

use crate::limits::Limits;
use crate::traffic::{Counted, Stream, Traffic};
use crate::wire::Frame;

pub(super) type Reader = FrameReader<tokio::io::ReadHalf<Box<dyn Stream>>>;
pub(super) type Writer = tokio::io::WriteHalf<Box<dyn Stream>>;

/// Splits a stream, whose bytes are counted; frames up to `max_frame` bytes are accepted.
pub(super) fn split(
    stream: Box<dyn Stream>,
    max_frame: usize,
    traffic: Arc<Traffic>,
) -> (Reader, Writer) {
    let counted: Box<dyn Stream> = Box::new(Counted::new(stream, traffic));
    let (reader, writer) = tokio::io::split(counted);
    (FrameReader::new(reader, max_frame), writer)
}

/// Splits a byte stream into frames.
pub(super) struct FrameReader<R> {
    io: R,
    codec: LengthDelimitedCodec,
    buf: BytesMut,
}

impl<R: AsyncRead + Unpin> FrameReader<R> {
    pub(super) fn new(io: R, max_frame: usize) -> Self {
        let codec = LengthDelimitedCodec::builder().max_frame_length(max_frame).new_codec();
        FrameReader { io, codec, buf: BytesMut::new() }
    }

    pub(super) fn set_max_frame(&mut self, max_frame: usize) {
        self.codec.set_max_frame_length(max_frame);
    }

    /// The next frame's content, or `None` at the end of the stream. Cancel safe.
    ///
    /// # Errors
    /// `TimedOut` if no data arrives for `silence`; `InvalidData` for an oversized frame;
    /// `UnexpectedEof` in the middle of a frame.
    pub(super) async fn next(&mut self, silence: Duration) -> io::Result<Option<Bytes>> {
        loop {
            if let Some(frame) = self.codec.decode(&mut self.buf)? {
                return Ok(Some(frame.freeze()));
            }
            // For a large frame, the codec has already reserved the exact space.
            if self.buf.capacity() == self.buf.len() {
                self.buf.reserve(READ_BUFFER);
            }
            match env::timeout(silence, self.io.read_buf(&mut self.buf)).await {
                Err(_) => {
                    return Err(io::Error::new(
                        io::ErrorKind::TimedOut,
                        format!("no data was received for {silence:?}"),
                    ));
                }
                Ok(Err(e)) => return Err(e),
                Ok(Ok(0)) if self.buf.is_empty() => return Ok(None),
                Ok(Ok(0)) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Ok(Ok(_)) => {}
            }
        }
    }

    /// The next frame of the established connection.
    pub(super) async fn next_frame(&mut self, silence: Duration) -> io::Result<Option<Frame>> {
        let Some(content) = self.next(silence).await? else { return Ok(None) };
        Frame::decode(content)
            .map(Some)
            .map_err(|e| io::Error::new(io::ErrorKind::InvalidData, format!("bad frame: {e}")))
    }

    /// Discards input until the end of the stream, for at most `limit`. Closing a TCP socket with
    /// unread bytes resets it, which can discard our last write before the peer reads it.
    pub(super) async fn drain(&mut self, limit: Duration) {
        let _ = env::timeout(limit, async {
            loop {
                self.buf.clear();
                self.buf.reserve(4096);
                match self.io.read_buf(&mut self.buf).await {
                    Ok(0) | Err(_) => return,
                    Ok(_) => {}
                }
            }
        })
        .await;
    }
}

const READ_BUFFER: usize = 64 * 1024;
/// A batch of small frames is written once it has grown to this.
const WRITE_BUFFER: usize = 64 * 1024;
/// Bodies of at least this size are not copied. For smaller ones, a copy is cheaper than a write.
const UNCOPIED_BODY: usize = 16 * 1024;

/// A frame that waits to be written, with its share of the queue's bytes.
pub(super) struct Queued {
    frame: Frame,
    _bytes: OwnedSemaphorePermit,
}

impl Queued {
    pub(super) fn id(&self) -> u64 {
        self.frame.id
    }
}

/// A connection's FIFO write queue, bounded in frames and in bytes.
#[derive(Clone)]
pub(super) struct SendQueue {
    queue: mpsc::Sender<Queued>,
    capacity: Arc<Semaphore>,
    max_bytes: u32,
}

/// The connection is closed; nothing was queued.
pub(super) struct Closed;

impl SendQueue {
    pub(super) fn new(limits: &Limits) -> (SendQueue, mpsc::Receiver<Queued>) {
        let (queue, receiver) = mpsc::channel(limits.max_queued_frames);
        let max_bytes = limits.max_queued_bytes;
        let capacity = Arc::new(Semaphore::new(max_bytes as usize));
        (SendQueue { queue, capacity, max_bytes }, receiver)
    }

    /// Queues a frame, waiting for capacity. If cancelled, nothing is queued.
    pub(super) async fn push(&self, frame: Frame) -> Result<(), Closed> {
        let bytes = share(frame.body.len(), self.max_bytes);
        // A stopped writer drops the receiver, which releases the queued frames' permits.
        tokio::select! {
            capacity = self.capacity.clone().acquire_many_owned(bytes) => {
                let Ok(_bytes) = capacity else { return Err(Closed) };
                self.queue.send(Queued { frame, _bytes }).await.map_err(|_| Closed)
            }
            () = self.queue.closed() => Err(Closed),
        }
    }
}

/// The number of permits that a body takes from a byte budget, capped at the budget.
pub(super) fn share(bytes: usize, budget: u32) -> u32 {
    u32::try_from(bytes).unwrap_or(u32::MAX).clamp(1, budget.max(1))
}

/// Writes queued frames in batches, and pings when idle. Once all senders are dropped and the queue
/// is empty, shuts the stream down and returns.
///
/// # Errors
/// An I/O error, or `TimedOut` if the peer stops reading. Remaining frames stay in `queue`.
pub(super) async fn write_loop<W: AsyncWrite + Unpin>(
    io: &mut W,
    queue: &mut mpsc::Receiver<Queued>,
    limits: &Limits,
) -> io::Result<()> {
    const BATCH: usize = 64;
    // A single caller has at most two frames in flight: an entry and a commit notice.
    const BURST: usize = 3;
    let mut batch = Vec::with_capacity(BATCH);
    let mut buf = BytesMut::with_capacity(4096);
    // After a burst, expect another one for this many flushes.
    const EXPECTED: u8 = 8;
    let mut expected = 0u8;
    loop {
        match env::timeout(
            env::coalesced_delay(limits.keep_alive),
            queue.recv_many(&mut batch, BATCH),
        )
        .await
        {
            Ok(0) => return within(limits.write, io.shutdown()).await,
            Ok(_) => {}
            Err(_) => {
                Frame::ping().encode_head(&mut buf);
            }
        }
        if expected > 0 {
            // Let other senders queue their frames first, to avoid one system call per frame.
            tokio::task::yield_now().await;
            let capacity = BATCH - batch.len();
            batch.extend(std::iter::from_fn(|| queue.try_recv().ok()).take(capacity));
        }
        expected = if batch.len() >= BURST { EXPECTED } else { expected.saturating_sub(1) };
        // Each frame releases its permits once it is buffered or written.
        for Queued { frame, _bytes } in batch.drain(..) {
            let body = frame.encode_head(&mut buf);
            if body.len() < UNCOPIED_BODY {
                buf.extend_from_slice(&body);
                if buf.len() >= WRITE_BUFFER {
                    write(io, &buf, limits.write).await?;
                    buf.clear();
                }
            } else {
                write(io, &buf, limits.write).await?;
                buf.clear();
                write(io, &body, limits.write).await?;
            }
        }
        write(io, &buf, limits.write).await?;
        buf.clear();
        within(limits.write, io.flush()).await?;
    }
}

/// Writes all of `bytes`. The timeout applies to each partial write, so slow links stay connected.
async fn write<W: AsyncWrite + Unpin>(
    io: &mut W,
    mut bytes: &[u8],
    deadline: Duration,
) -> io::Result<()> {
    while !bytes.is_empty() {
        let part = &bytes[..bytes.len().min(WRITE_BUFFER)];
        match within(deadline, io.write(part)).await? {
            0 => return Err(io::ErrorKind::WriteZero.into()),
            n => bytes = &bytes[n..],
        }
    }
    Ok(())
}

async fn within<T>(
    deadline: Duration,
    operation: impl Future<Output = io::Result<T>>,
) -> io::Result<T> {
    env::timeout(deadline, operation).await.unwrap_or_else(|_| {
        Err(io::Error::new(
            io::ErrorKind::TimedOut,
            format!("the peer accepted no data for {deadline:?}"),
        ))
    })
}

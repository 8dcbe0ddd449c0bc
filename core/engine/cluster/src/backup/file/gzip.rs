//! gzip compression ([RFC 1952](https://www.rfc-editor.org/rfc/rfc1952)) of backup files. Readers
//! detect it by the magic bytes, never by the file name.

use std::fs::File;
use std::io::{self, BufWriter, Cursor, Read, Write};
use std::path::{Path, PathBuf};

use flate2::Compression;
use flate2::read::MultiGzDecoder;
use flate2::write::GzEncoder;
use quorumlite_base::cancel::Cancel;
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::host::disk::backup_failed;

use super::target::ThrottledFile;

const MAGIC: &[u8] = &[0x1f, 0x8b];
/// The size of the copy buffer in bytes.
pub(super) const CHUNK: usize = 1 << 20;

/// Compresses `from` into the new file `to`, and verifies the result. `progress` receives the
/// completed and total bytes.
///
/// # Errors
/// `BACKUP_FAILED`; cancellation.
pub fn compress_file(
    from: &Path,
    to: &Path,
    cancel: &Cancel,
    progress: impl Fn(u64, u64),
) -> Result<()> {
    let unreadable = |e| backup_failed("read", from, e);
    let failed = |e| backup_failed("write", to, e);
    let plain = File::open(from).map_err(unreadable)?;
    let total = plain.metadata().map_err(unreadable)?.len();
    let file = BufWriter::with_capacity(CHUNK, ThrottledFile::create(to)?);
    // Fast compression leaves CPU time for the node's writes.
    let mut gzip = GzEncoder::new(file, Compression::fast());
    copy(plain, &mut gzip, cancel, unreadable, failed, |done| progress(done, total))?;
    gzip.finish().and_then(|mut file| file.flush()).map_err(failed)?;
    // Decompressing verifies the length and checksum in the trailer.
    let written = MultiGzDecoder::new(File::open(to).map_err(failed)?);
    copy(written, io::sink(), cancel, failed, failed, |_| {})
}

/// Calls `work` with `file`, or with a decompressed copy in the existing `folder` if it is gzip.
///
/// # Errors
/// `Config` (`CONFIG_LOAD`) for damaged gzip data; `BACKUP_FAILED`; cancellation; the errors of
/// `work`.
pub fn with_decompressed<T>(
    file: &Path,
    folder: &Path,
    cancel: &Cancel,
    work: impl FnOnce(&Path) -> Result<T>,
) -> Result<T> {
    let Some(gzip) = open_gzip(file) else { return work(file) };
    let plain: PathBuf = folder.join("unpacked");
    let damaged = |e| {
        let file = file.display();
        let message =
            format!("{file} cannot be loaded: its gzip data is truncated or damaged: {e}");
        Error::new(ErrorCode::ConfigLoad, message)
    };
    let failed = |e| backup_failed("write", &plain, e);
    copy(gzip, ThrottledFile::create(&plain)?, cancel, damaged, failed, |_| {})?;
    work(&plain).map_err(|e| with_file_name(e, &plain, &file.display().to_string()))
}

/// Replaces the temporary path `file` with `name` in the message of `error`.
pub fn with_file_name(error: Error, file: &Path, name: &str) -> Error {
    let message = error.message().replace(&file.display().to_string(), name);
    error.with_message(message)
}

/// Returns `None` if the file is not gzip or is unreadable. SQLite reports the latter.
fn open_gzip(path: &Path) -> Option<impl Read + use<>> {
    // Opening a pipe would block.
    path.is_file().then_some(())?;
    let mut file = File::open(path).ok()?;
    let mut head = [0; MAGIC.len()];
    file.read_exact(&mut head).ok()?;
    (head == MAGIC).then(|| MultiGzDecoder::new(MAGIC.chain(file)))
}

fn copy(
    mut from: impl Read,
    mut to: impl Write,
    cancel: &Cancel,
    unreadable: impl Fn(io::Error) -> Error,
    unwritable: impl Fn(io::Error) -> Error,
    progress: impl Fn(u64),
) -> Result<()> {
    let mut done = 0;
    loop {
        cancel.reason().map_or(Ok(()), Err)?;
        progress(done);
        let chunk = next_chunk(&mut from).map_err(&unreadable)?;
        if chunk.is_empty() {
            return Ok(());
        }
        to.write_all(&chunk).map_err(&unwritable)?;
        done += chunk.len() as u64;
    }
}

/// [`CHUNK`] bytes, fewer at the end, and none after that.
pub fn next_chunk(from: impl Read) -> io::Result<Vec<u8>> {
    let mut chunk = Vec::with_capacity(CHUNK);
    from.take(CHUNK as u64).read_to_end(&mut chunk)?;
    Ok(chunk)
}

/// A reader that decompresses its input if it is gzip.
#[doc(hidden)]
pub struct AutoDecompress {
    from: Box<dyn Read + Send>,
    is_known: bool,
}

impl AutoDecompress {
    /// Reads nothing yet.
    pub fn new(from: Box<dyn Read + Send>) -> AutoDecompress {
        AutoDecompress { from, is_known: false }
    }
}

impl Read for AutoDecompress {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if !self.is_known {
            let mut head = Vec::new();
            (&mut self.from).take(MAGIC.len() as u64).read_to_end(&mut head)?;
            let is_gzip = head == MAGIC;
            let all =
                Cursor::new(head).chain(std::mem::replace(&mut self.from, Box::new(io::empty())));
            self.from = if is_gzip { Box::new(MultiGzDecoder::new(all)) } else { Box::new(all) };
            self.is_known = true;
        }
        self.from.read(buffer)
    }
}

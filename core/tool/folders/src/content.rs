//! [`Content`]: reads a file or a link in **chunks**, which are the unit that is compared and stored.
//!
//! A chunk's hash is only ever compared with that of the same place in another version of the same
//! file. So it need not resist forgery, and can be fast enough to read a file again at each change.

use std::ffi::OsStr;
use std::io::{self, Read};

use rustix::fs::{OFlags, readlinkat};
use xxhash_rust::xxh3::{Xxh3, xxh3_128};

use crate::directory::Directory;
use crate::stat::Stat;
use crate::tree::{Digest, Kind};

/// The size of every chunk but a file's last one. It is a part of the database's format.
pub(crate) const CHUNK_BYTES: usize = 64 << 10;
/// <https://www.sqlite.org/fileformat2.html#magic_header_string>
const SQLITE_MAGIC: &[u8] = b"SQLite format 3\0";

/// An open file or link. Reading ends at the size that it had then, even if it keeps growing.
pub(crate) struct Content {
    /// From before the first read, so that any later change makes it outdated.
    pub(crate) stat: Stat,
    source: Box<dyn Read>,
    chunk: Vec<u8>,
    /// Of the hashes of the chunks so far.
    hasher: Xxh3,
    /// The number of bytes so far.
    pub(crate) size: u64,
    pub(crate) is_sqlite: bool,
}

impl Content {
    /// Returns `None` unless `name` has that `kind`.
    pub(crate) fn open(
        parent: &Directory,
        name: &OsStr,
        kind: Kind,
    ) -> io::Result<Option<Content>> {
        let (source, stat): (Box<dyn Read>, _) = if kind == Kind::Link {
            let Some((link, stat)) = parent.open_link(name)? else { return Ok(None) };
            (Box::new(io::Cursor::new(readlinkat(link, "", Vec::new())?.into_bytes())), stat)
        } else {
            match parent.open_file(name, OFlags::RDONLY) {
                Ok(Some((file, stat))) => (Box::new(file.take(stat.size)), stat),
                Ok(None) => return Ok(None),
                // Some programs create their lock files without any permission.
                Err(error) => match parent.stat_of(name)? {
                    Some(stat) if stat.kind == Some(kind) && stat.size == 0 => {
                        (Box::new(io::empty()), stat)
                    }
                    _ => return Err(error),
                },
            }
        };
        let chunk = Vec::with_capacity(stat.size.min(CHUNK_BYTES as u64) as usize);
        Ok(Some(Content { stat, source, chunk, hasher: Xxh3::new(), size: 0, is_sqlite: false }))
    }

    /// Returns the next chunk and its hash.
    pub(crate) fn next_chunk(&mut self) -> io::Result<Option<(&[u8], Digest)>> {
        // A file that has shrunk may grow again, but only the last chunk can be short.
        if !self.size.is_multiple_of(CHUNK_BYTES as u64) {
            return Ok(None);
        }
        self.chunk.clear();
        self.source.by_ref().take(CHUNK_BYTES as u64).read_to_end(&mut self.chunk)?;
        if self.chunk.is_empty() {
            return Ok(None);
        }
        self.is_sqlite |= self.size == 0 && self.chunk.starts_with(SQLITE_MAGIC);
        self.size += self.chunk.len() as u64;
        let hash = xxh3_128(&self.chunk);
        self.hasher.update(&hash.to_le_bytes());
        Ok(Some((&self.chunk, hash)))
    }

    /// Reads what is left, and returns the hash of the whole content.
    pub(crate) fn digest(&mut self) -> io::Result<Digest> {
        while self.next_chunk()?.is_some() {}
        Ok(self.hasher.digest128())
    }
}

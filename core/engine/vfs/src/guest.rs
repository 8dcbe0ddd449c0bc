//! What the VFS does differently in a **guest**: a process that may not enter the data directory,
//! such as a worker of a server that has started as root. See [`quorumlite_pages::guest`].
//!
//! A guest gets the places from its environment, and a socket of its own. It only reads the shared
//! memory, and has the node use the other files in the data directory for it.

use std::fs::File;
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::path::Path;

use quorumlite_base::env::guest_socket;
use quorumlite_base::env::local_socket::SyncStream;
use quorumlite_pages::Places;
use quorumlite_pages::guest::Proof;
use quorumlite_pages::proto::Request;
use rustix::fs::{Access, AtFlags, CWD, accessat};

/// The part of a link that only a guest has.
pub(crate) struct Guest {
    places: Places,
    /// To be sent with the next bytes.
    proof: Option<Proof>,
    /// The files that came with the last reply.
    pub(crate) lent: Vec<File>,
}

impl Guest {
    pub(crate) fn new(places: &Places) -> Guest {
        Guest { places: places.clone(), proof: None, lent: Vec::new() }
    }

    pub(crate) fn connect(dir: &Path) -> io::Result<SyncStream> {
        guest_socket::connect(dir)
    }

    /// Call this before `request` is written. If this process cannot open the file, the node refuses
    /// the request and says why.
    pub(crate) fn prepare(&mut self, request: &Request) {
        self.lent.clear();
        let path = request.chosen_database().map(|name| self.places.paths(name).database);
        self.proof = path.and_then(|path| Proof::open(&path).ok());
    }

    pub(crate) fn write(&mut self, stream: &mut SyncStream, bytes: &[u8]) -> io::Result<usize> {
        let Some(proof) = &self.proof else { return stream.write(bytes) };
        let written = stream.write_with(bytes, &[proof.as_fd()])?;
        self.proof = None;
        Ok(written)
    }

    pub(crate) fn read(&mut self, stream: &mut SyncStream, buffer: &mut [u8]) -> io::Result<usize> {
        stream.read_with(buffer, &mut self.lent)
    }
}

/// Whether this process may write the file at `path`, as opposed to only read it.
///
/// # Errors
/// It may do neither.
pub(crate) fn may_write(path: &Path) -> io::Result<bool> {
    // Closing a descriptor would release the locks of another SQLite in this process.
    let may = |access| accessat(CWD, path, access, AtFlags::EACCESS);
    may(Access::READ_OK)?;
    Ok(may(Access::WRITE_OK).is_ok())
}

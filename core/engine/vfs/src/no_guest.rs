//! Replaces `guest.rs` on systems other than Linux, where no process counts as a guest.

use std::fs::File;
use std::io::{self, Read, Write};
use std::path::Path;

use quorumlite_base::env::local_socket::SyncStream;
use quorumlite_pages::Places;
use quorumlite_pages::proto::Request;

pub(crate) struct Guest {
    pub(crate) lent: Vec<File>,
}

impl Guest {
    pub(crate) fn new(_: &Places) -> Guest {
        Guest { lent: Vec::new() }
    }

    pub(crate) fn connect(_: &Path) -> io::Result<SyncStream> {
        Err(io::ErrorKind::PermissionDenied.into())
    }

    pub(crate) fn prepare(&mut self, _: &Request) {}

    pub(crate) fn write(&mut self, stream: &mut SyncStream, bytes: &[u8]) -> io::Result<usize> {
        stream.write(bytes)
    }

    pub(crate) fn read(&mut self, stream: &mut SyncStream, buffer: &mut [u8]) -> io::Result<usize> {
        stream.read(buffer)
    }
}

pub(crate) fn may_write(_: &Path) -> io::Result<bool> {
    Ok(true)
}

//! [`Writer`]: on whose behalf a connection runs its statements.

use quorumlite_base::error::Result;
use quorumlite_pages::markers::active_token_name;

use super::Connection;

pub(super) enum Writer {
    /// It is the connection's own node, whose directory has not been read yet.
    Unknown,
    Member,
    Token(String),
}

impl Connection {
    /// The name of the token, or `None` for a member. It needs no node, so that it is the same in
    /// every process of a device, at any time.
    pub(crate) fn writer(&mut self) -> Result<Option<&str>> {
        if matches!(self.writer, Writer::Unknown) {
            let name = active_token_name(self.mount.dir())?;
            self.set_writer(name.as_deref());
        }
        Ok(match &self.writer {
            Writer::Token(name) => Some(name),
            Writer::Unknown | Writer::Member => None,
        })
    }

    pub(crate) fn set_writer(&mut self, name: Option<&str>) {
        self.writer = name.map_or(Writer::Member, |name| Writer::Token(name.to_owned()));
    }
}

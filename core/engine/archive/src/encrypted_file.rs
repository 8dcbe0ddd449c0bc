//! The encrypted file that `backup` writes if it has a key. It is an object in the usual
//! [format](crate::format), whose content is the file that `backup` writes without a key.

use quorumlite_base::error::{Error, ErrorCode, Result};

use crate::format::{Damage, Decoder, Encoder, FRAME, Header, MAGIC};
use crate::keys::Keys;

/// The name in its header. No base or segment has it.
pub(crate) const NAME: &str = "file";

/// Whether a file that begins with `head` is an encrypted file, or an object of automatic backups.
pub fn has_header(head: &[u8]) -> bool {
    head.starts_with(MAGIC)
}

/// Encrypts the chunks from `read`, which end with an empty one, and passes the result to `write`.
///
/// # Errors
/// Those of `read` and `write`.
pub fn encrypt(
    key: &str,
    mut read: impl FnMut() -> Result<Vec<u8>>,
    mut write: impl FnMut(&[u8]) -> Result<()>,
) -> Result<()> {
    let mut encoder = Encoder::new(NAME, Some(key), false)?;
    loop {
        let chunk = read()?;
        for frame in chunk.chunks(FRAME) {
            encoder.frame(frame, false)?;
        }
        if chunk.is_empty() {
            encoder.frame(&[], true)?;
            return write(&encoder.made);
        }
        write(&std::mem::take(&mut encoder.made))?;
    }
}

/// The reverse of [`encrypt`]. The first chunk must have the whole header. The output is complete
/// only if this succeeds. Errors call the file `name`.
///
/// # Errors
/// `CONFIG_LOAD` if none of the `keys` fits, or the file is damaged; `FORMAT_TOO_NEW`; those of `read`
/// and `write`.
pub fn decrypt(
    name: &str,
    keys: &Keys,
    mut read: impl FnMut() -> Result<Vec<u8>>,
    mut write: impl FnMut(&[u8]) -> Result<()>,
) -> Result<()> {
    let mut decode = || {
        let mut chunk = read()?;
        let header = Header::parse(&chunk, name)?;
        if header.name().is_some() {
            let message = format!("{name} is part of automatic backups: pass it to restore");
            return Err(Error::invalid(message));
        }
        let mut decoder = Decoder::new(&header, NAME, name, keys)?;
        while !chunk.is_empty() {
            decoder.take(&chunk, &mut write)?;
            chunk = read()?;
        }
        decoder.finish()
    };
    decode().map_err(|error| as_load_error(error, name))
}

/// The advice for a damaged object in a store does not apply to a single file.
fn as_load_error(error: Error, name: &str) -> Error {
    let damage = std::error::Error::source(&error).and_then(|cause| cause.downcast_ref());
    let message = match damage {
        Some(Damage { reason, .. }) => format!("{name} cannot be loaded: {reason}"),
        None if error.code() == ErrorCode::ConfigInvalid => error.message().to_owned(),
        None => return error,
    };
    Error::new(ErrorCode::ConfigLoad, message)
}

//! Encrypts and decrypts backup files.

use std::fs::File;
use std::io::{Read, Write};
use std::path::Path;

use quorumlite_archive::Keys;
use quorumlite_archive::encrypted_file::{decrypt, encrypt, has_header};
use quorumlite_base::cancel::Cancel;
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::host::disk::backup_failed;

use super::gzip::{next_chunk, with_file_name};
use super::target::ThrottledFile;

/// Enough bytes for [`has_header`].
const HEAD_BYTES: u64 = 16;

/// Encrypts `from` into the new file `to`, and verifies the result. `progress` receives the completed
/// and total bytes.
///
/// # Errors
/// `BACKUP_FAILED`; cancellation.
pub fn encrypt_file(
    from: &Path,
    to: &Path,
    key: &str,
    cancel: &Cancel,
    progress: impl Fn(u64, u64),
) -> Result<()> {
    let total = from.metadata().map_err(|e| backup_failed("read", from, e))?.len();
    let mut done = 0;
    let mut next = chunks_of(from, cancel)?;
    let read = || {
        progress(done, total);
        next().inspect(|chunk| done += chunk.len() as u64)
    };
    encrypt(Keys::bare(key), read, writer_of(to)?)?;

    let keys = Keys::new(Some(key), &[])?;
    let verified = decrypt("the new backup", &keys, chunks_of(to, cancel)?, |_| Ok(()));
    verified.map_err(|error| match error.code() {
        ErrorCode::ConfigLoad => {
            Error::new(ErrorCode::BackupFailed, error.message()).with_advice("check the disk")
        }
        _ => error,
    })
}

/// An unreadable file counts as plain.
fn is_encrypted(file: &Path) -> bool {
    // Opening a pipe would block.
    let head = || next_chunk(File::open(file)?.take(HEAD_BYTES));
    file.is_file() && head().is_ok_and(|head| has_header(&head))
}

/// Calls `work` with `file`, or with a decrypted copy in the existing `folder` if it is encrypted.
///
/// # Errors
/// `CONFIG_LOAD` if there are `keys` and none fits, or the file is damaged; `BACKUP_FAILED`; cancellation;
/// the errors of `work`.
pub fn with_decrypted<T>(
    file: &Path,
    keys: &Keys,
    folder: &Path,
    cancel: &Cancel,
    work: impl FnOnce(&Path) -> Result<T>,
) -> Result<T> {
    let name = file.display().to_string();
    if !is_encrypted(file) {
        if keys.newest().is_none() {
            return work(file);
        }
        // Anyone who can replace the file could have forged a plain one.
        let reason = match file.is_file().then(|| File::open(file)) {
            Some(Ok(_)) => "it is not encrypted: leave the key out, if that is expected".to_owned(),
            Some(Err(error)) => error.to_string(),
            None => "there is no such file".to_owned(),
        };
        return Err(Error::new(
            ErrorCode::ConfigLoad,
            format!("{name} cannot be loaded: {reason}"),
        ));
    }
    let plain = folder.join("decrypted");
    decrypt(&name, keys, chunks_of(file, cancel)?, writer_of(&plain)?)?;
    work(&plain).map_err(|error| with_file_name(error, &plain, &name))
}

fn chunks_of(path: &Path, cancel: &Cancel) -> Result<impl FnMut() -> Result<Vec<u8>>> {
    let unreadable = move |e| backup_failed("read", path, e);
    let file = File::open(path).map_err(unreadable)?;
    Ok(move || match cancel.reason() {
        Some(reason) => Err(reason),
        None => next_chunk(&file).map_err(unreadable),
    })
}

fn writer_of(path: &Path) -> Result<impl FnMut(&[u8]) -> Result<()>> {
    let mut file = ThrottledFile::create(path)?;
    Ok(move |bytes: &[u8]| file.write_all(bytes).map_err(|e| backup_failed("write", path, e)))
}

//! Platform-specific file and process calls for Windows. `../system.rs` has the same interface.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io;
use std::os::windows::ffi::{OsStrExt, OsStringExt};
use std::os::windows::fs::{FileExt as _, OpenOptionsExt};
use std::os::windows::io::{AsRawHandle, FromRawHandle, OwnedHandle};
use std::path::{Component, Path, PathBuf, Prefix};
use std::ptr::null_mut;
use std::time::Duration;

use windows_sys::Win32::Foundation::{
    ERROR_ACCESS_DENIED, ERROR_INVALID_FUNCTION, ERROR_INVALID_PARAMETER, ERROR_LOCK_VIOLATION,
    ERROR_NOT_SUPPORTED, ERROR_SHARING_VIOLATION, WAIT_TIMEOUT,
};
use windows_sys::Win32::Storage::FileSystem::{
    FILE_FLAG_BACKUP_SEMANTICS, FILE_FLAG_DELETE_ON_CLOSE, GetDiskFreeSpaceExW,
    GetFinalPathNameByHandleW, LockFile, MOVEFILE_REPLACE_EXISTING, MOVEFILE_WRITE_THROUGH,
    MoveFileExW, UnlockFile,
};
use windows_sys::Win32::System::LibraryLoader::{
    GET_MODULE_HANDLE_EX_FLAG_FROM_ADDRESS, GET_MODULE_HANDLE_EX_FLAG_PIN, GetModuleHandleExW,
};
use windows_sys::Win32::System::Threading::{
    OpenProcess, PROCESS_SYNCHRONIZE, WaitForSingleObject,
};

use crate::clock;

/// Our file names fit within `MAX_PATH` under paths up to this length. Longer paths need the `\\?\`
/// prefix for SQLite.
const MAX_PLAIN_PATH: usize = 160;
/// The byte that [`try_lock`] locks. Windows locks block reads, so it is past the end of any file.
const LOCK_BYTE: u64 = 1 << 62;
/// Retries while a virus scanner or indexer briefly has the file open.
const ATTEMPTS: u32 = 100;
const PAUSE: Duration = Duration::from_millis(20);

/// Converts a Win32 result, in which 0 means failure.
pub fn check_win32(success: i32) -> io::Result<()> {
    if success == 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

/// Whether `e` has one of these OS error codes.
pub fn is_one_of(e: &io::Error, numbers: &[u32]) -> bool {
    e.raw_os_error().is_some_and(|number| numbers.contains(&number.cast_unsigned()))
}

/// Converts a path of any length to a Win32 wide string.
pub fn wide(path: &Path) -> io::Result<Vec<u16>> {
    let path = std::path::absolute(path)?;
    let (before, skipped) = match path.components().next() {
        Some(Component::Prefix(prefix)) => match prefix.kind() {
            Prefix::Disk(_) => (r"\\?\", 0),
            Prefix::UNC(..) => (r"\\?\UNC", 1),
            _ => ("", 0),
        },
        _ => ("", 0),
    };
    let mut wide: Vec<u16> = before.encode_utf16().collect();
    wide.extend(path.as_os_str().encode_wide().skip(skipped));
    if wide.contains(&0) {
        return Err(io::ErrorKind::InvalidInput.into());
    }
    wide.push(0);
    Ok(wide)
}

/// Like [`fs::canonicalize`], but drops a redundant `\\?\` prefix for readability.
pub fn canonicalize(path: impl AsRef<Path>) -> io::Result<PathBuf> {
    let real = fs::canonicalize(path)?;
    let plain = real.to_str().and_then(|real| real.strip_prefix(r"\\?\")).filter(|plain| {
        plain.len() <= MAX_PLAIN_PATH
            && std::path::absolute(plain).is_ok_and(|to| to.as_os_str() == *plain)
    });
    Ok(plain.map(PathBuf::from).unwrap_or(real))
}

/// Retries `act` while it fails because the file is open elsewhere.
fn retry_while_in_use<T>(mut act: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    for _ in 1..ATTEMPTS {
        match act() {
            Err(e) if is_one_of(&e, &[ERROR_SHARING_VIOLATION, ERROR_ACCESS_DENIED]) => {
                clock::block_for(PAUSE);
            }
            result => return result,
        }
    }
    act()
}

/// Renames a file, or a directory with no open files.
pub fn rename(from: impl AsRef<Path>, to: impl AsRef<Path>) -> io::Result<()> {
    let old = wide(from.as_ref())?;
    let new = wide(to.as_ref())?;
    let flags = MOVEFILE_REPLACE_EXISTING | MOVEFILE_WRITE_THROUGH;
    retry_while_in_use(|| {
        // SAFETY: both names are terminated.
        match check_win32(unsafe { MoveFileExW(old.as_ptr(), new.as_ptr(), flags) }) {
            // `fs::rename` can replace an open file, if the file system supports that.
            Err(e) if is_one_of(&e, &[ERROR_ACCESS_DENIED]) => fs::rename(&from, &to),
            moved => moved,
        }
    })
}

/// Removes a file that this process does not have open.
pub fn remove_file(path: impl AsRef<Path>) -> io::Result<()> {
    retry_while_in_use(|| fs::remove_file(&path))
}

/// Opens a directory to read its metadata.
pub fn open_dir(path: &Path) -> io::Result<File> {
    File::options().read(true).custom_flags(FILE_FLAG_BACKUP_SEMANTICS).open(path)
}

/// Opens a file that is read after its directory is removed. An open file could block the removal,
/// so it is moved next to the directory and marked delete-on-close.
pub fn open_before_removal(path: &Path) -> io::Result<File> {
    let mut beside = path.parent().ok_or(io::ErrorKind::InvalidInput)?.as_os_str().to_owned();
    beside.push(".last");
    rename(path, &beside)?;
    let opened = File::options().read(true).custom_flags(FILE_FLAG_DELETE_ON_CLOSE).open(&beside);
    opened.inspect_err(|_| _ = fs::remove_file(&beside))
}

/// Makes a directory's entries durable, if supported. NTFS flushes its journal.
pub fn sync_dir(path: &Path) -> io::Result<()> {
    flush_dir(&retry_while_in_use(|| open_dir_to_flush(path))?)
}

/// Like [`sync_dir`], but skips a directory that this user cannot open.
pub fn sync_foreign_dir(path: &Path) -> io::Result<()> {
    match open_dir_to_flush(path) {
        Err(e) if is_one_of(&e, &[ERROR_ACCESS_DENIED, ERROR_SHARING_VIOLATION]) => Ok(()),
        dir => flush_dir(&dir?),
    }
}

fn open_dir_to_flush(path: &Path) -> io::Result<File> {
    File::options().write(true).custom_flags(FILE_FLAG_BACKUP_SEMANTICS).open(path)
}

fn flush_dir(dir: &File) -> io::Result<()> {
    let unsupported =
        [ERROR_ACCESS_DENIED, ERROR_INVALID_FUNCTION, ERROR_INVALID_PARAMETER, ERROR_NOT_SUPPORTED];
    match super::durable::sync_all(dir) {
        Err(e) if is_one_of(&e, &unsupported) => Ok(()),
        synced => synced,
    }
}

/// Locks `length` bytes at `start` exclusively. Fails with `WouldBlock` on a conflict.
pub fn lock_bytes(file: &File, start: u64, length: u32) -> io::Result<()> {
    let low = start as u32;
    let high = (start >> 32) as u32;
    // SAFETY: the handle is open and the call takes no pointers.
    match check_win32(unsafe { LockFile(file.as_raw_handle(), low, high, length, 0) }) {
        Err(e) if is_one_of(&e, &[ERROR_LOCK_VIOLATION]) => Err(io::ErrorKind::WouldBlock.into()),
        locked => locked,
    }
}

/// Releases a [`lock_bytes`] lock. The range must match exactly.
pub fn unlock_bytes(file: &File, start: u64, length: u32) -> io::Result<()> {
    // SAFETY: the handle is open and the call takes no pointers.
    check_win32(unsafe {
        UnlockFile(file.as_raw_handle(), start as u32, (start >> 32) as u32, length, 0)
    })
}

/// Takes an exclusive advisory lock. Returns false if the file is already locked.
pub fn try_lock(file: &File) -> io::Result<bool> {
    match lock_bytes(file, LOCK_BYTE, 1) {
        Err(e) if e.kind() == io::ErrorKind::WouldBlock => Ok(false),
        locked => locked.map(|()| true),
    }
}

/// Releases the lock taken by [`try_lock`].
pub fn unlock(file: &File) -> io::Result<()> {
    unlock_bytes(file, LOCK_BYTE, 1)
}

/// The available and total bytes of the file system that holds `file`.
pub fn space(file: &File) -> io::Result<(u64, u64)> {
    let mut name = vec![0; 1 << 15];
    // SAFETY: the handle is open, and the buffer has the stated length.
    let length =
        unsafe { GetFinalPathNameByHandleW(file.as_raw_handle(), name.as_mut_ptr(), 1 << 15, 0) };
    let name = name.get(..length as usize).filter(|name| !name.is_empty());
    let mut dir = PathBuf::from(OsString::from_wide(name.ok_or_else(io::Error::last_os_error)?));
    if !file.metadata()?.is_dir() {
        dir.pop();
    }
    // The path of a network share must end with a backslash.
    let dir = wide(&dir.join(""))?;
    let mut free = 0;
    let mut all = 0;
    // SAFETY: the name is terminated, and the output pointers are valid.
    check_win32(unsafe {
        GetDiskFreeSpaceExW(dir.as_ptr(), &raw mut free, &raw mut all, null_mut())
    })?;
    Ok((free, all))
}

/// Whether a process with this ID exists.
pub fn is_alive(process: i32) -> bool {
    // SAFETY: only a non-null handle is used, and we own it.
    unsafe {
        let handle = OpenProcess(PROCESS_SYNCHRONIZE, 0, process.cast_unsigned());
        if handle.is_null() {
            // Another user's process gives a permission error, but exists.
            return is_one_of(&io::Error::last_os_error(), &[ERROR_ACCESS_DENIED]);
        }
        let handle = OwnedHandle::from_raw_handle(handle);
        WaitForSingleObject(handle.as_raw_handle(), 0) == WAIT_TIMEOUT
    }
}

/// Pins this library, whose threads never exit. Node.js would unload it with the worker that loaded
/// it.
pub fn pin_library() {
    static WITHIN: u16 = 0;
    let flags = GET_MODULE_HANDLE_EX_FLAG_FROM_ADDRESS | GET_MODULE_HANDLE_EX_FLAG_PIN;
    let mut module = null_mut();
    // SAFETY: with these flags the name is any address in the library; the output pointer is valid.
    unsafe { GetModuleHandleExW(flags, &raw const WITHIN, &raw mut module) };
}

/// Thread-safe positional I/O. Unlike on Unix, these calls move the file cursor.
pub trait FileExt {
    fn read_exact_at(&self, buf: &mut [u8], offset: u64) -> io::Result<()>;
    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()>;
}

impl FileExt for File {
    fn read_exact_at(&self, buf: &mut [u8], offset: u64) -> io::Result<()> {
        let mut at = 0;
        while at < buf.len() {
            match self.seek_read(&mut buf[at..], offset + at as u64)? {
                0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                read => at += read,
            }
        }
        Ok(())
    }

    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        let mut at = 0;
        while at < bytes.len() {
            match self.seek_write(&bytes[at..], offset + at as u64)? {
                0 => return Err(io::ErrorKind::WriteZero.into()),
                written => at += written,
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_long_path_is_verbatim() {
        let home = tempfile::tempdir().unwrap();
        let long = home.path().join("long".repeat(MAX_PLAIN_PATH / 4));
        fs::create_dir_all(&long).unwrap();
        let is_verbatim = |path| canonicalize(path).unwrap().to_str().unwrap().starts_with(r"\\?\");
        assert!(!is_verbatim(home.path()) && is_verbatim(&long));
        fs::write(long.join("a"), "x").unwrap();
        rename(long.join("a"), long.join("b")).unwrap();
        sync_dir(&long).unwrap();
        for opened in [open_dir(&long), File::open(long.join("b"))] {
            let (free, all) = space(&opened.unwrap()).unwrap();
            assert!(0 < free && free <= all);
        }
    }
}

//! The calls about files and processes that Unix and Windows spell differently. These are Windows's; `../system.rs`
//! has the same names.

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

/// Paths up to this length leave room for our names within `MAX_PATH`, beyond which SQLite needs `\\?\` before them.
const SHORT: usize = 160;
/// What [`try_lock`] locks. Nobody reads what another one has locked, so it lies beyond the end of every file.
const LOCK_BYTE: u64 = 1 << 62;
/// Virus scanners and indexers open what has changed, for a moment. So long they are waited for.
const ATTEMPTS: u32 = 100;
const PAUSE: Duration = Duration::from_millis(20);

/// The result of a call that says 0 where it has failed.
pub fn done(success: i32) -> io::Result<()> {
    if success == 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

/// Whether the system gave one of these numbers.
pub fn is_one_of(e: &io::Error, numbers: &[u32]) -> bool {
    e.raw_os_error().is_some_and(|number| numbers.contains(&number.cast_unsigned()))
}

/// A path as the system takes it, of whatever length.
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

/// As [`fs::canonicalize`], and without `\\?\` where that means the same: people read these paths.
pub fn canonicalize(path: impl AsRef<Path>) -> io::Result<PathBuf> {
    let real = fs::canonicalize(path)?;
    let plain = real.to_str().and_then(|real| real.strip_prefix(r"\\?\")).filter(|plain| {
        plain.len() <= SHORT && std::path::absolute(plain).is_ok_and(|to| to.as_os_str() == *plain)
    });
    Ok(plain.map(PathBuf::from).unwrap_or(real))
}

/// Does `act` again while it fails as it does where somebody else has the file open.
fn patiently<T>(mut act: impl FnMut() -> io::Result<T>) -> io::Result<T> {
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

/// Gives a file, or a directory in which nothing is open, another name.
pub fn rename(from: impl AsRef<Path>, to: impl AsRef<Path>) -> io::Result<()> {
    let (old, new) = (wide(from.as_ref())?, wide(to.as_ref())?);
    let flags = MOVEFILE_REPLACE_EXISTING | MOVEFILE_WRITE_THROUGH;
    // SAFETY: both names are terminated.
    patiently(|| match done(unsafe { MoveFileExW(old.as_ptr(), new.as_ptr(), flags) }) {
        // This replaces a file that is open, too, where the file system can.
        Err(e) if is_one_of(&e, &[ERROR_ACCESS_DENIED]) => fs::rename(&from, &to),
        moved => moved,
    })
}

/// Removes a file that this process does not have open.
pub fn remove_file(path: &Path) -> io::Result<()> {
    patiently(|| fs::remove_file(path))
}

/// Opens a directory, to ask about it.
pub fn open_dir(path: &Path) -> io::Result<File> {
    File::options().read(true).custom_flags(FILE_FLAG_BACKUP_SEMANTICS).open(path)
}

/// Opens a file that is read after its folder is removed. It might keep that from going, so it is put beside it, and
/// goes when it is closed, however the process ends.
pub fn open_last(path: &Path) -> io::Result<File> {
    let mut beside = path.parent().ok_or(io::ErrorKind::InvalidInput)?.as_os_str().to_owned();
    beside.push(".last");
    rename(path, &beside)?;
    let opened = File::options().read(true).custom_flags(FILE_FLAG_DELETE_ON_CLOSE).open(&beside);
    opened.inspect_err(|_| _ = fs::remove_file(&beside))
}

/// Makes the names in a directory durable, where its file system has a way: NTFS writes its journal out.
pub fn sync_dir(path: &Path) -> io::Result<()> {
    flush_dir(&patiently(|| open_dir_to_flush(path))?)
}

/// As [`sync_dir`], of one that is not ours, and that this user may not be allowed to open.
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
    let no_way =
        [ERROR_ACCESS_DENIED, ERROR_INVALID_FUNCTION, ERROR_INVALID_PARAMETER, ERROR_NOT_SUPPORTED];
    match dir.sync_all() {
        Err(e) if is_one_of(&e, &no_way) => Ok(()),
        synced => synced,
    }
}

/// Keeps all other handles from `length` bytes at `start`. `WouldBlock` where one has locked any of them.
pub fn lock_bytes(file: &File, start: u64, length: u32) -> io::Result<()> {
    let (low, high) = (start as u32, (start >> 32) as u32);
    // SAFETY: the handle is open, and no memory is named.
    match done(unsafe { LockFile(file.as_raw_handle(), low, high, length, 0) }) {
        Err(e) if is_one_of(&e, &[ERROR_LOCK_VIOLATION]) => Err(io::ErrorKind::WouldBlock.into()),
        locked => locked,
    }
}

/// Ends one [`lock_bytes`], of the very same bytes.
pub fn unlock_bytes(file: &File, start: u64, length: u32) -> io::Result<()> {
    // SAFETY: the handle is open, and no memory is named.
    done(unsafe { UnlockFile(file.as_raw_handle(), start as u32, (start >> 32) as u32, length, 0) })
}

/// Locks a file against all others who do this, and not against reading; false where another one has.
pub fn try_lock(file: &File) -> io::Result<bool> {
    match lock_bytes(file, LOCK_BYTE, 1) {
        Err(e) if e.kind() == io::ErrorKind::WouldBlock => Ok(false),
        locked => locked.map(|()| true),
    }
}

/// Ends what [`try_lock`] has begun.
pub fn unlock(file: &File) -> io::Result<()> {
    unlock_bytes(file, LOCK_BYTE, 1)
}

/// The bytes that are free for this user on the file system of `file`, and all that it has.
pub fn space(file: &File) -> io::Result<(u64, u64)> {
    let mut name = vec![0; 1 << 15];
    // SAFETY: the handle is open, and there is room for so many characters.
    let length =
        unsafe { GetFinalPathNameByHandleW(file.as_raw_handle(), name.as_mut_ptr(), 1 << 15, 0) };
    let name = name.get(..length as usize).filter(|name| !name.is_empty());
    let mut dir = PathBuf::from(OsString::from_wide(name.ok_or_else(io::Error::last_os_error)?));
    if !file.metadata()?.is_dir() {
        dir.pop();
    }
    // That of a share must end with a backslash.
    let (dir, mut free, mut all) = (wide(&dir.join(""))?, 0, 0);
    // SAFETY: the name is terminated, and the places are valid for the answers.
    done(unsafe { GetDiskFreeSpaceExW(dir.as_ptr(), &raw mut free, &raw mut all, null_mut()) })?;
    Ok((free, all))
}

/// Whether there is a process with this number.
pub fn is_alive(process: i32) -> bool {
    // SAFETY: the handle is used only where there is one, which is ours to close.
    unsafe {
        let handle = OpenProcess(PROCESS_SYNCHRONIZE, 0, process.cast_unsigned());
        if handle.is_null() {
            // One of another user may not be asked, but is there.
            return is_one_of(&io::Error::last_os_error(), &[ERROR_ACCESS_DENIED]);
        }
        let handle = OwnedHandle::from_raw_handle(handle);
        WaitForSingleObject(handle.as_raw_handle(), 0) == WAIT_TIMEOUT
    }
}

/// The path whose encoded bytes these are; another one where it is not Unicode.
pub fn path_of(bytes: Vec<u8>) -> PathBuf {
    String::from_utf8_lossy(&bytes).into_owned().into()
}

/// Keeps this library in the process for ever, as its threads are: Node.js unloads one with the worker that has loaded it.
pub(crate) fn stay_loaded() {
    static WITHIN: u16 = 0;
    let flags = GET_MODULE_HANDLE_EX_FLAG_FROM_ADDRESS | GET_MODULE_HANDLE_EX_FLAG_PIN;
    let mut module = null_mut();
    // SAFETY: with these flags the name is any address in the library; the place is valid for the answer.
    unsafe { GetModuleHandleExW(flags, &raw const WITHIN, &raw mut module) };
}

/// Reading and writing at an offset, from several threads at once. Unlike Unix's, these move the file's position.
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
        let long = home.path().join("long".repeat(SHORT / 4));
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

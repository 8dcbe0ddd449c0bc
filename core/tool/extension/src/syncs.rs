//! Makes a sync in a folder of `run --files` wait until the files are replicated, as a commit does.
//!
//! These functions take the place of the C library's when `LD_PRELOAD` names this library. If the
//! files cannot be replicated, they fail with `EIO`. For a file outside the folders, `fsync` adds one
//! `readlink` and allocates nothing, so it stays safe in a signal handler.
//!
//! The real calls are cancellation points, at which a thread's stack may be unwound.

use std::ffi::{CStr, OsStr, c_int, c_void};
use std::io::Write;
use std::ops::Range;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::ptr::null_mut;
use std::sync::atomic::AtomicPtr;
use std::sync::atomic::Ordering::Relaxed;

use quorumlite_vfs::ReplicatedFolders;

/// The definition of a function that this library hides.
struct Hidden {
    name: &'static CStr,
    known: AtomicPtr<c_void>,
}

static FSYNC: Hidden = Hidden::new(c"fsync");
static FDATASYNC: Hidden = Hidden::new(c"fdatasync");
static SYNCFS: Hidden = Hidden::new(c"syncfs");
static SYNC: Hidden = Hidden::new(c"sync");
static MSYNC: Hidden = Hidden::new(c"msync");

impl Hidden {
    const fn new(name: &'static CStr) -> Hidden {
        Hidden { name, known: AtomicPtr::new(null_mut()) }
    }

    /// It may be null. Another library's constructor can ask before [`prepare`].
    fn address(&self) -> *mut c_void {
        if self.known.load(Relaxed).is_null() {
            // SAFETY: the name is a C string.
            self.known.store(unsafe { libc::dlsym(libc::RTLD_NEXT, self.name.as_ptr()) }, Relaxed);
        }
        self.known.load(Relaxed)
    }
}

/// Does now what a signal handler may not do, and reads the environment before the program clears it.
pub(crate) fn prepare() {
    for function in [&FSYNC, &FDATASYNC, &SYNCFS, &SYNC, &MSYNC] {
        function.address();
    }
    ReplicatedFolders::of_process();
}

/// Calls a [`Hidden`] function.
macro_rules! next {
    ($hidden:ident, fn($($argument:ident: $type:ty),*) -> $result:ty, $missing:expr) => {{
        type Function = unsafe extern "C-unwind" fn($($type),*) -> $result;
        // SAFETY: that is the type of the C library's function, and the arguments are the caller's.
        unsafe {
            let next = std::mem::transmute::<*mut c_void, Option<Function>>($hidden.address());
            next.map_or_else(|| $missing, |next| next($($argument),*))
        }
    }};
}

#[unsafe(no_mangle)]
extern "C-unwind" fn fsync(file: c_int) -> c_int {
    let is_safe = replicate_file(file);
    fail_unless(is_safe, next!(FSYNC, fn(file: c_int) -> c_int, fail(libc::ENOSYS)))
}

#[unsafe(no_mangle)]
extern "C-unwind" fn fdatasync(file: c_int) -> c_int {
    let is_safe = replicate_file(file);
    fail_unless(is_safe, next!(FDATASYNC, fn(file: c_int) -> c_int, fail(libc::ENOSYS)))
}

#[unsafe(no_mangle)]
extern "C-unwind" fn syncfs(file: c_int) -> c_int {
    let is_safe = replicate_all();
    fail_unless(is_safe, next!(SYNCFS, fn(file: c_int) -> c_int, fail(libc::ENOSYS)))
}

#[unsafe(no_mangle)]
extern "C-unwind" fn sync() {
    replicate_all();
    next!(SYNC, fn() -> (), ());
}

/// # Safety
/// As for the C library's function.
#[unsafe(no_mangle)]
unsafe extern "C-unwind" fn msync(start: *mut c_void, len: usize, flags: c_int) -> c_int {
    let addresses = start.addr()..start.addr().saturating_add(len);
    let is_safe = flags & libc::MS_SYNC == 0 || replicate_mapped(addresses);
    let synced =
        next!(MSYNC, fn(start: *mut c_void, len: usize, flags: c_int) -> c_int, fail(libc::ENOSYS));
    fail_unless(is_safe, synced)
}

/// Returns false if `file` is a replicated file or folder, and a failover may lose its changes.
fn replicate_file(file: c_int) -> bool {
    let Some(folders) = ReplicatedFolders::of_process() else { return true };
    let mut buffer = [0; libc::PATH_MAX as usize];
    let path = path_of(file, &mut buffer).filter(|path| folders.contains(path));
    path.is_none_or(|path| folders.replicate(path, true))
}

/// The same for the files that are mapped at `addresses`.
fn replicate_mapped(addresses: Range<usize>) -> bool {
    let Some(folders) = ReplicatedFolders::of_process() else { return true };
    let maps = std::fs::read("/proc/self/maps").unwrap_or_default();
    let mappings = maps.split(|byte| *byte == b'\n').filter_map(shared_mapping);
    let synced = mappings.filter(|(at, _)| at.start < addresses.end && addresses.start < at.end);
    let mut paths = synced.map(|(_, path)| path).filter(|path| folders.contains(path));
    paths.all(|path| folders.replicate(path, true))
}

/// The same for all files. The wait for one folder covers the others.
fn replicate_all() -> bool {
    let Some(folders) = ReplicatedFolders::of_process() else { return true };
    folders.paths().first().is_none_or(|path| folders.replicate(path, false))
}

/// The path that the open `file` has now, without links.
fn path_of(file: c_int, buffer: &mut [u8]) -> Option<&Path> {
    let mut link = [0_u8; 40];
    write!(&mut link[..], "/proc/thread-self/fd/{file}").ok()?;
    // SAFETY: `link` is longer than any such text, so it ends with a zero. `buffer` has that size.
    let len =
        unsafe { libc::readlink(link.as_ptr().cast(), buffer.as_mut_ptr().cast(), buffer.len()) };
    Some(Path::new(OsStr::from_bytes(buffer.get(..usize::try_from(len).ok()?)?)))
}

/// The addresses and the file in a `line` of the process's maps, if writes there reach the file
/// (<https://man7.org/linux/man-pages/man5/proc_pid_maps.5.html>).
fn shared_mapping(line: &[u8]) -> Option<(Range<usize>, &Path)> {
    let (fields, path) = line.split_at(line.iter().position(|byte| *byte == b'/')?);
    let mut fields = str::from_utf8(fields).ok()?.split([' ', '-']);
    let mut address = || usize::from_str_radix(fields.next()?, 16).ok();
    let addresses = address()?..address()?;
    let is_shared = fields.any(|field| field.ends_with('s'));
    is_shared.then(|| (addresses, Path::new(OsStr::from_bytes(path))))
}

fn fail_unless(is_safe: bool, result: c_int) -> c_int {
    if is_safe || result != 0 { result } else { fail(libc::EIO) }
}

fn fail(number: c_int) -> c_int {
    // SAFETY: the C library returns the address of this thread's variable.
    unsafe { *libc::__errno_location() = number };
    -1
}

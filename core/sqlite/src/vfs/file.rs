//! [`File`]: SQLite's `sqlite3_io_methods` as a Rust trait
//! (<https://www.sqlite.org/c3ref/io_methods.html>), shared by all three VFSs.

use std::ffi::{c_int, c_void};
use std::ptr::{self, NonNull};
use std::slice;
use std::sync::atomic::{Ordering, fence};

use rusqlite::ffi;

use crate::runtime::hidden_failures::note_io;

/// Calls a method of `$file.inner()`, or gives `$missing` if there is no such file or method.
macro_rules! forward {
    ($file:expr, $method:ident($($argument:expr),*), $missing:expr) => {
        $file.inner().map(InnerFile::as_ptr).and_then(|file| {
            // SAFETY: the file has methods only while it is open, and is borrowed exclusively. Each
            // pointer argument comes from a reference, or unchanged from SQLite.
            unsafe { Some((*file).pMethods.as_ref()?.$method?(file $(, $argument)*)) }
        }).unwrap_or($missing)
    };
}

/// An open file. Methods return SQLite result codes and by default forward to [`File::inner`].
/// Dropping the value closes the file.
///
/// # Safety
/// A region returned by `shm_map` has the requested size and stays valid until `shm_unmap`.
pub(super) unsafe trait File {
    /// Whether SQLite may bypass this type for file controls and memory mapping.
    const EXPOSES_INNER: bool = false;

    /// The file that this one wraps, if any.
    fn inner(&mut self) -> Option<&mut InnerFile>;

    fn read(&mut self, buffer: &mut [u8], offset: i64) -> c_int {
        let Ok(length) = c_int::try_from(buffer.len()) else { return ffi::SQLITE_IOERR_READ };
        forward!(self, xRead(buffer.as_mut_ptr().cast(), length, offset), ffi::SQLITE_IOERR_READ)
    }

    fn write(&mut self, bytes: &[u8], offset: i64) -> c_int {
        let Ok(length) = c_int::try_from(bytes.len()) else { return ffi::SQLITE_IOERR_WRITE };
        forward!(self, xWrite(bytes.as_ptr().cast(), length, offset), ffi::SQLITE_IOERR_WRITE)
    }

    fn truncate(&mut self, size: i64) -> c_int {
        forward!(self, xTruncate(size), ffi::SQLITE_IOERR_TRUNCATE)
    }

    fn sync(&mut self, flags: c_int) -> c_int {
        forward!(self, xSync(flags), ffi::SQLITE_IOERR_FSYNC)
    }

    fn size(&mut self, size: &mut i64) -> c_int {
        forward!(self, xFileSize(size), ffi::SQLITE_IOERR_FSTAT)
    }

    fn lock(&mut self, level: c_int) -> c_int {
        forward!(self, xLock(level), ffi::SQLITE_IOERR_LOCK)
    }

    fn unlock(&mut self, level: c_int) -> c_int {
        forward!(self, xUnlock(level), ffi::SQLITE_IOERR_UNLOCK)
    }

    fn check_reserved_lock(&mut self, reserved: &mut c_int) -> c_int {
        forward!(self, xCheckReservedLock(reserved), ffi::SQLITE_IOERR_CHECKRESERVEDLOCK)
    }

    fn sector_size(&mut self) -> c_int {
        forward!(self, xSectorSize(), 4096)
    }

    fn device_characteristics(&mut self) -> c_int {
        forward!(self, xDeviceCharacteristics(), 0)
    }

    fn shm_map(
        &mut self,
        region: c_int,
        size: c_int,
        extend: bool,
        out: &mut *mut c_void,
    ) -> c_int {
        forward!(self, xShmMap(region, size, extend.into(), out), ffi::SQLITE_IOERR_SHMMAP)
    }

    fn shm_lock(&mut self, first: c_int, count: c_int, flags: c_int) -> c_int {
        forward!(self, xShmLock(first, count, flags), ffi::SQLITE_IOERR_SHMLOCK)
    }

    fn shm_unmap(&mut self, delete: c_int) -> c_int {
        forward!(self, xShmUnmap(delete), ffi::SQLITE_OK)
    }
}

/// An owned file of another VFS. It is on the heap because it must not move.
pub(super) struct InnerFile(NonNull<[u64]>);

impl InnerFile {
    /// Calls the `xOpen` of `vfs`. `on_error` runs before any cleanup can change `errno`.
    ///
    /// # Safety
    /// `vfs` is registered, the arguments are valid for `xOpen`, and `name` outlives the file.
    pub(super) unsafe fn open(
        vfs: *mut ffi::sqlite3_vfs,
        name: ffi::sqlite3_filename,
        flags: c_int,
        flags_out: *mut c_int,
        on_error: fn(),
    ) -> Result<Self, c_int> {
        // SAFETY: a registered VFS is valid, and these fields never change.
        let (size, open) = unsafe { ((*vfs).szOsFile, (*vfs).xOpen.ok_or(ffi::SQLITE_CANTOPEN)?) };
        let file =
            InnerFile(Box::leak(vec![0; unsigned(size).div_ceil(8)].into_boxed_slice()).into());
        // SAFETY: the memory has the size that the VFS requires; the caller guarantees the rest.
        let code = unsafe { open(vfs, name, file.0.as_ptr().cast(), flags, flags_out) };
        if code != ffi::SQLITE_OK {
            on_error();
            return Err(code);
        }
        Ok(file)
    }

    pub(super) fn as_ptr(&mut self) -> *mut ffi::sqlite3_file {
        self.0.as_ptr().cast()
    }
}

// SAFETY: the other VFS provides the shared memory.
unsafe impl File for InnerFile {
    fn inner(&mut self) -> Option<&mut InnerFile> {
        Some(self)
    }
}

impl Drop for InnerFile {
    fn drop(&mut self) {
        // SQLite ignores the result of xClose as well.
        let _ = forward!(self, xClose(), ffi::SQLITE_OK);
        // SAFETY: `open` leaked this box, and the file is closed.
        drop(unsafe { Box::from_raw(self.0.as_ptr()) });
    }
}

/// A [`File`] in the memory that SQLite provides for a `sqlite3_file`.
#[repr(C)]
pub(super) struct Slot<F> {
    methods: *const ffi::sqlite3_io_methods,
    pub(super) file: F,
}

/// Builds a table of C callbacks, each of which receives its file as `&mut F`.
macro_rules! methods {
    ($base:expr; $($field:ident: |$file:ident $(, $name:ident: $type:ty)*| $body:expr,)*) => {
        ffi::sqlite3_io_methods {
            $($field: {
                // `forward!` brings a block of its own.
                #[allow(unused_unsafe)]
                unsafe extern "C" fn callback<F: File>(raw: *mut ffi::sqlite3_file $(, $name: $type)*) -> c_int {
                    // SAFETY: only a `Slot<F>` has this table. SQLite uses a file from one thread
                    // at a time, passes valid buffers and output pointers, and closes it once.
                    unsafe {
                        let $file = &mut (*raw.cast::<Slot<F>>()).file;
                        $body
                    }
                }
                Some(callback::<F>)
            },)*
            iVersion: $base,
            xShmBarrier: Some(barrier),
        }
    };
}

impl<F: File> Slot<F> {
    /// The VFS's `szOsFile`.
    pub(super) const SIZE: c_int = {
        assert!(align_of::<Self>() <= 8);
        size_of::<Self>() as c_int
    };

    const METHODS: &'static ffi::sqlite3_io_methods = &methods! {
        // SQLite uses xFetch only from version 3 on.
        if F::EXPOSES_INNER { 3 } else { 2 };
        xClose: |file| {
            ptr::drop_in_place(file);
            ffi::SQLITE_OK
        },
        xRead: |file, data: *mut c_void, length: c_int, offset: i64|
            note_io(file.read(slice::from_raw_parts_mut(data.cast(), unsigned(length)), offset)),
        xWrite: |file, data: *const c_void, length: c_int, offset: i64|
            note_io(file.write(slice::from_raw_parts(data.cast(), unsigned(length)), offset)),
        xTruncate: |file, size: i64| file.truncate(size),
        xSync: |file, flags: c_int| note_io(file.sync(flags)),
        xFileSize: |file, size: *mut i64| file.size(&mut *size),
        xLock: |file, level: c_int| file.lock(level),
        xUnlock: |file, level: c_int| file.unlock(level),
        xCheckReservedLock: |file, reserved: *mut c_int| file.check_reserved_lock(&mut *reserved),
        xSectorSize: |file| file.sector_size(),
        xDeviceCharacteristics: |file| file.device_characteristics(),
        xShmMap: |file, region: c_int, size: c_int, extend: c_int, out: *mut *mut c_void|
            note_io(file.shm_map(region, size, extend != 0, &mut *out)),
        xShmLock: |file, first: c_int, count: c_int, flags: c_int| file.shm_lock(first, count, flags),
        xShmUnmap: |file, delete: c_int| file.shm_unmap(delete),
        xFileControl: |file, operation: c_int, argument: *mut c_void| match F::EXPOSES_INNER {
            true => forward!(file, xFileControl(operation, argument), ffi::SQLITE_NOTFOUND),
            false => ffi::SQLITE_NOTFOUND,
        },
        xFetch: |file, offset: i64, length: c_int, out: *mut *mut c_void|
            forward!(file, xFetch(offset, length, out), ffi::SQLITE_IOERR_MMAP),
        xUnfetch: |file, offset: i64, mapped: *mut c_void|
            forward!(file, xUnfetch(offset, mapped), ffi::SQLITE_OK),
    };

    /// Completes an `xOpen` and returns its result code.
    ///
    /// # Safety
    /// SQLite passed `raw` to the `xOpen` of a VFS whose `szOsFile` is at least [`Slot::SIZE`].
    pub(super) unsafe fn fill(raw: *mut ffi::sqlite3_file, opened: Result<F, c_int>) -> c_int {
        let code = opened.as_ref().err().copied().unwrap_or(ffi::SQLITE_OK);
        // SAFETY: the memory is large enough, and SQLite aligns it to 8 bytes.
        unsafe {
            match opened {
                Ok(file) => raw.cast::<Self>().write(Slot { methods: Self::METHODS, file }),
                Err(_) => (*raw).pMethods = ptr::null(),
            }
        }
        note_io(code)
    }
}

extern "C" fn barrier(_: *mut ffi::sqlite3_file) {
    fence(Ordering::SeqCst);
}

/// Converts a length or an index from SQLite, which is never negative.
pub(super) fn unsigned(number: c_int) -> usize {
    usize::try_from(number).unwrap_or(0)
}

/// Runs `next` only if `code` is `SQLITE_OK`.
pub(super) fn and_then(code: c_int, next: impl FnOnce() -> c_int) -> c_int {
    if code == ffi::SQLITE_OK { next() } else { code }
}

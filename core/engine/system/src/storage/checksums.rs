//! A VFS that keeps a CRC32C in the reserved bytes of each page of the main file
//! (<https://www.sqlite.org/fileformat2.html#reserved_bytes_per_page>), and verifies it at each
//! read.
//!
//! It opens files with the system's VFS, and replaces only their methods for reading and writing.

use std::ffi::{CStr, c_int, c_void};
use std::sync::OnceLock;
use std::{ptr, slice};

use quorumlite_base::env::InjectedBug;
use quorumlite_base::host::fork;
use rusqlite::ffi;

pub(crate) const PAGE: usize = 4096;
/// The size of a checksum.
pub(crate) const RESERVED: usize = 4;
/// SQLite never writes the page at this offset, which Windows does not even let us read.
pub(crate) const LOCK_OFFSET: u64 = 1 << 30;

const HEADER_BYTES: i64 = 100;
const NAME: &CStr = c"quorumlite-system";
const BASE: &CStr = if cfg!(windows) { c"win32" } else { c"unix" };

/// The methods of a main file. They are stored behind the base VFS's part of the file.
#[repr(C)]
struct Methods {
    own: ffi::sqlite3_io_methods,
    base: *const ffi::sqlite3_io_methods,
}

#[repr(C)]
struct Vfs {
    own: ffi::sqlite3_vfs,
    base: *mut ffi::sqlite3_vfs,
}

/// Whether `page` is what was written at `offset`.
pub(crate) fn is_valid(page: &[u8], offset: u64) -> bool {
    page.len() == PAGE && page[PAGE - RESERVED..] == checksum(page, offset)
        || InjectedBug::SkipPageChecksum.is_active()
}

fn checksum(page: &[u8], offset: u64) -> [u8; RESERVED] {
    let number = (offset / PAGE as u64) as u32;
    crc32c::crc32c_append(number, &page[..PAGE - RESERVED]).to_le_bytes()
}

/// Registers the VFS at the first call. If that fails, so does opening a file with it.
pub(super) fn vfs_name() -> &'static CStr {
    static REGISTERED: OnceLock<()> = OnceLock::new();
    // SAFETY: a registered VFS is never changed or freed, and ours is leaked. The inherited methods
    // find their state in `pAppData` and in the file, not by the address of the VFS.
    fork::once(&REGISTERED, || unsafe {
        let base = ffi::sqlite3_vfs_find(BASE.as_ptr());
        let Some(mut own) = base.as_ref().copied() else { return };
        own.pNext = ptr::null_mut();
        own.zName = NAME.as_ptr();
        own.xOpen = Some(open);
        own.szOsFile = (methods_offset(&own) + size_of::<Methods>()) as c_int;
        ffi::sqlite3_vfs_register(Box::into_raw(Box::new(Vfs { own, base })).cast(), 0);
    });
    NAME
}

fn methods_offset(base: &ffi::sqlite3_vfs) -> usize {
    (base.szOsFile as usize).next_multiple_of(align_of::<Methods>())
}

unsafe extern "C" fn open(
    vfs: *mut ffi::sqlite3_vfs,
    name: ffi::sqlite3_filename,
    file: *mut ffi::sqlite3_file,
    flags: c_int,
    flags_out: *mut c_int,
) -> c_int {
    // SAFETY: only a `Vfs` has this method. SQLite provides `szOsFile` aligned bytes, which include
    // room for the `Methods` and stay in place until the file is closed.
    unsafe {
        let base = (*vfs.cast::<Vfs>()).base;
        let Some(open) = (*base).xOpen else { return ffi::SQLITE_CANTOPEN };
        let code = open(base, name, file, flags, flags_out);
        if code == ffi::SQLITE_OK && flags & ffi::SQLITE_OPEN_MAIN_DB != 0 {
            let methods = file.byte_add(methods_offset(&*base)).cast::<Methods>();
            let base = (*file).pMethods;
            // Version 1 has no memory mapping, which would bypass `read`.
            let own = ffi::sqlite3_io_methods {
                iVersion: 1,
                xRead: Some(read),
                xWrite: Some(write),
                ..*base
            };
            methods.write(Methods { own, base });
            (*file).pMethods = methods.cast();
        }
        code
    }
}

unsafe extern "C" fn read(
    file: *mut ffi::sqlite3_file,
    data: *mut c_void,
    length: c_int,
    offset: i64,
) -> c_int {
    // SAFETY: only a file with `Methods` has this method, and `data` has `length` bytes.
    unsafe {
        let base = (*(*file).pMethods.cast::<Methods>()).base;
        let Some(read) = (*base).xRead else { return ffi::SQLITE_IOERR };
        // SQLite also reads parts of the header, but relies only on the whole first page.
        if offset + i64::from(length) <= HEADER_BYTES {
            return read(file, data, length, offset);
        }
        // It reads the content of an overflow page without the reserved bytes.
        let mut page = [0; PAGE];
        let skipped = offset as usize % PAGE;
        let start = offset - skipped as i64;
        let code = read(file, page.as_mut_ptr().cast(), PAGE as c_int, start);
        match page.get(skipped..skipped + length as usize) {
            Some(part) if code != ffi::SQLITE_OK || is_valid(&page, start as u64) => {
                ptr::copy_nonoverlapping(part.as_ptr(), data.cast(), part.len());
                code
            }
            _ => ffi::SQLITE_IOERR_DATA,
        }
    }
}

unsafe extern "C" fn write(
    file: *mut ffi::sqlite3_file,
    data: *const c_void,
    length: c_int,
    offset: i64,
) -> c_int {
    // SAFETY: as in `read`.
    unsafe {
        let base = (*(*file).pMethods.cast::<Methods>()).base;
        let page = <[u8; PAGE]>::try_from(slice::from_raw_parts(data.cast(), length as usize));
        let (Some(write), Ok(mut page)) = ((*base).xWrite, page) else {
            return ffi::SQLITE_IOERR_WRITE;
        };
        let checksum = checksum(&page, offset as u64);
        page[PAGE - RESERVED..].copy_from_slice(&checksum);
        write(file, page.as_ptr().cast(), length, offset)
    }
}

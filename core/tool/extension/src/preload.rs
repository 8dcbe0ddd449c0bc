//! Adds the VFS to the system's SQLite before `main` begins, when `LD_PRELOAD` names this library.
//!
//! Replacing `sqlite3_open` would miss PHP, which loads its drivers with `RTLD_DEEPBIND`, and every
//! program that uses `dlsym`. So this registers the VFS in the SQLite library itself, which all of
//! them share.

use std::ffi::{c_int, c_void};
use std::path::Path;

const SYSTEM_SQLITE: &str = "libsqlite3.so.0";
// Tags of the dynamic section (<https://man7.org/linux/man-pages/man5/elf.5.html>).
const DT_NULL: usize = 0;
const DT_RUNPATH: usize = 29;

#[used]
#[unsafe(link_section = ".init_array")]
static CONSTRUCTOR: extern "C" fn() = start;

/// This runs in every process of the application, and most of those use no database. So it reports
/// no failure: `quorumlite run` does, if the process then writes.
extern "C" fn start() {
    crate::syncs::prepare();
    if std::env::var_os(quorumlite_vfs::DIRECTORY_VARIABLE).is_none() {
        return;
    }
    // The empty path stands for the program and the libraries that it has loaded. If they include
    // no SQLite, this loads the system's, which a plugin that is loaded later then gets too. A
    // program with a search path of its own is left alone, because it may expect a newer one.
    if !quorumlite_vfs::register_at_start(Path::new("")) && !has_search_path() {
        quorumlite_vfs::register_at_start(Path::new(SYSTEM_SQLITE));
    }
}

/// Whether the program has a `DT_RUNPATH`. Unlike `DT_RPATH`, that does not apply to our `dlopen`.
fn has_search_path() -> bool {
    /// Returns 1 for yes, and -1 for no. Both end the iteration at the first object, which is the
    /// program.
    unsafe extern "C" fn inspect(
        object: *mut libc::dl_phdr_info,
        _: usize,
        _: *mut c_void,
    ) -> c_int {
        // SAFETY: the dynamic linker describes a mapped object, whose dynamic section is a list of
        // tags and values that ends with `DT_NULL`.
        unsafe {
            let headers =
                std::slice::from_raw_parts((*object).dlpi_phdr, (*object).dlpi_phnum.into());
            let Some(section) = headers.iter().find(|header| header.p_type == libc::PT_DYNAMIC)
            else {
                return -1;
            };
            let entries = ((*object).dlpi_addr + section.p_vaddr) as *const [usize; 2];
            let mut tags = (0..).map(|at| (*entries.add(at))[0]).take_while(|tag| *tag != DT_NULL);
            if tags.any(|tag| tag == DT_RUNPATH) { 1 } else { -1 }
        }
    }
    // SAFETY: the callback uses no data.
    unsafe { libc::dl_iterate_phdr(Some(inspect), std::ptr::null_mut()) == 1 }
}

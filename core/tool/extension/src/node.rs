//! The entry point of a Node-API addon (<https://nodejs.org/api/n-api.html>), through which
//! JavaScript reaches a driver that exports SQLite's functions.

use std::ffi::{c_char, c_int, c_void};
use std::path::Path;
use std::ptr::null_mut;

#[cfg(unix)]
use libloading::os::unix::Library;
#[cfg(windows)]
use libloading::os::windows::Library;

type Handle = *mut c_void;
type GetProperty = unsafe extern "C" fn(Handle, Handle, *const c_char, *mut Handle) -> c_int;
type SetProperty = unsafe extern "C" fn(Handle, Handle, *const c_char, Handle) -> c_int;
type GetString = unsafe extern "C" fn(Handle, Handle, *mut u8, usize, *mut usize) -> c_int;

/// The longest path on any system, in bytes.
const MAX_PATH: usize = 1 << 17;

/// Adds the VFS to the SQLite of the loaded library whose path is `exports.library`, if it has one.
/// After a success, `exports.registered` is that path too. An error is printed.
///
/// # Safety
/// Only `process.dlopen` may call this.
#[unsafe(no_mangle)]
unsafe extern "C" fn napi_register_module_v1(env: Handle, exports: Handle) -> Handle {
    // SAFETY: see above.
    unsafe { register(env, exports) };
    exports
}

/// The functions are looked up now, because other programs do not have them.
unsafe fn register(env: Handle, exports: Handle) -> Option<()> {
    #[cfg(unix)]
    let program = Library::this();
    #[cfg(windows)]
    let program = Library::this().ok()?;
    let mut value = null_mut();
    let mut path = vec![0; MAX_PATH];
    let mut length = 0;
    // SAFETY: those are the types of the functions, and the buffer has the stated size.
    unsafe {
        let get = program.get::<GetProperty>(c"napi_get_named_property").ok()?;
        let set = program.get::<SetProperty>(c"napi_set_named_property").ok()?;
        let string = program.get::<GetString>(c"napi_get_value_string_utf8").ok()?;
        (get(env, exports, c"library".as_ptr(), &raw mut value) == 0).then_some(())?;
        (string(env, value, path.as_mut_ptr(), path.len(), &raw mut length) == 0).then_some(())?;
        let library = str::from_utf8(&path[..length]).ok()?;
        match quorumlite_vfs::register_in(Path::new(library)) {
            Ok(true) => _ = set(env, exports, c"registered".as_ptr(), value),
            Ok(false) => {}
            Err(error) => eprintln!("quorumlite: error: {library}: {error}"),
        }
    }
    Some(())
}

//! The `sqlite3_vfs` (<https://www.sqlite.org/c3ref/vfs.html>): it decides which files are
//! replicated, and passes all other work on.
//!
//! SQLite calls its methods with the registered pointer, and with valid strings and buffers. All
//! unsafe code here relies on that.

use std::cell::RefCell;
use std::ffi::{CStr, c_char, c_int, c_void};
use std::io::ErrorKind;
use std::path::PathBuf;
use std::ptr::{null, null_mut};
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Weak};
use std::time::Duration;

use quorumlite_base::error::{Error, ErrorCode};
use quorumlite_base::host::disk;
use quorumlite_base::host::private::{self, Existing};
use quorumlite_pages::proto::Access;
use quorumlite_pages::resolve;
use rusqlite::ffi::{self, sqlite3, sqlite3_file, sqlite3_int64, sqlite3_vfs};

use crate::api::{Api, FindVfs};
use crate::connection::Connection;
use crate::database_file::{DatabaseFile, Status};
use crate::errors::{denied, report};
use crate::methods::{DEFERRED_SLEEP, Extend, File, Handle, Sqlite, guard};
use crate::mount::Mount;
pub(crate) use crate::path_bytes::path_of;
use crate::plain_files;
use crate::spool::Spool;

/// The name under which the VFS is registered.
pub const NAME: &CStr = c"quorumlite";

/// The end of a path in a folder that does not exist. Only this VFS can open it, as an empty
/// database. That is how the hooks of `quorumlite run` verify that a driver uses the VFS.
const PROBE: &[u8] = b"quorumlite-vfs-probe";

/// The `pAppData` of the VFS in one copy of SQLite.
struct Vfs {
    api: Api,
    /// A copy of the VFS that was the default before, or that VFS itself.
    next: *mut sqlite3_vfs,
    was_made_default: AtomicBool,
}

/// How connections come to use the VFS.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Use {
    ByName,
    ByDefault,
    /// It takes the place of the default VFS, and so remains the default after `sqlite3_shutdown`.
    InPlaceOfDefault,
}

impl Vfs {
    /// # Safety
    /// `vfs` must have been made by [`register`].
    unsafe fn of(vfs: *mut sqlite3_vfs) -> &'static Vfs {
        // SAFETY: see above. It is never freed.
        unsafe { &*(*vfs).pAppData.cast() }
    }
}

/// Calls a method of the next VFS, or gives `$missing` if it has none.
macro_rules! next {
    ($vfs:expr, $method:ident($($argument:expr),*), $missing:expr) => {{
        let next = Vfs::of($vfs).next;
        (*next).$method.map_or($missing, |method| method(next, $($argument),*))
    }};
}

/// A method that only calls that of the next VFS.
macro_rules! forward {
    ($method:ident($($argument:ident: $type:ty),*) -> $result:ty, $missing:expr) => {{
        unsafe extern "C" fn forward(vfs: *mut sqlite3_vfs, $($argument: $type),*) -> $result {
            // SAFETY: see the top of the file.
            unsafe { next!(vfs, $method($($argument),*), $missing) }
        }
        Some(forward)
    }};
}

/// Registers the VFS with the SQLite of `api`, unless it has it already. Returns a result code.
///
/// Another library may have registered its own copy of this code, for its own nodes. The later one
/// then passes the other files on to it.
pub(crate) fn register(api: Api, using: Use) -> c_int {
    #[cfg(windows)]
    quorumlite_base::host::system::pin_library();
    // SAFETY: these are the functions of one SQLite, and a registered VFS is never freed.
    unsafe {
        let Some(default) = (api.vfs_find)(null()).as_mut() else { return ffi::SQLITE_ERROR };
        let (own, is_new) = match find_own(api.vfs_find) {
            Some(own) => (own, false),
            None if using == Use::InPlaceOfDefault => {
                let own = create(api, Box::leak(Box::new(*default)));
                // The other methods of the Unix VFS do not use its data.
                default.pAppData = (*own).pAppData;
                default.szOsFile = (*own).szOsFile;
                default.xOpen = (*own).xOpen;
                default.xDelete = (*own).xDelete;
                default.xAccess = (*own).xAccess;
                default.xFullPathname = (*own).xFullPathname;
                default.xSleep = (*own).xSleep;
                (own, true)
            }
            None => (create(api, default), true),
        };
        let becomes_default =
            using != Use::ByName && !Vfs::of(own).was_made_default.swap(true, SeqCst);
        if is_new || becomes_default {
            (api.vfs_register)(own, becomes_default.into())
        } else {
            ffi::SQLITE_OK
        }
    }
}

/// The result is never freed.
fn create(api: Api, next: &mut sqlite3_vfs) -> *mut sqlite3_vfs {
    type Symbol = Option<unsafe extern "C" fn(*mut sqlite3_vfs, *mut c_void, *const c_char)>;
    let data = Box::new(Vfs { api, next, was_made_default: false.into() });
    let vfs = sqlite3_vfs {
        iVersion: next.iVersion.min(2),
        szOsFile: plain_files::size_with_watch(next.szOsFile).max(size_of::<Handle>()) as c_int,
        mxPathname: next.mxPathname,
        pNext: null_mut(),
        zName: NAME.as_ptr(),
        pAppData: Box::into_raw(data).cast(),
        xOpen: OPEN,
        xDelete: Some(delete),
        xAccess: Some(access),
        xFullPathname: Some(full_pathname),
        xDlOpen: forward!(xDlOpen(name: *const c_char) -> *mut c_void, null_mut()),
        xDlError: forward!(xDlError(len: c_int, text: *mut c_char) -> (), ()),
        xDlSym: forward!(xDlSym(library: *mut c_void, name: *const c_char) -> Symbol, None),
        xDlClose: forward!(xDlClose(library: *mut c_void) -> (), ()),
        xRandomness: forward!(xRandomness(len: c_int, bytes: *mut c_char) -> c_int, 0),
        xSleep: Some(sleep),
        xCurrentTime: forward!(xCurrentTime(days: *mut f64) -> c_int, ffi::SQLITE_ERROR),
        xGetLastError: forward!(xGetLastError(len: c_int, text: *mut c_char) -> c_int, 0),
        xCurrentTimeInt64: next
            .xCurrentTimeInt64
            .filter(|_| next.iVersion >= 2)
            .and(Some(current_time)),
        xSetSystemCall: None,
        xGetSystemCall: None,
        xNextSystemCall: None,
    };
    Box::into_raw(vfs.into())
}

type Open = unsafe extern "C" fn(
    *mut sqlite3_vfs,
    *const c_char,
    *mut sqlite3_file,
    c_int,
    *mut c_int,
) -> c_int;
/// Identifies a VFS of this library. Only in a static does a function have one address.
static OPEN: Option<Open> = Some(open);

/// # Safety
/// `find` must be `sqlite3_vfs_find`.
unsafe fn find_own(find: FindVfs) -> Option<*mut sqlite3_vfs> {
    // SAFETY: the list consists of registered VFSs, and ours comes at or after the first with our
    // name.
    unsafe {
        let mut list =
            std::iter::successors(find(NAME.as_ptr()).as_mut(), |vfs| vfs.pNext.as_mut());
        list.find(|vfs| vfs.xOpen.map(|open| open as usize) == OPEN.map(|open| open as usize))
            .map(std::ptr::from_mut)
    }
}

/// The functions of the SQLite that has `find`, if the VFS is registered there.
///
/// # Safety
/// `find` must be `sqlite3_vfs_find`.
pub(crate) unsafe fn api_of(find: FindVfs) -> Option<&'static Api> {
    // SAFETY: see above.
    unsafe { find_own(find).map(|vfs| &Vfs::of(vfs).api) }
}

/// Adds our functions and our table to a connection. Returns a result code.
///
/// # Safety
/// `db` must be an open connection of the SQLite of `api`, which no other thread is using.
pub(crate) unsafe fn extend(api: &'static Api, db: *mut sqlite3) -> c_int {
    // SAFETY: see above.
    unsafe {
        Handle::note_extended(api.file_control, db);
        add_functions_and_table(api, db, ffi::SQLITE_UTF8)
    }
}

/// As [`extend`], for a connection to which the application may have added functions. Ours must not
/// replace those, so they are declared for an encoding that SQLite takes as the last choice.
///
/// # Safety
/// As for [`extend`].
unsafe fn extend_late(api: &'static Api, db: *mut sqlite3) -> c_int {
    // SAFETY: see above.
    unsafe { add_functions_and_table(api, db, ffi::SQLITE_UTF16BE) }
}

unsafe fn add_functions_and_table(api: &'static Api, db: *mut sqlite3, encoding: c_int) -> c_int {
    // SAFETY: see `extend`.
    unsafe { crate::functions::install(api, db, encoding).max(crate::conditions::install(api, db)) }
}

/// The entry point that [extends](extend) each new connection.
pub(crate) unsafe extern "C" fn init_connection(
    db: *mut sqlite3,
    _: *mut *mut c_char,
    table: *const *const c_void,
) -> c_int {
    // SAFETY: SQLite calls this as an entry point, for each new connection.
    unsafe {
        let api = Api::from_table(table).ok().and_then(|api| api_of(api.vfs_find));
        api.map_or(ffi::SQLITE_OK, |api| extend(api, db))
    }
}

/// In milliseconds since the start of the Julian period.
unsafe extern "C" fn current_time(vfs: *mut sqlite3_vfs, time: *mut sqlite3_int64) -> c_int {
    const UNIX_EPOCH: i64 = 210_866_760_000_000;
    // SAFETY: see the top of the file.
    unsafe {
        match crate::recorded::timestamp_us() {
            Some(us) => *time = UNIX_EPOCH + us / 1000,
            None => return next!(vfs, xCurrentTimeInt64(time), ffi::SQLITE_ERROR),
        }
    }
    ffi::SQLITE_OK
}

/// The mount and the name of the database whose path is `name` without `suffix`.
///
/// # Safety
/// `name` must be a C string or null.
unsafe fn find(name: *const c_char, suffix: &str) -> Option<(Arc<Mount>, String)> {
    // SAFETY: see above.
    let path = (!name.is_null()).then(|| unsafe { CStr::from_ptr(name) })?.to_bytes();
    Mount::find(path_of(path.strip_suffix(suffix.as_bytes())?)?)
}

/// Whether `name` is the WAL or the journal of a replicated database. SQLite's own are private, and
/// never exist when it looks for them.
///
/// # Safety
/// As for [`find`].
unsafe fn is_private(name: *const c_char) -> bool {
    // SAFETY: see above.
    unsafe { mount_of_private(name) }.is_some()
}

/// The mount of the database whose WAL or journal is `name`, if that is replicated.
///
/// # Safety
/// As for [`find`].
unsafe fn mount_of_private(name: *const c_char) -> Option<Arc<Mount>> {
    thread_local! {
      /// The last database that was found. With a rollback journal, SQLite asks two or three times
      /// for each transaction.
      static LAST: RefCell<(Vec<u8>, Weak<Mount>)> = const { RefCell::new((Vec::new(), Weak::new())) };
    }
    // SAFETY: see above.
    let path = (!name.is_null()).then(|| unsafe { CStr::from_ptr(name) }.to_bytes())?;
    let path = path.strip_suffix(b"-wal").or(path.strip_suffix(b"-journal"))?;
    let known = |(last, mount): &(Vec<u8>, Weak<Mount>)| {
        mount.upgrade().filter(|mount| last == path && mount.is_open())
    };
    // A connection may close while its thread ends.
    if let Ok(Some(mount)) = LAST.try_with(|last| known(&last.borrow())) {
        return Some(mount);
    }
    let mount = Mount::containing(path_of(path)?)?;
    _ = LAST.try_with(|last| last.replace((path.to_vec(), Arc::downgrade(&mount))));
    Some(mount)
}

unsafe extern "C" fn open(
    vfs: *mut sqlite3_vfs,
    name: *const c_char,
    handle: *mut sqlite3_file,
    flags: c_int,
    out_flags: *mut c_int,
) -> c_int {
    if flags & ffi::SQLITE_OPEN_MAIN_DB != 0 && !name.is_null() {
        // SAFETY: see the top of the file.
        let name = unsafe { CStr::from_ptr(name) };
        if name.to_bytes().ends_with(PROBE) {
            // SAFETY: see the top of the file.
            return unsafe { open_private(handle, Spool::new(PathBuf::new()), flags, out_flags) };
        }
        crate::opened_files::record(name);
    }
    let kinds = [ffi::SQLITE_OPEN_MAIN_DB, ffi::SQLITE_OPEN_WAL];
    let kind = kinds.into_iter().zip(["", "-wal"]).find(|(kind, _)| flags & kind != 0);
    // SAFETY: see the top of the file. The name of a WAL leads to its database file.
    unsafe {
        if name.is_null()
            && let Some(spool) = crate::temporary_files::create()
        {
            return open_private(handle, spool, flags, out_flags);
        }
        if flags & ffi::SQLITE_OPEN_MAIN_JOURNAL != 0
            && let Some(mount) = mount_of_private(name)
        {
            return open_private(handle, Spool::new(mount.dir().to_owned()), flags, out_flags);
        }
        let open_plain =
            move || next!(vfs, xOpen(name, handle, flags, out_flags), ffi::SQLITE_CANTOPEN);
        let replicated = kind.and_then(|(_, suffix)| find(name, suffix));
        let (Some((kind, _)), Some((mount, database))) = (kind, replicated) else {
            let code = open_plain();
            if code == ffi::SQLITE_OK {
                plain_files::watch(handle, (*Vfs::of(vfs).next).szOsFile, name, flags);
            }
            return code;
        };
        let Vfs { api, was_made_default, .. } = Vfs::of(vfs);
        (*handle).pMethods = null();
        guard(|| {
            let is_read_only = flags & ffi::SQLITE_OPEN_READONLY != 0;
            let file = match kind {
                // The node would refuse this user, but any SQLite can read the file.
                ffi::SQLITE_OPEN_MAIN_DB if may_only_read(&mount, &database)? => {
                    let writing = ffi::SQLITE_OPEN_READWRITE | ffi::SQLITE_OPEN_CREATE;
                    let flags = flags & !writing | ffi::SQLITE_OPEN_READONLY;
                    return Err(next!(
                        vfs,
                        xOpen(name, handle, flags, out_flags),
                        ffi::SQLITE_CANTOPEN
                    ));
                }
                ffi::SQLITE_OPEN_MAIN_DB if is_read_only && mount.is_unreplicated(&database) => {
                    return Err(open_plain());
                }
                ffi::SQLITE_OPEN_MAIN_DB => {
                    let has =
                        |parameter: &CStr| (api.uri_boolean)(name, parameter.as_ptr(), 0) != 0;
                    let is_default = was_made_default.load(SeqCst);
                    // The native API opens the VFS by its name, and has `backup` for copies.
                    let may_be_copied = mount.places.has_place(&database)
                        || is_default && !mount.places.is_private(&database);
                    let mut file = open_database(mount, database, flags, has)?;
                    file.connection.may_be_copied = may_be_copied;
                    if is_default {
                        // `sqlite3_shutdown` may have removed it. SQLite runs it after it has
                        // opened the file.
                        api.call_for_new_connections(init_connection);
                    }
                    let has_shared_cache = flags & ffi::SQLITE_OPEN_SHAREDCACHE != 0;
                    let extend = is_default.then_some(extend_late as Extend);
                    File::Database(file, Sqlite::new(api, has_shared_cache, extend))
                }
                // The WAL.
                _ => {
                    let database = (api.database_file_object)(name);
                    Handle::database(database).ok_or_else(open_plain)?.0.open_wal();
                    File::Wal(database)
                }
            };
            Handle::create(handle, file);
            if !out_flags.is_null() {
                *out_flags = flags;
            }
            Ok(())
        })
    }
}

/// Whether this process is a guest that may read the file of the database `name`, but not write it.
fn may_only_read(mount: &Mount, name: &str) -> Result<bool, c_int> {
    if !mount.is_guest() {
        return Ok(false);
    }
    let path = mount.places.paths(name).database;
    let mut may_write = crate::guest::may_write(&path);
    let is_refused = match &may_write {
        Ok(may_write) => !may_write,
        Err(cause) if cause.kind() == ErrorKind::NotFound => {
            path.parent().is_some_and(|folder| matches!(crate::guest::may_write(folder), Ok(false)))
        }
        Err(_) => true,
    };
    if is_refused && mount.apply_permissions(name).is_ok() {
        may_write = crate::guest::may_write(&path);
    }
    match may_write {
        Err(cause) if cause.kind() == ErrorKind::PermissionDenied => {
            Err(report(&path, &denied(cause), ffi::SQLITE_CANTOPEN))
        }
        may_write => Ok(may_write.is_ok_and(|may_write| !may_write)),
    }
}

/// Opens a file that only its connection can see.
///
/// # Safety
/// The pointers must be the arguments of [`open`].
unsafe fn open_private(
    handle: *mut sqlite3_file,
    spool: Spool,
    flags: c_int,
    out_flags: *mut c_int,
) -> c_int {
    // SAFETY: see above.
    unsafe {
        Handle::create(handle, File::Journal(spool));
        if !out_flags.is_null() {
            *out_flags = flags;
        }
    }
    ffi::SQLITE_OK
}

/// `has` says whether a parameter of the URI is set.
fn open_database(
    mount: Arc<Mount>,
    name: String,
    flags: c_int,
    has: impl Fn(&CStr) -> bool,
) -> Result<Box<DatabaseFile>, c_int> {
    let paths = mount.places.paths(&name);
    paths.check_reachable().map_err(|error| report(name.as_ref(), &error, ffi::SQLITE_CANTOPEN))?;
    let path = paths.database;
    let dir = mount.places.dir().to_owned();
    if has(c"nolock") {
        let message = "a replicated database needs SQLite's locks: remove nolock from its URI";
        return Err(report(
            &path,
            &Error::new(ErrorCode::ConfigDatabases, message),
            ffi::SQLITE_CANTOPEN,
        ));
    }
    if path.is_dir() {
        return Err(ffi::SQLITE_CANTOPEN);
    }
    let is_private = path.starts_with(&dir);
    let create = || {
        if is_private {
            private::create_file(&path, Existing::Keep)
        } else {
            std::fs::File::create_new(&path)
        }
    };
    let connection = Connection::new(mount, name);
    let must_exist = connection.must_exist;
    let mut file = Box::new(DatabaseFile::new(connection, dir, has(c"immutable")));
    // Only the node creates such a file, and the first transaction says if it is missing.
    if must_exist {
        return Ok(file);
    }
    // Applications expect the file from now on. Another node may have created it a moment ago.
    let creates = flags & ffi::SQLITE_OPEN_CREATE != 0 && !path.is_file();
    let created = creates.then(|| create().map(drop));
    if let Some(Ok(())) = created {
        file.connection.access = Access::Create;
    } else if flags & ffi::SQLITE_OPEN_READONLY != 0 {
        file.connection.access = Access::Read;
    }
    let failure = created.and_then(Result::err);
    if path.is_file() || file.exists() || path.is_file() {
        return Ok(file);
    }
    let reason = match failure {
        Some(cause) if cause.raw_os_error().is_some_and(disk::is_too_many_files) => {
            disk::too_many_files("cannot create the file")
        }
        Some(cause) if cause.kind() == ErrorKind::PermissionDenied => denied(cause),
        _ => return Err(ffi::SQLITE_CANTOPEN),
    };
    Err(report(&path, &reason, ffi::SQLITE_CANTOPEN))
}

unsafe extern "C" fn delete(vfs: *mut sqlite3_vfs, name: *const c_char, syncs: c_int) -> c_int {
    // SAFETY: see the top of the file.
    unsafe {
        if is_private(name) {
            ffi::SQLITE_OK
        } else {
            next!(vfs, xDelete(name, syncs), ffi::SQLITE_IOERR_DELETE)
        }
    }
}

unsafe extern "C" fn access(
    vfs: *mut sqlite3_vfs,
    name: *const c_char,
    flags: c_int,
    result: *mut c_int,
) -> c_int {
    // SAFETY: see the top of the file.
    unsafe {
        *result = 0;
        if is_private(name) {
            ffi::SQLITE_OK
        } else {
            next!(vfs, xAccess(name, flags, result), ffi::SQLITE_IOERR_ACCESS)
        }
    }
}

/// Gives a replicated database its resolved path, which not every version of SQLite does.
unsafe extern "C" fn full_pathname(
    vfs: *mut sqlite3_vfs,
    name: *const c_char,
    capacity: c_int,
    output: *mut c_char,
) -> c_int {
    // SAFETY: see the top of the file.
    let code = unsafe { next!(vfs, xFullPathname(name, capacity, output), ffi::SQLITE_CANTOPEN) };
    let rewrite = || -> Status {
        // SAFETY: after a success, the output is a C string within `capacity` bytes.
        let path = resolve(path_of(unsafe { CStr::from_ptr(output) }.to_bytes()).ok_or(code)?);
        // SAFETY: see the top of the file.
        let opened = path_of(unsafe { CStr::from_ptr(name) }.to_bytes()).unwrap_or(&path);
        let found = Mount::discover(opened, &path)
            .map_err(|error| report(&path, &error, ffi::SQLITE_CANTOPEN))?;
        let text = found.map(|_| path.as_os_str().as_encoded_bytes()).ok_or(code)?;
        if text.len() >= capacity as usize {
            return Err(ffi::SQLITE_CANTOPEN);
        }
        // SAFETY: the text and its terminator fit.
        unsafe { output.copy_from([text, b"\0"].concat().as_ptr().cast(), text.len() + 1) };
        Err(code)
    };
    // `SQLITE_OK_SYMLINK` is a success too.
    if code & 0xff == ffi::SQLITE_OK { guard(rewrite) } else { code }
}

unsafe extern "C" fn sleep(vfs: *mut sqlite3_vfs, microseconds: c_int) -> c_int {
    let Some(deferred) = DEFERRED_SLEEP.get() else {
        // SAFETY: see the top of the file.
        return unsafe { next!(vfs, xSleep(microseconds), 0) };
    };
    DEFERRED_SLEEP.set(Some(deferred + Duration::from_micros(microseconds.max(0) as u64)));
    microseconds
}

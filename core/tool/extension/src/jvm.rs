//! An agent (<https://docs.oracle.com/en/java/javase/21/docs/specs/jvmti.html>) that loads this
//! library into the SQLite of sqlite-jdbc, just before that opens its first database.
//!
//! The JVM reports when it links a native method. That finds the driver in any class loader and
//! under any package name, and needs no Java class of ours.

use std::ffi::{CStr, c_char, c_void};
use std::ptr::null_mut;
use std::sync::OnceLock;

use jni_sys::{JNI_ERR, JNI_OK, JNIEnv, JavaVM, jclass, jint, jmethodID, jobject, jvalue};

/// A `jvmtiEnv`, which points to a table of functions.
type Tools = *mut *const *const c_void;
/// `NativeDB._open_utf8(byte[] file, int flags)`.
type Open = unsafe extern "system" fn(*mut JNIEnv, jobject, jobject, jint);

// The numbers of the specification.
const VERSION: jint = 0x3001_0000;
const SET_EVENT_NOTIFICATION_MODE: usize = 2;
const DEALLOCATE: usize = 47;
const GET_METHOD_NAME: usize = 64;
const GET_METHOD_DECLARING_CLASS: usize = 65;
const SET_EVENT_CALLBACKS: usize = 122;
const ADD_CAPABILITIES: usize = 142;
const FIRST_EVENT: usize = 50;
const NATIVE_METHOD_BIND: usize = 67;
const CAN_GENERATE_NATIVE_METHOD_BIND_EVENTS: u32 = 1 << 30;
const ENABLE: jint = 1;

const SQLITE_OPEN_READWRITE: jint = 2;

/// Only the VFS can open this path.
const PROBE: &str = "/quorumlite-no-folder/quorumlite-vfs-probe";

/// The statement that loads this library.
static LOAD: OnceLock<String> = OnceLock::new();

/// Calls the function with this number, and returns whether it has succeeded.
macro_rules! call {
    ($tools:expr, $number:expr, $($argument:expr => $type:ty),*) => {{
        let function = (*$tools).add($number - 1).cast::<unsafe extern "system" fn(Tools, $($type),*) -> jint>();
        (*function)($tools, $($argument),*) == 0
    }};
}

/// # Safety
/// Only the JVM may call this, for `-agentpath:LIBRARY=LIBRARY`.
#[unsafe(no_mangle)]
unsafe extern "system" fn Agent_OnLoad(
    vm: *mut JavaVM,
    library: *const c_char,
    _: *mut c_void,
) -> jint {
    type SetMode = unsafe extern "C" fn(Tools, jint, jint, jobject, ...) -> jint;
    let mut tools: Tools = null_mut();
    let mut callbacks = [std::ptr::null(); NATIVE_METHOD_BIND - FIRST_EVENT + 1];
    callbacks[NATIVE_METHOD_BIND - FIRST_EVENT] = on_bind as *const c_void;
    let capabilities = [CAN_GENERATE_NATIVE_METHOD_BIND_EVENTS, 0, 0, 0];
    let size = size_of_val(&callbacks);
    // SAFETY: see above. Each function gets the arguments that the specification lists, and copies
    // them.
    let is_ready = unsafe {
        if library.is_null() || ((**vm).v1_2.GetEnv)(vm, (&raw mut tools).cast(), VERSION) != JNI_OK
        {
            return JNI_ERR;
        }
        let library = CStr::from_ptr(library).to_string_lossy().replace('\'', "''");
        _ = LOAD.set(format!("SELECT load_extension('{library}', 'sqlite3_quorumlite_init')"));
        let set_mode = *(*tools).add(SET_EVENT_NOTIFICATION_MODE - 1).cast::<SetMode>();
        call!(tools, ADD_CAPABILITIES, capabilities.as_ptr() => *const u32)
            && call!(tools, SET_EVENT_CALLBACKS, callbacks.as_ptr() => *const *const c_void, size as jint => jint)
            && set_mode(tools, ENABLE, NATIVE_METHOD_BIND as jint, null_mut()) == 0
    };
    if is_ready { JNI_OK } else { JNI_ERR }
}

/// A failure ends the JVM. A pool of connections would otherwise try again, and get one without the
/// VFS.
unsafe extern "system" fn on_bind(
    tools: Tools,
    jni: *mut JNIEnv,
    _: jobject,
    method: jmethodID,
    address: *mut c_void,
    _: *mut *mut c_void,
) {
    let mut name = null_mut();
    let mut signature = null_mut();
    let mut class = null_mut();
    type Text = *mut *mut c_char;
    // SAFETY: the JVM is calling. `jni` is null while it starts. The signature shows the type of
    // `address`.
    unsafe {
        if jni.is_null()
            || !call!(tools, GET_METHOD_NAME, method => jmethodID, &raw mut name => Text, &raw mut signature => Text, null_mut() => Text)
        {
            return;
        }
        let is_open =
            CStr::from_ptr(name) == c"_open_utf8" && CStr::from_ptr(signature) == c"([BI)V";
        for text in [name, signature] {
            _ = call!(tools, DEALLOCATE, text => *mut c_char);
        }
        if is_open
            && call!(tools, GET_METHOD_DECLARING_CLASS, method => jmethodID, &raw mut class => *mut jclass)
            && load(jni, class, std::mem::transmute::<*mut c_void, Open>(address)).is_none()
        {
            ((**jni).v1_2.ExceptionDescribe)(jni);
            eprintln!(
                "quorumlite: error: sqlite-jdbc cannot use the VFS, so its writes would not be \
                 replicated: use a build of it that can load extensions"
            );
            std::process::exit(1);
        }
    }
}

/// Runs [`LOAD`] on a new connection of the class `NativeDB`, and then opens [`PROBE`]. Stops at
/// the first exception.
unsafe fn load(jni: *mut JNIEnv, class: jclass, open: Open) -> Option<()> {
    // SAFETY: the methods get the arguments of their signatures, and no exception is pending.
    unsafe {
        let functions = &(**jni).v1_2;
        let check = || (!(functions.ExceptionCheck)(jni)).then_some(());
        let bytes = |text: &str| {
            let array = (functions.NewByteArray)(jni, text.len() as jint);
            check()?;
            (functions.SetByteArrayRegion)(jni, array, 0, text.len() as jint, text.as_ptr().cast());
            Some(array)
        };
        let method = |name: &CStr, signature: &CStr| {
            let method = (functions.GetMethodID)(jni, class, name.as_ptr(), signature.as_ptr());
            check().map(|()| method)
        };
        let db = (functions.AllocObject)(jni, class);
        check()?;
        open(jni, db, bytes(":memory:")?, SQLITE_OPEN_READWRITE);
        check()?;
        (functions.CallIntMethodA)(
            jni,
            db,
            method(c"enable_load_extension", c"(Z)I")?,
            &jvalue { z: true },
        );
        check()?;
        (functions.CallIntMethodA)(
            jni,
            db,
            method(c"_exec_utf8", c"([B)I")?,
            &jvalue { l: bytes(LOAD.get()?)? },
        );
        check()?;
        let close = method(c"_close", c"()V")?;
        (functions.CallVoidMethodA)(jni, db, close, std::ptr::null());
        check()?;
        open(jni, db, bytes(PROBE)?, SQLITE_OPEN_READWRITE);
        check()?;
        (functions.CallVoidMethodA)(jni, db, close, std::ptr::null());
        check()
    }
}

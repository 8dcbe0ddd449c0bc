//! Vector search: registers sqlite-vec (<https://alexgarcia.xyz/sqlite-vec/>) and charges its
//! searches to the step budget.
//!
//! A search is one instruction. It compiles a query for the table's chunks, allocates a buffer of
//! one chunk, and scans that buffer for each row of the query. The authorizer, the allocator and
//! the row trace report these three events, equally on every node.

use std::ffi::{CStr, c_char, c_int, c_uint, c_void};
use std::ptr;

use quorumlite_base::error::Result;
use rusqlite::{Connection, ffi};
// Links the C library. The crate declares its entry point without the parameters.
use sqlite_vec as _;

use crate::runtime::{budget, error, memory};

unsafe extern "C" {
    fn sqlite3_vec_init(
        handle: *mut ffi::sqlite3,
        message: *mut *mut c_char,
        api: *const c_void,
    ) -> c_int;
}

pub(crate) const NAMES: &[&str] = &[
    "vec_add",
    "vec_bit",
    "vec_debug",
    "vec_distance_cosine",
    "vec_distance_hamming",
    "vec_distance_l1",
    "vec_distance_l2",
    "vec_f32",
    "vec_int8",
    "vec_length",
    "vec_normalize",
    "vec_quantize_binary",
    "vec_quantize_int8",
    "vec_slice",
    "vec_sub",
    "vec_to_json",
    "vec_type",
    "vec_version",
];

/// The start of the query with which a search lists its chunks.
const CHUNK_QUERY: &CStr = c"select chunk_id, validity, rowids ";

pub(super) fn install(conn: &Connection) -> Result<()> {
    let mut message = ptr::null_mut();
    // SAFETY: the handle is open, and a statically linked extension ignores `api`. The message is
    // null or SQLite's allocation.
    error::check(unsafe {
        let code = sqlite3_vec_init(conn.handle(), &mut message, ptr::null());
        ffi::sqlite3_free(message.cast());
        code
    })
}

/// Whether a running statement that compiles a read of this column is starting a search.
pub(crate) fn starts_search(table: &str, column: &str) -> bool {
    column == "validity" && table.ends_with("_chunks")
}

/// Makes searches on `conn` cost steps.
pub(crate) fn charge_searches(conn: &Connection) -> Result<()> {
    // SAFETY: the handle is open, and the callback has no user data.
    error::check(unsafe {
        ffi::sqlite3_trace_v2(conn.handle(), ffi::SQLITE_TRACE_ROW, Some(on_row), ptr::null_mut())
    })
}

unsafe extern "C" fn on_row(
    _: c_uint,
    _: *mut c_void,
    statement: *mut c_void,
    _: *mut c_void,
) -> c_int {
    let Some(bytes) = memory::search_buffer() else { return 0 };
    let length = CHUNK_QUERY.count_bytes() as c_int;
    // SAFETY: a row event passes the running statement. The comparison accepts a null text.
    let order = unsafe {
        ffi::sqlite3_strnicmp(ffi::sqlite3_sql(statement.cast()), CHUNK_QUERY.as_ptr(), length)
    };
    if order == 0 {
        // If this exhausts the budget, the progress handler stops the query.
        budget::charge_bytes(bytes);
    }
    0
}

//! Loadable extensions (<https://www.sqlite.org/loadext.html>), as [`Callbacks`] for reads.
//!
//! An extension cannot be unloaded, and could change any result of its connection. So it gets a
//! private, empty database in the caller's process, and each call of one of its functions or
//! collations is a query there.

use std::collections::{BTreeSet, VecDeque};
use std::ffi::{CStr, CString, c_int};
use std::path::Path;
use std::ptr;
use std::sync::Arc;

use quorumlite_base::error::{Error, Result};
use quorumlite_base::sync::Mutex;
use quorumlite_base::value::Value;
use rusqlite::{Connection, ffi, params_from_iter};

use crate::exec::cursor;
use crate::functions::user_defined::to_sql;
use crate::runtime::callbacks::{Aggregate, Callbacks};
use crate::runtime::error::Failure;
use crate::runtime::{allocator, error, internal};
use crate::sql::quote;

/// Loads the library at `path`, and returns its functions and collations. There are none for
/// sqlite-vec, which is built in.
///
/// # Errors
/// `Sql` (`SQLITE_ERROR`) if it cannot be loaded, or defines neither.
pub fn load_extension(path: &str, entry_point: Option<&str>) -> Result<Callbacks> {
    let mut all = Callbacks::default();
    let is_sqlite_vec = match entry_point {
        Some(name) => name == "sqlite3_vec_init",
        None => Path::new(path).file_stem().is_some_and(|name| name == "vec0"),
    };
    if is_sqlite_vec {
        return Ok(all);
    }
    allocator::install();
    let conn = Connection::open_in_memory().map_err(error::internal)?;
    let before = definitions(&conn)?;
    if load_copy(&conn, path, entry_point).is_none() {
        load(&conn, path, entry_point)?;
    }
    let after = definitions(&conn)?;
    let conn = Arc::new(Mutex::new(conn));
    for (kind, name, arity) in after.difference(&before) {
        let arity = u8::try_from(*arity).ok();
        let callee = Callee { conn: conn.clone(), name: quote(name), arity };
        all = match &**kind {
            "s" => all.read_function(name, arity, move |row| callee.scalar(row)),
            "collation" => all.collation(name, move |a, b| {
                let order = format!("(?1 > ?2 COLLATE {0}) - (?1 < ?2 COLLATE {0})", callee.name);
                let order = select(&callee.conn.lock(), &order, vec![a.into(), b.into()])?;
                Ok(order.as_i64().cmp(&Some(0)))
            }),
            _ => all.fold(name, arity, kind == "w", move || {
                Ok(Box::new(Group { callee: callee.clone(), rows: VecDeque::new() }))
            }),
        };
    }
    if all.is_empty() {
        return Err(Callbacks::failure(format!(
            "{path} defines no function or collation, and Quorumlite cannot use the virtual \
             tables or tokenizers of an extension"
        )));
    }
    Ok(all)
}

/// The kind, name and arity of each function and collation.
fn definitions(conn: &Connection) -> Result<BTreeSet<(String, String, i64)>> {
    let all = "SELECT type, name, narg FROM pragma_function_list \
               UNION ALL SELECT 'collation', name, 2 FROM pragma_collation_list";
    internal::with(conn, all, |s| {
        s.query_map([], |row| Ok((row.get(0)?, row.get(1)?, row.get(2)?)))?.collect()
    })
}

/// Loads a temporary copy of the library. An extension keeps SQLite's functions in a global
/// variable, which another SQLite in this process would overwrite by loading the same file.
#[cfg(unix)]
fn load_copy(conn: &Connection, path: &str, entry_point: Option<&str>) -> Option<()> {
    use std::os::unix::fs::DirBuilderExt;
    use std::{env, fs};

    let with_suffix = format!("{path}{}", env::consts::DLL_SUFFIX);
    let mut candidates = [path, &with_suffix].map(Path::new).into_iter();
    // A name without a slash refers to the library search path, not the working directory.
    let file = candidates.find(|file| path.contains('/') && file.is_file())?;
    let random = quorumlite_base::env::random::u64().ok()?;
    let folder = env::temp_dir().join(format!("quorumlite-{random:016x}"));
    // The default entry point depends on the file's name.
    let copy = folder.join(file.file_name()?);
    fs::DirBuilder::new().mode(0o700).create(&folder).ok()?;
    let loaded =
        fs::copy(file, &copy).ok().and_then(|_| load(conn, copy.to_str()?, entry_point).ok());
    _ = fs::remove_dir_all(folder);
    loaded
}

/// Windows could not delete the copy while it is loaded.
#[cfg(not(unix))]
fn load_copy(_: &Connection, _: &str, _: Option<&str>) -> Option<()> {
    None
}

fn load(conn: &Connection, path: &str, entry_point: Option<&str>) -> Result<()> {
    let terminated = |text: &str| {
        CString::new(text).map_err(|_| Callbacks::failure("an extension's name contains NUL"))
    };
    let (path, entry_point) = (terminated(path)?, entry_point.map(terminated).transpose()?);
    let entry_point = entry_point.as_deref().map_or(ptr::null(), CStr::as_ptr);
    let (enable, mut message) = (ffi::SQLITE_DBCONFIG_ENABLE_LOAD_EXTENSION, ptr::null_mut());
    // SAFETY: the handle is open, the option takes an `int` and an optional `int*`, and the message
    // is null or a C string of SQLite. The application trusts the library that it names.
    unsafe {
        let handle = conn.handle();
        error::check(ffi::sqlite3_db_config(handle, enable, 1 as c_int, ptr::null_mut::<c_int>()))?;
        let code = ffi::sqlite3_load_extension(handle, path.as_ptr(), entry_point, &mut message);
        if message.is_null() {
            return error::check(code);
        }
        let error = Callbacks::failure(CStr::from_ptr(message).to_string_lossy());
        ffi::sqlite3_free(message.cast());
        Err(error)
    }
}

/// A function or collation of an extension.
#[derive(Clone)]
struct Callee {
    conn: Arc<Mutex<Connection>>,
    /// Quoted.
    name: String,
    arity: Option<u8>,
}

impl Callee {
    fn scalar(&self, row: Vec<Value>) -> Result<Value> {
        select(&self.conn.lock(), &format!("{}({})", self.name, numbered("?", row.len())), row)
    }

    fn aggregate(&self, rows: &VecDeque<Vec<Value>>) -> Result<Value> {
        let width = rows.front().map_or(self.arity.map_or(1, usize::from), Vec::len);
        // The extra column allows a width of 0.
        let (conn, columns) = (self.conn.lock(), numbered("c", width + 1));
        internal::batch(&conn, &format!("BEGIN; CREATE TABLE arguments({columns})"))?;
        let insert = format!("INSERT INTO arguments VALUES ({})", numbered("?", width + 1));
        let call = format!("{}({}) FROM arguments", self.name, numbered("c", width));
        let result = internal::with(&conn, &insert, |insert| {
            rows.iter().try_for_each(|row| {
                let values = row.iter().cloned().chain([Value::Null]).map(to_sql);
                insert.execute(params_from_iter(values)).map(drop)
            })
        })
        .and_then(|()| select(&conn, &call, Vec::new()));
        let undone = internal::batch(&conn, "ROLLBACK");
        result.and_then(|value| undone.map(|()| value))
    }
}

/// The arguments of an aggregate, collected until its value is needed.
struct Group {
    callee: Callee,
    rows: VecDeque<Vec<Value>>,
}

impl Aggregate for Group {
    fn step(&mut self, arguments: Vec<Value>) -> Result<()> {
        self.rows.push_back(arguments);
        Ok(())
    }

    fn inverse(&mut self, _: Vec<Value>) -> Result<()> {
        self.rows.pop_front();
        Ok(())
    }

    fn value(&mut self) -> Result<Value> {
        self.callee.aggregate(&self.rows)
    }

    fn finalize(&mut self) -> Result<Value> {
        self.value()
    }
}

/// A list such as `?1,?2`.
fn numbered(prefix: &str, count: usize) -> String {
    (1..=count).map(|n| format!("{prefix}{n}")).collect::<Vec<_>>().join(",")
}

fn select(conn: &Connection, expression: &str, params: Vec<Value>) -> Result<Value> {
    let params = params_from_iter(params.into_iter().map(to_sql));
    let value = internal::with(conn, &format!("SELECT {expression}"), |s| {
        s.query_row(params, |row| Ok(cursor::value(row.get_ref(0)?, 0)))
    });
    // An extension's result code says nothing about the node's own database.
    value.map_err(|e: Error| Callbacks::failure(e.message()))?.map_err(Failure::into_error)
}

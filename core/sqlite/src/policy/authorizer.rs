//! The authorizer: decides during compilation whether a user statement may run.
//!
//! It sees through views, triggers and table-valued functions. SQLite accepts no reason for a
//! denial, so the statement context keeps it for [`UserStatement::denial`].

use std::collections::BTreeSet;
use std::ffi::{CStr, c_char, c_int, c_void};

use quorumlite_base::error::{Error, Result};
use rusqlite::{Connection, ffi};

use crate::functions::{nested, percentile, vectors};
use crate::policy::compile_cost::CompileCost;
use crate::policy::refusals::{
    Denial, attach_denial, device_denial, internal_table_denial, temp, transaction_control_denial,
    write_denial,
};
use crate::policy::request::{Request, Role};
use crate::policy::{catalog, pragmas, table_access};
use crate::runtime::callback_registry::Action;
use crate::runtime::context::{CallbackScope, Scoped, Stage, StatementKind};
use crate::runtime::internal::INTERNAL_PREFIX;
use crate::runtime::{budget, context, error, memory};
use crate::sql::{holds_vectors, identifier, is_one_of, starts_with, tokens};

/// While this guard is alive, the authorizer checks what this thread compiles.
pub(crate) struct UserStatement {
    _stage: Scoped<Stage>,
    _kind: Scoped<StatementKind>,
}

impl UserStatement {
    /// `keyword` is the statement's first word.
    pub(crate) fn begin(keyword: &str) -> Self {
        let kind = match keyword {
            k if is_one_of(k, &["INSERT", "REPLACE", "UPDATE", "DELETE", "WITH"]) => {
                StatementKind::Dml
            }
            k if k.eq_ignore_ascii_case("DROP") => StatementKind::Drop,
            k if k.eq_ignore_ascii_case("ALTER") => StatementKind::Alter,
            k if k.eq_ignore_ascii_case("EXPLAIN") => StatementKind::Explain,
            _ => StatementKind::Other,
        };
        Self::clear();
        UserStatement {
            _stage: context::scoped(|c| &c.stage, Stage::Prepare),
            _kind: context::scoped(|c| &c.kind, kind),
        }
    }

    fn clear() {
        context::with(|c| drop((c.denial.take(), c.observations.take())));
    }

    /// Marks the end of compilation and the start of execution.
    pub(crate) fn step(&self) {
        context::with(|c| c.stage.set(Stage::Step));
    }

    /// Allows internal statements until [`UserStatement::resume`].
    pub(crate) fn pause(&self) {
        context::with(|c| c.stage.set(Stage::Internal));
    }

    /// Resumes checking the user's statement.
    pub(crate) fn resume(&self) {
        context::with(|c| c.stage.set(Stage::Prepare));
    }

    /// The table that the statement created from a SELECT.
    pub(crate) fn created_from_select(&self) -> Option<String> {
        context::with(|c| {
            let seen = &mut *c.observations.borrow_mut();
            seen.as_mut().filter(|seen| seen.selects)?.created.take()
        })
    }

    /// The tables and views whose columns the statement listed, in lower case.
    pub(crate) fn inspected_tables(&self) -> Option<BTreeSet<String>> {
        context::with(|c| {
            let seen = &mut *c.observations.borrow_mut();
            Some(std::mem::take(&mut seen.as_mut()?.inspected))
        })
    }

    /// The tables from which the statement reads a column named after the table.
    pub(crate) fn named_like_tables(&self) -> Option<BTreeSet<String>> {
        context::with(|c| {
            let seen = &mut *c.observations.borrow_mut();
            Some(std::mem::take(&mut seen.as_mut()?.named_like_tables))
        })
    }

    /// Why the statement was refused, if it was.
    pub(crate) fn denial(&self) -> Option<Error> {
        context::with(|c| c.denial.take())
    }
}

impl Drop for UserStatement {
    fn drop(&mut self) {
        Self::clear();
    }
}

/// Puts the authorizer of `role` on `conn`.
///
/// This does not use rusqlite's hook, which requires names to be UTF-8.
pub(crate) fn install(conn: &Connection, role: Role) -> quorumlite_base::error::Result<()> {
    let callback = match role {
        Role::Writer => callback::<true>,
        Role::Reader => callback::<false>,
    };
    let flags = nested::flags(conn)?.cast();
    // SAFETY: the handle is open, and `flags` points into the connection itself.
    error::check(unsafe { ffi::sqlite3_set_authorizer(conn.handle(), Some(callback), flags) })
}

unsafe extern "C" fn callback<const WRITER: bool>(
    flags: *mut c_void,
    code: c_int,
    first: *const c_char,
    second: *const c_char,
    database: *const c_char,
    on_behalf_of: *const c_char,
) -> c_int {
    if code == ffi::SQLITE_SELECT {
        // SAFETY: `install` passed the flags of the connection that is calling on this thread.
        nested::prefer_replacements(unsafe { &mut *flags.cast() });
    }
    // SAFETY: SQLite passes C strings or null, valid for the duration of this call.
    let name = |name: *const c_char| (!name.is_null()).then(|| unsafe { CStr::from_ptr(name) });
    let role = if WRITER { Role::Writer } else { Role::Reader };
    authorize(role, code, [first, second, database, on_behalf_of].map(name))
}

/// Decides one request. The names need not be UTF-8.
pub(crate) fn authorize(role: Role, code: c_int, names: [Option<&CStr>; 4]) -> c_int {
    if let (ffi::SQLITE_READ, Some(table)) = (code, names[0]) {
        note_read(table);
    }
    let stage = context::with(|c| c.stage.get());
    if stage == Stage::Internal {
        return ffi::SQLITE_OK;
    }
    if !CompileCost::count_call(code) {
        return ffi::SQLITE_DENY;
    }
    let [first, second, database, on_behalf_of] = names.map(|name| name.map(CStr::to_string_lossy));
    let request = Request {
        code,
        first: first.unwrap_or_default(),
        second,
        database,
        on_behalf: on_behalf_of.is_some(),
    };
    // ANALYZE skips the internal tables, since their row counts during apply depend on how commands
    // were batched.
    if code == ffi::SQLITE_ANALYZE && starts_with(&request.first, INTERNAL_PREFIX) {
        return ffi::SQLITE_IGNORE;
    }
    if (code, stage) == (ffi::SQLITE_READ, Stage::Step)
        && vectors::starts_search(&request.first, request.second.as_deref().unwrap_or_default())
        && context::has_added_modules()
        && !memory::begin_search()
    {
        return ffi::SQLITE_DENY;
    }
    if role == Role::Writer {
        context::with(|c| c.observations.borrow_mut().get_or_insert_default().note(&request));
        table_access::note(code, &request.first);
    }
    match check(role, stage, &request) {
        Ok(()) if CallbackScope::is_active() => {
            let restored = catalog::restored(&request.first);
            let first = restored.as_deref().unwrap_or(&request.first);
            CallbackScope::authorize(&Action {
                code,
                names: [names[0].and(Some(first)), request.second.as_deref()],
                database: request.database.as_deref(),
                on_behalf_of: on_behalf_of.as_deref(),
            })
        }
        Ok(()) => ffi::SQLITE_OK,
        Err(denial) => {
            // The first reason is the one nearest to what the user wrote.
            context::with(|c| {
                let kept = &mut *c.denial.borrow_mut();
                kept.get_or_insert_with(|| denial.into_error());
            });
            ffi::SQLITE_DENY
        }
    }
}

fn check(role: Role, stage: Stage, request: &Request<'_>) -> Result<(), Denial> {
    let first = &*request.first;
    let second = request.second.as_deref();
    if role == Role::Reader
        && context::with(|c| c.on_session_connection.get())
        && let Some(verdict) = temporary_schema(request)
    {
        return verdict;
    }
    if role == Role::Writer && context::has_added_modules() {
        shadow_table(stage, request)?;
    }
    if context::is_from_device() && !device_may(stage, request) {
        return Err(device_denial());
    }
    match request.code {
        ffi::SQLITE_SELECT | ffi::SQLITE_RECURSIVE => Ok(()),
        ffi::SQLITE_TRANSACTION | ffi::SQLITE_SAVEPOINT => Err(transaction_control_denial()),
        ffi::SQLITE_ATTACH | ffi::SQLITE_DETACH => Err(attach_denial()),
        ffi::SQLITE_PRAGMA => {
            let has_value = second.is_some();
            // Settings of `temp` are local to the connection.
            if role == Role::Writer
                && request.database.as_deref() == Some("temp")
                && !pragmas::is_schema_pragma(first)
            {
                return Err(temp());
            }
            if pragmas::allowed(role, stage, first, has_value) || is_alter_quick_check(first) {
                Ok(())
            } else {
                Err(pragmas::refusal(role, first, has_value))
            }
        }
        ffi::SQLITE_FUNCTION => function(role, second.unwrap_or_default()),
        ffi::SQLITE_READ => read(role, request, first, second.unwrap_or_default()),
        ffi::SQLITE_CREATE_TEMP_INDEX
        | ffi::SQLITE_CREATE_TEMP_TABLE
        | ffi::SQLITE_CREATE_TEMP_TRIGGER
        | ffi::SQLITE_CREATE_TEMP_VIEW
        | ffi::SQLITE_DROP_TEMP_INDEX
        | ffi::SQLITE_DROP_TEMP_TABLE
        | ffi::SQLITE_DROP_TEMP_TRIGGER
        | ffi::SQLITE_DROP_TEMP_VIEW => Err(temp()),
        // Virtual tables such as R*Tree compile writes even when they are only read. So readers
        // check whether the whole statement is read-only instead.
        ffi::SQLITE_INSERT | ffi::SQLITE_UPDATE | ffi::SQLITE_DELETE => {
            if role == Role::Reader {
                return Ok(());
            }
            user_table(first)?;
            // ANALYZE and DROP write the statistics themselves, and SQLite then replans. A user's
            // write, even from a trigger that DROP fires, would take effect at the next schema
            // load, which differs between nodes.
            if (statement_is(StatementKind::Dml) || request.on_behalf)
                && starts_with(first, "sqlite_stat")
            {
                return Err(Denial(
                    "FORBIDDEN_INTERNAL_TABLE",
                    format!("{first} holds the query planner's statistics: use ANALYZE"),
                ));
            }
            Ok(())
        }
        _ if request.database.as_deref() == Some("temp") => Err(temp()),
        // An explained write is checked like the write itself.
        code if role == Role::Reader
            && SCHEMA_CHANGES.contains(&code)
            && !statement_is(StatementKind::Explain) =>
        {
            Err(write_denial())
        }
        ffi::SQLITE_CREATE_VTABLE => {
            new_table(first)?;
            module(second.unwrap_or_default())
        }
        ffi::SQLITE_CREATE_INDEX
        | ffi::SQLITE_CREATE_TRIGGER
        | ffi::SQLITE_DROP_INDEX
        | ffi::SQLITE_DROP_TRIGGER
        | ffi::SQLITE_ALTER_TABLE => user_table(second.unwrap_or_default()),
        ffi::SQLITE_CREATE_TABLE | ffi::SQLITE_CREATE_VIEW => new_table(first),
        ffi::SQLITE_DROP_TABLE | ffi::SQLITE_DROP_VIEW | ffi::SQLITE_DROP_VTABLE => {
            user_table(first)
        }
        ffi::SQLITE_REINDEX | ffi::SQLITE_ANALYZE => Ok(()),
        _ => Err(Denial(
            "FORBIDDEN_STATEMENT",
            "this version of Quorumlite cannot replicate the statement".into(),
        )),
    }
}

/// What a device may do, subject to the general rules. This must include all that a virtual table
/// compiles when it connects, because only some nodes have connected it already.
fn device_may(stage: Stage, request: &Request<'_>) -> bool {
    let first = &*request.first;
    match request.code {
        // Some forms of ALTER TABLE have no action of their own.
        _ if statement_is(StatementKind::Alter) => false,
        ffi::SQLITE_SELECT | ffi::SQLITE_RECURSIVE | ffi::SQLITE_READ | ffi::SQLITE_FUNCTION => {
            true
        }
        ffi::SQLITE_INSERT | ffi::SQLITE_UPDATE | ffi::SQLITE_DELETE => {
            !is_one_of(first, &["quorumlite_migrations", "sqlite_sequence"])
        }
        ffi::SQLITE_PRAGMA => {
            first.eq_ignore_ascii_case("defer_foreign_keys")
                || pragmas::allowed(Role::Reader, stage, first, request.second.is_some())
        }
        _ => false,
    }
}

/// The rules for shadow tables that SQLite's defensive mode does not cover.
fn shadow_table(stage: Stage, request: &Request<'_>) -> Result<(), Denial> {
    let table = match request.code {
        ffi::SQLITE_INSERT | ffi::SQLITE_UPDATE | ffi::SQLITE_DELETE => &*request.first,
        ffi::SQLITE_ALTER_TABLE => request.second.as_deref().unwrap_or_default(),
        // FTS3 creates this table on demand, but only DDL may change the schema.
        ffi::SQLITE_CREATE_TABLE
            if statement_is(StatementKind::Dml) && request.first.ends_with("_stat") =>
        {
            // The index may have enabled `automerge` already. This forces a full rollback.
            budget::mark_near_limit();
            let advice = "an fts3 table has no merge and automerge commands: use optimize, or fts4";
            return Err(Denial("SQLITE_ERROR", advice.into()));
        }
        _ => return Ok(()),
    };
    // sqlite-vec does not declare these as shadow tables.
    if stage == Stage::Prepare && holds_vectors(table) {
        return Err(Denial("SQLITE_ERROR", format!("table {table} may not be modified")));
    }
    Ok(())
}

/// The rules for a session's temporary schema. `None` for unrelated requests.
fn temporary_schema(request: &Request<'_>) -> Option<Result<(), Denial>> {
    let is_temporary = request.database.as_deref() == Some("temp");
    Some(match request.code {
        ffi::SQLITE_CREATE_TEMP_TABLE | ffi::SQLITE_CREATE_TEMP_VIEW => new_table(&request.first),
        // The name is qualified with `temp.`.
        ffi::SQLITE_CREATE_TABLE | ffi::SQLITE_CREATE_VIEW if is_temporary => new_table(&request.first),
        ffi::SQLITE_CREATE_TEMP_INDEX
        | ffi::SQLITE_DROP_TEMP_INDEX
        | ffi::SQLITE_DROP_TEMP_TABLE
        | ffi::SQLITE_DROP_TEMP_VIEW => Ok(()),
        ffi::SQLITE_ALTER_TABLE if request.first == "temp" => Ok(()),
        ffi::SQLITE_REINDEX | ffi::SQLITE_ANALYZE if is_temporary => Ok(()),
        ffi::SQLITE_CREATE_TEMP_TRIGGER | ffi::SQLITE_CREATE_TRIGGER | ffi::SQLITE_CREATE_VTABLE => {
            Err(Denial(
                "FORBIDDEN_TEMP",
                "triggers and virtual tables cannot be temporary, nor can a temporary table have triggers: create \
                 ordinary ones"
                    .into(),
            ))
        }
        _ => return None,
    })
}

/// Checks a table name that SQLite does not pass to the authorizer.
///
/// # Errors
/// `Forbidden`.
pub(crate) fn check_new_table(name: &str) -> Result<(), Error> {
    new_table(name).map_err(Denial::into_error)
}

/// Checks the name of a new table or view.
fn new_table(name: &str) -> Result<(), Denial> {
    let is_function = is_one_of(name, &["json_each", "json_tree", "jsonb_each", "jsonb_tree"])
        || name.eq_ignore_ascii_case("vec_each") && context::has_added_modules()
        || name.get(..7).is_some_and(|start| start.eq_ignore_ascii_case("pragma_"));
    if is_function {
        return Err(Denial(
            "FORBIDDEN_STATEMENT",
            format!(
                "{name} is a table-valued function of SQLite, and on some nodes views would still \
                 refer to the function: choose another name"
            ),
        ));
    }
    user_table(name)
}

/// The actions that change the schema or the statistics.
const SCHEMA_CHANGES: &[c_int] = &[
    ffi::SQLITE_CREATE_TABLE,
    ffi::SQLITE_CREATE_INDEX,
    ffi::SQLITE_CREATE_TRIGGER,
    ffi::SQLITE_CREATE_VIEW,
    ffi::SQLITE_CREATE_VTABLE,
    ffi::SQLITE_DROP_TABLE,
    ffi::SQLITE_DROP_INDEX,
    ffi::SQLITE_DROP_TRIGGER,
    ffi::SQLITE_DROP_VIEW,
    ffi::SQLITE_DROP_VTABLE,
    ffi::SQLITE_ALTER_TABLE,
    ffi::SQLITE_REINDEX,
    ffi::SQLITE_ANALYZE,
];

fn user_table(name: &str) -> Result<(), Denial> {
    if starts_with(name, INTERNAL_PREFIX) { Err(internal_table_denial()) } else { Ok(()) }
}

/// Whether the pragma `name` is the check that SQLite runs during ALTER TABLE.
fn is_alter_quick_check(name: &str) -> bool {
    statement_is(StatementKind::Alter) && name.eq_ignore_ascii_case("quick_check")
}

/// Tables that describe this node's files. `modules` removes the others of this kind.
pub(crate) const LOCAL_TABLES: &[&str] = &["dbstat"];

pub(crate) const TREES: &[&str] = &["json_tree", "jsonb_tree"];

pub(crate) const SCHEMA_TABLES: &[&str] = &["sqlite_schema", "sqlite_master"];

fn read(role: Role, request: &Request<'_>, table: &str, column: &str) -> Result<(), Denial> {
    user_table(table)?;
    if role == Role::Reader {
        return Ok(());
    }
    if table == "vec_each" && !context::has_added_modules() {
        return Err(Denial::no_such("table", table));
    }
    let is_root_page = column.eq_ignore_ascii_case("rootpage") && is_one_of(table, SCHEMA_TABLES);
    if is_root_page && (request.on_behalf || !statement_is(StatementKind::Drop)) {
        return Err(Denial(
            "FORBIDDEN_INTERNAL_TABLE",
            format!(
                "{table}.rootpage is a page number, which may differ between nodes: name the \
                 other columns instead"
            ),
        ));
    }
    if is_one_of(table, LOCAL_TABLES) {
        return Err(Denial(
            "FORBIDDEN_INTERNAL_TABLE",
            format!("{table} describes one node's storage, which may differ: read it with query()"),
        ));
    }
    if is_one_of(table, TREES) && column.eq_ignore_ascii_case("path") {
        return Err(Denial(
            "FORBIDDEN_FUNCTION",
            format!(
                "{table}.path has a cost that the write budget cannot bound: use fullkey, or read \
                 it with query() and pass the result as a parameter"
            ),
        ));
    }
    if starts_with(table, "pragma_") {
        let name = &table["pragma_".len()..];
        if !pragmas::allowed(role, Stage::Prepare, name, false) && !is_alter_quick_check(name) {
            return Err(pragmas::refusal(role, name, false));
        }
    }
    Ok(())
}

/// Refuses calls of node-dependent functions in text that SQLite does not authorize.
pub(crate) fn local_function(sql: &str) -> Option<Error> {
    let tokens: Vec<&str> = tokens(sql).collect();
    let mut called = tokens.windows(3).filter_map(|part| {
        let is_call = part[2] == "("
            && !part[1].starts_with('\'')
            // A name after REFERENCES is a table.
            && !part[0].eq_ignore_ascii_case("REFERENCES");
        identifier(part[1]).filter(|_| is_call)
    });
    let name = called.find(|name| is_one_of(name, LOCAL_FUNCTIONS) || is_too_new(name))?;
    function(Role::Writer, &name).err().map(Denial::into_error)
}

/// Functions whose result depends on the build or on the connection's history.
const LOCAL_FUNCTIONS: &[&str] = &[
    "sqlite_version",
    "sqlite_source_id",
    "sqlite_compileoption_get",
    "sqlite_compileoption_used",
    "sqlite_log",
    "sqlite_offset",
    "total_changes",
    "fts5_locale",
    "fts5_source_id",
];

/// Whether members of the active feature version may lack the function.
fn is_too_new(name: &str) -> bool {
    !context::has_added_modules()
        && (is_one_of(name, percentile::NAMES) || is_one_of(name, vectors::NAMES))
}

fn function(role: Role, name: &str) -> Result<(), Denial> {
    if is_too_new(name) {
        return Err(Denial::no_such("function", name));
    }
    if name.eq_ignore_ascii_case("load_extension") {
        return Err(Denial(
            "FORBIDDEN_FUNCTION",
            "load_extension() is not available: an extension would have to be the same on every \
             node"
                .into(),
        ));
    }
    if role == Role::Writer && name.eq_ignore_ascii_case("fts5_locale") {
        return Err(Denial(
            "FORBIDDEN_FUNCTION",
            "fts5_locale() marks a text with a number that differs between connections: write \
             the text alone, and its language into a column of its own"
                .into(),
        ));
    }
    if role == Role::Writer && is_one_of(name, LOCAL_FUNCTIONS) {
        return Err(Denial(
            "FORBIDDEN_FUNCTION",
            format!(
                "{name}() may differ between nodes: call it with query(), and pass the result as \
                 a parameter"
            ),
        ));
    }
    Ok(())
}

/// The modules that store their content in ordinary tables, or read a module that does.
const MODULES: &[&str] = &["fts5", "fts5vocab", "rtree", "rtree_i32"];

/// See [`context::has_added_modules`].
const ADDED_MODULES: &[&str] = &["fts3", "fts4", "fts4aux", "vec0"];

fn module(name: &str) -> Result<(), Denial> {
    match context::has_added_modules() {
        _ if is_one_of(name, MODULES) => Ok(()),
        true if is_one_of(name, ADDED_MODULES) => Ok(()),
        true => Err(Denial::no_such("module", name)),
        false => Err(Denial(
            "FORBIDDEN_MODULE",
            format!(
                "no such module: {name}. Below feature version 9 there are only fts5 and rtree: \
                 upgrade all members for fts4 and vec0"
            ),
        )),
    }
}

/// The suffix of the table that a full-text index reads when it connects.
const OPTIONS: &[u8] = b"_config";

/// Records that a table is read, even by an internal statement.
fn note_read(table: &CStr) {
    if table.to_bytes().ends_with(OPTIONS) {
        context::with(|c| c.fts_connected.set(true));
    }
}

fn statement_is(kind: StatementKind) -> bool {
    context::with(|c| c.kind.get()) == kind
}

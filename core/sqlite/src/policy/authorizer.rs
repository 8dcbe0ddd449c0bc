//! Which statements may run: asked by SQLite's authorizer while it compiles a user's statement.
//!
//! The authorizer sees what a statement does through views, triggers and table-valued functions,
//! where a look at its text would not. It can only say no, so the reason is kept aside, per thread,
//! for [`UserStatement::denial`].

use std::borrow::Cow;
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::ffi::{CStr, c_char, c_int, c_void};
use std::marker::PhantomData;
use std::ptr;

use quorumlite_base::error::Error;
use rusqlite::{Connection, ffi};

use crate::exec::with_callbacks::CallbackScope;
use crate::functions::full_text;
use crate::policy::compile_cost::CompileCost;
use crate::policy::observations::Observations;
use crate::policy::refusals::{
    Denial, attach_denial, internal_table_denial, temp, transaction_control_denial, write_denial,
};
use crate::policy::{catalog, pragmas, table_access};
use crate::read::temporary::SessionConnection;
use crate::runtime::callbacks::Action;
use crate::runtime::error;
use crate::sql::{identifier, is_one_of, starts_with, tokens};

/// What a connection is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// Applies commands: only what gives the same result on each replica.
    Writer,
    /// Answers queries: whatever reads. It is opened read-only; a statement that would write is
    /// told so by [`write_in_query`].
    Reader,
}

/// The prefix of names that belong to the state machine itself.
pub(crate) const INTERNAL_PREFIX: &str = "_quorumlite_";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stage {
    /// Statements of our own: everything is allowed.
    Internal,
    /// A user's statement is being compiled.
    Prepare,
    /// A user's statement runs; what is compiled now comes from virtual tables, from table-valued
    /// pragmas, or is that statement again after the schema changed.
    Step,
}

thread_local! {
    static IS_DML: Cell<bool> = const { Cell::new(false) };
    /// The statement is one for which SQLite itself looks up root pages, and that has no expression
    /// of a user's.
    static MOVES_PAGES: Cell<bool> = const { Cell::new(false) };
    /// The statement is an ALTER TABLE, for which SQLite itself checks the rows that there are.
    static CHECKS_ROWS: Cell<bool> = const { Cell::new(false) };
    static IN_TRANSACTION: Cell<bool> = const { Cell::new(false) };
    /// The statement is only explained.
    static EXPLAINS: Cell<bool> = const { Cell::new(false) };
    static STAGE: Cell<Stage> = const { Cell::new(Stage::Internal) };
    static DENIAL: RefCell<Option<Error>> = const { RefCell::new(None) };
    /// None while nothing was compiled, as for most writes.
    static SEEN: RefCell<Option<Box<Observations>>> = const { RefCell::new(None) };
}

/// While it lives, what this thread compiles is a user's and is checked.
pub struct UserStatement(PhantomData<*const ()>);

impl UserStatement {
    /// `keyword` is the word with which the statement begins.
    pub fn begin(keyword: &str) -> Self {
        DENIAL.take();
        SEEN.take();
        IS_DML.set(is_one_of(keyword, &["INSERT", "REPLACE", "UPDATE", "DELETE", "WITH"]));
        MOVES_PAGES.set(is_one_of(keyword, &["DROP"]));
        CHECKS_ROWS.set(is_one_of(keyword, &["ALTER"]));
        EXPLAINS.set(is_one_of(keyword, &["EXPLAIN"]));
        STAGE.set(Stage::Prepare);
        UserStatement(PhantomData)
    }

    /// Says that compiling has ended and running begins.
    pub fn step(&self) {
        STAGE.set(Stage::Step);
    }

    /// Lets statements of our own be compiled until [`UserStatement::resume`].
    pub fn pause(&self) {
        STAGE.set(Stage::Internal);
    }

    /// Goes on with compiling the user's statement.
    pub(crate) fn resume(&self) {
        STAGE.set(Stage::Prepare);
    }

    /// The table that the statement created from a SELECT.
    pub(crate) fn created_from_select(&self) -> Option<String> {
        SEEN.with_borrow_mut(|seen| seen.as_mut().filter(|seen| seen.selects)?.created.take())
    }

    /// The tables and views for whose columns the statement asked, in lower case.
    pub(crate) fn asked_columns(&self) -> Option<BTreeSet<String>> {
        SEEN.with_borrow_mut(|seen| Some(std::mem::take(&mut seen.as_mut()?.asked)))
    }

    /// The tables of which the statement reads a column that is called like them.
    pub(crate) fn named_like_tables(&self) -> Option<BTreeSet<String>> {
        SEEN.with_borrow_mut(|seen| Some(std::mem::take(&mut seen.as_mut()?.named_like_tables)))
    }

    /// Why the statement was refused, if it was.
    pub(crate) fn denial(&self) -> Option<Error> {
        DENIAL.take()
    }
}

impl Drop for UserStatement {
    fn drop(&mut self) {
        STAGE.set(Stage::Internal);
    }
}

/// While it lives, statements on this thread are those of a transaction.
pub struct InTransaction(PhantomData<*const ()>);

impl InTransaction {
    pub fn begin() -> InTransaction {
        IN_TRANSACTION.set(true);
        InTransaction(PhantomData)
    }

    pub(crate) fn is_active() -> bool {
        IN_TRANSACTION.get()
    }
}

impl Drop for InTransaction {
    fn drop(&mut self) {
        IN_TRANSACTION.set(false);
    }
}

/// Puts the authorizer of `role` on `conn`.
///
/// Not rusqlite's own: that one panics inside the callback where a name is not UTF-8, and the
/// argument of a table-valued pragma may be any bytes.
pub fn install(conn: &Connection, role: Role) -> quorumlite_base::error::Result<()> {
    let callback = match role {
        Role::Writer => authorize_writer,
        Role::Reader => authorize_reader,
    };
    // SAFETY: the handle is open, and the callback has no state that could end before it.
    let code =
        unsafe { ffi::sqlite3_set_authorizer(conn.handle(), Some(callback), ptr::null_mut()) };
    if code == ffi::SQLITE_OK {
        return Ok(());
    }
    Err(error::internal(rusqlite::Error::SqliteFailure(ffi::Error::new(code), None)))
}

/// What SQLite asks about: <https://www.sqlite.org/c3ref/c_alter_table.html> says what the two
/// arguments are for each code. Names that are not UTF-8 are repaired: none of ours looks so.
pub(crate) struct Request<'a> {
    pub(crate) code: c_int,
    pub(crate) first: Cow<'a, str>,
    pub(crate) second: Option<Cow<'a, str>>,
    pub(crate) database: Option<Cow<'a, str>>,
    /// The trigger or view on whose behalf; none for what the statement's text itself does, and for
    /// what SQLite does by itself because of it.
    pub(crate) on_behalf: bool,
}

type Callback = unsafe extern "C" fn(
    *mut c_void,
    c_int,
    *const c_char,
    *const c_char,
    *const c_char,
    *const c_char,
) -> c_int;

const _: Callback = authorize_writer;

unsafe extern "C" fn authorize_writer(
    _: *mut c_void,
    code: c_int,
    first: *const c_char,
    second: *const c_char,
    database: *const c_char,
    on_behalf_of: *const c_char,
) -> c_int {
    // SAFETY: SQLite passes terminated strings or null, which live as long as this call.
    unsafe { authorize(Role::Writer, code, [first, second, database, on_behalf_of]) }
}

unsafe extern "C" fn authorize_reader(
    _: *mut c_void,
    code: c_int,
    first: *const c_char,
    second: *const c_char,
    database: *const c_char,
    on_behalf_of: *const c_char,
) -> c_int {
    // SAFETY: as above.
    unsafe { authorize(Role::Reader, code, [first, second, database, on_behalf_of]) }
}

/// # Safety
/// Each name is null or a terminated string that lives as long as this call.
unsafe fn authorize(role: Role, code: c_int, names: [*const c_char; 4]) -> c_int {
    if code == ffi::SQLITE_READ {
        // SAFETY: promised by the caller.
        unsafe { full_text::note_read(names[0]) };
    }
    let stage = STAGE.get();
    if stage == Stage::Internal {
        return ffi::SQLITE_OK;
    }
    if !CompileCost::ask(code) {
        return ffi::SQLITE_DENY;
    }
    // SAFETY: promised by the caller.
    let [first, second, database, on_behalf_of] = names
        .map(|name| (!name.is_null()).then(|| unsafe { CStr::from_ptr(name) }.to_string_lossy()));
    let request = Request {
        code,
        first: first.unwrap_or_default(),
        second,
        database,
        on_behalf: on_behalf_of.is_some(),
    };
    // Our tables are left out of a plain ANALYZE: how many rows they hold while a command is
    // applied depends on how commands were put into transactions.
    if code == ffi::SQLITE_ANALYZE && starts_with(&request.first, INTERNAL_PREFIX) {
        return ffi::SQLITE_IGNORE;
    }
    if role == Role::Writer {
        SEEN.with_borrow_mut(|seen| seen.get_or_insert_default().note(&request));
        table_access::note(code, &request.first);
    }
    match check(role, stage, &request) {
        Ok(()) if CallbackScope::is_active() => {
            let restored = catalog::restored(&request.first);
            let first = restored.as_deref().unwrap_or(&request.first);
            CallbackScope::authorize(&Action {
                code,
                names: [(!names[0].is_null()).then_some(first), request.second.as_deref()],
                database: request.database.as_deref(),
                on_behalf_of: on_behalf_of.as_deref(),
            })
        }
        Ok(()) => ffi::SQLITE_OK,
        Err(denial) => {
            // The first reason is the one nearest to what the user wrote.
            DENIAL.with_borrow_mut(|kept| {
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
        && SessionConnection::is_active()
        && let Some(verdict) = temporary_schema(request)
    {
        return verdict;
    }
    match request.code {
        ffi::SQLITE_SELECT | ffi::SQLITE_RECURSIVE => Ok(()),
        ffi::SQLITE_TRANSACTION | ffi::SQLITE_SAVEPOINT => Err(transaction_control_denial()),
        ffi::SQLITE_ATTACH | ffi::SQLITE_DETACH => Err(attach_denial()),
        ffi::SQLITE_PRAGMA => {
            let has_value = second.is_some();
            // What is set there is a connection's own.
            if role == Role::Writer
                && request.database.as_deref() == Some("temp")
                && !pragmas::is_of_schema(first)
            {
                return Err(temp());
            }
            if pragmas::allowed(role, stage, first, has_value) || checks_rows(first) {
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
        // Virtual tables compile their own writes even when they are only read (R*Tree does), so
        // for a reader these are judged by what the whole statement is.
        ffi::SQLITE_INSERT | ffi::SQLITE_UPDATE | ffi::SQLITE_DELETE => {
            if role == Role::Reader {
                return Ok(());
            }
            user_table(first)?;
            // ANALYZE and DROP write there themselves, and SQLite then plans anew. A write of a
            // user's, also one in a trigger that DROP fires, takes effect when the schema is loaded:
            // on each node at another time.
            if (IS_DML.get() || request.on_behalf) && starts_with(first, "sqlite_stat") {
                return Err(Denial(
                    "FORBIDDEN_INTERNAL_TABLE",
                    format!("{first} holds the query planner's statistics: use ANALYZE"),
                ));
            }
            Ok(())
        }
        _ if request.database.as_deref() == Some("temp") => Err(temp()),
        // What is only explained is judged as the write that it would be.
        code if role == Role::Reader && SCHEMA_CHANGES.contains(&code) && !EXPLAINS.get() => {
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
            "the statement does something that this version does not know how to replicate".into(),
        )),
    }
}

/// What a session may do to its temporary schema; none where the request is about something else.
fn temporary_schema(request: &Request<'_>) -> Option<Result<(), Denial>> {
    let is_temporary = request.database.as_deref() == Some("temp");
    Some(match request.code {
        ffi::SQLITE_CREATE_TEMP_TABLE | ffi::SQLITE_CREATE_TEMP_VIEW => new_table(&request.first),
        // Where `temp.` stands before the name.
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

/// As for a new table, where SQLite does not ask.
///
/// # Errors
/// `Forbidden`.
pub(crate) fn check_new_table(name: &str) -> Result<(), Error> {
    new_table(name).map_err(Denial::into_error)
}

/// Whether a table or view may be made by this name.
fn new_table(name: &str) -> Result<(), Denial> {
    let is_function = is_one_of(name, &["json_each", "json_tree", "jsonb_each", "jsonb_tree"])
        || name.get(..7).is_some_and(|start| start.eq_ignore_ascii_case("pragma_"));
    if is_function {
        return Err(Denial(
            "FORBIDDEN_STATEMENT",
            format!(
                "{name} is a table-valued function of SQLite, and views that name it would go on meaning \
                 that on some nodes: choose another name"
            ),
        ));
    }
    user_table(name)
}

/// What changes the schema or the statistics.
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

/// Whether SQLite itself asks for the pragma `name`.
fn checks_rows(name: &str) -> bool {
    CHECKS_ROWS.get() && name.eq_ignore_ascii_case("quick_check")
}

/// Tables that show this node's files, not the content. (The others of that kind are taken away: see `modules`.)
pub(crate) const LOCAL_TABLES: &[&str] = &["dbstat"];

pub(crate) const TREES: &[&str] = &["json_tree", "jsonb_tree"];

pub(crate) const SCHEMA_TABLES: &[&str] = &["sqlite_schema", "sqlite_master"];

fn read(role: Role, request: &Request<'_>, table: &str, column: &str) -> Result<(), Denial> {
    if role == Role::Reader {
        return Ok(());
    }
    user_table(table)?;
    let is_root_page = column.eq_ignore_ascii_case("rootpage") && is_one_of(table, SCHEMA_TABLES);
    if is_root_page && (request.on_behalf || !MOVES_PAGES.get()) {
        return Err(Denial(
            "FORBIDDEN_INTERNAL_TABLE",
            format!(
                "{table}.rootpage is a place in one node's file, which may differ: name the other \
                 columns instead"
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
                "{table}.path may take hours below a long key, and would hold up every node: use fullkey, or ask with \
                 query() and write the answer as a parameter"
            ),
        ));
    }
    if starts_with(table, "pragma_") {
        let name = &table["pragma_".len()..];
        if !pragmas::allowed(role, Stage::Prepare, name, false) && !checks_rows(name) {
            return Err(pragmas::refusal(role, name, false));
        }
    }
    Ok(())
}

/// Whether `sql` calls a function that answers otherwise on another node, where SQLite does not ask about it.
pub(crate) fn local_function(sql: &str) -> Option<Error> {
    let tokens: Vec<&str> = tokens(sql).collect();
    let mut called = tokens.windows(3).filter_map(|part| {
        let is_call = part[2] == "("
            && !part[1].starts_with('\'')
            // A table of that name.
            && !part[0].eq_ignore_ascii_case("REFERENCES");
        identifier(part[1]).filter(|_| is_call)
    });
    let name = called.find(|name| is_one_of(name, LOCAL_FUNCTIONS))?;
    function(Role::Writer, &name).err().map(Denial::into_error)
}

/// Answers that depend on the build or on the connection's past.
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

fn function(role: Role, name: &str) -> Result<(), Denial> {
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
            "fts5_locale() marks a text with a number that each connection draws for itself: write the text alone, \
             and its language into a column of its own"
                .into(),
        ));
    }
    if role == Role::Writer && is_one_of(name, LOCAL_FUNCTIONS) {
        return Err(Denial(
            "FORBIDDEN_FUNCTION",
            format!(
                "{name}() may answer differently on each node: ask with query(), and write the \
                 answer as a parameter"
            ),
        ));
    }
    Ok(())
}

/// Virtual tables that keep their content in ordinary tables, or show that of one that does.
const MODULES: &[&str] = &["fts5", "fts5vocab", "rtree", "rtree_i32"];

/// FTS3 and FTS4 merge when a transaction ends, which is each node's own affair, and take pointers
/// as BLOBs.
const OLD_FULL_TEXT: &[&str] = &["fts3", "fts4", "fts4aux", "fts3tokenize"];

fn module(name: &str) -> Result<(), Denial> {
    if is_one_of(name, MODULES) {
        return Ok(());
    }
    if is_one_of(name, OLD_FULL_TEXT) {
        return Err(Denial(
            "FORBIDDEN_MODULE",
            format!(
                "{name} cannot be replicated: what it merges depends on each node's own \
                 transactions. Use fts5, which has the same MATCH, snippet() and more"
            ),
        ));
    }
    Err(Denial(
        "FORBIDDEN_MODULE",
        format!("virtual tables of module {name} are not replicated: use fts5 or rtree"),
    ))
}

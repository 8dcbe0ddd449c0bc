//! [`StatementContext`]: the state of the statement that the current thread is running.
//!
//! SQLite calls the allocator, the VFS, the authorizer and SQL functions on the thread that steps
//! the statement, and gives several of them no pointer to the connection. So the state is
//! thread-local.
//!
//! * **Re-entrancy.** SQLite calls the allocator from inside other hooks, and application callbacks
//!   may start a nested read. Each field is therefore a cell of its own, and no borrow may be held
//!   across a call to SQLite or to the application.
//! * **Thread exit.** Another thread-local's destructor may close a connection, which calls the
//!   allocator. The context has no destructor, so it is still usable then, and access needs no
//!   initialization check. The guard that fills an [`Owned`] field must empty it again.
//!
//! [`ThreadCache`] is separate because it owns memory between statements and needs a destructor.
//! The same holds for the private caches of some SQL functions, whose types belong to that layer.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::marker::PhantomData;
use std::mem::ManuallyDrop;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::thread;
use std::thread::ThreadId;
use std::time::{Duration, Instant};

use quorumlite_base::cancel::Cancel;
use quorumlite_base::error::Error;
use quorumlite_base::host::write_back::PacedWriteBack;
use rusqlite::ffi;

use crate::feature_versions::COMPATIBILITY_FEATURE_VERSION;
use crate::runtime::accounts::Accounts;
use crate::runtime::callback_registry::CallbackRegistry;
use crate::runtime::generator::Generator;

thread_local! {
    static CONTEXT: StatementContext = const { StatementContext::new() };
    pub(crate) static CACHE: ThreadCache = ThreadCache::new();
}

const _: () = assert!(!std::mem::needs_drop::<StatementContext>());

/// A field that owns heap memory while a guard is alive.
type Owned<T> = ManuallyDrop<RefCell<Option<T>>>;

/// Declares each field together with its value outside a statement.
macro_rules! statement_context {
    ($($(#[doc = $doc:literal])* $(#[cfg($cfg:meta)])? $name:ident: $type:ty = $idle:expr,)*) => {
        pub(crate) struct StatementContext {
            $($(#[doc = $doc])* $(#[cfg($cfg)])? pub(crate) $name: $type,)*
        }

        impl StatementContext {
            const fn new() -> Self {
                Self { $($(#[cfg($cfg)])? $name: $idle,)* }
            }
        }
    };
}

statement_context! {
    // Inputs.
    command: Cell<Option<CommandState>> = Cell::new(None),
    /// The feature version that governs a write. Reads have every feature of the build.
    feature_version: Cell<u32> = Cell::new(u32::MAX),
    /// The command comes from a holder of a device token.
    from_device: Cell<bool> = Cell::new(false),
    counters: Cell<Option<ChangeCounters>> = Cell::new(None),
    callbacks: Owned<Rc<CallbackScope>> = empty(),
    /// Temporary files are created next to this connection's database.
    connection: Cell<*mut ffi::sqlite3> = Cell::new(std::ptr::null_mut()),
    /// The statement belongs to an interactive transaction.
    in_transaction: Cell<bool> = Cell::new(false),
    /// The statement runs on a session's own connection and may change its temporary schema.
    on_session_connection: Cell<bool> = Cell::new(false),
    lossy_text: Cell<bool> = Cell::new(false),
    /// Set only while a user's statement steps, so internal statements always ignore case.
    case_sensitive_like: Cell<bool> = Cell::new(false),
    /// An empty database that is opened now will reserve bytes for page checksums.
    stamps_new_files: Cell<bool> = Cell::new(false),
    /// The VFS does not verify what is read from a main file.
    raw_reads: Cell<bool> = Cell::new(false),

    // Limits.
    /// The caller's limit on the size of a read's result, in bytes.
    max_result_bytes: Cell<Option<usize>> = Cell::new(None),
    budget: Cell<Option<BudgetState>> = Cell::new(None),
    accounts: RefCell<Accounts> = RefCell::new(Accounts::NONE),
    /// The number of active SQLite calls whose allocations count for no statement: those of the
    /// page cache, and those whose failure SQLite ignores.
    untracked_depth: Cell<u32> = Cell::new(0),
    compile_cost: Cell<Option<CompileCounters>> = Cell::new(None),
    compile_deadline: Cell<Option<CompileDeadline>> = Cell::new(None),
    /// The running call of `snippet()` or `highlight()`.
    excerpt: Cell<Option<ExcerptCall>> = Cell::new(None),
    read: Owned<ReadState> = empty(),
    steps_since_check: Cell<u64> = Cell::new(0),
    /// The read was cancelled in the middle of an instruction.
    aborted: Cell<bool> = Cell::new(false),
    /// Paces the writes of a background checkpoint.
    write_pacing: Cell<Option<PacedWriteBack>> = Cell::new(None),

    // The authorizer.
    stage: Cell<Stage> = Cell::new(Stage::Internal),
    kind: Cell<StatementKind> = Cell::new(StatementKind::Other),
    denial: Owned<Error> = empty(),
    /// `None` if nothing was compiled, as for most writes.
    observations: Owned<Box<Observations>> = empty(),
    tables: Owned<RecordedTables> = empty(),
    /// A full-text index was connected. Starts true, as that may have happened on another thread.
    fts_connected: Cell<bool> = Cell::new(true),

    // Events that SQLite's result codes do not report.
    /// A rowid, and whether a row was inserted with it.
    watched_rowid: Cell<(i64, bool)> = Cell::new((0, false)),
    wrote_max_rowid: Cell<bool> = Cell::new(false),
    /// See [`super::hidden_failures`]. `None` unless a user statement is running.
    local_failure: Cell<Option<i32>> = Cell::new(None),
    out_of_memory: Cell<bool> = Cell::new(false),
    disk_full: Cell<bool> = Cell::new(false),
    transaction_disk_full: Cell<bool> = Cell::new(false),
    too_many_files: Cell<bool> = Cell::new(false),

    #[cfg(test)]
    injected_disk_full: Cell<bool> = Cell::new(false),
    #[cfg(test)]
    injected_budget: Cell<Option<u64>> = Cell::new(None),
    #[cfg(all(test, not(debug_assertions)))]
    steps_used: Cell<u64> = Cell::new(0),
}

const fn empty<T>() -> Owned<T> {
    ManuallyDrop::new(RefCell::new(None))
}

/// Calls `f` with the current thread's context. Calls may nest.
#[inline]
pub(crate) fn with<T>(f: impl FnOnce(&StatementContext) -> T) -> T {
    CONTEXT.with(f)
}

/// Whether the statement has FTS4, sqlite-vec and the percentile functions, and the rules for them.
pub(crate) fn has_added_modules() -> bool {
    with(|c| c.feature_version.get()) >= COMPATIBILITY_FEATURE_VERSION
}

/// Whether the statement is a device's. Pseudo-pragmas that change replicated state must then be
/// left to SQLite, whose authorizer refuses them.
pub(crate) fn is_from_device() -> bool {
    with(|c| c.from_device.get())
}

/// Sets a field until the returned guard is dropped.
#[inline]
pub(crate) fn scoped<T: Copy>(field: fn(&StatementContext) -> &Cell<T>, value: T) -> Scoped<T> {
    Scoped { field, previous: with(|c| field(c).replace(value)), not_send: PhantomData }
}

/// Restores the previous value of a context field when dropped.
#[must_use = "the field is restored when the guard is dropped"]
pub struct Scoped<T: Copy> {
    field: fn(&StatementContext) -> &Cell<T>,
    previous: T,
    not_send: PhantomData<*const ()>,
}

impl<T: Copy> Drop for Scoped<T> {
    #[inline]
    fn drop(&mut self) {
        with(|c| (self.field)(c).set(self.previous));
    }
}

/// What a thread keeps between statements.
pub(crate) struct ThreadCache {
    pub(crate) thread: ThreadId,
    /// For inline reads, which are too short to cancel. Threads would contend for a shared one.
    pub(crate) never_cancelled: Cancel,
    /// The last text that was classified, and whether it is plain DML.
    pub(crate) last_classified: RefCell<(String, bool)>,
    /// The last write that passed the text checks unchanged.
    pub(crate) last_checked: RefCell<String>,
    /// The full-text indexes whose `automerge` option the running write may have set.
    pub(crate) automerging: RefCell<BTreeSet<String>>,
    /// The size of this thread's in-memory temporary files, which another thread may close.
    pub(crate) temp_bytes: Arc<AtomicU64>,
}

impl ThreadCache {
    fn new() -> Self {
        ThreadCache {
            thread: thread::current().id(),
            never_cancelled: Cancel::new(),
            last_classified: RefCell::default(),
            last_checked: RefCell::default(),
            automerging: RefCell::default(),
            temp_bytes: Arc::default(),
        }
    }
}

/// The kinds of statement that the authorizer treats differently.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum StatementKind {
    Dml,
    /// SQLite itself looks up root pages, and the statement has no user expression.
    Drop,
    /// SQLite itself validates the existing rows.
    Alter,
    Explain,
    Other,
}

#[derive(Clone, Copy)]
pub(crate) struct BudgetState {
    pub(crate) left: u64,
    /// Steps that the statement gets only by writing pages.
    pub(crate) reserve: u64,
    /// The budget was overdrawn, not only used up.
    pub(crate) spent: bool,
    /// The command came near another limit, whose usage may differ between nodes.
    pub(crate) near_limit: bool,
    /// This run's result counts even near a limit.
    pub(crate) decisive: bool,
}

#[derive(Clone, Copy)]
pub(crate) struct CommandState {
    pub(crate) timestamp_us: i64,
    pub(crate) generator: Generator,
    /// The number of ordinals handed out.
    pub(crate) ordinals: u64,
}

pub(crate) struct ReadState {
    pub(crate) deadline: Instant,
    pub(crate) cancel: Cancel,
    /// When to poll the cancellation callback next, if there is one.
    pub(crate) next_poll: Option<Instant>,
}

/// The purpose for which a statement is compiled.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// The statement does not run, so only the callbacks' names matter.
    Compile,
    Read,
    SpeculativeQuery,
    /// Every replica must compute the same result.
    SpeculativeWrite,
}

/// A session's callbacks during one statement.
pub(crate) struct CallbackScope {
    pub(crate) all: Arc<CallbackRegistry>,
    pub(crate) purpose: Purpose,
    /// The first error of a callback; SQLite would keep only its text.
    pub(crate) failure: RefCell<Option<Error>>,
    pub(crate) stopped: Cell<bool>,
    pub(crate) masked: Cell<bool>,
    /// A user-defined function ran in place of a built-in one.
    pub(crate) overrode: Cell<bool>,
    /// Instructions since the last call of the progress handler.
    pub(crate) instructions: Cell<u32>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stage {
    /// An internal statement: everything is allowed.
    Internal,
    /// A user's statement is being compiled.
    Prepare,
    /// A user's statement is running. Compilation now comes from virtual tables, table-valued
    /// pragmas, or recompiling after a schema change.
    Step,
}

/// Facts from compiling a write that are checked after it has run.
#[derive(Default)]
pub(crate) struct Observations {
    /// The table that it creates, and whether from a SELECT.
    pub(crate) created: Option<String>,
    pub(crate) selects: bool,
    /// The lower-case tables or views whose columns it inspected, possibly once per row.
    pub(crate) inspected: BTreeSet<String>,
    /// The tables from which it reads a column with the table's own name.
    pub(crate) named_like_tables: BTreeSet<String>,
}

/// The tables that a statement uses, spelled as in the schema.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Tables {
    /// Tables whose columns it reads or whose rows it counts.
    pub read: BTreeSet<String>,
    /// Tables that it may modify, including the schema table for DDL.
    pub written: BTreeSet<String>,
}

#[derive(Default)]
pub(crate) struct RecordedTables {
    pub(crate) tables: Tables,
    /// The authorizer ran, which it does not for cached statements.
    pub(crate) authorized: bool,
}

#[derive(Clone, Copy)]
pub(crate) struct CompileCounters {
    pub(crate) left: usize,
    /// The calls beyond those that the text can account for, which come from views.
    pub(crate) view_calls: isize,
    pub(crate) selects: usize,
}

/// A limit on a compilation's CPU time.
#[derive(Clone, Copy)]
pub(crate) struct CompileDeadline {
    /// Checked first, since the wall clock is cheaper to read.
    pub(crate) earliest: Instant,
    pub(crate) processor: Duration,
}

/// A session's values of `last_insert_rowid()`, `changes()` and `total_changes()`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ChangeCounters {
    pub last_insert_rowid: i64,
    pub changes: u64,
    pub total_changes: u64,
}

/// State of the running call.
#[derive(Clone, Copy)]
pub(crate) struct ExcerptCall {
    /// The unmetered API.
    pub(crate) api: *const ffi::Fts5ExtensionApi,
    pub(crate) hits: u64,
    /// Bytes that `highlight()` adds per hit.
    pub(crate) marks: u64,
    /// The length of the text tokenized last.
    pub(crate) text: u64,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_nested_scope_restores_the_outer_value() {
        let stage = || with(|c| c.stage.get());
        let outer = scoped(|c| &c.stage, Stage::Step);
        let inner = scoped(|c| &c.stage, Stage::Prepare);
        assert!(stage() == Stage::Prepare);
        drop(inner);
        assert!(stage() == Stage::Step);
        drop(outer);
        assert!(stage() == Stage::Internal);
    }
}

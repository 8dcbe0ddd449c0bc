//! [`Hooks`]: the callbacks of one connection, and the state that they share with it.
//!
//! SQLite calls them with the pointer that `install` has given it, on the thread that uses the
//! connection. All unsafe code here relies on that.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeSet;
use std::ffi::{CStr, c_char, c_int, c_void};
use std::time::{Duration, Instant};

use quorumlite_base::cancel::Cancel;
use quorumlite_base::env::{self, caller};
use quorumlite_base::error::{Error, ErrorCode, Result};
use rusqlite::ffi::{self, sqlite3};

use crate::access::{Access, TableUse};
use crate::admission::Deadline;
use crate::authorizer::Action;
use crate::deferred::RowLog;
use crate::guards::allow_list::Unlisted;
use crate::guards::vector_tables;
use crate::memory;
use crate::policy::Policy;

/// Instructions between two checks of the deadline. It is low, since one instruction can be slow.
const PROGRESS_INSTRUCTIONS: c_int = 200;
/// How often the caller's own check runs, and the longest pause of a writer that waits for the
/// lock.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Default)]
pub(crate) struct Hooks {
    pub(crate) policy: Cell<Policy>,
    /// Set before the first statement from the network is compiled.
    pub(crate) unlisted: OnceCell<Unlisted>,
    /// What the statement does that is being compiled, if the connection has asked for that.
    pub(crate) access: RefCell<Option<Access>>,
    /// The same in more detail, which only the checks of an offline write ask for.
    pub(crate) uses: RefCell<Option<BTreeSet<TableUse>>>,
    /// Why a callback has made the statement fail.
    pub(crate) failure: RefCell<Option<Error>>,
    call: RefCell<Option<CallLimits>>,
    /// `last_insert_rowid()` before the statement, until that inserts the same rowid again.
    pub(crate) old_rowid: Cell<Option<i64>>,
    /// Present while a write from an outbox runs.
    pub(crate) row_log: RefCell<Option<RowLog>>,
    /// The value of `PRAGMA busy_timeout`, if it was set. It replaces each call's `lock_deadline`.
    pub(crate) busy_timeout: Cell<Option<Duration>>,
}

struct CallLimits {
    deadline: Instant,
    /// The deadline of waiting for the write lock.
    lock_deadline: Instant,
    turn_deadline: Option<Deadline>,
    cancel: Cancel,
    /// `None` until the first check, which most statements never reach.
    next_poll: Option<Instant>,
}

impl CallLimits {
    fn cancellation(&mut self, now: Instant) -> Option<Error> {
        if *self.next_poll.get_or_insert(now + POLL_INTERVAL) <= now {
            self.next_poll = Some(now + POLL_INTERVAL);
            self.cancel.run_check();
            if caller::check() {
                return Some(caller::stopped());
            }
        }
        self.cancel.reason()
    }
}

impl Hooks {
    /// # Safety
    /// `db` must be an open connection, and `self` must not move while that is used.
    pub(crate) unsafe fn install(&self, db: *mut sqlite3) {
        let data = std::ptr::from_ref(self).cast_mut().cast();
        // SAFETY: see above.
        unsafe {
            ffi::sqlite3_set_authorizer(db, Some(authorize), data);
            ffi::sqlite3_progress_handler(db, PROGRESS_INSTRUCTIONS, Some(progress), data);
            self.install_busy(db);
            ffi::sqlite3_update_hook(db, Some(updated), data);
        }
    }

    /// Unlike [`Hooks::install`], this does not make SQLite compile the statements again.
    ///
    /// # Safety
    /// As [`Hooks::install`].
    pub(crate) unsafe fn install_busy(&self, db: *mut sqlite3) {
        let data = std::ptr::from_ref(self).cast_mut().cast();
        // SAFETY: see above.
        unsafe { ffi::sqlite3_busy_handler(db, Some(busy), data) };
    }

    /// Runs `work` until `deadline` or `cancel`.
    pub(crate) fn during<T>(
        &self,
        deadline: Instant,
        lock_deadline: Instant,
        turn_deadline: Option<Deadline>,
        cancel: &Cancel,
        work: impl FnOnce() -> T,
    ) -> T {
        self.call.replace(Some(CallLimits {
            deadline,
            lock_deadline,
            turn_deadline,
            cancel: cancel.clone(),
            next_poll: None,
        }));
        self.failure.take();
        let result = work();
        self.call.take();
        result
    }

    fn check(&self, action: &Action<'_>) -> Result<()> {
        let policy = self.policy.get();
        action.check(policy)?;
        if policy.is_remote()
            && let Some(unlisted) = self.unlisted.get()
        {
            unlisted.check(action, policy.scope)?;
        }
        if policy.is_defensive() {
            vector_tables::check_change(action)?;
        }
        Ok(())
    }

    /// Whether the running call is cancelled. It then fails for that reason.
    pub(crate) fn is_cancelled(&self) -> bool {
        let reason = self.call.borrow_mut().as_mut().and_then(|call| call.cancellation(env::now()));
        let Some(reason) = reason else { return false };
        self.failure.replace(Some(reason));
        true
    }

    fn should_stop(&self) -> bool {
        let mut call = self.call.borrow_mut();
        let Some(call) = &mut *call else { return false };
        let now = env::now();
        let reason = match call.cancellation(now) {
            Some(reason) => reason,
            None if now >= call.deadline => timed_out(),
            None => return false,
        };
        self.failure.replace(Some(reason));
        true
    }
}

/// The error of a statement that has missed its deadline.
pub fn timed_out() -> Error {
    let message = "the statement timed out, and has no effect: make it cheaper, or allow more time";
    Error::new(ErrorCode::Timeout, message)
}

/// # Safety
/// See the top of the file.
unsafe fn hooks<'a>(data: *mut c_void) -> &'a Hooks {
    // SAFETY: see above.
    unsafe { &*data.cast() }
}

unsafe extern "C" fn authorize(
    data: *mut c_void,
    code: c_int,
    first: *const c_char,
    second: *const c_char,
    database: *const c_char,
    accessor: *const c_char,
) -> c_int {
    let text = |text: *const c_char| {
        // SAFETY: SQLite passes C strings or null.
        (!text.is_null()).then(|| unsafe { CStr::from_ptr(text) }.to_string_lossy())
    };
    // SAFETY: see the top of the file.
    let hooks = unsafe { hooks(data) };
    let [first, second, database, accessor] = [first, second, database, accessor].map(text);
    let mut access = hooks.access.borrow_mut();
    let action = Action {
        code,
        // An expression in ATTACH has no text, and must not pass for an empty name.
        first: first.as_deref().unwrap_or("?"),
        second: second.as_deref(),
        database: database.as_deref().unwrap_or_default(),
        accessor: accessor.as_deref(),
        is_running: access.is_none(),
    };
    if let Some(access) = access.as_mut().filter(|_| !action.is_in_watch()) {
        access.note(&action);
        if let Some(uses) = hooks.uses.borrow_mut().as_mut() {
            uses.extend(TableUse::of(&action));
        }
    }
    if action.is_ignored(hooks.policy.get()) {
        return ffi::SQLITE_IGNORE;
    }
    if let Err(refusal) = hooks.check(&action) {
        hooks.failure.replace(Some(refusal));
        return ffi::SQLITE_DENY;
    }
    // Compiling has no other limit on its time.
    if code == ffi::SQLITE_SELECT && hooks.should_stop() {
        return ffi::SQLITE_DENY;
    }
    ffi::SQLITE_OK
}

unsafe extern "C" fn progress(data: *mut c_void) -> c_int {
    // SAFETY: see the top of the file.
    (memory::is_exceeded() || unsafe { hooks(data) }.should_stop()).into()
}

/// Our VFS spends the pause in the queue for the lock.
unsafe extern "C" fn busy(data: *mut c_void, attempts: c_int) -> c_int {
    // SAFETY: see the top of the file.
    let hooks = unsafe { hooks(data) };
    let left = hooks.call.borrow_mut().as_mut().map(|call| {
        if let Some(turn_deadline) = &call.turn_deadline {
            call.lock_deadline = turn_deadline.at();
            call.deadline = call.deadline.max(call.lock_deadline);
        } else if let Some(timeout) = hooks.busy_timeout.get().filter(|_| attempts == 0) {
            call.lock_deadline = env::now() + timeout;
        }
        call.lock_deadline.min(call.deadline).saturating_duration_since(env::now())
    });
    let left = left.unwrap_or_default();
    if left.is_zero() || hooks.should_stop() {
        return 0;
    }
    // SAFETY: the VFS is registered, and has this method.
    unsafe {
        let vfs = ffi::sqlite3_vfs_find(quorumlite_vfs::NAME.as_ptr());
        if let Some(sleep) = (*vfs).xSleep {
            sleep(vfs, left.min(POLL_INTERVAL).as_micros() as c_int);
        }
    }
    1
}

unsafe extern "C" fn updated(
    data: *mut c_void,
    operation: c_int,
    _: *const c_char,
    table: *const c_char,
    rowid: i64,
) {
    // SAFETY: see the top of the file.
    let Hooks { old_rowid, row_log, .. } = unsafe { hooks(data) };
    if operation == ffi::SQLITE_INSERT && old_rowid.get() == Some(rowid) {
        old_rowid.set(None);
    }
    if let Some(row_log) = row_log.borrow_mut().as_mut() {
        // SAFETY: SQLite passes a C string.
        let table = unsafe { CStr::from_ptr(table) };
        row_log.note(operation, &table.to_string_lossy(), rowid);
    }
}

//! Records the tables that a statement reads and writes, as reported to the authorizer. This
//! includes access through views, triggers and foreign keys.

use std::ffi::c_int;
use std::marker::PhantomData;

use rusqlite::ffi;

use crate::runtime::context;
use crate::runtime::context::{RecordedTables, Tables};

/// Records the tables that this thread's statements use until it is dropped.
pub(crate) struct TableRecorder(PhantomData<*const ()>);

impl TableRecorder {
    pub(crate) fn begin() -> Self {
        context::with(|c| c.tables.replace(Some(RecordedTables::default())));
        TableRecorder(PhantomData)
    }

    /// The recorded tables, or `None` if nothing was compiled.
    pub(crate) fn end(self) -> Option<Tables> {
        context::with(|c| c.tables.take())
            .filter(|recorded| recorded.authorized)
            .map(|recorded| recorded.tables)
    }
}

impl Drop for TableRecorder {
    fn drop(&mut self) {
        context::with(|c| c.tables.replace(None));
    }
}

/// Records an authorizer call, whose first argument is `table`.
pub(crate) fn note(code: c_int, table: &str) {
    context::with(|c| {
        let recorded = &mut *c.tables.borrow_mut();
        let Some(RecordedTables { tables, authorized }) = recorded else { return };
        *authorized = true;
        let names = match code {
            ffi::SQLITE_READ => &mut tables.read,
            ffi::SQLITE_INSERT | ffi::SQLITE_UPDATE | ffi::SQLITE_DELETE => &mut tables.written,
            _ => return,
        };
        if !table.is_empty() && !names.contains(table) {
            names.insert(table.to_string());
        }
    });
}

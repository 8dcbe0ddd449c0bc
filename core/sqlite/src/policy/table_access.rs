//! Which tables a statement reads and writes, as SQLite's authorizer is told: also through views, triggers and
//! foreign keys.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::ffi::c_int;
use std::marker::PhantomData;

use rusqlite::ffi;

/// Names as the schema has them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Tables {
    /// Those of which it reads a column, or that it only counts.
    pub read: BTreeSet<String>,
    /// Those in which it may insert, change or delete rows; the schema's own where it changes that.
    pub written: BTreeSet<String>,
}

thread_local! {
    static GATHERED: RefCell<Option<Gathered>> = const { RefCell::new(None) };
}

#[derive(Default)]
struct Gathered {
    tables: Tables,
    /// SQLite compiled something: it does not ask about what it has compiled before.
    asked: bool,
}

/// While it lives, what the statements of this thread touch is written down.
pub struct TableRecorder(PhantomData<*const ()>);

impl TableRecorder {
    pub fn begin() -> Self {
        GATHERED.set(Some(Gathered::default()));
        TableRecorder(PhantomData)
    }

    /// What was touched; none where nothing was compiled.
    pub fn end(self) -> Option<Tables> {
        GATHERED.take().filter(|gathered| gathered.asked).map(|gathered| gathered.tables)
    }
}

impl Drop for TableRecorder {
    fn drop(&mut self) {
        GATHERED.set(None);
    }
}

/// Takes note of a question of the authorizer's; `table` is its first argument.
pub(crate) fn note(code: c_int, table: &str) {
    GATHERED.with_borrow_mut(|gathered| {
        let Some(Gathered { tables, asked }) = gathered else { return };
        *asked = true;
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

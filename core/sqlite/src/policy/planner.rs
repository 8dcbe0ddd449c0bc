//! Restricts the writer's planner to the text, the schema and `sqlite_stat1`.
//!
//! With samples (`sqlite_stat4`) it would evaluate date functions at compile time. Statements are
//! cached, so plans, and with them rowids, would depend on when each node compiled. Readers do use
//! the samples.

use std::marker::PhantomData;

use rusqlite::{Connection, ffi};

/// The SQLITE_Stat4 bit of the SQLITE_TESTCTRL_OPTIMIZATIONS mask, from `sqliteInt.h`.
const STAT4: u64 = 0x800;

/// Makes the planner of `conn` disregard samples.
pub(crate) fn install(conn: &Connection) {
    switch_off(conn, STAT4);
}

/// A guard that enables sampling for ANALYZE, which needs no query plan.
pub(crate) struct Sampling<'a>(&'a Connection, PhantomData<*const ()>);

impl<'a> Sampling<'a> {
    pub(crate) fn begin(conn: &'a Connection) -> Self {
        switch_off(conn, 0);
        Sampling(conn, PhantomData)
    }
}

impl Drop for Sampling<'_> {
    fn drop(&mut self) {
        switch_off(self.0, STAT4);
    }
}

fn switch_off(conn: &Connection, optimizations: u64) {
    // SAFETY: the control takes an open connection, which this thread has to itself, and a 64-bit mask.
    unsafe {
        ffi::sqlite3_test_control(ffi::SQLITE_TESTCTRL_OPTIMIZATIONS, conn.handle(), optimizations)
    };
}

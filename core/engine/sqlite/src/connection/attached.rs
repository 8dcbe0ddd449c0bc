//! [`AttachedUse`]: how a statement depends on the databases that its connection has attached. The
//! leader has none of those when it runs a transaction again.

use rusqlite::ffi;

use super::Connection;
use crate::access::Access;
use crate::sql::has_keyword;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AttachedUse {
    None,
    /// It attaches or detaches a database, or reads only attached ones.
    Alone,
    /// It uses an attached database, and may write or use the main one.
    Combined,
}

impl Connection {
    /// `access` must be that of `sql`.
    pub fn attached_use(&self, sql: &str, access: &Access) -> AttachedUse {
        if access.attaches {
            return AttachedUse::Alone;
        }
        // SAFETY: the connection is open. The main and the temporary database come first.
        if unsafe { ffi::sqlite3_db_name(self.sqlite.handle(), 2) }.is_null() {
            return AttachedUse::None;
        }
        let exists = |database, table: &str| self.sqlite.table_exists(database, table) != Ok(false);
        let (in_main, elsewhere): (Vec<_>, Vec<_>) =
            access.other_tables.iter().partition(|table| exists(Some("main"), table.as_str()));
        if !access.names_attached && !elsewhere.iter().any(|table| exists(None, table.as_str())) {
            return AttachedUse::None;
        }
        let may_hide_table = has_keyword(sql, "USING") || has_keyword(sql, "NATURAL");
        if access.is_read_only && in_main.is_empty() && !may_hide_table {
            AttachedUse::Alone
        } else {
            AttachedUse::Combined
        }
    }
}

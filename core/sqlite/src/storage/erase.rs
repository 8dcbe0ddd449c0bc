//! Erases deleted data from a backup, for `secure_delete`.
//!
//! SQLite zeroes a deleted row, but not the copies that page splits and updates left before the
//! switch was on. A VACUUM would remove those, but it also reorders the schema, on which the replay
//! of an archived log may depend. So this zeroes the unused bytes of each page in place
//! (<https://www.sqlite.org/fileformat2.html>).

use std::ffi::c_int;
use std::ops::Range;
use std::path::Path;
use std::ptr;

use prost::Message;
use quorumlite_base::cancel::Cancel;
use quorumlite_base::error::Result;
use rusqlite::types::Value as SqlValue;
use rusqlite::{Connection, ffi, params};

use crate::exec::connection::prepare_to_check;
use crate::policy::modules;
use crate::runtime::error::bad_image;
use crate::runtime::{error, internal};
use crate::state::outboxes::IS_REJECTION;
use crate::state::record::{RecordMessage, RowMessage};
use crate::storage::private_copy::{check_cancelled, on_copy};

/// The page size of every replica.
const PAGE_BYTES: usize = 4096;

/// Erases stored results and unused space in the private copy of a replica.
pub(super) fn erase_deleted(copy: &Path, cancel: &Cancel) -> Result<()> {
    // Closing this connection moves the whole WAL into the file.
    on_copy(copy, cancel, prepare_to_check, |conn| {
        internal::run(conn, "BEGIN")?;
        rewrite(
            conn,
            ["_quorumlite_recent", "log_index", "results", "1"],
            |row: &mut RowMessage| {
                row.records.iter_mut().for_each(RecordMessage::erase_values);
            },
        )?;
        rewrite(conn, ["_quorumlite_keys", "name", "result", "1"], RecordMessage::erase_values)?;
        let rejections = ["_quorumlite_meta", "key", "value", IS_REJECTION];
        rewrite(conn, rejections, RecordMessage::erase_values)?;
        internal::run(conn, "COMMIT")
    })?;
    on_copy(copy, cancel, modules::install, |conn| {
        erase_used_pages(conn)?;
        erase_free_pages(conn, cancel)
    })
}

/// Edits the messages in `column` of `table`, if that exists, in the rows that meet `condition`.
fn rewrite<M: Message + Default>(
    conn: &Connection,
    [table, key, column, condition]: [&str; 4],
    edit: fn(&mut M),
) -> Result<()> {
    if !internal::with(conn, "SELECT 1 FROM sqlite_schema WHERE name = ?1", |s| s.exists([table]))?
    {
        return Ok(());
    }
    internal::with(
        conn,
        &format!("SELECT {key}, {column} FROM {table} WHERE {condition}"),
        |select| {
            let mut update =
                conn.prepare(&format!("UPDATE {table} SET {column} = ?2 WHERE {key} = ?1"))?;
            let mut rows = select.raw_query();
            while let Some(row) = rows.next()? {
                let (id, before): (SqlValue, Vec<u8>) = (row.get(0)?, row.get(1)?);
                let Ok(mut message) = M::decode(&before[..]) else { continue };
                edit(&mut message);
                let after = message.encode_to_vec();
                if after != before {
                    update.execute(params![id, after])?;
                }
            }
            Ok(())
        },
    )
}

fn erase_used_pages(conn: &Connection) -> Result<()> {
    // A user's table may be named dbstat.
    internal::batch(conn, "CREATE VIRTUAL TABLE temp.pages USING dbstat(main)")?;
    let sql = "SELECT pageno, pagetype = 'overflow', unused FROM temp.pages WHERE unused > 0";
    let pages: Vec<(u32, bool, u16)> = internal::with(conn, sql, |s| {
        s.query_map([], |row| Ok((row.get(0)?, row.get(1)?, row.get(2)?)))?.collect()
    })?;
    let usable = PAGE_BYTES - Page::read(conn, 1)?.integer(20, 1);
    for (number, is_overflow, unused) in pages {
        let mut page = Page::read(conn, number as usize)?;
        if is_overflow {
            page.zero(usable.saturating_sub(unused.into())..usable)?;
        } else {
            let header = if number == 1 { 100 } else { 0 };
            let is_leaf = page.integer(header, 1) & 8 != 0;
            let pointers = header + if is_leaf { 8 } else { 12 };
            page.zero(pointers + 2 * page.integer(header + 3, 2)..page.integer(header + 5, 2))?;
            // Free blocks are linked in ascending order.
            let (mut previous, mut block) = (0, page.integer(header + 1, 2));
            while block > previous {
                page.zero(block + 4..block + page.integer(block + 2, 2))?;
                (previous, block) = (block, page.integer(block, 2));
            }
        }
        page.transfer(conn, true)?;
    }
    Ok(())
}

fn erase_free_pages(conn: &Connection, cancel: &Cancel) -> Result<()> {
    let first = Page::read(conn, 1)?;
    let (mut next, mut left) = (first.integer(32, 4), first.integer(36, 4));
    while next != 0 && left > 0 {
        check_cancelled(cancel)?;
        let mut trunk = Page::read(conn, next)?;
        let leaves = trunk.integer(4, 4).min(PAGE_BYTES);
        trunk.zero(8 + 4 * leaves..PAGE_BYTES - first.integer(20, 1))?;
        trunk.transfer(conn, true)?;
        for leaf in 0..leaves {
            Page::zeroed(trunk.integer(8 + 4 * leaf, 4)).transfer(conn, true)?;
        }
        (next, left) = (trunk.integer(0, 4), left.saturating_sub(leaves + 1));
    }
    Ok(())
}

struct Page {
    /// Counted from 1.
    number: usize,
    bytes: [u8; PAGE_BYTES],
}

impl Page {
    fn zeroed(number: usize) -> Page {
        Page { number, bytes: [0; PAGE_BYTES] }
    }

    fn read(conn: &Connection, number: usize) -> Result<Page> {
        let mut page = Page::zeroed(number);
        page.transfer(conn, false)?;
        Ok(page)
    }

    /// The big-endian integer of `len` bytes at `at`.
    fn integer(&self, at: usize, len: usize) -> usize {
        self.bytes.iter().skip(at).take(len).fold(0, |sum, byte| (sum << 8) | usize::from(*byte))
    }

    fn zero(&mut self, range: Range<usize>) -> Result<()> {
        self.bytes.get_mut(range).ok_or_else(|| bad_image("a page is malformed"))?.fill(0);
        Ok(())
    }

    /// Reads or writes the page through the connection's VFS, which maintains its checksum.
    fn transfer(&mut self, conn: &Connection, writes: bool) -> Result<()> {
        let mut file: *mut ffi::sqlite3_file = ptr::null_mut();
        let (len, offset) = (PAGE_BYTES as c_int, (self.number as i64 - 1) * PAGE_BYTES as i64);
        let (bytes, out) = (&mut self.bytes, (&raw mut file).cast());
        // SAFETY: the connection is exclusive to this thread, and its main file is open as long as
        // the connection is. The operation stores a pointer to that file. `bytes` has `len` bytes.
        let code = unsafe {
            let operation = ffi::SQLITE_FCNTL_FILE_POINTER;
            error::check(ffi::sqlite3_file_control(conn.handle(), ptr::null(), operation, out))?;
            let methods = &*(*file).pMethods;
            match writes {
                true => methods.xWrite.map(|write| write(file, bytes.as_ptr().cast(), len, offset)),
                false => {
                    methods.xRead.map(|read| read(file, bytes.as_mut_ptr().cast(), len, offset))
                }
            }
        };
        error::check(code.unwrap_or(ffi::SQLITE_MISUSE))
    }
}

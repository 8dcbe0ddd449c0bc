//! Derives what a commit changed from the pages of a SQLite database, whichever program wrote them.
//!
//! A [`TableMap`] knows the table of each page. Given the pages that a commit changed, it names the
//! tables that were written. Given the old pages too, it compares both versions of these tables,
//! skipping the subtrees that they share. The format is <https://www.sqlite.org/fileformat2.html>.
//!
//! # Order
//!
//! The changes of a commit come in four groups: schema events that remove objects or prepare
//! tables, rows, the remaining schema events, and resets. Run one by one on a copy whose triggers
//! are disabled, they never violate a unique index, and leave the copy equal to the source.
//!
//! They also satisfy immediate foreign keys, with any action. Where rows wait for each other in a
//! cycle, as when two swap a unique value, an update is split into a delete and an insert. The copy
//! must defer its foreign keys, or turn them off if they have actions, in these cases:
//! - Inserted or deleted rows refer to each other in a cycle.
//! - A cycle has no update of a table without children. If it consists of unique values alone, a
//!   parent is deleted and inserted again. A unique index with an unknown collation, or with an
//!   expression other than `lower` or `upper` of a column, or with a condition other than simple
//!   comparisons, is assumed to conflict wherever it might.
//! - A parent key moves to or from a row that exists before and after, and children keep it.
//! - A parent table is dropped and created again, or a table with a foreign key is reset.
//! - A foreign key includes a virtual generated column.
//!
//! A commit whose rows exceed [`MEMORY`] is ordered by table instead: inserts and updates with
//! parents first, and then deletes with children first and keys descending. Its foreign keys
//! hold unless tables refer to each other in a cycle, a row refers to a later row of its own table,
//! or a parent key is updated. If a unique value moves between its rows, all deletes come first and
//! the updates that give up such a value are split, which may violate foreign keys too.
//!
//! # Damaged pages
//!
//! Any bytes give a result or `CORRUPTION_PAGES`, in time and memory proportional to the database.
//! Only the structure that this crate relies on is checked. Indexes and free pages are never read.
//!
//! This is an internal crate with no stable API. Applications use the `quorumlite` crate.

#![cfg_attr(not(test), warn(clippy::disallowed_methods, clippy::disallowed_types))]
#![warn(unreachable_pub)]

mod btree;
mod diff;
mod forest;
mod graph;
mod keys;
mod layout;
mod map;
mod migration;
mod order;
mod passes;
mod record;
mod row;
mod schema;
mod sql;

pub use map::{Difference, MEMORY, TableMap, Written, snapshot};
pub use record::{RecordWriter, decode};

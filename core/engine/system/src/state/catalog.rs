//! The state of each of the application's databases, so that snapshots and backups say which files
//! belong to them.

use quorumlite_base::error::Result;
use quorumlite_pages::proto::State;

use crate::storage::file::File;
use crate::storage::rows::{Rows, Table};

/// By name.
pub type Catalog = Vec<(String, State)>;

pub(crate) fn store(rows: &Rows, name: &str, state: State) {
    if state.exists() {
        rows.put(Table::Catalog.named(name), &state)
    } else {
        rows.delete(Table::Catalog.named(name))
    }
}

pub(crate) fn load(file: &File) -> Result<Catalog> {
    file.load_named(Table::Catalog)
}

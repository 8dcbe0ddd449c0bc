//! [`View`]: the part of the system database that a device with a token gets.

use std::path::Path;

use quorumlite_base::error::Result;
use quorumlite_base::host::files;

use crate::proto::{CatalogEntry, StoredPatterns, StoredToken, View};
use crate::state::applied::Applied;
use crate::state::catalog::{self, Catalog};
use crate::storage::errors::disk_error;
use crate::storage::file::File;
use crate::storage::rows::{Rows, Table};

impl View {
    /// Describes the device's `token` and its databases, `catalog`, at the position `applied`.
    pub fn new(applied: &Applied, catalog: Catalog, token: StoredToken) -> View {
        let entry = |(name, state)| CatalogEntry { name, state: Some(state) };
        View {
            applied: Some(applied.to_stored()),
            catalog: catalog.into_iter().map(entry).collect(),
            token: Some(token),
        }
    }

    /// # Errors
    /// `FORMAT_TOO_NEW`.
    pub fn applied(&self) -> Result<Applied> {
        Applied::from_stored(self.applied.clone().unwrap_or_default())
    }

    /// Writes a system database with only this content to `path`, for `Writer::install`. `patterns`
    /// become its `Database::view_patterns`, unless the member has sent the token. Blocks.
    ///
    /// # Errors
    /// `FORMAT_TOO_NEW`; disk errors.
    pub fn write(&self, path: &Path, patterns: &[String]) -> Result<()> {
        let rows = Rows::default();
        self.applied()?.store(&rows);
        for CatalogEntry { name, state } in &self.catalog {
            catalog::store(&rows, name, state.unwrap_or_default());
        }
        let token = self.token.clone();
        let patterns = token.as_ref().map_or_else(|| patterns.to_vec(), StoredToken::patterns);
        rows.put(Table::View.key(&[]), &StoredPatterns { patterns, token });
        files::remove_if_exists(path).map_err(|e| disk_error("remove", path, e))?;
        File::open(path)?.write(&rows.freeze()).map(drop)
    }
}

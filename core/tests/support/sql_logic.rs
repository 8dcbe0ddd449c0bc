//! Finds SQLite's logic tests, which are not part of this repository.

use std::path::{Path, PathBuf};

use quorumlite_base::testing::report_missing_data;

/// The folder that QUORUMLITE_SQLLOGICTEST names, or else `shared/sqllogictest` beside the
/// repository. If there is neither, reports that `check` is skipped.
pub fn folder(check: &str) -> Option<PathBuf> {
    if let Some(given) = std::env::var_os("QUORUMLITE_SQLLOGICTEST") {
        let given = PathBuf::from(given);
        assert!(given.is_dir(), "QUORUMLITE_SQLLOGICTEST={} is not a folder", given.display());
        return Some(given);
    }
    let beside = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../shared/sqllogictest");
    if !beside.is_dir() {
        report_missing_data(&format!("{check} (QUORUMLITE_SQLLOGICTEST is not set)"));
        return None;
    }
    Some(beside)
}

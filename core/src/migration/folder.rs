//! Migrations as the files of a folder.

use std::path::Path;

use quorumlite_base::error::Result;

use super::definition::{Migration, wrong};

/// Reads all files that end in `.sql`, but for hidden ones and those that other tools have for the way back. Blocks.
///
/// # Errors
/// `Config` where one cannot be read or has no number: to pass over it would hide a mistake.
pub(super) fn read(folder: &Path) -> Result<Vec<Migration>> {
    let failed = |path: &Path, e: std::io::Error| {
        wrong(format!("migrations cannot be read from {}: {e}", path.display())).with_source(e)
    };
    let mut all = Vec::new();
    for entry in std::fs::read_dir(folder).map_err(|e| failed(folder, e))? {
        let entry = entry.map_err(|e| failed(folder, e))?;
        let (path, file) = (entry.path(), entry.file_name());
        let file = file.to_string_lossy();
        let Some(stem) = stem(&file) else { continue };
        let (version, name) = numbered(stem).ok_or_else(|| {
            wrong(format!("{} has no version: call it like 0001_people.sql", path.display()))
        })?;
        let sql = std::fs::read_to_string(&path).map_err(|e| failed(&path, e))?;
        all.push(Migration::sql(version, name, sql));
    }
    Ok(all)
}

/// The name of a file without its endings, if it is that of a migration.
fn stem(file: &str) -> Option<&str> {
    let (stem, ending) = file.rsplit_once('.')?;
    let goes_back = stem.to_ascii_lowercase().ends_with(".down");
    let counts = ending.eq_ignore_ascii_case("sql") && !file.starts_with('.') && !goes_back;
    counts.then(|| stem.strip_suffix(".up").unwrap_or(stem))
}

fn numbered(stem: &str) -> Option<(u64, &str)> {
    let (digits, name) = stem.split_once(['_', '-']).unwrap_or((stem, ""));
    Some((digits.parse().ok()?, name))
}

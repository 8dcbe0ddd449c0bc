//! Reads a store that is a local folder, and creates its timelines' folders.
//!
//! `object_store` aborts a listing at the first unusual name or broken link, but a folder may also
//! hold unrelated files.

use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom};
use std::ops::Range;
use std::path::Path;

use quorumlite_base::host::files;

/// Durably creates `folder` for this user alone, unless it exists. Backups may be unencrypted.
pub(crate) fn create_private(folder: &Path) -> io::Result<()> {
    let missing: Vec<&Path> = folder.ancestors().take_while(|path| !path.exists()).collect();
    if missing.is_empty() {
        return Ok(());
    }
    folder.parent().map_or(Ok(()), fs::create_dir_all)?;
    let mut builder = fs::DirBuilder::new();
    #[cfg(unix)]
    std::os::unix::fs::DirBuilderExt::mode(&mut builder, 0o700);
    // This also succeeds if another member has just created it.
    builder.recursive(true).create(folder)?;
    missing.iter().filter_map(|path| path.parent()).try_for_each(files::sync_foreign_dir)
}

/// The UTF-8 names in `folder` that satisfy `wanted`, with their metadata. Empty if the folder is
/// missing.
pub(crate) fn entries(
    folder: &Path,
    wanted: impl Fn(&str) -> bool,
) -> io::Result<Vec<(String, fs::Metadata)>> {
    let entries = match fs::read_dir(folder) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?,
    };
    let mut found = Vec::new();
    for entry in entries {
        let entry = entry?;
        let Some(name) = entry.file_name().into_string().ok().filter(|name| wanted(name)) else {
            continue;
        };
        match fs::metadata(entry.path()) {
            Ok(metadata) => found.push((name, metadata)),
            // It was removed meanwhile. Any other failure may hide a backup.
            Err(e) if e.kind() == io::ErrorKind::NotFound => {}
            Err(e) => return Err(e),
        }
    }
    Ok(found)
}

/// Reads `range` from `file`, stopping at its end.
pub(crate) fn read(file: &Path, range: Range<u64>) -> io::Result<Vec<u8>> {
    let mut file = File::open(file)?;
    let mut bytes = Vec::new();
    file.seek(SeekFrom::Start(range.start))?;
    file.take(range.end - range.start).read_to_end(&mut bytes)?;
    Ok(bytes)
}

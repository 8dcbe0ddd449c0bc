//! Reads a store that is a local folder, and creates its timelines' folders.
//!
//! `object_store` aborts a listing at the first unusual name or broken link, but a folder may also
//! hold unrelated files.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::Path;

use quorumlite_base::host::files;

use crate::name::SEGMENT_PREFIX;

/// The most scans of a folder whose bases keep changing.
const SCANS: usize = 5;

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
    let mut found = Vec::new();
    for name in without_gaps(|| names(folder, &wanted))? {
        match fs::metadata(folder.join(&name)) {
            Ok(metadata) => found.push((name, metadata)),
            // It was removed meanwhile. Any other failure may hide a backup.
            Err(e) if e.kind() == io::ErrorKind::NotFound => {}
            Err(e) => return Err(e),
        }
    }
    Ok(found)
}

/// A scan may or may not see each file that appears meanwhile, so it can have a segment and lack an
/// earlier one. Segments appear in the order of their names: the next scan has all up to the last
/// of this one.
fn without_gaps(
    mut scan: impl FnMut() -> io::Result<BTreeSet<String>>,
) -> io::Result<BTreeSet<String>> {
    let is_segment = |name: &str| name.starts_with(SEGMENT_PREFIX);
    let mut earlier = scan()?;
    let mut later = scan()?;
    // A scan can also miss both a new base and the one that it replaces.
    for _ in 2..SCANS {
        if earlier.iter().filter(|n| !is_segment(n)).eq(later.iter().filter(|n| !is_segment(n))) {
            break;
        }
        earlier = std::mem::replace(&mut later, scan()?);
    }
    let last = earlier.iter().rfind(|name| is_segment(name));
    later.retain(|name| !is_segment(name) || Some(name) <= last);
    Ok(later)
}

fn names(folder: &Path, wanted: impl Fn(&str) -> bool) -> io::Result<BTreeSet<String>> {
    let entries = match fs::read_dir(folder) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(BTreeSet::new()),
        entries => entries?,
    };
    let mut names = BTreeSet::new();
    for entry in entries {
        names.extend(entry?.file_name().into_string().ok().filter(|name| wanted(name)));
    }
    Ok(names)
}

/// Reads the next `size` bytes of `file`, stopping at its end.
pub(crate) fn read(file: &File, size: usize) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    file.take(size as u64).read_to_end(&mut bytes)?;
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn listed(scans: &[&str]) -> String {
        let mut scans = scans.iter().map(|scan| scan.split(' ').map(str::to_owned).collect());
        Vec::from_iter(without_gaps(|| Ok(scans.next().unwrap())).unwrap()).join(" ")
    }

    #[test]
    fn files_that_appear_during_a_scan_leave_no_gap() {
        let scans = ["base-1 log-1 log-3", "base-1 log-1 log-2 log-3 log-5"];
        assert_eq!(listed(&scans), "base-1 log-1 log-2 log-3");
        let scans = ["base-1 log-1", "log-2", "base-2 log-2", "base-2 log-2 log-4"];
        assert_eq!(listed(&scans), "base-2 log-2");
    }
}

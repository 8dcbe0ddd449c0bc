//! [`Selection`]: the folders that a machine replicates, and what it leaves out of them.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::{Component, Path, PathBuf};

use glob::{MatchOptions, Pattern};
use quorumlite::tool::files::{Places, RESERVED_SUFFIX, resolve};
use quorumlite_base::error::{Error, Result};
use quorumlite_base::host::absolute;

/// What follows the name of a database in the names of SQLite's other files.
pub(crate) const JOURNAL_SUFFIXES: [&str; 3] = ["-wal", "-shm", "-journal"];

/// These lead to another file in each process.
const STREAMS: [&str; 4] = ["/dev/stdout", "/dev/stderr", "/dev/fd", "/proc"];

const MATCHING: MatchOptions = MatchOptions {
    case_sensitive: true,
    require_literal_separator: true,
    require_literal_leading_dot: false,
};

/// The options of `run --files`.
#[derive(Debug, Clone)]
pub struct Selection {
    pub(crate) folders: Vec<Folder>,
    pub(crate) max_file_bytes: u64,
    pub(crate) places: Places,
    name_patterns: Vec<Pattern>,
    path_patterns: Vec<Pattern>,
    /// The folders that belong to Quorumlite, whatever their names.
    own_folders: Vec<PathBuf>,
}

/// One `--files`.
#[derive(Debug, Clone)]
pub(crate) struct Folder {
    /// Identifies it on all machines, as a name identifies a database.
    pub(crate) key: String,
    /// Absolute, and without links.
    pub(crate) path: PathBuf,
    /// As the user has named it, but absolute.
    pub(crate) given: PathBuf,
}

impl Folder {
    /// Whether the user's path still leads to the folder. A link on the way may have changed.
    pub(crate) fn is_still_named(&self) -> bool {
        self.given == self.path || resolve(&self.given) == self.path
    }
}

impl Selection {
    /// Interprets the user's arguments, for the node that has `places`. The folders need not exist.
    /// One of `excluded` with a slash is a path, and any other matches a name at any depth.
    ///
    /// # Errors
    /// `Config` (`CONFIG_INVALID`) for a malformed pattern, or a folder that is a file, is excluded
    /// or is within another.
    pub fn parse(
        places: &Places,
        folders: &[PathBuf],
        excluded: &[String],
        max_file_bytes: u64,
    ) -> Result<Selection> {
        let mut selection = Selection {
            folders: Vec::new(),
            max_file_bytes,
            places: places.clone(),
            name_patterns: Vec::new(),
            path_patterns: Vec::new(),
            own_folders: vec![places.dir().to_owned()],
        };
        for text in excluded {
            selection.add_pattern(text)?;
        }
        for folder in folders {
            selection.add_folder(folder)?;
        }
        Ok(selection)
    }

    /// Also leaves out `folder`, in which Quorumlite keeps something of its own.
    pub fn reserve(&mut self, folder: &Path) {
        self.own_folders.push(resolve(folder));
    }

    fn add_pattern(&mut self, text: &str) -> Result<()> {
        let invalid = |error| Error::invalid(format!("--exclude {text} is no pattern: {error}"));
        let text = text.trim_end_matches('/');
        if !text.contains('/') {
            self.name_patterns.push(Pattern::new(text).map_err(invalid)?);
            return Ok(());
        }
        let first_wildcard = text.find(['*', '?', '[']).unwrap_or(text.len());
        let (fixed, rest) = text.split_at(text[..first_wildcard].rfind('/').map_or(0, |at| at + 1));
        let fixed = Pattern::escape(&resolve(&Path::new(".").join(fixed)).to_string_lossy());
        let pattern = Pattern::new(&format!("{}/{rest}", fixed.trim_end_matches('/')));
        self.path_patterns.push(pattern.map_err(invalid)?);
        Ok(())
    }

    fn add_folder(&mut self, given: &Path) -> Result<()> {
        let invalid =
            |reason: &str| Error::invalid(format!("--files {}: {reason}", given.display()));
        let path = resolve(given);
        let is_one_line = !path.as_os_str().as_bytes().contains(&b'\n');
        let key = self.places.path_from_root(&path).filter(|_| is_one_line);
        let key = key.ok_or_else(|| invalid("the path must be one line of UTF-8"))?;
        if path.exists() && !path.is_dir() {
            return Err(invalid(
                "that is a file. Name its folder, and --exclude what must not be replicated",
            ));
        }
        if path.starts_with(self.places.dir()) || self.is_excluded(&path) {
            return Err(invalid("that folder is excluded, or belongs to Quorumlite"));
        }
        let overlaps =
            |other: &&Folder| path.starts_with(&other.path) || other.path.starts_with(&path);
        if let Some(other) = self.folders.iter().find(overlaps) {
            let other = other.path.display();
            return Err(invalid(&format!("it overlaps {other}. Name only the outer folder")));
        }
        self.folders.push(Folder { key, path, given: absolute(given.to_owned()) });
        Ok(())
    }

    pub(crate) fn folder(&self, key: &OsStr) -> Option<&Folder> {
        self.folders.iter().find(|folder| *folder.key == *key)
    }

    /// Whether the user has excluded `path`, or it is Quorumlite's own.
    pub(crate) fn is_excluded(&self, path: &Path) -> bool {
        let name = path.file_name().unwrap_or_default();
        is_reserved(name) || matches(&self.name_patterns, name) || self.is_excluded_by_path(path)
    }

    fn is_excluded_by_path(&self, path: &Path) -> bool {
        matches(&self.path_patterns, path.as_os_str())
            || self.own_folders.iter().any(|folder| folder.as_os_str() == path.as_os_str())
    }

    /// Whether `path` is within a folder, and neither it nor a folder on the way is excluded.
    pub(crate) fn replicates(&self, path: &Path) -> bool {
        let is_replicated_in = |folder: &Folder| {
            let mut way = path.ancestors().take_while(|above| above.starts_with(&folder.path));
            path.starts_with(&folder.path) && !way.any(|above| self.is_excluded(above))
        };
        !path.components().any(|part| part == Component::ParentDir)
            && self.folders.iter().any(is_replicated_in)
    }

    /// Where the link at `path` leads with its `target`, if files there would be lost without a word:
    /// that place is in no folder, and is not excluded. This follows the links on the disk.
    pub(crate) fn uncovered_target(&self, path: &Path, target: &Path) -> Option<PathBuf> {
        if self.has_target(path, target) {
            return None;
        }
        let written = path.with_file_name("").join(target);
        let real = resolve(&written);
        // The name of a folder above it may match by chance.
        let is_excluded = |target: &Path| {
            self.is_excluded(target) || target.ancestors().any(|up| self.is_excluded_by_path(up))
        };
        let is_covered = self.folders.iter().any(|folder| real.starts_with(&folder.path))
            || is_excluded(&real)
            || target.is_absolute() && is_excluded(target);
        let has_no_data = STREAMS.iter().any(|stream| target.starts_with(stream))
            || real.metadata().is_ok_and(|found| !found.is_file() && !found.is_dir());
        (!is_covered && !has_no_data).then_some(real)
    }

    /// Whether the `target` of a link at `path` is within the folders, whatever other links there are.
    pub(crate) fn has_target(&self, path: &Path, target: &Path) -> bool {
        let mut reached = path.with_file_name("");
        let mut has_descended = false;
        for part in target.components() {
            match part {
                // The name before it may be a link.
                Component::ParentDir if has_descended => return false,
                Component::ParentDir => _ = reached.pop(),
                Component::CurDir => {}
                part => {
                    reached.push(part);
                    has_descended = true;
                }
            }
        }
        self.folders.iter().any(|folder| reached.starts_with(&folder.path))
    }

    /// The name that the database at `path`, or whose journal that is, has or would have.
    pub(crate) fn database_at(&self, path: &Path) -> Option<String> {
        let database = without_journal_suffix(path.as_os_str());
        self.places.name_of(Path::new(database))
    }
}

fn matches(patterns: &[Pattern], text: &OsStr) -> bool {
    patterns.iter().any(|pattern| pattern.matches_with(&text.to_string_lossy(), MATCHING))
}

/// Whether `name` is that of a data directory, or of a file that we have set aside or are writing.
pub(crate) fn is_reserved(name: &OsStr) -> bool {
    without_journal_suffix(name).as_bytes().ends_with(RESERVED_SUFFIX.as_bytes())
}

/// The name of the database if `name` is that of one of its journals, and otherwise `name`.
pub(crate) fn without_journal_suffix(name: &OsStr) -> &OsStr {
    let strip = |suffix: &&str| name.as_bytes().strip_suffix(suffix.as_bytes());
    JOURNAL_SUFFIXES.iter().find_map(strip).map_or(name, OsStr::from_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(home: &Path, folders: &[&str], excluded: &[String]) -> Result<Selection> {
        let places = Places::parse(&[home.join("data/app.db")]).unwrap();
        let folders: Vec<_> = folders.iter().map(|folder| home.join(folder)).collect();
        Selection::parse(&places, &folders, excluded, u64::MAX)
    }

    #[test]
    fn only_our_own_files_and_those_that_the_user_lists_are_excluded() {
        let home = tempfile::tempdir().unwrap();
        let home = resolve(home.path());
        let excluded = ["*.tmp".to_owned(), format!("{}/data/*/cache/", home.display())];
        let selection = parse(&home, &["data", "uploads"], &excluded).unwrap();
        assert_eq!(selection.folders[0].key, ".");
        assert_eq!(selection.folders[1].key, "../uploads");
        for (path, is_excluded) in [
            ("data/app.db.quorumlite", true),
            ("data/app.db.kept-1.quorumlite-wal", true),
            ("data/a/b.tmp", true),
            ("data/a/cache", true),
            ("data/a/b/cache", false),
            ("data/HEAD.lock", false),
            ("data/chat.log", false),
            ("data/photo-wal", false),
        ] {
            assert_eq!(selection.is_excluded(&home.join(path)), is_excluded, "{path}");
        }
    }

    #[test]
    fn a_link_is_inward_only_if_no_other_link_can_make_it_leave() {
        let home = tempfile::tempdir().unwrap();
        let home = resolve(home.path());
        let selection = parse(&home, &["data", "uploads"], &[]).unwrap();
        let has_target =
            |target: &str| selection.has_target(&home.join("data/a/link"), target.as_ref());
        assert!(["b", "./b", "..", "../../uploads/b"].into_iter().all(has_target));
        assert!(!["/etc", "../..", "../../other", "b/.."].into_iter().any(has_target));
    }

    #[test]
    fn a_folder_within_another_or_within_the_data_directory_is_refused() {
        let home = tempfile::tempdir().unwrap();
        for folders in [&["a", "a/b"][..], &["a/b", "a"], &["data/app.db.quorumlite/log"]] {
            let error = parse(home.path(), folders, &[]).unwrap_err();
            assert_eq!(error.code().as_str(), "CONFIG_INVALID", "{folders:?}");
        }
    }
}

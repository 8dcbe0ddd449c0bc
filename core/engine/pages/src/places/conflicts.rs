//! Refuses places that would give a file a second name or a second node. Each would have its own
//! history, and would undo the commits of the other.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use glob::Pattern;
use quorumlite_base::error::{Error, ErrorCode, Result};
use walkdir::{DirEntry, WalkDir};

use super::walk::entries;
use super::{MAIN, Places, RESERVED_SUFFIX, is_reserved, parents, resolve};
use crate::files::with_suffix;

/// How many files of a folder outside the places are searched for data directories.
const MAX_SEARCHED: usize = 10_000;

impl Places {
    /// Checks that these places may replace those that are saved in the data directory, which need
    /// not exist. Other nodes are found if they are in, above or beside a place.
    ///
    /// # Errors
    /// `Config` (`CONFIG_DATABASES`) with the options to use instead; those of [`Places::load`].
    pub fn check_conflicts(&self) -> Result<()> {
        let stored = Places::load(&self.dir)?;
        if stored.includes(self) {
            return Ok(());
        }
        self.check_other_nodes()?;
        self.check_names(&stored)
    }

    /// Whether a node whose first place contains `target` replicates it.
    pub(super) fn belongs_to_other_node(&self, target: &Path) -> bool {
        let mut others = directories_above(target).filter_map(|dir| self.other_node(&dir));
        others.any(|other| other.reaches(target))
    }

    fn check_other_nodes(&self) -> Result<()> {
        let mut dirs = BTreeSet::new();
        let mut targets = Vec::new();
        for entry in self.walk() {
            let path = entry.path();
            if is_reserved(path) {
                dirs.insert(path.to_owned());
            } else if entry.path_is_symlink() && self.covers_directly(path, path.is_dir()) {
                targets.extend(self.permitted_target(path));
            }
        }
        for target in &targets {
            dirs.extend(directories_above(target));
            dirs.extend(directories_in(target, usize::MAX));
        }
        for (folder, _) in self.folders() {
            dirs.extend(directories_above(&folder));
            for (height, above) in folder.ancestors().enumerate() {
                // The first place of the other node may be a folder beside this place.
                let depth = if height <= 1 { 2 } else { 1 };
                dirs.extend(directories_in(above, depth));
            }
        }
        let shares_files = |other: &Places| {
            self.intersects(other)
                || targets.iter().any(|target| other.reaches(target))
                || other.recorded_targets().any(|target| self.reaches(&target))
        };
        let Some(other) = dirs.iter().filter_map(|dir| self.other_node(dir)).find(shares_files)
        else {
            return Ok(());
        };
        let message = format!(
            "the node in {} already replicates some of these files, and these options would give \
             them a second node in {}. Keep `{}` first, and add any other --database after that. \
             If that node is no longer used on any machine, move its directory away",
            other.dir.display(),
            self.dir.display(),
            other.as_options()
        );
        Err(Error::new(ErrorCode::ConfigDatabases, message))
    }

    fn check_names(&self, stored: &Places) -> Result<()> {
        for name in stored.list().filter(|name| stored.is_in_use(name)) {
            let file = stored.paths(&name).database;
            if let Some(new_name) = self.name_of(&file).filter(|new_name| *new_name != name) {
                let message = format!(
                    "{} is already replicated as {name:?}, and these options would also name it \
                     {new_name:?}. Keep `{}`, and add only options that do not match that file",
                    file.display(),
                    stored.as_options()
                );
                return Err(Error::new(ErrorCode::ConfigDatabases, message));
            }
        }
        Ok(())
    }

    fn other_node(&self, dir: &Path) -> Option<Places> {
        let dir = dir.is_dir().then(|| resolve(dir)).filter(|dir| *dir != self.dir)?;
        Places::load(&dir).ok().filter(|other| !other.is_empty())
    }

    /// Whether the file `target`, or one below that folder, can be a database of these places.
    fn reaches(&self, target: &Path) -> bool {
        if !target.is_dir() {
            return self.name_of(target).is_some();
        }
        self.may_contain(target) || self.folders().any(|(folder, _)| folder.starts_with(target))
    }

    /// Whether some path matches a place of both.
    fn intersects(&self, other: &Places) -> bool {
        self.absolute_patterns()
            .any(|own| other.absolute_patterns().any(|theirs| paths_intersect(&own, &theirs)))
    }

    /// Each pattern as its parts, from the top of the file system.
    fn absolute_patterns(&self) -> impl Iterator<Item = Vec<String>> {
        self.patterns.iter().map(Pattern::as_str).map(|pattern| {
            let base = self.join(&"../".repeat(parents(pattern)));
            let fixed = base.iter().map(|part| Pattern::escape(&part.to_string_lossy()));
            fixed.chain(pattern.split('/').skip(parents(pattern)).map(str::to_owned)).collect()
        })
    }

    /// Options that give these places and this data directory.
    fn as_options(&self) -> String {
        let is_first = |pattern: &str| match self.file_of(MAIN) {
            Some(file) => pattern == Pattern::escape(file),
            None => pattern.split('/').next().and_then(literal).is_none(),
        };
        let mut patterns: Vec<_> = self.patterns.iter().map(Pattern::as_str).collect();
        patterns.sort_by_key(|pattern| !is_first(pattern));
        let option = |pattern| {
            let path = self.join(&unescape(pattern)).display().to_string();
            let folder = path.strip_suffix("**/*").filter(|folder| !folder.contains(['*', '?']));
            format!("--database '{}'", folder.unwrap_or(&path))
        };
        patterns.into_iter().map(option).collect::<Vec<_>>().join(" ")
    }
}

/// Where the data directory is if the first place is `path`, or a folder above it.
fn directories_above(path: &Path) -> impl Iterator<Item = PathBuf> {
    let above = path.ancestors().map(|folder| folder.join(RESERVED_SUFFIX));
    above.chain([with_suffix(path, RESERVED_SUFFIX)])
}

fn directories_in(folder: &Path, depth: usize) -> impl Iterator<Item = PathBuf> {
    let found = entries(WalkDir::new(folder).max_depth(depth)).take(MAX_SEARCHED);
    found.map(DirEntry::into_path).filter(|path| is_reserved(path))
}

fn paths_intersect(left: &[String], right: &[String]) -> bool {
    match (left, right) {
        ([], []) => true,
        ([], _) | (_, []) => false,
        ([first, rest @ ..], _) if first == "**" => {
            rest.is_empty() || paths_intersect(rest, right) || paths_intersect(left, &right[1..])
        }
        (_, [first, ..]) if first == "**" => paths_intersect(right, left),
        _ => parts_intersect(&left[0], &right[0]) && paths_intersect(&left[1..], &right[1..]),
    }
}

/// Two parts with wildcards count as intersecting unless they begin or end differently.
fn parts_intersect(left: &str, right: &str) -> bool {
    const SPECIAL: [char; 4] = ['*', '?', '[', ']'];
    for (fixed, pattern) in [(left, right), (right, left)] {
        if let Some(text) = literal(fixed) {
            return Pattern::new(pattern).is_ok_and(|pattern| pattern.matches(&text));
        }
    }
    let is_fixed = |(a, b): &(char, char)| !SPECIAL.contains(a) && !SPECIAL.contains(b);
    let beginnings = left.chars().zip(right.chars()).take_while(is_fixed);
    let endings = left.chars().rev().zip(right.chars().rev()).take_while(is_fixed);
    beginnings.chain(endings).all(|(a, b)| a == b)
}

/// The only text that `pattern` matches, unless it has wildcards.
fn literal(pattern: &str) -> Option<String> {
    Some(unescape(pattern)).filter(|text| Pattern::escape(text) == pattern)
}

fn unescape(pattern: &str) -> String {
    pattern.replace("[*]", "*").replace("[?]", "?").replace("[]]", "]").replace("[[]", "[")
}

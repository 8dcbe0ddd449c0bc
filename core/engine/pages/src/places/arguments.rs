//! [`Argument`]: a place as the user has named it, before its links are resolved.
//!
//! The node resolves its places once, but the application resolves its paths at every open. If a
//! link such as `current` is switched to another release, the two part: the application would commit
//! to a plain file, and the next node would start in another data directory. So the data directory
//! remembers the arguments, and both are refused.

use std::fs;
use std::path::{Path, PathBuf};

use glob::Pattern;
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::host::{absolute, files};

use super::links::links_in;
use super::{MATCHING, Places, is_valid_name, relative, replace_file, resolve, resolve_place};

/// Has the path of the data directory, and then the two parts of each argument.
const FILE: &str = "quorumlite.arguments";
/// Is between those items. A path can have any other character.
const SEPARATOR: &str = "\0";
const ADVICE: &str = "Keep the databases outside the releases: stop `run`, move the database files \
    and the data directory to a shared folder, name that with --database, and link to the files \
    from each release";

#[derive(PartialEq)]
pub(super) struct Argument {
    /// The file, or the folder before the first wildcard. It is absolute.
    pub(super) fixed: PathBuf,
    /// The pattern below that folder. It is empty for a file.
    pub(super) rest: String,
}

impl Argument {
    /// Returns `None` unless `argument` is one line of UTF-8.
    pub(super) fn parse(argument: &Path) -> Option<Argument> {
        let text = argument.to_str().filter(|text| !text.is_empty() && !text.contains('\n'))?;
        let (fixed, rest) = match text.find(['*', '?']) {
            Some(at) => {
                text.split_at(text[..at].rfind(std::path::is_separator).map_or(0, |i| i + 1))
            }
            None if text.ends_with(std::path::is_separator) || argument.is_dir() => (text, "**/*"),
            None => (text, ""),
        };
        let fixed = absolute(Path::new(".").join(fixed)).components().collect();
        Some(Argument { fixed, rest: rest.replace(std::path::MAIN_SEPARATOR, "/") })
    }

    /// Whether it now stands for the file `real`, which must be resolved.
    fn leads_to(&self, real: &Path) -> bool {
        let fixed = resolve(&self.fixed);
        if self.rest.is_empty() || !real.starts_with(&fixed) {
            return fixed == real;
        }
        let pattern = Pattern::new(&self.rest).ok();
        let name = relative(&fixed, real).filter(|name| is_valid_name(name));
        pattern.zip(name).is_some_and(|(pattern, name)| pattern.matches_with(&name, MATCHING))
    }
}

impl Places {
    /// Remembers the `arguments` with which the application's node runs.
    ///
    /// # Errors
    /// Disk errors.
    pub fn save_arguments(&self, arguments: &[PathBuf]) -> Result<()> {
        let mut items = vec![self.dir.to_string_lossy().into_owned()];
        for Argument { fixed, rest } in arguments.iter().filter_map(|it| Argument::parse(it)) {
            items.extend([fixed.to_string_lossy().into_owned(), rest]);
        }
        let text = items.join(SEPARATOR);
        let path = self.dir.join(FILE);
        if fs::read_to_string(&path).is_ok_and(|saved| saved == text) {
            return Ok(());
        }
        replace_file(&path, &text)
    }

    /// Checks that each saved argument still leads into these places.
    ///
    /// # Errors
    /// `Config` (`CONFIG_DATABASES`).
    pub fn check_arguments(&self) -> Result<()> {
        for argument in self.saved_arguments() {
            let is_file = argument.rest.is_empty();
            let target = resolve(&argument.fixed);
            let is_placed = self.covers_directly(&resolve_place(&argument.fixed), !is_file)
                || self.folders().any(|(folder, _)| !is_file && folder.starts_with(&target))
                || matches!(self.placed_path(&target, !is_file), Ok(Some(_)));
            if !is_placed {
                return Err(self.leads_elsewhere(&argument));
            }
        }
        Ok(())
    }

    /// Fails if the user has asked to replicate the file `real`, which is in no place.
    pub(super) fn check_not_meant(&self, real: &Path) -> Result<()> {
        let meant = self.saved_arguments().into_iter().find(|argument| argument.leads_to(real));
        meant.map_or(Ok(()), |argument| Err(self.leads_elsewhere(&argument)))
    }

    /// Checks that the `first` argument has not led to a data directory that is further than this
    /// one, according to `progress`. It looks beside the target of each link on the way.
    ///
    /// # Errors
    /// `Config` (`CONFIG_DATABASES`).
    pub fn check_not_switched(&self, first: &Path, progress: impl Fn(&Path) -> u64) -> Result<()> {
        let Some(first) = Argument::parse(first) else { return Ok(()) };
        for target in links_in(&first.fixed).iter().map(|link| resolve(link)) {
            let Some(parent) = target.parent() else { continue };
            let siblings = files::list(parent).unwrap_or_default();
            let dirs: Vec<_> = match self.dir.strip_prefix(&target) {
                Ok(rest) => siblings.iter().map(|sibling| resolve(&sibling.join(rest))).collect(),
                // The link leads to the file itself, beside which the data directory is.
                Err(_) => siblings,
            };
            let is_ahead = |dir: &&PathBuf| {
                read_arguments(dir).is_some_and(|(_, saved)| saved.first() == Some(&first))
                    && progress(dir) > progress(&self.dir)
            };
            if let Some(dir) = dirs.iter().filter(is_ahead).max_by_key(|dir| progress(dir)) {
                let message = format!(
                    "a symbolic link in {} has been switched: the node in {} has the application's \
                     commits, and one in {} would start without them. {ADVICE}. If you do not need \
                     those commits, move that node's directory away",
                    first.fixed.display(),
                    dir.display(),
                    self.dir.display()
                );
                return Err(Error::new(ErrorCode::ConfigDatabases, message));
            }
        }
        Ok(())
    }

    /// There are none if the data directory has moved since.
    fn saved_arguments(&self) -> Vec<Argument> {
        let saved = read_arguments(&self.dir).filter(|(dir, _)| *dir == self.dir);
        saved.map(|(_, arguments)| arguments).unwrap_or_default()
    }

    fn leads_elsewhere(&self, argument: &Argument) -> Error {
        let message = format!(
            "{} now leads to {}, which the node in {} does not replicate, so the application may \
             not use it. Switch the symbolic link back. {ADVICE}",
            argument.fixed.display(),
            resolve(&argument.fixed).display(),
            self.dir.display()
        );
        Error::new(ErrorCode::ConfigDatabases, message)
    }
}

/// The arguments that are saved in `dir`, and where that directory was then.
fn read_arguments(dir: &Path) -> Option<(PathBuf, Vec<Argument>)> {
    let text = fs::read_to_string(dir.join(FILE)).ok()?;
    let items: Vec<_> = text.split(SEPARATOR).collect();
    let (saved_dir, parts) = items.split_first()?;
    let argument = |[fixed, rest]: &[&str; 2]| Argument {
        fixed: PathBuf::from(fixed),
        rest: (*rest).to_owned(),
    };
    Some((PathBuf::from(saved_dir), parts.as_chunks().0.iter().map(argument).collect()))
}

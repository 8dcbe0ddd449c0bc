//! [`Places`]: the files, folders and patterns in which a machine keeps its databases.
//!
//! A database's **name** is its path relative to the **root**: the first place if that is a folder,
//! and otherwise the folder that contains it. Machines can therefore keep the root anywhere. A name
//! that belongs to no place is never used as a path: that database is kept in the data directory.
//!
//! The database [`MAIN`] is the first place if that is a single file, and otherwise `main.db` in
//! the data directory.

mod arguments;
mod conflicts;
#[cfg(unix)]
mod link_owner;
mod links;
mod walk;

use std::fs;
use std::io::{self, Write};
use std::path::{Component, Path, PathBuf};

use glob::{MatchOptions, Pattern};
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::host::disk::Space;
use quorumlite_base::host::durable;
use quorumlite_base::host::folder::FileId;
use quorumlite_base::host::private::{self, Existing};
use quorumlite_base::host::{absolute, exposed, system};
use sha2::{Digest, Sha256};

use self::arguments::Argument;
pub use self::links::is_on_network;
use crate::file::at;
use crate::files::{Paths, with_suffix};

/// The name of the node's own database.
pub const MAIN: &str = "main";
/// The name of the database in which `run --files` keeps ordinary files. It has the application's
/// secrets, so it belongs to no place, no pattern selects it, and [`check_name`] refuses it.
pub const FILES_DATABASE: &str = "<files>";
/// The name of a file that is called like [`MAIN`] in the root, but is another database.
const NOT_MAIN: &str = "./main";
/// The [key](Places::keys) of the file of [`MAIN`]. No pattern begins with a slash.
const MAIN_KEY: &str = "/main";
const MAIN_FILE: &str = "main.db";
/// Has the root, relative to the data directory; the file of [`MAIN`] in the root, or an empty
/// line; and then one pattern on each line.
const FILE: &str = "quorumlite.places";
/// The folder of the data directory with the checksums, and the databases that have no place.
pub const FOLDER: &str = "databases";
/// A folder of the data directory that never exists. See [`Paths::obstacle`].
const UNREACHABLE: &str = "unreachable";
/// No database has a file or folder with this ending in its name.
pub const RESERVED_SUFFIX: &str = ".quorumlite";
const MAX_NAME_BYTES: usize = 1024;
/// Ends a cycle of symbolic links.
const MAX_LINKS: u32 = 40;

const MATCHING: MatchOptions = MatchOptions {
    case_sensitive: true,
    require_literal_separator: true,
    require_literal_leading_dot: false,
};

/// Maps the names of databases to paths on this machine, and back.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Places {
    dir: PathBuf,
    root: PathBuf,
    /// The file of [`MAIN`] in the root, if it has a place.
    main: Option<String>,
    /// Relative to the root, sorted.
    patterns: Vec<Pattern>,
}

impl Places {
    /// Interprets the user's arguments. One with `*` or `?` is a pattern, in which `**` stands for
    /// any folders. One that is a folder or ends with a slash stands for all files below it.
    ///
    /// # Errors
    /// `Config` (`CONFIG_DATABASES`).
    pub fn parse(arguments: &[PathBuf]) -> Result<Places> {
        let mut places = None::<Places>;
        for argument in arguments {
            let invalid = |reason: &dyn std::fmt::Display| {
                let message = format!("cannot replicate {}: {reason}", argument.display());
                Error::new(ErrorCode::ConfigDatabases, message)
            };
            let Argument { fixed: named, rest } = Argument::parse(argument)
                .ok_or_else(|| invalid(&"the path must be one line of UTF-8"))?;
            let fixed = resolve_place(&named);
            links::check_named(&named, &fixed)?;
            let Places { root, patterns, .. } = match &mut places {
                Some(places) => places,
                none => none.insert(Places::around(&fixed, rest.is_empty())?),
            };
            let fixed = relative(root, &fixed);
            let fixed =
                fixed.ok_or_else(|| invalid(&"it must be on the drive of the first database"))?;
            let parts = [Pattern::escape(&fixed), rest];
            let pattern = parts.join("/");
            patterns.push(Pattern::new(pattern.trim_matches('/')).map_err(|e| invalid(&e))?);
            patterns.sort();
            patterns.dedup();
        }
        places.ok_or_else(|| Error::new(ErrorCode::ConfigDatabases, "no database was specified"))
    }

    /// The root and the data directory for the first place, which is the folder or file `fixed`.
    fn around(fixed: &Path, is_file: bool) -> Result<Places> {
        let (root, named_dir) = match fixed.parent().filter(|_| is_file) {
            Some(folder) => (folder.to_owned(), with_suffix(fixed, RESERVED_SUFFIX)),
            None => (fixed.to_owned(), fixed.join(RESERVED_SUFFIX)),
        };
        let dir = resolve(&named_dir);
        links::check_named(&named_dir, &dir)?;
        let main = relative(&root, fixed).filter(|file| !file.is_empty());
        Ok(Places { dir, root, main, patterns: Vec::new() })
    }

    /// The places that were saved in the data directory `dir`. There are none if nobody did.
    ///
    /// # Errors
    /// `Config` (`CONFIG_DATABASES`) if the file is damaged; disk errors.
    pub fn load(dir: &Path) -> Result<Places> {
        let path = dir.join(FILE);
        let file = exposed::open(&path, fs::File::options().read(true));
        let text = match file.and_then(io::read_to_string) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
            read => read.map_err(at(&path))?,
        };
        Places::from_text(dir, &text)
    }

    /// The places of the data directory `dir` that [`Places::to_text`] has described.
    ///
    /// # Errors
    /// `Config` (`CONFIG_DATABASES`) if the text is damaged.
    pub fn from_text(dir: &Path, text: &str) -> Result<Places> {
        let path = dir.join(FILE);
        let mut lines = text.lines();
        let root = lines.next().map_or_else(|| dir.to_owned(), |root| resolve(&dir.join(root)));
        let main = lines.next().filter(|file| !file.is_empty()).map(str::to_owned);
        let patterns = lines.map(Pattern::new).collect::<Result<_, _>>().map_err(|error| {
            let message = format!("{} is damaged ({error}): delete it", path.display());
            Error::new(ErrorCode::ConfigDatabases, message)
        })?;
        Ok(Places { dir: dir.to_owned(), root, main, patterns })
    }

    /// Stores the places in the data directory, which must exist. They apply from the node's next
    /// start.
    pub fn save(&self) -> Result<()> {
        replace_file(&self.dir.join(FILE), &self.to_text())
    }

    /// What [`Places::save`] stores.
    pub fn to_text(&self) -> String {
        let root = relative(&self.dir, &self.root).unwrap_or(self.root.display().to_string());
        let lines = [&root, self.main.as_deref().unwrap_or_default()]
            .into_iter()
            .chain(self.patterns.iter().map(Pattern::as_str));
        lines.flat_map(|line| [line, "\n"]).collect()
    }

    /// The node's data directory.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Identifies `path`, which must be [resolved](resolve), in the same way on all machines. The
    /// root itself is `.`. Returns `None` unless that way is UTF-8.
    pub fn path_from_root(&self, path: &Path) -> Option<String> {
        relative(&self.root, path).map(|way| if way.is_empty() { ".".to_owned() } else { way })
    }

    /// Undoes [`Places::path_from_root`].
    pub fn path_of(&self, way: &str) -> PathBuf {
        self.join(way).components().collect()
    }

    /// Whether this machine keeps all databases in its data directory.
    pub fn is_empty(&self) -> bool {
        self.patterns.is_empty()
    }

    /// Identifies each place in the same way on all machines, whatever they call the file of
    /// [`MAIN`].
    pub fn keys(&self) -> Vec<String> {
        self.patterns.iter().map(|pattern| self.key_of(pattern).to_owned()).collect()
    }

    fn key_of<'a>(&self, pattern: &'a Pattern) -> &'a str {
        let main = self.main.as_deref().map(Pattern::escape);
        if main.as_deref() == Some(pattern.as_str()) { MAIN_KEY } else { pattern.as_str() }
    }

    /// The places with these [`keys`](Places::keys) in this machine's root.
    pub fn with_keys(&self, keys: &[String]) -> Places {
        let pattern = |key: &String| match key.as_str() {
            MAIN_KEY => Pattern::new(&Pattern::escape(self.main.as_deref()?)).ok(),
            key => Pattern::new(key).ok(),
        };
        Places { patterns: keys.iter().filter_map(pattern).collect(), ..self.clone() }
    }

    /// Whether these places include the one with another machine's [key](Places::keys). A wildcard of
    /// theirs may stand for one in the key.
    pub fn covers_key(&self, key: &str) -> bool {
        let name = if key == MAIN_KEY { MAIN } else { key };
        self.patterns.iter().any(|pattern| self.key_of(pattern) == key) || self.has_place(name)
    }

    /// The place with another machine's [key](Places::keys), for a message.
    pub fn describe_key(&self, key: &str) -> String {
        if key == MAIN_KEY {
            return "a single file as its first --database".to_owned();
        }
        self.join(key.trim_end_matches("**/*")).display().to_string()
    }

    /// The file of [`MAIN`] in the root, if the first place is a single file.
    pub fn main_file(&self) -> Option<&str> {
        self.main.as_deref()
    }

    /// A file that has another name on a machine with this `main_file` and these `keys`.
    pub fn file_with_two_names(&self, main_file: Option<&str>, keys: &[String]) -> Option<String> {
        let theirs = Places { main: main_file.map(str::to_owned), ..self.clone() }.with_keys(keys);
        let is_other_database = |places: &Places, file: &str| {
            places.has_place(if file == MAIN { NOT_MAIN } else { file })
        };
        let their_main = main_file.filter(|file| is_other_database(self, file));
        let own_main = self.main_file().filter(|file| is_other_database(&theirs, file));
        their_main.or(own_main).map(str::to_owned)
    }

    /// Whether a place is the file of `name` itself, and not a folder or a pattern.
    pub fn names_file(&self, name: &str) -> bool {
        let literal = self.file_of(name).map(Pattern::escape);
        self.patterns.iter().any(|pattern| Some(pattern.as_str()) == literal.as_deref())
    }

    /// The shell command that makes `file` the database `name`.
    pub fn load_command(&self, file: &Path, name: &str) -> String {
        let dir = self.dir.to_string_lossy();
        command(&["load", "--replace", &dir, &file.to_string_lossy(), "--database", name])
    }

    /// The shell command that replicates the files of this machine that the cluster does not have.
    pub fn adopt_command(&self) -> String {
        command(&["adopt", &self.dir.to_string_lossy()])
    }

    /// The shell command that lets the application continue without this machine's files.
    pub fn reject_command(&self) -> String {
        command(&["reject", &self.dir.to_string_lossy()])
    }

    /// The shell command that drops the database `name`.
    pub fn drop_command(&self, name: &str) -> String {
        command(&["databases", &self.dir.to_string_lossy(), "drop", name])
    }

    /// Whether this has the root and every place of `other`.
    pub fn includes(&self, other: &Places) -> bool {
        (&self.root, &self.main) == (&other.root, &other.main)
            && other.patterns.iter().all(|pattern| self.patterns.contains(pattern))
    }

    /// Whether the node keeps a database in these places for which `other` has none.
    pub fn has_databases_outside(&self, other: &Places) -> bool {
        self.list().any(|name| !other.has_place(&name) && self.is_in_use(&name))
    }

    /// The name of the database at `path`, which must be [resolved](resolve), if it is in a place,
    /// is behind a [followed link](Places::follow_link), or is [`MAIN`].
    pub fn name_of(&self, path: &Path) -> Option<String> {
        self.direct_name_of(path).or_else(|| self.recorded_name_of(path).ok()?)
    }

    /// As [`Places::name_of`], but knows no links, and so does not use the disk.
    pub fn direct_name_of(&self, path: &Path) -> Option<String> {
        let name = match relative(&self.root, path) {
            _ if self.main.is_none() && path == self.dir.join(MAIN_FILE) => {
                return Some(MAIN.to_owned());
            }
            file @ Some(_) if file == self.main => MAIN.to_owned(),
            Some(file) if file == MAIN => NOT_MAIN.to_owned(),
            file => file?,
        };
        self.has_place(&name).then_some(name)
    }

    /// Whether the database `name` belongs to a place.
    pub fn has_place(&self, name: &str) -> bool {
        self.file_of(name).is_some()
    }

    /// Whether the file of `name` is in the data directory under a name that only the node knows.
    /// No application expects anything of such a file.
    pub fn is_private(&self, name: &str) -> bool {
        name != MAIN && !self.has_place(name)
    }

    /// The path of the database `name` relative to the root, if it belongs to a place.
    fn file_of<'a>(&'a self, name: &'a str) -> Option<&'a str> {
        let file = match name {
            MAIN => return self.main.as_deref(),
            FILES_DATABASE => return None,
            NOT_MAIN => MAIN,
            name => name,
        };
        // A wildcard must not stand for `..`.
        let matches = |pattern: &Pattern| {
            parents(pattern.as_str()) == parents(file) && pattern.matches_with(file, MATCHING)
        };
        let is_main = self.main.as_deref() == Some(file);
        (!is_main && is_valid_name(name) && self.patterns.iter().any(matches)).then_some(file)
    }

    /// The real files of the database `name`. This looks for links on the disk.
    pub fn paths(&self, name: &str) -> Paths {
        let checksums = self.private_path(name, "checksums");
        match self.file_of(name).map(|file| self.locate(name, file)) {
            None => Paths { database: self.unplaced_path(name), checksums, obstacle: None },
            Some(Ok(location)) => Paths { database: location.file, checksums, obstacle: None },
            Some(Err(error)) => {
                let database = self.dir.join(UNREACHABLE).join(hash(name.as_bytes()));
                Paths { database, checksums, obstacle: Some(error) }
            }
        }
    }

    /// Whether the node has opened a file as the database `name`, and has not dropped it. After a drop,
    /// this holds until its journals are gone too.
    pub fn is_in_use(&self, name: &str) -> bool {
        self.private_path(name, "checksums").exists()
    }

    /// The file of the database `name` while it has no place.
    pub(crate) fn unplaced_path(&self, name: &str) -> PathBuf {
        if name == MAIN { self.dir.join(MAIN_FILE) } else { self.private_path(name, "db") }
    }

    /// A file for the database `name` in the data directory.
    pub fn private_path(&self, name: &str, extension: &str) -> PathBuf {
        self.dir.join(FOLDER).join(hash(name.as_bytes())).with_extension(extension)
    }

    /// The folder of each place that all of its databases are below, and how deep they can be.
    pub(crate) fn folders(&self) -> impl Iterator<Item = (PathBuf, usize)> {
        self.patterns.iter().map(|pattern| {
            let parts: Vec<_> = pattern.as_str().split('/').collect();
            let is_fixed = |part: &&&str| !part.contains(['*', '?', '[']);
            let fixed = parts[..parts.len() - 1].iter().take_while(is_fixed).count();
            let depth = if parts.contains(&"**") { usize::MAX } else { parts.len() - fixed };
            (self.join(&parts[..fixed].join("/")), depth)
        })
    }

    /// The innermost folder of a place that contains `path`.
    pub(crate) fn folder_of(&self, path: &Path) -> Option<PathBuf> {
        self.folders().map(|(folder, _)| folder).filter(|folder| path.starts_with(folder)).max()
    }

    /// The folder of a place whose disk has no room for more pages. This does not block.
    pub fn full_folder(&self) -> Option<PathBuf> {
        let is_full = |space: Space| space.free < space.reserve();
        let mut folders = self.folders().map(|(folder, _depth)| folder);
        folders.find(|folder| Space::at(folder).is_some_and(is_full))
    }

    /// Identifies the innermost folder of a place that contains the database `name`, and the device
    /// of the nearest folder above the database. Both change if its volume is unmounted. Behind a
    /// link, the linked folder counts as the place. Returns `None` if the place cannot be reached.
    pub(crate) fn volume_of(&self, name: &str) -> Option<(FileId, u64)> {
        let location = self.locate(name, self.file_of(name)?).ok()?;
        let path = location.file;
        let place = location.linked_folder.or_else(|| self.folder_of(&path))?;
        let place = FileId::of_target(&place).ok()?;
        let nearest = path.ancestors().skip(1).find_map(|folder| FileId::of_target(folder).ok())?;
        Some((place, nearest.numbers().0))
    }

    /// The folders above `file` up to that of its place, innermost first. Each comes with its path
    /// from the root, which ends with a slash. There are none behind a link.
    #[cfg(unix)]
    pub(crate) fn folders_above(&self, file: &Path) -> Vec<(String, PathBuf)> {
        let Some(place) = self.folder_of(file) else { return Vec::new() };
        let folders = file.ancestors().skip(1).take_while(|folder| folder.starts_with(&place));
        let entry = |folder: &Path| Some((relative(&self.root, folder)? + "/", folder.to_owned()));
        folders.filter_map(entry).collect()
    }

    /// Whether `path` is a database in use, belongs to one, or is the node's.
    #[cfg(unix)]
    pub(crate) fn is_managed(&self, path: &Path) -> bool {
        let text = path.to_string_lossy();
        let database = text.trim_end_matches("-wal").trim_end_matches("-shm");
        is_reserved(path)
            || self.name_of(database.as_ref()).is_some_and(|name| self.is_in_use(&name))
    }

    /// Whether a database in a place can be directly in `folder`, or below it.
    pub fn may_contain(&self, folder: &Path) -> bool {
        matches!(self.placed_path(folder, true), Ok(Some(_)))
    }

    fn may_contain_directly(&self, folder: &Path) -> bool {
        let is_within = |(place, depth)| {
            folder.strip_prefix(place).is_ok_and(|rest| rest.iter().count() < depth)
        };
        !is_reserved(folder) && self.folders().any(is_within)
    }

    /// Whether a database in a place of `other` could also be in one of these.
    pub fn overlaps(&self, other: &Places) -> bool {
        match other.main {
            Some(_) => self.name_of(&other.paths(MAIN).database).is_some(),
            None => other.folders().any(|(folder, _)| self.may_contain(&folder)),
        }
    }

    /// The data directory of a node that would have the database at `path` as [`MAIN`], if one
    /// exists.
    pub fn directory_of_main(path: &Path) -> Option<PathBuf> {
        let is_inside = || {
            path.ends_with(MAIN_FILE) && path.with_file_name(crate::shared_memory::FILE).exists()
        };
        let beside = Some(with_suffix(path, RESERVED_SUFFIX)).filter(|dir| dir.is_dir());
        beside.or_else(|| is_inside().then(|| path.with_file_name(""))).map(|dir| resolve(&dir))
    }

    fn join(&self, name: &str) -> PathBuf {
        let mut path = self.root.clone();
        for part in name.split('/').filter(|part| !part.is_empty()) {
            match part {
                ".." => _ = path.pop(),
                part => path.push(part),
            }
        }
        path
    }
}

/// Whether this process is a **guest** of the node in `dir`: it may not enter that directory. That
/// can change at any time, as when a server drops its privileges.
pub fn is_guest(dir: &Path) -> bool {
    let is_denied = |error: io::Error| error.kind() == io::ErrorKind::PermissionDenied;
    cfg!(target_os = "linux") && fs::metadata(dir.join(".")).is_err_and(is_denied)
}

/// # Errors
/// `Config` (`CONFIG_DATABASES`) unless a database can be called `name`.
pub fn check_name(name: &str) -> Result<()> {
    (is_valid_name(name) && name != FILES_DATABASE).then_some(()).ok_or_else(|| {
        let name: String = name.chars().take(100).collect();
        let message = format!(
            "{name:?} is not the name of a database: use {MAIN:?}, or a path relative to the \
             first --database"
        );
        Error::new(ErrorCode::ConfigDatabases, message)
    })
}

/// Whether `name` is a normalized relative path, and not that of one of SQLite's or our own files.
pub(crate) fn is_valid_name(name: &str) -> bool {
    let is_ordinary = |part: &str| {
        let is_single = Path::new(part).components().eq([Component::Normal(part.as_ref())]);
        is_single
            && !part.trim_end_matches("-wal").ends_with(RESERVED_SUFFIX)
            && !part.contains(if cfg!(windows) { &['\0', ':'][..] } else { &['\0'] })
    };
    name == NOT_MAIN
        || name.len() <= MAX_NAME_BYTES
            && name.split('/').skip(parents(name)).all(is_ordinary)
            && !["-wal", "-shm", "-journal"].iter().any(|suffix| name.ends_with(suffix))
}

/// A file name that stands for `bytes`.
fn hash(bytes: &[u8]) -> String {
    Sha256::digest(bytes)[..16].iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Gives the file at `path` the content `text`, atomically and durably.
pub(crate) fn replace_file(path: &Path, text: &str) -> Result<()> {
    let new = with_suffix(path, ".new");
    let saved = private::create_file(&new, Existing::Truncate)
        .and_then(|mut file| {
            file.write_all(text.as_bytes()).and_then(|()| durable::sync_all(&file))
        })
        .and_then(|()| system::rename(&new, path))
        .and_then(|()| path.parent().map_or(Ok(()), system::sync_dir));
    Ok(saved.map_err(at(path))?)
}

fn command(arguments: &[&str]) -> String {
    let quoted = shlex::try_join(arguments.iter().copied());
    format!("quorumlite {}", quoted.unwrap_or_else(|_| arguments.join(" ")))
}

fn is_reserved(path: &Path) -> bool {
    path.as_os_str().as_encoded_bytes().ends_with(RESERVED_SUFFIX.as_bytes())
}

/// How many times `name` begins with `../`.
fn parents(name: &str) -> usize {
    (name.len() - name.trim_start_matches("../").len()) / "../".len()
}

/// The way from the folder `from` to `to`, with `/` between its parts.
fn relative(from: &Path, to: &Path) -> Option<String> {
    let (up, rest) = from
        .ancestors()
        .enumerate()
        .find_map(|(up, ancestor)| Some((up, to.strip_prefix(ancestor).ok()?)))?;
    let parts = std::iter::repeat_n(Some(".."), up).chain(rest.iter().map(|part| part.to_str()));
    Some(parts.collect::<Option<Vec<_>>>()?.join("/"))
}

/// The absolute path without symbolic links. Neither the file nor its folders need to exist.
pub fn resolve(path: &Path) -> PathBuf {
    follow(&absolute(path.to_owned()), &mut 0)
}

/// As [`resolve`], but a file that was moved and replaced by a link keeps the node beside that
/// link.
fn resolve_place(path: &Path) -> PathBuf {
    let target = resolve(path);
    let dir = resolve(&with_suffix(path, RESERVED_SUFFIX));
    let has_own_node = path.is_symlink()
        && dir.join(FILE).exists()
        && !with_suffix(&target, RESERVED_SUFFIX).exists();
    match path.parent().zip(path.file_name()) {
        Some((folder, file)) if has_own_node => resolve(folder).join(file),
        _ => target,
    }
}

fn follow(path: &Path, links: &mut u32) -> PathBuf {
    if let Ok(existing) = system::canonicalize(path) {
        return existing;
    }
    let Some(parent) = path.parent() else { return path.to_owned() };
    let mut resolved = follow(parent, links);
    match (fs::read_link(path), path.file_name()) {
        (Ok(target), _) if *links < MAX_LINKS => {
            *links += 1;
            return follow(&resolved.join(target), links);
        }
        (_, Some(name)) => resolved.push(name),
        // The path ends in `..`.
        (_, None) => _ = resolved.pop(),
    }
    resolved
}

#[cfg(test)]
mod tests {
    use super::*;

    fn places(root: &Path, arguments: &[&str]) -> Places {
        Places::parse(&arguments.iter().map(|argument| root.join(argument)).collect::<Vec<_>>())
            .unwrap()
    }

    #[test]
    fn names_do_not_depend_on_where_a_machine_keeps_its_files() {
        for root in [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()] {
            let root = resolve(root.path());
            let places = places(&root, &["server/[a].db", "users/", "server/logs/*.db"]);
            assert_eq!(places.dir(), root.join("server/[a].db.quorumlite"));
            for (path, name) in [
                ("server/[a].db", Some(MAIN)),
                ("server/a.db", None),
                ("users/x/y/store", Some("../users/x/y/store")),
                ("users/x-wal", None),
                ("server/logs/1.db", Some("logs/1.db")),
                ("server/logs/old/1.db", None),
            ] {
                assert_eq!(places.name_of(&root.join(path)).as_deref(), name, "{path}");
                name.inspect(|name| assert_eq!(places.paths(name).database, root.join(path)));
            }
            fs::create_dir_all(places.dir()).unwrap();
            places.save().unwrap();
            assert_eq!(Places::load(places.dir()).unwrap(), places);
        }
    }

    #[test]
    fn no_name_leads_out_of_the_places() {
        let root = tempfile::tempdir().unwrap();
        let places = places(root.path(), &["data/"]);
        let names = ["../x", "a/../../x", "/etc/x", "a//b", "./a", "a/", "", "..", "a\0b"];
        for name in names.into_iter().chain([".quorumlite/node", "a/b.quorumlite/x"]) {
            let folder = places.paths(name).database.parent().unwrap().to_owned();
            assert_eq!(folder, places.dir().join(FOLDER), "{name:?}");
        }
    }
}

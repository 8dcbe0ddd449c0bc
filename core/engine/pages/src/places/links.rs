//! Follows the symbolic links in the places. A database keeps the name of its link.
//!
//! A target does not show which links lead to it. The first process that meets a link therefore
//! **records** it in the data directory, under the hash of its target. A record counts only while
//! its link still leads there and may be followed.
//!
//! A file has one name: its own path if that is in a place, and otherwise the path through the
//! nearest recorded link. A link to something that already has a name is not recorded.

use std::path::{Component, Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use quorumlite_base::env;
use quorumlite_base::error::{Error, ErrorCode, Result};
#[cfg(unix)]
use quorumlite_base::host::accounts::is_root;
use quorumlite_base::host::private::{self, Existing};
use quorumlite_base::host::{absolute, system};

#[cfg(unix)]
use super::link_owner::{owner_may_write, process_may_write};
use super::{
    MAX_LINKS, Places, hash, is_guest, is_reserved, is_valid_name, relative, replace_file, resolve,
};
use crate::file::{File, Lock, at};

/// The folder of the data directory with the records. Each has a link's path from the root.
const RECORDS: &str = "links";
/// A process looks at this many files for a new link. In larger places, it relies on the node.
const MAX_SEARCHED: usize = 500;
const MIN_PAGE_BYTES: u64 = 512;
const LOCK_TIME: Duration = Duration::from_secs(10);
const RETRY_INTERVAL: Duration = Duration::from_millis(2);

/// Where the name of a database leads.
pub(super) struct Location {
    pub(super) file: PathBuf,
    /// The folder that the last link on the way leads to, or into.
    pub(super) linked_folder: Option<PathBuf>,
}

impl Places {
    /// The name of the database that an application opens as `opened`, which resolves to `real`.
    /// Unlike [`Places::name_of`], this looks for new links.
    ///
    /// # Errors
    /// Disk errors, and `Config` (`CONFIG_DATABASES`) if the user has named the file through a link
    /// that was switched since. It must not be opened as a plain one then.
    pub fn discover(&self, opened: &Path, real: &Path) -> Result<Option<String>> {
        if self.is_empty() || real.starts_with(&self.dir) {
            return Ok(self.direct_name_of(real));
        }
        if let Some(name) = self.recorded_name_of(real)? {
            return Ok(Some(name));
        }
        self.search_links(MAX_SEARCHED);
        for link in links_in(&absolute(opened.to_owned())) {
            self.follow_link(&link)?;
        }
        let name = self.recorded_name_of(real)?;
        if name.is_none() {
            self.check_not_meant(real)?;
        }
        Ok(name)
    }

    /// Returns the target of `link` if that is a link which gives names to databases, and makes it
    /// known to all processes. The folder of `link` must be resolved.
    ///
    /// # Errors
    /// Disk errors.
    pub fn follow_link(&self, link: &Path) -> Result<Option<PathBuf>> {
        let Some(target) = self.permitted_target(link) else { return Ok(None) };
        let is_folder = target.is_dir();
        let Some(placed) = self.placed_path(link, is_folder)? else { return Ok(None) };
        if let Some(known) = self.placed_path(&target, is_folder)? {
            return Ok((known == placed).then_some(target));
        }
        let Some(text) = relative(&self.root, &placed) else { return Ok(None) };
        if !may_have_databases(&target) || self.belongs_to_other_node(&target) {
            return Ok(None);
        }
        let _lock = self.lock_records()?;
        if let Some(known) = self.placed_path(&target, is_folder)? {
            return Ok((known == placed).then_some(target));
        }
        replace_file(&self.record_path(&target), &text)?;
        Ok(Some(target))
    }

    /// Follows `file`, which is the path of the database `name` from the root.
    ///
    /// # Errors
    /// `DATABASE_UNAVAILABLE` if a link on the way cannot be followed; disk errors.
    pub(super) fn locate(&self, name: &str, file: &str) -> Result<Location> {
        let mut path = self.root.clone();
        let mut linked_folder = None;
        let mut parts = file.split('/').peekable();
        while let Some(part) = parts.next() {
            if part == ".." {
                path.pop();
                continue;
            }
            path.push(part);
            if !path.is_symlink() {
                continue;
            }
            let target = resolve(&path);
            // The node checks the link, and that the guest has arrived at the same file.
            if is_guest(&self.dir) {
                path = target;
                continue;
            }
            let folder = target.parent().filter(|_| parts.peek().is_none()).unwrap_or(&target);
            if !folder.is_dir() {
                let advice = format!("mount or create the missing folder {}", folder.display());
                return Err(not_followed(&path, &advice));
            }
            if self.follow_link(&path)?.is_none() {
                let advice = "its owner and this user must be allowed to write its target, which \
                    must be a local database or folder that is not replicated under another name. \
                    Correct the link or remove it";
                return Err(not_followed(&path, advice));
            }
            linked_folder = Some(folder.to_owned());
            path = target;
        }
        if linked_folder.is_some() && self.recorded_name_of(&path)?.as_deref() != Some(name) {
            let advice = "the file is replicated under another name. Remove the link";
            return Err(not_followed(&self.join(file), advice));
        }
        Ok(Location { file: path, linked_folder })
    }

    /// Whether the path of `name` leads, through a link, to a file that has another name.
    pub(crate) fn is_alias(&self, name: &str) -> bool {
        let target = self.file_of(name).map(|file| resolve(&self.join(file)));
        target.and_then(|target| self.name_of(&target)).is_some_and(|other| other != name)
    }

    pub(super) fn recorded_name_of(&self, real: &Path) -> Result<Option<String>> {
        Ok(self.placed_path(real, false)?.and_then(|placed| self.direct_name_of(&placed)))
    }

    /// The path at which the places have the file or folder `real`: its own, or one through a link.
    pub(super) fn placed_path(&self, real: &Path, is_folder: bool) -> Result<Option<PathBuf>> {
        if self.covers_directly(real, is_folder) {
            return Ok(Some(real.to_owned()));
        }
        if self.is_empty() || real.starts_with(&self.dir) || !self.dir.join(RECORDS).exists() {
            return Ok(None);
        }
        let mut stale = Vec::new();
        for target in real.ancestors() {
            let record = self.record_path(target);
            let Some(mut placed) = self.read_record(&record)? else { continue };
            if self.permitted_target(&placed).as_deref() != Some(target) {
                stale.push(record);
                continue;
            }
            placed.extend(real.components().skip(target.components().count()));
            if self.covers_directly(&placed, is_folder) {
                // If one of those links came back, it would change the name of the file.
                stale.iter().try_for_each(|record| crate::files::remove(record))?;
                return Ok(Some(placed));
            }
        }
        Ok(None)
    }

    /// The targets of the recorded links.
    pub(super) fn recorded_targets(&self) -> impl Iterator<Item = PathBuf> {
        let records = fs::read_dir(self.dir.join(RECORDS)).into_iter().flatten().flatten();
        records.filter_map(|record| self.permitted_target(&self.read_record(&record.path()).ok()??))
    }

    pub(super) fn covers_directly(&self, path: &Path, is_folder: bool) -> bool {
        if is_folder {
            self.may_contain_directly(path)
        } else {
            self.direct_name_of(path).is_some()
        }
    }

    /// The resolved target of `link`, if that is a link and may be followed.
    pub(super) fn permitted_target(&self, link: &Path) -> Option<PathBuf> {
        if !link.is_symlink() {
            return None;
        }
        let link = resolve(link.parent()?).join(link.file_name()?);
        let target = resolve(&link);
        let is_cycle = link.starts_with(&target) || target.is_symlink();
        let is_internal = target.starts_with(&self.dir)
            || target.ancestors().any(is_reserved)
            || !is_valid_name(&target.file_name()?.to_string_lossy());
        let is_allowed = || owners_may_write(&link, &target);
        (!is_cycle && !is_internal && is_allowed()).then_some(target)
    }

    fn record_path(&self, target: &Path) -> PathBuf {
        self.dir.join(RECORDS).join(hash(target.as_os_str().as_encoded_bytes()))
    }

    fn read_record(&self, record: &Path) -> Result<Option<PathBuf>> {
        match fs::read(record) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            read => Ok(Some(self.join(&String::from_utf8_lossy(&read.map_err(at(record))?)))),
        }
    }

    /// Keeps all others from recording a link until the result is dropped.
    fn lock_records(&self) -> Result<File> {
        let folder = self.dir.join(RECORDS);
        if !folder.exists() && self.dir.exists() {
            private::create_dir_all(&folder).map_err(at(&folder))?;
            system::sync_dir(&self.dir).map_err(at(&self.dir))?;
        }
        let path = folder.join("lock");
        private::create_file(&path, Existing::Keep).map_err(at(&path))?;
        let file = File::open_existing(&path, true)?;
        let deadline = env::now() + LOCK_TIME;
        while !file.try_lock(0..1, Lock::Exclusive)? {
            if env::now() >= deadline {
                return Err(crate::Error::Locked.into());
            }
            env::block_for(RETRY_INTERVAL);
        }
        Ok(file)
    }
}

/// Whether the node could keep databases at `target`. This must not open the file, because closing
/// it would release the locks of a plain SQLite in this process.
fn may_have_databases(target: &Path) -> bool {
    let is_suitable = |found: fs::Metadata| {
        found.is_dir() || found.is_file() && found.len().is_multiple_of(MIN_PAGE_BYTES)
    };
    target.metadata().map_or(true, is_suitable)
        && process_may_write(target)
        && !is_on_network(target)
}

/// Whether `target` is on a network file system. Other machines may reach the same files there, and
/// each needs a replica of its own.
#[cfg(target_os = "linux")]
pub fn is_on_network(target: &Path) -> bool {
    // NFS, three kinds of SMB, and Ceph (<https://man7.org/linux/man-pages/man2/statfs.2.html>).
    const TYPES: [u32; 5] = [0x6969, 0x517b, 0xff53_4d42, 0xfe53_4d42, 0x00c3_6400];
    let found = target.ancestors().find_map(|path| rustix::fs::statfs(path).ok());
    found.is_some_and(|found| TYPES.contains(&(found.f_type as u32)))
}

/// Only Linux tells.
#[cfg(not(target_os = "linux"))]
pub fn is_on_network(_target: &Path) -> bool {
    false
}

/// Root takes a path of its options, which has been resolved to `target`, only through links that
/// give their owners no further right.
///
/// # Errors
/// `Config` (`CONFIG_PERMISSION`).
pub(super) fn check_named(path: &Path, target: &Path) -> Result<()> {
    let path = absolute(path.to_owned());
    let mut literal = PathBuf::new();
    for part in path.components() {
        match part {
            Component::ParentDir => _ = literal.pop(),
            part => literal.push(part),
        }
    }
    if !is_root() || literal == target || owners_may_write(&path, target) {
        return Ok(());
    }
    let message = format!(
        "{} leads to {} through a symbolic link whose owner may not write there, so root does not \
         follow it: name the target itself, or give the link to root with `chown -h`",
        literal.display(),
        target.display()
    );
    Err(Error::new(ErrorCode::ConfigPermission, message))
}

/// Whether the owner of each link on the way from `path` may write `target`, because any of them can
/// choose where it ends. If there is none, one was removed after `path` had been resolved.
fn owners_may_write(path: &Path, target: &Path) -> bool {
    let links = links_in(path);
    !links.is_empty() && links.iter().all(|link| owner_may_write(link, target))
}

/// The links that resolving the absolute `path` passes, in order, each in its resolved folder.
pub(super) fn links_in(path: &Path) -> Vec<PathBuf> {
    fn collect(path: &Path, links: &mut Vec<PathBuf>) {
        let Some(parent) = path.parent() else { return };
        collect(parent, links);
        if let Some(name) = path.file_name()
            && let Ok(target) = fs::read_link(parent.join(name))
            && links.len() < MAX_LINKS as usize
        {
            let folder = resolve(parent);
            links.push(folder.join(name));
            collect(&folder.join(target), links);
        }
    }
    let mut links = Vec::new();
    collect(path, &mut links);
    links
}

fn not_followed(link: &Path, advice: &str) -> Error {
    let message = format!("cannot follow the symbolic link at {}: {advice}", link.display());
    Error::new(ErrorCode::DatabaseUnavailable, message).with_retryable(false)
}

/// The rights of another user are not known on this system, so no link is followed.
#[cfg(not(unix))]
fn owner_may_write(_link: &Path, _target: &Path) -> bool {
    false
}

#[cfg(not(unix))]
fn is_root() -> bool {
    false
}

#[cfg(not(unix))]
fn process_may_write(_target: &Path) -> bool {
    false
}

//! Frees each name that has something else than the tree says, and notes what is missing.

use std::ffi::OsStr;
use std::io;
use std::path::Path;

use quorumlite_base::error::Result;
use rustix::fs::OFlags;

use super::{Held, Mirror, Purpose, allow_changes};
use crate::content::Content;
use crate::directory::{Directory, cannot, lacks_resources, out_of_resources};
use crate::index::key_of;
use crate::stat::Stat;
use crate::tree::{Digest, Entry, Id, Kind, MAX_DEPTH};
use crate::writer::{is_temporary, temporary_name};

/// A file or a link on the disk.
#[derive(Clone, Copy)]
struct Found<'a> {
    parent: &'a Directory,
    name: &'a OsStr,
    stat: Stat,
}

impl Mirror<'_> {
    /// Clears all names in `directory`, which stands for the entry `folder`, if for any. It is `depth`
    /// levels below the top.
    pub(super) fn clear_folder(
        &mut self,
        directory: &Directory,
        folder: Option<Id>,
        depth: usize,
    ) -> Result<()> {
        let has_entries = folder.is_some_and(|id| self.replica.tree.children(id).next().is_some());
        let names = match directory.list() {
            // Moving it would need a permission too.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied && !has_entries => {
                self.replica.strays.insert(directory.path.clone());
                return Ok(());
            }
            listed => listed.map_err(cannot("read", &directory.path))?,
        };
        if let Some(id) = folder {
            let unlisted = self
                .replica
                .tree
                .children(id)
                .filter(|entry| names.binary_search(&entry.name).is_err());
            self.missing.extend(unlisted.map(|entry| entry.id));
        }
        names.iter().try_for_each(|name| self.clear(directory, folder, name, depth))
    }

    pub(super) fn clear(
        &mut self,
        parent: &Directory,
        folder: Option<Id>,
        name: &OsStr,
        depth: usize,
    ) -> Result<()> {
        (self.check_running)()?;
        let path = parent.path.join(name);
        // A crash has left it, or it is held and will be written again instead.
        if is_temporary(name) {
            _ = parent.remove_file(name);
        }
        if self.replica.selection.is_excluded(&path) {
            return Ok(());
        }
        let wanted = folder.and_then(|id| self.replica.tree.child(id, name)).cloned();
        let is_in_place = match parent.stat_of(name).map_err(cannot("read", &path))? {
            None => false,
            Some(stat) => {
                let found = Found { parent, name, stat };
                let wants_folder = wanted.as_ref().is_some_and(|entry| entry.kind == Kind::Folder);
                match stat.kind {
                    kind if self.purpose == Purpose::FillGaps
                        && !(wants_folder && kind == Some(Kind::Folder)) =>
                    {
                        self.present.insert(key_of(&stat));
                        true
                    }
                    Some(Kind::Folder) => self.clear_subfolder(found, wanted.as_ref(), depth)?,
                    Some(kind) => self.clear_file(found, kind, &path, wanted.as_ref())?,
                    None if wanted.is_some() => self.set_aside(found).map(|()| false)?,
                    None => false,
                }
            }
        };
        self.missing.extend(wanted.filter(|_| !is_in_place).map(|entry| entry.id));
        Ok(())
    }

    /// Returns whether `wanted` is in its place afterwards.
    fn clear_subfolder(
        &mut self,
        found: Found,
        wanted: Option<&Entry>,
        depth: usize,
    ) -> Result<bool> {
        let Found { parent, name, stat } = found;
        let opened = parent.folder(name).map_err(cannot("open", &parent.path))?;
        let Some(directory) = opened else { return Ok(false) };
        if depth >= MAX_DEPTH {
            self.replica.strays.insert(directory.path);
            return Ok(false);
        }
        let id = wanted.filter(|entry| entry.kind == Kind::Folder).map(|entry| entry.id);
        // A folder that its owner has made unreadable was never replicated, and stays as it is.
        let is_readable = stat.mode & 0o500 == 0o500;
        if id.is_some() || is_readable {
            allow_changes(&directory);
        }
        let database_files = self.database_files;
        self.clear_folder(&directory, id, depth + 1)?;
        self.touched.extend(id);
        if id.is_some() || parent.remove_folder(name) || wanted.is_none() {
            return Ok(id.is_some());
        }
        // What is left in it is excluded, or a database. The active machine may have a link to those.
        if self.database_files > database_files {
            return Ok(true);
        }
        self.set_aside(found).map(|()| false)
    }

    /// Returns whether `wanted` is in its place afterwards.
    fn clear_file(
        &mut self,
        found: Found,
        kind: Kind,
        path: &Path,
        wanted: Option<&Entry>,
    ) -> Result<bool> {
        let known = self.replica.index.current_digest(&found.stat);
        let is_wanted = |digest: Option<Digest>| {
            wanted.filter(|entry| entry.kind == kind && Some(entry.digest) == digest)
        };
        if let Some(entry) = is_wanted(known)
            && self.writer().has_metadata(entry, &found.stat)
        {
            self.present.insert(key_of(&found.stat));
            return Ok(true);
        }
        if self.replica.is_database(path)
            || wanted.is_none() && self.replica.is_in_use_by_node(path)
        {
            self.database_files += 1;
            return Ok(true);
        }
        // A file that is too large or unreadable would keep the application from starting here.
        let is_too_large =
            kind == Kind::File && found.stat.size > self.replica.selection.max_file_bytes;
        if is_too_large && wanted.is_none() && known.is_none() {
            return self.set_aside(found).map(|()| false);
        }
        let digest = known.map_or_else(|| read_digest(found, kind), |known| Ok(Some(known)))?;
        let Some(digest) = digest else { return self.set_aside(found).map(|()| false) };

        let is_equal = is_wanted(Some(digest)).is_some();
        if !is_equal && !self.replica.index.is_replicated(&found.stat, digest) {
            return self.set_aside(found).map(|()| false);
        }
        self.replica.index.remove(key_of(&found.stat));
        if let Some(entry) = wanted.filter(|entry| entry.kind == kind)
            && let Some(stat) = self.update_in_place(found, digest, entry, path)?
        {
            self.note_present(&stat, entry.digest);
            return Ok(true);
        }
        self.hold(found, digest).map(|()| false)
    }

    /// Turns a file of ours that has `digest` into `entry`, if that needs no new file.
    fn update_in_place(
        &mut self,
        found: Found,
        digest: Digest,
        entry: &Entry,
        path: &Path,
    ) -> Result<Option<Stat>> {
        let is_equal = digest == entry.digest;
        if is_equal && self.writer().has_metadata(entry, &found.stat) {
            return Ok(Some(found.stat));
        }
        let is_earlier = self.earlier_digests.get(&entry.id) == Some(&digest)
            && !self.is_deferred(entry, path)?;
        if !is_equal && !is_earlier {
            return Ok(None);
        }
        let access = if is_equal { OFlags::RDONLY } else { OFlags::WRONLY };
        let Ok(Some((file, stat))) = found.parent.open_file(found.name, access) else {
            return Ok(None);
        };
        // Another name of the file may be outside the folders.
        if stat != found.stat || stat.links > 1 || stat.mode != stat.replicated_mode() {
            return Ok(None);
        }
        if !is_equal {
            let sequence = self.earlier_sequence;
            self.writer().write_chunks(entry, &file, sequence, cannot("write", path))?;
        }
        Ok(self.writer().set_metadata(entry, &file).and_then(|()| Stat::of(&file)).ok())
    }

    /// Takes a file of ours from its place. It is deleted at the end, unless it is needed elsewhere.
    fn hold(&mut self, found: Found, digest: Digest) -> Result<()> {
        let Found { parent, name, stat } = found;
        let held_name = temporary_name(format_args!("{}-{}", stat.inode, stat.changed));
        if let Some(root) =
            self.root.clone().filter(|_| stat.kind == Some(Kind::File) && stat.links == 1)
            && parent.rename(name, &root, &held_name).is_ok()
        {
            self.held.entry(digest).or_default().push(Held { root, name: held_name, stat });
            return Ok(());
        }
        parent.remove_file(name).map_err(cannot("remove", &parent.path.join(name)))
    }

    fn set_aside(&mut self, found: Found) -> Result<()> {
        let path = found.parent.path.join(found.name);
        let root = self.root.as_deref().unwrap_or(found.parent);
        self.kept.add(root, found.parent, found.name).map_err(cannot("set aside", &path))
    }
}

/// Returns `None` if the file cannot be read, or is no longer the one that was found.
fn read_digest(found: Found, kind: Kind) -> Result<Option<Digest>> {
    let read = || {
        let content = Content::open(found.parent, found.name, kind)?;
        content
            .filter(|content| content.stat.is_same_file(&found.stat))
            .map(|mut content| content.digest())
            .transpose()
    };
    match read() {
        Err(error) if lacks_resources(&error) => Err(out_of_resources(error)),
        read => Ok(read.unwrap_or(None)),
    }
}

//! [`Replica`]: what one machine knows about the files, whether it is active or a standby.

use std::collections::HashSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorumlite::tool::barriers::OwnedNode;
use quorumlite::tool::files::{Places, markers};
use quorumlite_base::error::Result;
use quorumlite_base::host::private;

use crate::database::{Database, State};
use crate::directory::{Directory, cannot};
use crate::index::Index;
use crate::notices::{Notices, Topic};
use crate::owners::Owners;
use crate::selection::{Folder, Selection};
use crate::tree::{Entry, TOP, Tree};

/// Our folder in the data directory.
pub(crate) const FOLDER: &str = "files";
/// The folder in each root that has the files that were set aside.
pub(crate) const KEPT: &str = ".kept.quorumlite";
/// The folder of root's at the top of most volumes. No application writes there.
pub(crate) const LOST_AND_FOUND: &str = "lost+found";
const INDEX: &str = "index.db";
/// Has the key of each `--files` of the last `run`.
const OWN_FOLDERS: &str = "folders";

/// The folders that the last `run` on this machine has replicated, for a command beside it.
pub(crate) fn own_folders(places: &Places) -> Result<Vec<PathBuf>> {
    let keys = markers::read_list(&places.dir().join(FOLDER).join(OWN_FOLDERS))?;
    Ok(keys.iter().map(|key| places.path_of(key)).collect())
}

pub(crate) struct Replica {
    pub(crate) node: OwnedNode,
    pub(crate) selection: Arc<Selection>,
    /// The entries of the database that are not deleted.
    pub(crate) tree: Tree,
    /// The first number of the database's sequence that `tree` lacks. It is 0 before the first load.
    pub(crate) sequence: i64,
    pub(crate) index: Index,
    pub(crate) owners: Owners,
    pub(crate) notices: Arc<Notices>,
    /// The folders that the mirror could not enter. The cluster has nothing in them, so no commit
    /// depends on them.
    pub(crate) strays: HashSet<PathBuf>,
}

impl Replica {
    pub(crate) fn open(
        node: OwnedNode,
        selection: Selection,
        notices: Arc<Notices>,
    ) -> Result<Replica> {
        let folder = selection.places.dir().join(FOLDER);
        private::create_dir_all(&folder).map_err(cannot("create", &folder))?;
        let keys: Vec<_> = selection.folders.iter().map(|folder| folder.key.clone()).collect();
        if markers::read_list(&folder.join(OWN_FOLDERS))? != keys {
            markers::write_list(&folder, OWN_FOLDERS, &keys)?;
        }
        Ok(Replica {
            node,
            selection: selection.into(),
            tree: Tree::default(),
            sequence: 0,
            index: Index::open(&folder.join(INDEX))?,
            owners: Owners::default(),
            notices,
            strays: HashSet::new(),
        })
    }

    /// Reads the whole tree, in a transaction that has `state`.
    pub(crate) fn load(&mut self, database: &Database, state: State) -> Result<()> {
        self.unload();
        self.tree = database.tree()?;
        self.sequence = state.sequence;
        Ok(())
    }

    /// Discards a tree that may differ from the database.
    pub(crate) fn unload(&mut self) {
        self.tree = Tree::default();
        self.sequence = 0;
    }

    /// The root of `folder`, unless the cluster does not replicate it.
    pub(crate) fn root(&self, folder: &Folder) -> Option<&Entry> {
        self.tree.child(TOP, folder.key.as_ref())
    }

    /// Whether `path` is a replicated database, or one of its journals. The node manages those.
    pub(crate) fn is_database(&self, path: &Path) -> bool {
        self.selection.database_at(path).is_some_and(|name| self.node.has_database(&name))
    }

    /// Whether `path` is a replicated database, or becomes one when the application creates it.
    pub(crate) fn is_named_database(&self, path: &Path) -> bool {
        let name = self.selection.database_at(path);
        self.is_database(path) || name.is_some_and(|name| self.selection.places.names_file(&name))
    }

    /// Whether `path` belongs to a database whose files the node has yet to move or delete. The log
    /// may have renamed or dropped that already.
    pub(crate) fn is_in_use_by_node(&self, path: &Path) -> bool {
        self.selection.database_at(path).is_some_and(|name| self.selection.places.is_in_use(&name))
    }

    /// Says which folders have files that were set aside, until the user deletes those.
    pub(crate) fn report_kept(&self) {
        for folder in &self.selection.folders {
            let kept = folder.path.join(KEPT);
            if !kept.exists() {
                self.notices.remove(Topic::Kept, &kept);
                continue;
            }
            let text = format!(
                "{} has files that were not the cluster's. Delete that folder if it has nothing that \
                 you need. To replicate one of them, copy it to its place on the active machine",
                kept.display()
            );
            self.notices.set(Topic::Kept, &kept, text);
        }
    }

    /// Makes the files durable, so that they need not be read again after a restart.
    pub(crate) fn sync(&mut self) {
        let sync = |folder: &Folder| match Directory::open(&folder.path)? {
            Some(root) => Ok(rustix::fs::syncfs(root.open_for_reading()?)?),
            None => std::io::Result::Ok(()),
        };
        if self.selection.folders.iter().try_for_each(sync).is_ok() {
            self.index.note_sync();
        }
    }
}

//! [`Writer`]: applies log entries, exactly once and in the same way on every node.

mod entry;

use std::path::Path;
use std::sync::atomic::Ordering;

use prost::Message;
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::host::files;
use quorumlite_pages::proto::State;

pub use self::entry::{Entry, EntryKind};
use crate::check::verify_image;
use crate::database::Database;
use crate::feature_versions::FeatureVersions;
use crate::outcome::CommandResult;
use crate::state::applied::{self, Applied, Owner, Position};
use crate::state::catalog::{self, Catalog};
use crate::state::tokens;
use crate::storage::errors::disk_error;
use crate::storage::file::{self, Changes, File};
use crate::storage::rows::Table;

/// With this many bytes of changes in memory, the writer flushes them itself.
const MAX_UNFLUSHED_BYTES: usize = 64 << 20;
/// The position of a database that was made from a file.
const FIRST: Position = Position { term: 1, index: 1 };

/// The only writer of a [`Database`]. Its methods block.
pub struct Writer {
    database: Database,
    applied: Applied,
    owner: Option<Owner>,
    feature_versions: FeatureVersions,
}

impl Database {
    /// Opens or creates the database in the data directory `dir`, which the caller has locked.
    ///
    /// # Errors
    /// `CORRUPTION_DATABASE`, `FORMAT_TOO_NEW`; disk errors.
    pub fn open(dir: &Path) -> Result<(Database, Writer)> {
        let path = file::prepare_path(dir)?;
        if path.exists() {
            file::sync_after_crash(&path)?;
        }
        let database = Database::new(dir);
        let file = File::open(&path)?;
        let owner = applied::load_owner(&file)?;
        let applied = database.load(file)?;
        let feature_versions = FeatureVersions::default();
        Ok((database.clone(), Writer { database, applied, owner, feature_versions }))
    }

    /// Creates the database of a new cluster in `dir`. `adopt` gets the log index at which that
    /// begins, and returns its first database. `imported` becomes [`Database::imported_hash`].
    pub fn create(
        dir: &Path,
        imported: Option<&str>,
        adopt: impl FnOnce(u64) -> Result<(String, State)>,
    ) -> Result<()> {
        let (name, state) = adopt(FIRST.index)?;
        let (database, _) = Database::open(dir)?;
        catalog::store(&database.0.rows, &name, state);
        imported.inspect(|hash| database.0.rows.put(Table::Imported.key(&[]), &hash.to_string()));
        database.publish(&Applied { position: Some(FIRST), ..Applied::default() });
        database.flush().map(drop)
    }
}

impl Writer {
    pub fn applied(&self) -> &Applied {
        &self.applied
    }

    /// The application's databases. No entry may have been applied since the file was opened.
    pub fn catalog(&self) -> Result<Catalog> {
        self.database.0.rows.on_file(|file| catalog::load(file))
    }

    /// The ID of the data directory, if it is stored.
    pub fn owner(&self) -> Option<Owner> {
        self.owner
    }

    /// Sets the ID of the data directory, which the next flush stores.
    pub fn set_owner(&mut self, owner: Owner) {
        self.database.0.rows.put(Table::Owner.key(&[]), &owner.to_vec());
        self.owner = Some(owner);
    }

    /// Releases another cluster's locks before a new cluster starts from this database. Also
    /// revokes its tokens, as some may have been revoked after the backup.
    pub fn clear_locks_and_tokens(&mut self) {
        let shared = &self.database.0;
        shared.leases.release_all(&shared.rows);
        shared.tokens.send_modify(|all| {
            while let Some(name) = all.keys().next().cloned() {
                _ = tokens::revoke(&shared.rows, all, &name, false);
            }
        });
    }

    /// Lets a restored cluster choose its own backup key. The old cluster may have retired this one
    /// after the backup.
    pub fn forget_backup_key(&mut self) {
        let shared = &self.database.0;
        shared.rows.delete(Table::BackupKey.key(&[]));
        *shared.key_rotation.lock() = None;
    }

    /// Sets the feature versions that this build supports.
    ///
    /// # Errors
    /// As [`FeatureVersions::check`], for the version of the database.
    pub fn support(&mut self, feature_versions: FeatureVersions) -> Result<()> {
        self.feature_versions = feature_versions;
        self.check_content(&self.applied)
    }

    fn check_content(&self, applied: &Applied) -> Result<()> {
        let check = || self.feature_versions.check(applied.feature_version());
        applied.has_feature_version().then(check).unwrap_or(Ok(()))
    }

    /// Applies the entry that follows the applied index. Returns a result if it is a command.
    ///
    /// # Errors
    /// After `SQLITE_FULL`, nothing has changed. After `REPLICA_DAMAGED`, only [`Writer::install`]
    /// can continue. After any other error, this node must stop.
    pub fn apply(&mut self, entry: Entry) -> Result<Option<CommandResult>> {
        let database = self.database.clone();
        if database.0.rows.unflushed_bytes() > MAX_UNFLUSHED_BYTES {
            let _flushing = database.0.flushing.lock();
            database.write()?;
        }
        let _applying = database.0.applying.lock();
        database.check_usable()?;
        let result = self.apply_entry(entry).map_err(|error| database.fail(error))?;
        database.publish(&self.applied);
        Ok(result)
    }

    /// Verifies the image at `path`, and moves it into the place of the file. A crash leaves either
    /// the old or the new one. `prepare` gets the new catalog and index before the latter is
    /// published.
    ///
    /// # Errors
    /// `MALFORMED_MESSAGE`, `CONFLICT`, `SQLITE_FULL`, or those of [`FeatureVersions::check`],
    /// which change nothing. This node must stop if [`Database::failure`] is set.
    pub fn install(&mut self, path: &Path, prepare: impl FnOnce(Catalog, u64)) -> Result<Applied> {
        let database = self.database.clone();
        let incoming = verify_image(path)?;
        if incoming.index() < self.applied.index() {
            let theirs = incoming.index();
            let ours = self.applied.index();
            let message =
                format!("the snapshot ends at index {theirs}, but this node is at {ours}");
            let error = Error::new(ErrorCode::Conflict, message);
            return Err(error.with_retryable(false));
        }
        self.check_content(&incoming)?;
        let owner = self.owner.map(|owner| owner.to_vec().encode_to_vec().into());
        let mut file = File::open(path)?;
        file.write(&Changes::from([(Table::Owner.key(&[]), owner)]))?;
        let catalog = catalog::load(&file)?;
        drop(file);
        files::sync(path).map_err(|e| disk_error("sync", path, e))?;

        let shared = &database.0;
        let target = Database::path_in(&database.0.dir);
        let _flushing = shared.flushing.lock();
        let _applying = shared.applying.lock();
        database.end_image();
        shared.rows.file.lock().take().ok_or_else(Error::closed)?;
        let loaded = file::replace(&target, path).and_then(|()| {
            prepare(catalog, incoming.index());
            database.load(File::open(&target)?)
        });
        self.applied = loaded.inspect_err(|error| database.stop(error))?;
        shared.repairs.fetch_add(shared.health.check_sound().is_err().into(), Ordering::Relaxed);
        shared.health.update(|condition| *condition = Default::default());
        Ok(self.applied.clone())
    }
}

//! Replaces the whole database with a file, through the log.
//!
//! The file's chunks collect in an internal table, so members that join or restart meanwhile have
//! them too. After the last chunk each replica assembles the file, adds its internal tables and
//! swaps it in. A crash leaves either the old or the new database. A VACUUM uses the same swap.

use std::io::{Read, Write};
use std::path::Path;
use std::sync::Arc;

use quorumlite_base::cancel::Cancel;
use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::host::files::File;
use quorumlite_base::host::write_back::WriteBack;
use rusqlite::types::Value as SqlValue;
use rusqlite::{Connection, params, params_from_iter};

use crate::apply::entry::{Entry, EntryKind};
use crate::apply::load_step::{
    IN_PROGRESS, LOADED, LoadAction, LoadStep, damaged, superseded, unpack,
};
use crate::apply::writer::{Writer, connection, voided};
use crate::exec::connection::prepare_to_check;
use crate::exec::fence;
use crate::feature_versions::MAINTENANCE_FEATURE_VERSION;
use crate::feeds::operations::record_load;
use crate::feeds::store::Origin;
use crate::runtime::internal;
use crate::runtime::internal::{INTERNAL_PREFIX, node_error};
use crate::state::meta;
use crate::state::meta::{Applied, Position};
use crate::state::record::CommandResult;
use crate::state::storage_pragmas::AUTO_VACUUM_KEY;
use crate::storage::image::verify_metadata;
use crate::storage::integrity;
use crate::storage::private_copy::{check_cancelled, set_journal_mode, with_copy};
use crate::vfs::file_lock::FileLock;
use crate::vfs::paths::{disk_error, remove_with_journals};
use crate::watchdog::commit_guard::RolledBack;

/// The table of chunks. It exists only during a load.
const TABLE: &str = "_quorumlite_load";
const KEY_TABLES: [&str; 2] = ["_quorumlite_keys", "_quorumlite_key_order"];

impl Entry {
    /// Whether the entry replaces the database file, and so must be applied alone.
    fn installs(&self) -> bool {
        let EntryKind::Load(step) = &self.kind else { return false };
        matches!(step.act, LoadAction::Install { .. } | LoadAction::Vacuum)
    }

    /// Storage PRAGMAs read the stored feature version, which changes at the end of a transaction.
    fn ends_transaction(&self) -> bool {
        self.installs()
            || matches!(
                self.kind,
                EntryKind::FeatureVersion(MAINTENANCE_FEATURE_VERSION..) | EntryKind::Engine { .. }
            )
    }
}

impl Writer {
    /// Applies `entries` in order. Those that replace the file run outside a transaction.
    ///
    /// # Errors
    /// As [`Writer::apply`].
    pub(crate) fn apply_all(&mut self, entries: &[Entry]) -> Result<Vec<Vec<CommandResult>>> {
        let mut results = Vec::with_capacity(entries.len());
        if let Err(error) = self.apply_parts(entries, &mut results) {
            let indexes = entries.iter().map(|entry| entry.position.index);
            self.pause.committed.extend(indexes.zip(results));
            return Err(error);
        }
        Ok(results)
    }

    fn apply_parts(
        &mut self,
        entries: &[Entry],
        results: &mut Vec<Vec<CommandResult>>,
    ) -> Result<()> {
        for part in entries.split_inclusive(Entry::ends_transaction) {
            match part.split_last().filter(|(last, _)| last.installs()) {
                None => results.extend(self.apply_entries(part)?),
                Some((last, before)) => {
                    results.extend(self.apply_entries(before)?);
                    results.push(vec![self.load(last)?]);
                }
            }
        }
        Ok(())
    }

    /// Installs the loaded or vacuumed file. The result is the same on every replica.
    fn load(&mut self, entry: &Entry) -> Result<CommandResult> {
        let (at, kind) = (entry.position, &entry.kind);
        let EntryKind::Load(step) = kind else {
            return Err(node_error("APPLY_OUT_OF_ORDER", "this entry installs nothing"));
        };
        let answer = if self.voids.contains(&at.index) {
            Err(voided())
        } else if let Some(answer) = self.known_result(step)? {
            answer
        } else {
            self.mark.begin(at.index, at.index);
            // No time limit, since the duration depends on the disk.
            self.mark.allow(u64::MAX);
            self.mark.command(Some(at.index));
            let replaced = self.replace(at, step);
            self.mark.command(None);
            match replaced? {
                Ok(()) => return Ok(Ok(Vec::new())),
                Err(refusal) => Err(refusal),
            }
        };
        // The log may contain a duplicate of this step.
        let step = LoadStep { load: step.load, act: LoadAction::Abandon };
        self.apply_entries(&[Entry { position: at, kind: EntryKind::Load(step) }])?;
        Ok(answer.map_err(|e| e.with_index(at.index)))
    }

    fn replace(&mut self, at: Position, step: &LoadStep) -> Result<Result<()>> {
        let (shared, cancel) = (self.shared.clone(), Cancel::new());
        let image = shared.files.incoming.clone();
        let index = at.index;
        self.voids.extend(shared.watchdog.begin(connection(&self.conn)?, index..=index));
        if self.voids.contains(&index) {
            shared.watchdog.rolled_back();
            return Ok(Err(voided()));
        }
        shared.watchdog.replaces(Some(cancel.clone()));
        let made = self.build_image(&image, at, step, &cancel);
        shared.watchdog.replaces(None);
        let lock = match made {
            Ok(Ok(lock)) if shared.watchdog.may_commit()? => lock,
            Ok(Err(refusal)) => {
                shared.watchdog.rolled_back();
                return remove_with_journals(&image).map(|()| Err(refusal));
            }
            other => {
                let (reason, error) = (shared.watchdog.rolled_back(), other.err());
                // After a full disk, this returns the space before the node pauses.
                remove_with_journals(&image)?;
                return match reason {
                    RolledBack::Voided => Ok(Err(voided())),
                    RolledBack::Abandoned => Err(Error::closed()),
                    RolledBack::Normally => Err(error.unwrap_or_else(Error::closed)),
                };
            }
        };
        self.swap_with_retries(&image, &lock).map(|_| Ok(()))
    }

    /// Builds the new database file. The inner error is the same on every replica.
    fn build_image(
        &self,
        image: &Path,
        at: Position,
        step: &LoadStep,
        cancel: &Cancel,
    ) -> Result<Result<Arc<FileLock>>> {
        let mut applied = Applied { position: Some(at), ..self.applied.clone() };
        applied.note_write(at.index, 0);
        let built = match step.act {
            LoadAction::Install { chunks, base, .. } => {
                let keeps_keys =
                    base.is_some() || applied.feature_version() < MAINTENANCE_FEATURE_VERSION;
                self.build_loaded(image, &applied, step.load, chunks, keeps_keys, cancel)?
            }
            _ => self.build_vacuumed(image, &applied, step.load, cancel)?,
        };
        self.shared.check()?;
        // The new file would give damaged content valid checksums.
        self.shared.health.check_sound()?;
        match built {
            Ok(()) => self.prepare_image(image, &verify_metadata(image)?).map(Ok),
            Err(refusal) => Ok(Err(refusal)),
        }
    }

    fn build_loaded(
        &self,
        image: &Path,
        applied: &Applied,
        load: u64,
        chunks: u64,
        keeps_keys: bool,
        cancel: &Cancel,
    ) -> Result<Result<()>> {
        let conn = connection(&self.conn)?;
        assemble(conn, image, chunks, cancel)?;
        let problems = with_copy(image, cancel, prepare_to_check, integrity::problems);
        let problem = match problems {
            Err(e) if e.kind() == ErrorKind::Corruption => Some(e.message().to_owned()),
            problems => problems?.into_iter().next(),
        };
        if let Some(problem) = problem {
            // Distinguish a corrupt upload from a fault of this node's disk.
            verify_assembled(conn, image, chunks)?;
            return Ok(Err(damaged(&problem)));
        }
        with_copy(image, cancel, prepare_to_check, |copy| {
            copy_internal_tables(conn, copy, applied, load, keeps_keys).map(Ok)
        })
    }

    /// The result of a step that is refused or repeated; `None` if the file is to be replaced.
    fn known_result(&self, step: &LoadStep) -> Result<Option<CommandResult>> {
        let LoadAction::Install { chunks, base, fence } = step.act else {
            return self.known_vacuum_result(step.load);
        };
        let (conn, name) = (connection(&self.conn)?, step.load.cast_signed());
        if meta::integer(conn, LOADED)? == Some(name) {
            return Ok(Some(Ok(Vec::new())));
        }
        if let Some(error) = fence::refusal(conn, fence)? {
            return Ok(Some(Err(error)));
        }
        if meta::integer(conn, IN_PROGRESS)? != Some(name) {
            return Ok(Some(Err(superseded())));
        }
        // Before the write lock existed, writes did not change the data version.
        if base
            .is_some_and(|base| base != self.applied.data_version || !self.applied.has_write_lock())
        {
            let message = "another write changed the database meanwhile, so nothing was applied";
            return Ok(Some(Err(Error::new(ErrorKind::Conflict, "CONFLICT", message))));
        }
        // Chunk numbers start at 0.
        let sql = "SELECT count(*), max(number) FROM _quorumlite_load";
        let found: (i64, Option<i64>) =
            internal::with(conn, sql, |s| s.query_row([], |row| Ok((row.get(0)?, row.get(1)?))))?;
        let chunks = meta::to_integer(chunks)?;
        Ok((found != (chunks, Some(chunks - 1))).then(|| Err(superseded())))
    }
}

/// Concatenates the chunks into a file.
fn assemble(conn: &Connection, path: &Path, chunks: u64, cancel: &Cancel) -> Result<()> {
    remove_with_journals(path)?;
    let failed = |e| disk_error("write", path, e);
    let mut file = File::create(path).map_err(failed)?;
    // Start writing back now, since writes wait for the sync.
    let mut disk = WriteBack::default();
    each_chunk(conn, chunks, |chunk| {
        check_cancelled(cancel)?;
        file.write_all(chunk).and_then(|()| disk.wrote(&file, chunk.len(), false)).map_err(failed)
    })
}

/// # Errors
/// `Corruption` if the file differs from what [`assemble`] wrote, which means a local disk fault.
fn verify_assembled(conn: &Connection, path: &Path, chunks: u64) -> Result<()> {
    let failed = |e| disk_error("read", path, e);
    let mut file = File::open(path).map_err(failed)?;
    each_chunk(conn, chunks, |chunk| {
        let mut found = vec![0; chunk.len()];
        file.read_exact(&mut found).map_err(failed)?;
        if found == chunk { Ok(()) } else { Err(local_copy_corrupt()) }
    })
}

fn each_chunk(
    conn: &Connection,
    chunks: u64,
    mut each: impl FnMut(&[u8]) -> Result<()>,
) -> Result<()> {
    for number in 0..meta::to_integer(chunks)? {
        let sql = "SELECT crc, bytes FROM _quorumlite_load WHERE number = ?1";
        let (crc, bytes): (u32, Vec<u8>) = internal::with(conn, sql, |s| {
            s.query_row([number], |row| Ok((row.get(0)?, row.get(1)?)))
        })?;
        each(&unpack(&bytes, crc).ok_or_else(local_copy_corrupt)?)?;
    }
    Ok(())
}

/// Copies the internal tables to the new database and stores `applied`.
fn copy_internal_tables(
    old: &Connection,
    new: &Connection,
    applied: &Applied,
    load: u64,
    keeps_keys: bool,
) -> Result<()> {
    let own = "SELECT name, sql FROM sqlite_schema WHERE type = 'table' AND substr(name, 1, ?1) = ?2 AND name <> ?3";
    let own: Vec<(String, String)> = internal::with(old, own, |s| {
        let rows = s
            .query_map(params![INTERNAL_PREFIX.len() as i64, INTERNAL_PREFIX, TABLE], |row| {
                Ok((row.get(0)?, row.get(1)?))
            })?;
        rows.collect()
    })?;
    internal::run(new, "BEGIN")?;
    for (name, sql) in own {
        internal::run(new, &sql)?;
        if keeps_keys || !KEY_TABLES.contains(&name.as_str()) {
            copy_rows(old, new, &name)?;
        }
    }
    internal::with(new, "DELETE FROM _quorumlite_meta WHERE key = ?1", |s| {
        s.execute([IN_PROGRESS])
    })?;
    meta::put(new, LOADED, load.cast_signed())?;
    record_load(old, new, Origin { index: applied.index(), timestamp_us: applied.timestamp_us })?;
    finish_image(new, applied)
}

/// Stores `applied` in the new database and commits its open transaction.
pub(super) fn finish_image(new: &Connection, applied: &Applied) -> Result<()> {
    let delete = "DELETE FROM _quorumlite_meta WHERE key = ?1";
    internal::with(new, delete, |s| s.execute([AUTO_VACUUM_KEY]))?;
    applied.store(&Applied::default(), false, new)?;
    internal::run(new, "COMMIT")?;
    set_journal_mode(new, "wal")
}

fn copy_rows(old: &Connection, new: &Connection, table: &str) -> Result<()> {
    internal::with(old, &format!("SELECT * FROM {table}"), |from| {
        let width = from.column_count();
        let placeholders = vec!["?"; width].join(", ");
        let mut into = new.prepare(&format!("INSERT INTO {table} VALUES ({placeholders})"))?;
        let mut rows = from.query([])?;
        while let Some(row) = rows.next()? {
            let values: Vec<SqlValue> = (0..width).map(|i| row.get(i)).collect::<Result<_, _>>()?;
            into.execute(params_from_iter(values))?;
        }
        Ok(())
    })
}

fn local_copy_corrupt() -> Error {
    Error::new(
        ErrorKind::Corruption,
        "CORRUPTION_DATABASE",
        "this node's copy of the file being loaded was corrupted on disk. Move this node's \
         directory away and let it join again",
    )
}

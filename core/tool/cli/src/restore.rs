//! The commands for automatic backups: `restore`, `verify` and `rotate-backup-key`.

use std::ffi::OsString;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use clap::Args;
use jiff::Timestamp;
use quorumlite::tool::files::{Places, resolve};
use quorumlite::{Config, Error, ErrorCode, ErrorKind, Node, Restore, Restored, StoredBackup};
use serde_json::json;

use crate::args::NodeArgs;
use crate::check::write_report;
use crate::connect::NodeConnection;
use crate::data::unusable;
use crate::failure::{DAMAGED, Failure, print_warning};
use crate::node_options::NodeOptions;
use crate::output::print_result;
use crate::runtime::threads;
use crate::stores::StoreOptions;

#[derive(Debug, Args)]
pub struct RestoreArgs {
    /// The backup store, a single backup file, or an SQLite file.
    url: String,
    /// The data directory to create, or the file with --database. If omitted, the backups are
    /// listed.
    dir: Option<PathBuf>,
    /// Restore only this database, as a plain SQLite file. The shell's `.databases` shows the
    /// names.
    #[arg(long, value_name = "NAME", requires = "dir")]
    database: Option<String>,
    /// Restore to this time, such as 2027-03-01T12:00:00Z or '2027-03-01 13:00+01:00'.
    #[arg(long, value_name = "TIME", requires = "dir", conflicts_with = "to_index", value_parser = time)]
    to_time: Option<Timestamp>,
    /// Restore to this log index.
    #[arg(long, value_name = "INDEX", requires = "dir")]
    to_index: Option<u64>,
    /// The ID of the history to restore, if the store has several.
    #[arg(long, value_name = "ID")]
    cluster: Option<String>,
    #[command(flatten)]
    node: NodeOptions,
}

#[derive(Debug, Args)]
pub struct VerifyArgs {
    /// The backup store, or a single backup file.
    url: String,
    /// The ID of the history to check, if the store has several.
    #[arg(long, value_name = "ID")]
    cluster: Option<String>,
    #[command(flatten)]
    stores: StoreOptions,
}

/// Records the node's backup key as that of its cluster.
pub fn rotate_key(mut args: NodeArgs, json: bool) -> Result<(), Failure> {
    args.node.stores.backup_allow_new_key = true;
    let rotate = async |node: &Node| Ok(node.rotate_backup_key(None).await?);
    NodeConnection::existing(&args.dir, &args.node)?.once(rotate)?;
    let text = "the cluster has recorded the new key, and its leader will make a full backup with it. \
                Keep any old key for as long as a backup has it";
    Ok(print_result(json, json!({ "rotated": true }), text)?)
}

/// Restores into a temporary directory, and checks that directory.
pub fn verify(args: VerifyArgs, json: bool) -> Result<(), Failure> {
    let restore = Restore { cluster: args.cluster, ..args.stores.latest(&args.url)? };
    let has_old_keys = !restore.old_keys.is_empty();
    let temporary = tempfile::tempdir().map_err(unusable)?;
    // The node creates this folder with private permissions.
    let dir = temporary.path().join("node");
    let restore_with = |restore| {
        let config = Config::new(&dir).exclusive(true).restore(restore);
        NodeConnection::open(config)?.once(async |node: &Node| Ok(node.restored()?))
    };
    // A success must not make anyone believe that the old keys can go.
    let restored = match restore_with(Restore { old_keys: Vec::new(), ..restore.clone() }) {
        Err(Failure::Node(error)) if error.kind() == ErrorKind::Config && has_old_keys => {
            let restored = restore_with(restore)?;
            print_warning("this backup needs one of the old keys: keep them", json);
            restored
        }
        restored => restored?,
    };
    let report = quorumlite::check(&dir)?;
    let mut out = io::stdout();
    if !report.ok {
        write_report(&report, json, &mut out)?;
        return Err(Failure::Ended(DAMAGED));
    }
    let Some(restored) = restored else {
        // SQLite takes an empty file for a database, and a backup through a pipe may have failed.
        if !std::fs::metadata(&args.url).is_ok_and(|file| file.is_file() && file.len() > 1) {
            return Err(Failure::usage(format!("{} is empty, and so is no backup", args.url)));
        }
        return Ok(print_result(json, json!({ "ok": true }), &format!("ok: {}", args.url))?);
    };
    check_complete(&restored)?;
    let id = &restored.cluster_id;
    let index = restored.index;
    let time = shown(restored.time);
    let age = restored.time.elapsed().unwrap_or_default().as_secs();
    let result =
        json!({ "ok": true, "cluster_id": id, "index": index, "time": time, "age_seconds": age });
    let text =
        format!("ok: {id} restores to index {index}; its last write was {age} s ago ({time})");
    Ok(print_result(json, result, &text)?)
}

/// Fails if the cluster is known to have had later writes.
fn check_complete(restored: &Restored) -> Result<(), Error> {
    let Some(since) = restored.missing_since else { return Ok(()) };
    let age = since.elapsed().unwrap_or_default().as_secs();
    let since = shown(since);
    let message = format!(
        "the backups end at index {} and lack the writes since {since} ({age} s ago), because the \
         leader had no backups option, another key or another store: see BACKUPS_FAILING in the members' status",
        restored.index
    );
    Err(Error::new(ErrorCode::CorruptionBackup, message))
}

/// Restores into a directory, or lists the backups.
pub fn restore(args: RestoreArgs, json: bool) -> Result<(), Failure> {
    let RestoreArgs { url, dir, database, to_time, to_index, cluster, mut node } = args;
    let to_time = to_time.map(SystemTime::try_from).transpose().map_err(|e| {
        Error::new(ErrorCode::ConfigRestore, format!("--to-time is out of range: {e}"))
    })?;
    let restore = Restore { to_index, to_time, cluster, ..node.stores.latest(&url)? };
    let Some(dir) = dir else {
        let mut all = threads()?.block_on(restore.list())?;
        all.retain(|backup| restore.cluster.as_ref().is_none_or(|id| *id == backup.cluster_id));
        return list(&all, json);
    };
    // The library would silently skip the restore if the directory has a database.
    let is_interrupted =
        |identity: String| identity.lines().any(|line| line.starts_with("booting"));
    if std::fs::read_to_string(dir.join("node")).is_ok_and(|identity| !is_interrupted(identity)) {
        let dir = dir.display();
        return Err(Failure::usage(format!(
            "{dir} already contains a database: choose a new directory"
        )));
    }
    node.stores.requested = Some(restore);
    let opened = async |node: &Node| Ok((node.restored()?, node.status()?.cluster_id));
    let open = |dir: &Path| NodeConnection::exclusive(dir, &node)?.once(opened);
    let (restored, cluster_id) = match &database {
        Some(name) => extract(name, &dir, open)?,
        None => open(&dir)?,
    };
    if let Some(Err(incomplete)) = restored.as_ref().map(check_complete) {
        print_warning(incomplete.message(), json);
    }
    let mut out = io::stdout();
    let dir = dir.display();
    match restored {
        _ if json => {
            let from = restored.map(
                |r| json!({ "cluster_id": r.cluster_id, "index": r.index, "time": shown(r.time) }),
            );
            writeln!(out, "{}", json!({ "cluster_id": cluster_id, "restored": from }))?;
        }
        Some(r) => {
            let index = r.index;
            let time = shown(r.time);
            writeln!(out, "{dir} has the content at index {index}; its last write was at {time}")?;
        }
        None => writeln!(out, "{dir} has the content of {url}")?,
    }
    Ok(())
}

/// Runs `restore` on a temporary directory, and moves its database `name` to `file`.
fn extract<T>(
    name: &str,
    file: &Path,
    restore: impl FnOnce(&Path) -> Result<T, Failure>,
) -> Result<T, Failure> {
    let wal_of =
        |path: &Path| PathBuf::from(OsString::from_iter([path.as_os_str(), "-wal".as_ref()]));
    // SQLite would apply another database's WAL to the restored file.
    if let Some(taken) = [file, &wal_of(file)].into_iter().find(|path| path.exists()) {
        let taken = taken.display();
        return Err(Failure::usage(format!("{taken} already exists: choose a new file")));
    }
    let file = resolve(file);
    // This ending keeps a running node from adopting the files.
    let temporary = tempfile::Builder::new()
        .suffix(".quorumlite")
        .tempdir_in(file.parent().unwrap_or(&file))?;
    let dir = temporary.path().join("node");
    let restored = restore(&dir)?;
    // After a restore, even `main` is in the folder for databases until it is first used.
    let places = Places::load(&dir)?;
    let sources = [places.private_path(name, "db"), places.paths(name).database];
    let Some(source) = sources.into_iter().find(|path| path.exists()) else {
        return Err(Failure::usage(format!(
            "there was no database {name:?} at that time. If the first --database of `run` is a \
             file, its name is main. Other files are named by their paths, relative to its folder"
        )));
    };
    // A WAL remains only if the checkpoint at closing failed, and then has the last commits.
    if wal_of(&source).metadata().is_ok_and(|wal| wal.len() > 0) {
        std::fs::rename(wal_of(&source), wal_of(&file))?;
    }
    std::fs::rename(source, file)?;
    Ok(restored)
}

fn list(all: &[StoredBackup], json: bool) -> Result<(), Failure> {
    let mut out = io::stdout().lock();
    if json {
        let all = all.iter().map(|b| {
            json!({
                "cluster_id": b.cluster_id,
                "name": b.name,
                "bytes": b.bytes,
                "index": b.index,
                "time": shown(b.time),
                "last_index": b.last_index,
                "last_time": shown(b.last_time),
            })
        });
        return Ok(writeln!(out, "{}", serde_json::Value::from_iter(all))?);
    }
    if all.is_empty() {
        writeln!(out, "There is no backup.")?;
    }
    for of_one in all.chunk_by(|a, b| a.cluster_id == b.cluster_id) {
        writeln!(out, "cluster {}", of_one[0].cluster_id)?;
        for b in of_one {
            let time = shown(b.time);
            let last = shown(b.last_time);
            let index = b.index;
            let bytes = b.bytes;
            let end = b.last_index;
            writeln!(
                out,
                "  {time}  index {index}, {bytes} bytes; restorable up to {last}, index {end}"
            )?;
        }
    }
    Ok(())
}

pub fn time(text: &str) -> Result<Timestamp, &'static str> {
    text.parse().map_err(|_| "give a date, a time and a UTC offset, such as 2027-03-01T12:00:00Z")
}

/// Formats a time as `--to-time` accepts it.
pub fn shown(time: SystemTime) -> String {
    format!("{:.6}", Timestamp::try_from(time).unwrap_or(Timestamp::MAX))
}

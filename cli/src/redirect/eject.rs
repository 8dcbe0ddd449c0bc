//! `quorumlite eject`: turns a redirected database back into a plain SQLite file.
//!
//! Nothing is deleted. The data directory moves last, so it survives an interrupted command.

use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};

use quorumlite::host::sync_dir;
use quorumlite::{
    BackupOptions, Config, Consistency, Node, ReadOptions, check, recover_lost_quorum,
};
use serde_json::json;

use super::{invalid, options, unusable};
use crate::connect::NodeConnection;
use crate::failure::{Failure, RETRY_LATER, print_error};
use crate::paths::{self, DATABASES, with_suffix};

#[derive(Debug, clap::Args)]
pub struct EjectArgs {
    /// The path that was given to `quorumlite run`.
    path: PathBuf,
    /// Use this member's data without asking its cluster. Writes that it has not received are
    /// missing from the file, and its directory cannot rejoin the cluster.
    #[arg(long)]
    force: bool,
}

pub fn eject(args: EjectArgs, json: bool) -> Result<(), Failure> {
    let file = paths::resolve(&args.path);
    if paths::pages_directory(&file).is_some() && !paths::marker(&file).exists() {
        let message = "with --pages there is nothing to eject: the files are plain SQLite, so start \
                       the application without `quorumlite run`";
        return Err(invalid(message.to_owned()).into());
    }
    let dir = paths::directory(&file);
    let kept = export(&file, &dir, args.force).map_err(with_advice)?;
    move_into(&kept, &dir).map_err(|e| unusable(&dir, e))?;
    let (file, kept) = (file.to_string_lossy(), kept.to_string_lossy());
    let report = match json {
        true => json!({ "file": file, "kept": kept }).to_string(),
        false => format!("{file} is a plain SQLite file again. The previous files are in {kept}"),
    };
    Ok(writeln!(io::stdout(), "{report}")?)
}

/// Replaces `file` with the current data. Returns the folder with the previous file.
fn export(file: &Path, dir: &Path, force: bool) -> Result<PathBuf, Failure> {
    // Opening the directory of a failed first start would create or join a cluster.
    if !dir.join("node").is_file() || check(dir)?.members.is_empty() {
        let message = format!("there is nothing to eject: {} holds no database", dir.display());
        return Err(invalid(message).into());
    }
    let config = if force {
        let index = recover_lost_quorum(dir)?.last_log_index;
        print_error(format_args!(
            "quorumlite: warning: this member has the writes up to log index {index}; \
             `quorumlite check` on the other members shows whether they have later ones"
        ));
        Config::new(dir)
    } else {
        let position = paths::listed(DATABASES).iter().position(|listed| listed == file);
        options::config(dir, position.unwrap_or(0), true)?.keep_role()
    };
    // Without a socket, no other process on this machine can write meanwhile.
    // `import_file` refuses a plain file with data that the cluster lacks.
    NodeConnection::open(config.socket(false).import_file(file))?.once(async |node| {
        let fresh =
            ReadOptions { consistency: Some(Consistency::Linearizable), ..ReadOptions::default() };
        node.query_with("SELECT 1 FROM sqlite_schema LIMIT 1".into(), fresh).await?;
        refuse_other_supervisors(node).await?;
        let new = with_suffix(file, ".ejecting");
        node.backup(&new, BackupOptions { overwrite: true, ..Default::default() }).await?;
        Ok(replace(file, &new).map_err(|e| unusable(file, e))?)
    })
}

/// The application would go on writing there, and the file would lack those writes.
async fn refuse_other_supervisors(node: &Node) -> Result<(), Failure> {
    let (own, members) = (node.status()?.node_id, node.members().await?);
    let others = members.into_iter().filter(|it| it.application.is_some() && it.node_id != own);
    let others: Vec<_> = others.map(|member| member.node_id).collect();
    if others.is_empty() {
        return Ok(());
    }
    let message = format!(
        "`quorumlite run` still runs on {}, so the application can write after the eject: stop it \
         there, and keep a majority running with `quorumlite serve`",
        others.join(", ")
    );
    Err(invalid(message).into())
}

fn replace(file: &Path, new: &Path) -> io::Result<PathBuf> {
    let mut kept = with_suffix(file, ".ejected");
    for number in 2.. {
        if !kept.exists() {
            break;
        }
        kept = with_suffix(file, &format!(".ejected-{number}"));
    }
    keep_wal_mode(file, new)?;
    fs::create_dir(&kept)?;
    if let Ok(previous) = fs::metadata(file) {
        fs::set_permissions(new, previous.permissions())?;
    }
    // SQLite would apply the previous WAL or journal to the new file.
    for previous in ["", "-wal", "-shm", "-journal"].map(|suffix| with_suffix(file, suffix)) {
        if previous.try_exists()? {
            move_into(&kept, &previous)?;
        }
    }
    fs::rename(new, file)?;
    file.parent().map_or(Ok(()), sync_dir).map(|()| kept)
}

/// WAL mode is stored in two bytes of the header (<https://www.sqlite.org/fileformat.html>, 1.3.3),
/// and applications may have set it only once.
fn keep_wal_mode(previous: &Path, new: &Path) -> io::Result<()> {
    const OFFSET: usize = 18;
    const WAL: [u8; 2] = [2, 2];
    let mut header = [0; OFFSET + WAL.len()];
    let read = File::open(previous).and_then(|mut file| file.read_exact(&mut header));
    if read.is_err() || !header.ends_with(&WAL) {
        return Ok(());
    }
    let mut new = File::options().write(true).open(new)?;
    new.seek(SeekFrom::Start(OFFSET as u64))?;
    new.write_all(&WAL)?;
    new.sync_all()
}

fn move_into(folder: &Path, path: &Path) -> io::Result<()> {
    fs::rename(path, folder.join(path.file_name().unwrap_or_default()))?;
    sync_dir(folder)?;
    path.parent().map_or(Ok(()), sync_dir)
}

fn with_advice(failure: Failure) -> Failure {
    let is_unavailable = failure.status() == RETRY_LATER;
    match failure {
        Failure::Node(e) if e.code() == "CONFIG_IN_USE" => {
            e.context("stop the application or its `quorumlite run` first").into()
        }
        Failure::Node(e) if is_unavailable || e.code() == "CONFIG_NEEDS_LISTEN" => {
            let advice = "cannot confirm that this member has all writes (set its QUORUMLITE_* \
                          variables while a majority runs, or use --force)";
            e.context(advice).into()
        }
        failure => failure,
    }
}

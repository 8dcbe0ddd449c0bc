//! `quorumlite files`: lists the folders of `run --files`, and restores their deleted files.

use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use clap::{Args, Subcommand};
use jiff::Timestamp;
use quorumlite::tool::files::resolve;
use quorumlite_folders::{DeletedFile, Trash};
use serde_json::json;

use crate::connect::NodeConnection;
use crate::failure::Failure;
use crate::node_options::NodeOptions;
use crate::output::print_result;
use crate::restore::{shown, time};
use crate::run::running_file::RunningFile;

#[derive(Debug, Args)]
pub struct FilesArgs {
    /// The data directory.
    dir: PathBuf,
    #[command(subcommand)]
    action: Option<Action>,
    #[command(flatten)]
    node: NodeOptions,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// List the files that were deleted within the last hour.
    Deleted,
    /// Bring deleted files back. No existing file is changed.
    Undelete {
        /// The file, or a folder with all that was deleted in it.
        path: PathBuf,
        /// Only what was deleted at this time or later, such as 2027-03-01T12:00:00Z. Of several
        /// versions, this takes the first instead of the last.
        #[arg(long, value_name = "TIME", value_parser = time)]
        since: Option<Timestamp>,
        /// Write to this path instead. Unlike the default, this also works on a standby.
        #[arg(long, value_name = "PATH")]
        to: Option<PathBuf>,
    },
    /// Stop replicating a folder. Its files stay on every machine.
    Forget {
        /// The folder, as `--files` has named it.
        folder: PathBuf,
    },
}

/// Runs the action. Without one, it lists the folders.
pub fn files(args: FilesArgs, json: bool) -> Result<(), Failure> {
    let connection = NodeConnection::existing(&args.dir, &args.node)?;
    let done = connection.node.status().map_err(Failure::from).and_then(|status| {
        let dir = resolve(&args.dir);
        let is_source = status.address.is_none() || RunningFile::is_instance_here(&dir);
        act(&Trash::open(&dir)?, &args, is_source, json)
    });
    done.and(connection.close())
}

/// `is_source` says whether changes to this machine's files are replicated.
fn act(trash: &Trash, args: &FilesArgs, is_source: bool, json: bool) -> Result<(), Failure> {
    let (result, text) = match &args.action {
        None => {
            let folders: Vec<_> = trash.folders()?.iter().map(|path| text_of(path)).collect();
            let none =
                || "no folder is replicated: see --files in `quorumlite run --help`".to_owned();
            (json!(folders), if folders.is_empty() { none() } else { folders.join("\n") })
        }
        Some(Action::Deleted) => describe(&trash.list(UNIX_EPOCH)?, &args.dir),
        Some(Action::Undelete { path, since, to }) => {
            if to.is_none() && !is_source {
                return Err(Failure::usage(
                    "the application does not run on this machine, so the files would be set aside: \
                     run this on the active machine or in its --before, or give --to",
                ));
            }
            let since = since.map(|since| SystemTime::try_from(since).unwrap_or(UNIX_EPOCH));
            let path = resolve(path);
            let target = to.as_deref().map_or_else(|| path.clone(), resolve);
            let count = trash.restore(&path, &target, since)?;
            let files = if count == 1 { "file" } else { "files" };
            (
                json!({ "restored": count }),
                format!("restored {count} {files} at {}", target.display()),
            )
        }
        Some(Action::Forget { folder }) => {
            let folder = resolve(folder);
            trash.forget(&folder)?;
            let text = format!(
                "{} is no longer replicated: remove its --files on every machine",
                folder.display()
            );
            (json!({ "forgotten": text_of(&folder) }), text)
        }
    };
    Ok(print_result(json, result, &text)?)
}

fn describe(deleted: &[DeletedFile], dir: &Path) -> (serde_json::Value, String) {
    let as_json = |file: &DeletedFile| json!({ "path": text_of(&file.path), "time": shown(file.time), "bytes": file.bytes });
    let as_line = |file: &DeletedFile| {
        let size = file.bytes.map_or("folder".to_owned(), |bytes| bytes.to_string());
        format!("{}  {size:>10}  {}\n", shown(file.time), file.path.display())
    };
    let lines: String = deleted.iter().map(as_line).collect();
    let text = if deleted.is_empty() {
        "no file was deleted within the last hour".to_owned()
    } else {
        format!(
            "{lines}To bring a file or a folder back, run: quorumlite files {} undelete PATH",
            dir.display()
        )
    };
    (deleted.iter().map(as_json).collect(), text)
}

fn text_of(path: &Path) -> String {
    path.display().to_string()
}

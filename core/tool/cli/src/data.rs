//! The `backup`, `dump` and `load` commands.

use std::fmt::Display;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Cursor, IsTerminal, Read, Write};
use std::path::Path;
use std::time::{Duration, Instant};

use quorumlite::driver::{AutoDecompress, has_backup_header};
use quorumlite::tool::files::{Places, copies_folder, resolve};
use quorumlite::{
    BackupFormat, BackupOptions, BackupProgress, BackupStep, BackupSummary, Consistency, Database,
    ErrorCode, LoadOptions, Node, WriteOptions,
};
use serde_json::json;
use tokio::runtime::Handle;

use crate::args::{BackupArgs, LoadArgs, NodeArgs};
use crate::connect::NodeConnection;
use crate::database::DatabaseArg;
use crate::failure::{Failure, print_error, print_warning};
use crate::node_options::NodeOptions;
use crate::output::{Output, print_result};
use crate::paths::require_database;

/// The magic bytes of a SQLite file.
const DATABASE: &[u8] = b"SQLite format 3\0";
/// The file name for standard input or output.
const STANDARD: &str = "-";
/// The minimum time between progress lines for the same stage.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

type Content = Box<dyn Read + Send>;

/// Runs `quorumlite backup`.
pub fn backup(args: BackupArgs, json: bool) -> Result<(), Failure> {
    require_database(&args.dir)?;
    let BackupArgs { overwrite, vacuum, format, compress, after, ref file, .. } = args;
    let is_encrypted = args.encrypt || args.node.stores.has_key_file();
    let key =
        is_encrypted.then(|| required_key(&args.node, "--encrypt needs a key")).transpose()?;
    let defaults = backup_options(args.node.consistency);
    let options = BackupOptions { overwrite, vacuum, format, compress, after, key, ..defaults };
    let mut last_report = ("", Instant::now());
    let mut progress = |BackupProgress { stage, done, total }| {
        if args.progress
            && (stage != last_report.0
                || done == total
                || last_report.1.elapsed() >= PROGRESS_INTERVAL)
        {
            last_report = (stage, Instant::now());
            if json {
                print_error(json!({ "stage": stage, "done": done, "total": total }))
            } else {
                print_error(format_args!("{stage}: {done} of {total} bytes"))
            }
        }
    };
    let path = (file != Path::new(STANDARD)).then(|| file.clone());
    if path.is_none() && io::stdout().is_terminal() {
        return Err(Failure::usage(
            "cannot write a backup to a terminal: send it to a file or a pipe",
        ));
    }
    let made = NodeConnection::new(&args.dir, &args.node)?.once(async |node| {
        let backup = args.database.open(node).await?.begin_backup(path.clone(), options);
        loop {
            match backup.next().await? {
                BackupStep::Progress(now) => progress(now),
                BackupStep::Bytes(bytes) => write_stdout(bytes).await?,
                BackupStep::Done(made) => return Ok(made),
            }
        }
    })?;
    let encrypted = if is_encrypted { " (encrypted)" } else { "" };
    let name = format!("{}{encrypted}", file.display());
    match path {
        Some(_) => report(name, made, json, io::stdout()),
        None => report(name, made, json, io::stderr()),
    }
}

/// Unless another `level` is asked for, a backup has every acknowledged write. That holds for a dial-out
/// replica too, because a scheduled command must not succeed with old data.
pub fn backup_options(level: Option<Consistency>) -> BackupOptions {
    let consistency = Some(level.unwrap_or(Consistency::Acknowledged));
    BackupOptions { consistency, ..BackupOptions::default() }
}

/// The key from the options or the environment. `reason` says why there must be one.
fn required_key(node: &NodeOptions, reason: &str) -> Result<String, Failure> {
    let advice = "set QUORUMLITE_BACKUP_KEY, or pass --backup-key-file";
    node.stores.key()?.ok_or_else(|| Failure::usage(format!("{reason}: {advice}")))
}

/// Writes on a thread that Ctrl-C can abandon, since the reader may have stalled.
async fn write_stdout(bytes: Vec<u8>) -> io::Result<()> {
    let write = move || io::stdout().write_all(&bytes).and_then(|()| io::stdout().flush());
    tokio::task::spawn_blocking(write).await.map_err(io::Error::other)?
}

/// Prints the size and log index of the backup.
fn report(
    name: impl Display,
    done: BackupSummary,
    json: bool,
    mut out: impl Write,
) -> Result<(), Failure> {
    let BackupSummary { index, bytes, .. } = done;
    if json {
        return Ok(writeln!(out, "{}", json!({ "index": index, "bytes": bytes }))?);
    }
    Ok(writeln!(out, "{name}: {bytes} bytes, log index {index}")?)
}

/// Runs `quorumlite dump`.
pub fn dump(args: NodeArgs, database: &DatabaseArg, json: bool) -> Result<(), Failure> {
    NodeConnection::existing(&args.dir, &args.node)?.once(async |node| {
        let (dump, index) =
            make_dump(&database.open(node).await?, Vec::new(), args.node.consistency).await?;
        let threads = Handle::current();
        // Write on a thread that Ctrl-C can abandon, since the reader may have stalled.
        let write = move || {
            if json {
                copy_as_json(dump, index, &mut Output::standard())
            } else {
                threads.block_on(copy(dump, &mut Output::standard()))
            }
        };
        tokio::task::spawn_blocking(write).await.map_err(io::Error::other)?
    })
}

/// Writes the database as SQL: all of it, or the tables that are `LIKE` one of `tables`.
pub async fn write_dump(
    node: &Database,
    tables: Vec<String>,
    level: Option<Consistency>,
    out: &mut Output,
) -> Result<(), Failure> {
    copy(make_dump(node, tables, level).await?.0, out).await
}

/// Streams the dump as one JSON object.
fn copy_as_json(dump: File, index: u64, out: &mut Output) -> Result<(), Failure> {
    write!(out, "{{\"index\":{index},\"sql\":\"")?;
    for line in BufReader::new(dump).split(b'\n') {
        let quoted = json!(String::from_utf8_lossy(&line.map_err(unusable)?)).to_string();
        write!(out, "{}\\n", &quoted[1..quoted.len() - 1])?;
    }
    writeln!(out, "\"}}")?;
    Ok(out.flush()?)
}

/// Copies line by line, so that it can be interrupted between lines.
async fn copy(dump: File, out: &mut Output) -> Result<(), Failure> {
    let mut dump = BufReader::new(dump);
    let mut line = Vec::new();
    while dump.read_until(b'\n', &mut line).map_err(unusable)? > 0 {
        out.write_all(&line)?;
        line.clear();
        tokio::task::yield_now().await;
    }
    Ok(out.flush()?)
}

/// The failure to use the folder for temporary files.
pub fn unusable(error: io::Error) -> Failure {
    let folder = std::env::temp_dir();
    Failure::usage(format!(
        "cannot use a temporary file in {}: {error}; set {} to another directory",
        folder.display(),
        if cfg!(windows) { "TMP" } else { "TMPDIR" }
    ))
}

/// Dumps into a temporary file that is deleted however the process exits. Also returns the log
/// index.
async fn make_dump(
    node: &Database,
    tables: Vec<String>,
    level: Option<Consistency>,
) -> Result<(File, u64), Failure> {
    let folder = tempfile::tempdir().map_err(unusable)?;
    let file = folder.path().join("dump.sql");
    let options = BackupOptions { format: BackupFormat::Sql, tables, ..backup_options(level) };
    let made = node.backup(&file, options).await?;
    let dump = quorumlite::host::open_before_removal(&file).map_err(unusable)?;
    folder.close().map_err(unusable)?;
    Ok((dump, made.index))
}

/// Runs `quorumlite load`.
pub fn load(args: LoadArgs, json: bool) -> Result<(), Failure> {
    // A node that joins replaces the data of its cluster, even from a new directory.
    if (args.replace || args.database.name.is_some()) && args.node.flags.join.is_none() {
        require_database(&args.dir)?;
    }
    // Open the file first, because opening the node creates a directory.
    let (head, content) = open_content(&args.file)?;
    // The variable may be set only for the node's automatic backups, so it refuses no plain file.
    let needs_key = has_backup_header(&head) || args.node.stores.has_key_file();
    let reason = format!("{} is encrypted", args.file.display());
    let key = needs_key.then(|| required_key(&args.node, &reason)).transpose()?;
    let is_database = needs_key || head == DATABASE;
    if is_database || args.replace {
        // A pipe cannot be read again. Text is streamed too, because an empty stream is refused.
        let is_file = is_database && args.file != Path::new(STANDARD) && args.file.is_file();
        return load_database(args, (!is_file).then_some(content), key, json);
    }
    let connection = NodeConnection::new(&args.dir, &args.node)?;
    let done = connection.once(async |node| {
        let node = args.database.open(node).await?;
        let options = WriteOptions { timeout: args.node.timeout, key: None };
        let done = node.execute_script_from(content, options).await?.require_statements()?;
        print_load_warnings(node.load_warnings().await, json);
        Ok(done)
    })?;
    let summary = json!({
        "statements": done.statements,
        "rows_affected": done.rows_affected,
        "index": done.index,
        "commands": done.commands,
    });
    let text = format!("{} statements, {} rows", done.statements, done.rows_affected);
    Ok(print_result(json, summary, &text)?)
}

/// Loads a database from `stream` or else the file. Replacing existing content requires
/// `--replace`.
fn load_database(
    mut args: LoadArgs,
    stream: Option<Content>,
    key: Option<String>,
    json: bool,
) -> Result<(), Failure> {
    if args.node.stores.restores() {
        return Err(Failure::usage(
            "loading a database would replace what --restore has restored: leave out --restore",
        ));
    }
    let is_new = require_database(&args.dir).is_err()
        && args.node.flags.listen.is_none()
        && args.node.flags.join.is_none()
        && args.database.name.is_none();
    if is_new && stream.is_none() {
        // If this fails, the directory stays empty.
        if key.is_some() {
            let restore = args.node.stores.latest(&args.file.to_string_lossy())?;
            args.node.stores.requested = Some(restore);
        } else {
            args.node.flags.import_file = Some(args.file.clone());
        }
        let opened = async |node: &Node| {
            // `import_file` skips a database without tables, which may still have a `user_version`.
            let is_empty = node.query("SELECT 1 FROM sqlite_schema LIMIT 1", ()).await?.is_empty();
            if is_empty && key.is_none() {
                node.load(&args.file, LoadOptions::default()).await?;
            }
            print_load_warnings(node.load_warnings().await, json);
            Ok(node.status()?.applied_index)
        };
        let index = NodeConnection::exclusive(&args.dir, &args.node)?.once(opened)?;
        let bytes = std::fs::metadata(&args.file).map_or(0, |file| file.len());
        return report(
            args.file.display(),
            BackupSummary { index, bytes, warnings: Vec::new() },
            json,
            io::stdout(),
        );
    }
    let LoadArgs { dir, file, replace, node, .. } = &args;
    if !replace && !is_new {
        let file = file.display();
        let dir = dir.display();
        let name = args.database.name.as_ref();
        let target = name.map_or("the database".to_owned(), |name| format!("the database {name}"));
        let flag = name.map_or(String::new(), |name| format!(" --database {name}"));
        let mut message = format!(
            "{file} is a database: loading it replaces {target} in {dir} and its cluster. Pass \
             --replace if that is intended"
        );
        if key.is_none() {
            message += &format!(
                "; `sqlite3 {file} .dump | quorumlite load {dir} -{flag}` adds to the existing data"
            );
        }
        return Err(Failure::usage(message));
    }
    let done = NodeConnection::new(dir, node)?.once(async |node| {
        let node = open_for_load(node, &args, json).await?;
        let options = LoadOptions { key, ..LoadOptions::default() };
        Ok(match stream {
            Some(stream) => node.load_from(stream, options).await?,
            None => node.load(file, options).await?,
        })
    })?;
    print_load_warnings(Ok(done.warnings.clone()), json);
    report(file.display(), done, json, io::stdout())
}

/// The database to replace. A missing one is created if it is a file of `quorumlite run`, or if the
/// load undoes its drop. Any other unknown name is more likely a typing error.
async fn open_for_load(node: &Node, args: &LoadArgs, json: bool) -> Result<Database, Failure> {
    let Some(name) = &args.database.name else {
        let main = args.database.open(node).await?;
        if node.stored_databases().await?.len() > 1 {
            return Err(Failure::usage(
                "this node has several databases: name the one to replace with --database, also main",
            ));
        }
        return Ok(main);
    };
    let unknown = match node.database(name).await {
        Err(error) if error.code() == ErrorCode::ConfigDatabaseUnknown => error,
        found => return Ok(found?),
    };
    let dir = resolve(&args.dir);
    if !Places::load(&dir)?.has_place(name) {
        if !resolve(&args.file).starts_with(copies_folder(&dir)) {
            return Err(unknown.into());
        }
        node.create_database(name, None).await?;
    }
    let warning = format!(
        "there is no database {name:?}, so the load creates it. If an application had it open \
         before it was dropped, restart that, for example with `quorumlite move`"
    );
    print_warning(&warning, json);
    Ok(node.sibling(name))
}

/// Prints the result of [`Database::load_warnings`] on standard error. The load has succeeded, so an
/// error is only a warning too.
pub fn print_load_warnings(warnings: quorumlite::Result<Vec<String>>, json: bool) {
    let failed = |e| vec![format!("cannot compare the loaded schema with the settings: {e}")];
    for warning in warnings.unwrap_or_else(failed) {
        print_warning(&warning, json);
    }
}

/// Returns the first bytes of the decompressed content, and all of it.
fn open_content(file: &Path) -> Result<(Vec<u8>, Content), Failure> {
    let unreadable =
        |e: io::Error| Failure::usage(format!("{} cannot be read: {e}", file.display()));
    let opened: Content = if file == Path::new(STANDARD) {
        Box::new(io::stdin())
    } else {
        Box::new(File::open(file).map_err(unreadable)?)
    };
    let mut content = AutoDecompress::new(opened);
    let mut head = Vec::new();
    (&mut content).take(DATABASE.len() as u64).read_to_end(&mut head).map_err(unreadable)?;
    Ok((head.clone(), Box::new(Cursor::new(head).chain(content))))
}

//! What goes out of a database and into it: backups, dumps, scripts.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Cursor, IsTerminal, Read, Write};
use std::path::Path;
use std::time::{Duration, Instant};

use quorumlite::ipc::{Client, AutoDecompress};
use quorumlite::{BackupFormat, BackupOptions, BackupProgress, BackupSummary, Node};
use serde_json::json;
use tokio::runtime::Handle;

use crate::args::{BackupArgs, LoadArgs, NodeArgs};
use crate::failure::{Failure, complain};
use crate::reach::Reached;
use crate::run::{check_there, with_node};
use crate::shell::output::Output;

/// With what every SQLite file begins.
const DATABASE: &[u8] = b"SQLite format 3\0";
/// Stands for standard input, or output.
const STANDARD: &str = "-";
/// Between two lines about the same stage of a backup.
const TELL_AGAIN: Duration = Duration::from_secs(1);

type Content = Box<dyn Read + Send>;

/// Carries out `quorumlite backup`.
pub fn backup(args: BackupArgs, json: bool) -> Result<(), Failure> {
    check_there(&args.dir)?;
    let BackupArgs { overwrite, vacuum, format, compress, after, ref file, .. } = args;
    let options =
        BackupOptions { overwrite, vacuum, format, compress, after, ..Default::default() };
    let mut told = ("", Instant::now());
    let progress = |BackupProgress { stage, done, total }| {
        if args.progress && (stage != told.0 || done == total || told.1.elapsed() >= TELL_AGAIN) {
            told = (stage, Instant::now());
            match json {
                true => complain(json!({ "stage": stage, "done": done, "total": total })),
                false => complain(format_args!("{stage}: {done} of {total} bytes")),
            }
        }
    };
    if file != Path::new(STANDARD) {
        let reached = Reached::new(&args.dir, &args.node)?;
        let made = reached.once(async |node| Ok(node.backup(file, options, progress).await?))?;
        return tell(file, made, json, io::stdout());
    }
    if io::stdout().is_terminal() {
        return Err(Failure::wrong("a backup is not for a terminal: send it to a file or a pipe"));
    }
    // On a thread that nobody waits for after Ctrl-C: whoever reads may have stopped.
    let write = async |bytes: Vec<u8>| {
        let write = move || io::stdout().write_all(&bytes).and_then(|()| io::stdout().flush());
        Ok(tokio::task::spawn_blocking(write).await.map_err(io::Error::other)??)
    };
    let reached = Reached::new(&args.dir, &args.node)?;
    let made = reached.once(async |node| node.backup_to(&options, progress, write).await)?;
    tell(file, made, json, io::stderr())
}

/// Says how large `file` is, and to which index of the log it belongs.
fn tell(file: &Path, done: BackupSummary, json: bool, mut out: impl Write) -> Result<(), Failure> {
    let BackupSummary { index, bytes } = done;
    if json {
        return Ok(writeln!(out, "{}", json!({ "index": index, "bytes": bytes }))?);
    }
    Ok(writeln!(out, "{}: {bytes} bytes, log index {index}", file.display())?)
}

/// Carries out `quorumlite dump`.
pub fn dump(args: NodeArgs, json: bool) -> Result<(), Failure> {
    check_there(&args.dir)?;
    Reached::new(&args.dir, &args.node)?.once(async |node| {
        let (dump, index) = make_dump(node, Vec::new()).await?;
        let threads = Handle::current();
        // On a thread that nobody waits for after Ctrl-C: whoever reads may have stopped.
        let write = move || match json {
            true => copy_as_json(dump, index, &mut Output::standard()),
            false => threads.block_on(copy(dump, &mut Output::standard())),
        };
        tokio::task::spawn_blocking(write).await.map_err(io::Error::other)?
    })
}

/// Writes the database as SQL: all of it, or the tables that are `LIKE` one of `tables`.
pub async fn write_dump(
    node: &Client,
    tables: Vec<String>,
    out: &mut Output,
) -> Result<(), Failure> {
    copy(make_dump(node, tables).await?.0, out).await
}

/// One object, whose text is never in memory as a whole.
fn copy_as_json(dump: File, index: u64, out: &mut Output) -> Result<(), Failure> {
    write!(out, "{{\"index\":{index},\"sql\":\"")?;
    for line in BufReader::new(dump).split(b'\n') {
        let quoted = json!(String::from_utf8_lossy(&line.map_err(unusable)?)).to_string();
        write!(out, "{}\\n", &quoted[1..quoted.len() - 1])?;
    }
    writeln!(out, "\"}}")?;
    Ok(out.flush()?)
}

/// Line by line, and ready to end after each.
async fn copy(dump: File, out: &mut Output) -> Result<(), Failure> {
    let (mut dump, mut line) = (BufReader::new(dump), Vec::new());
    while dump.read_until(b'\n', &mut line).map_err(unusable)? > 0 {
        out.write_all(&line)?;
        line.clear();
        tokio::task::yield_now().await;
    }
    Ok(out.flush()?)
}

fn unusable(error: io::Error) -> Failure {
    let folder = std::env::temp_dir();
    Failure::wrong(format!(
        "no temporary file can be used in {}: {error}; {} names another directory",
        folder.display(),
        if cfg!(windows) { "TMP" } else { "TMPDIR" }
    ))
}

/// The database as SQL, in a file that goes with the process, however that ends; and its index.
async fn make_dump(node: &Client, tables: Vec<String>) -> Result<(File, u64), Failure> {
    let folder = tempfile::tempdir().map_err(unusable)?;
    let file = folder.path().join("dump.sql");
    let options = BackupOptions { format: BackupFormat::Sql, tables, ..Default::default() };
    let made = node.backup(&file, options, |_| {}).await?;
    let dump = quorumlite::host::open_last(&file).map_err(unusable)?;
    folder.close().map_err(unusable)?;
    Ok((dump, made.index))
}

/// Carries out `quorumlite load`.
pub fn load(args: LoadArgs, json: bool) -> Result<(), Failure> {
    // Before the node is opened, which makes a directory.
    let (is_database, content) = open_content(&args.file)?;
    if is_database {
        // A pipe cannot be read again.
        let is_file = args.file != Path::new(STANDARD) && args.file.is_file();
        return load_database(args, (!is_file).then_some(content), json);
    }
    if args.replace {
        let file = args.file.display();
        let message = format!(
            "{file} is no SQLite file, which --replace is for: a script adds to what is there"
        );
        return Err(Failure::wrong(message));
    }
    let reached = Reached::new(&args.dir, &args.node)?;
    let done = reached.once(async |node| Ok(node.execute_script(content).await?))?;
    let mut out = io::stdout();
    if json {
        let done = json!({
            "statements": done.statements,
            "rows_affected": done.rows_affected,
            "index": done.index,
            "commands": done.commands,
        });
        writeln!(out, "{done}")?;
    } else {
        writeln!(out, "{} statements, {} rows", done.statements, done.rows_affected)?;
    }
    Ok(())
}

/// In the place of what is there, for which somebody has to say so. It is in `stream`, or else in the file.
fn load_database(mut args: LoadArgs, stream: Option<Content>, json: bool) -> Result<(), Failure> {
    let is_new = check_there(&args.dir).is_err() && args.node.flags.listen.is_none();
    if is_new && stream.is_none() {
        // Where that fails the directory is as new as before.
        args.node.flags.boot = Some(args.file.clone());
        let opened = async |node: &Node| Ok(node.status()?.applied_index);
        let index = with_node(&args.dir, &args.node, opened)?;
        let bytes = std::fs::metadata(&args.file).map_or(0, |file| file.len());
        return tell(&args.file, BackupSummary { index, bytes }, json, io::stdout());
    }
    let LoadArgs { dir, file, replace, node } = &args;
    if !replace && !is_new {
        let (file, dir) = (file.display(), dir.display());
        let message = format!(
            "{file} is a database: to load it removes all that is in {dir} now, and in its cluster. Say --replace if that \
             is meant; `sqlite3 {file} .dump | quorumlite load {dir} -` adds to what is there"
        );
        return Err(Failure::wrong(message));
    }
    let done = Reached::new(dir, node)?.once(async |node| match stream {
        Some(stream) => Ok(node.load_from(stream).await?),
        None => Ok(node.load(file).await?),
    })?;
    tell(file, done, json, io::stdout())
}

/// Whether the file is a database, and all that it has, decompressed.
fn open_content(file: &Path) -> Result<(bool, Content), Failure> {
    let unreadable =
        |e: io::Error| Failure::wrong(format!("{} cannot be read: {e}", file.display()));
    let opened: Content = match file == Path::new(STANDARD) {
        true => Box::new(io::stdin()),
        false => Box::new(File::open(file).map_err(unreadable)?),
    };
    let (mut content, mut head) = (AutoDecompress::new(opened), Vec::new());
    (&mut content).take(DATABASE.len() as u64).read_to_end(&mut head).map_err(unreadable)?;
    Ok((head == DATABASE, Box::new(Cursor::new(head).chain(content))))
}

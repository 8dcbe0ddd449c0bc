//! [`Opened`]: a node that was opened for one command.

use std::path::Path;
use std::sync::OnceLock;

use quorumlite::host::{Runtime, runtime};
use quorumlite::{Error, Node};

use crate::failure::Failure;
use crate::node_options::NodeOptions;

/// The process's runtime. It is never shut down, because a thread may be blocked on standard input.
///
/// # Errors
/// `Unavailable` if threads cannot be started.
pub fn threads() -> Result<&'static Runtime, Failure> {
    static THREADS: OnceLock<Runtime> = OnceLock::new();
    if let Some(threads) = THREADS.get() {
        return Ok(threads);
    }
    let threads = runtime()?;
    Ok(THREADS.get_or_init(|| threads))
}

/// An open node and its runtime.
pub struct Opened {
    pub node: Node,
    pub threads: &'static Runtime,
}

impl Opened {
    /// Opens the node in `dir`, creating it if missing.
    pub fn new(dir: &Path, options: &NodeOptions) -> Result<Opened, Failure> {
        if dir.is_file() {
            let file = dir.display();
            let message = format!(
                "{file} is a file, and Quorumlite keeps a database in a directory: \
                 `quorumlite load DIR {file}` creates one from an SQLite file"
            );
            return Err(Failure::usage(message));
        }
        let config = options.config(dir)?;
        let threads = threads()?;
        let node = threads.block_on(unless_interrupted(async { Ok(Node::open(config).await?) }))?;
        Ok(Opened { node, threads })
    }

    pub fn close(self) -> Result<(), Failure> {
        self.threads.block_on(unless_interrupted(async { Ok(self.node.close().await?) }))
    }
}

/// Opens the node in `dir`, runs `work` (Ctrl-C cancels it), and closes the node even on failure.
pub fn with_node<T>(
    dir: &Path,
    options: &NodeOptions,
    work: impl AsyncFnOnce(&Node) -> Result<T, Failure>,
) -> Result<T, Failure> {
    let opened = Opened::new(dir, options)?;
    let done = opened.threads.block_on(unless_interrupted(work(&opened.node)));
    let closed = opened.close();
    let done = done?;
    closed.map(|()| done)
}

/// # Errors
/// `Config` if `dir` has no database. Opening it would create one by accident.
pub fn require_database(dir: &Path) -> Result<(), Failure> {
    if dir.join("node").is_file() {
        return Ok(());
    }
    let message = format!(
        "{} holds no database: check the path, or create one with `quorumlite shell`",
        dir.display()
    );
    Err(Error::config("CONFIG_DIRECTORY", message).into())
}

/// Drops `work` at Ctrl-C.
pub async fn unless_interrupted<T>(
    work: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    tokio::select! {
        done = work => done,
        received = tokio::signal::ctrl_c() => {
            received?;
            Err(Failure::Interrupted)
        }
    }
}

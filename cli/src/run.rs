//! [`Opened`]: a node that was opened for one command.

use std::path::Path;
use std::sync::OnceLock;

use quorumlite::host::{Runtime, runtime};
use quorumlite::{Error, Node};

use crate::failure::Failure;
use crate::node_options::NodeOptions;

/// The threads of this process. They end with it: one of them may wait for standard input for ever.
///
/// # Errors
/// `Unavailable` where the system gives none.
pub fn threads() -> Result<&'static Runtime, Failure> {
    static THREADS: OnceLock<Runtime> = OnceLock::new();
    if let Some(threads) = THREADS.get() {
        return Ok(threads);
    }
    let threads = runtime()?;
    Ok(THREADS.get_or_init(|| threads))
}

/// See the module's documentation.
pub struct Opened {
    pub node: Node,
    pub threads: &'static Runtime,
}

impl Opened {
    /// Opens the node in `dir`, which is made where there is none.
    pub fn new(dir: &Path, options: &NodeOptions) -> Result<Opened, Failure> {
        if dir.is_file() {
            let file = dir.display();
            let message = format!(
                "{file} is a file, and Quorumlite keeps a database in a directory: \
                 `quorumlite load DIR {file}` makes one with what is in an SQLite file"
            );
            return Err(Failure::wrong(message));
        }
        let config = options.config(dir)?;
        let threads = threads()?;
        let node = threads.block_on(unless_interrupted(async { Ok(Node::open(config).await?) }))?;
        Ok(Opened { node, threads })
    }

    /// Closes it.
    pub fn close(self) -> Result<(), Failure> {
        self.threads.block_on(unless_interrupted(async { Ok(self.node.close().await?) }))
    }
}

/// Has `work` done by the node in `dir`, and closes it whatever comes.
///
/// # Errors
/// Those of opening, of the work and of closing, and Ctrl-C at any time.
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
/// `Config` where `dir` has no node: to open it would make one, for which nobody has asked.
pub fn check_there(dir: &Path) -> Result<(), Failure> {
    if dir.join("node").is_file() {
        return Ok(());
    }
    let message = format!(
        "{} holds no database of Quorumlite: is the path right? `quorumlite shell` makes one",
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
        heard = tokio::signal::ctrl_c() => {
            heard?;
            Err(Failure::Interrupted)
        }
    }
}

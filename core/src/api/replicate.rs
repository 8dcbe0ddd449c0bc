//! [`replicate`]: one call after which sqlx, Diesel, SeaORM and rusqlite use replicated files.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use quorumlite_base::env;
use quorumlite_base::env::runtime::{Runtime, runtime};
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::host::per_process::PerProcess;
use quorumlite_base::sync::Mutex;
use quorumlite_pages::Places;
use quorumlite_pages::proto::{Runner, Supervise};
use quorumlite_vfs::Mount;
use tokio::sync::oneshot;
use tokio::task::unconstrained;

use crate::api::driver::vfs_options;
use crate::{Config, Node};

const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Opens a node for the SQLite file, folder or pattern `database`, and makes it serve every
/// connection that this process opens there afterwards, with any library that is built on
/// `libsqlite3-sys`.
///
/// ```
/// # fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let dir = tempfile::tempdir()?;
/// # std::env::set_current_dir(&dir)?;
/// quorumlite::replicate("app.db")?;
///
/// let db = rusqlite::Connection::open("app.db")?;
/// db.execute("CREATE TABLE visit(at)", ())?;
/// # Ok(())
/// # }
/// ```
///
/// Under `quorumlite run`, this uses the node of `run`, which provides the cluster and the
/// failover. Otherwise the node is standalone: [`replicate_with`] takes the options of a cluster.
///
/// The call blocks until the node is ready, and works with or without an async runtime. The node
/// has its own threads, and stays open until the process ends or [`Node::close`] is called.
///
/// # Errors
/// As [`replicate_with`].
pub fn replicate(database: impl AsRef<Path>) -> Result<Node> {
    replicate_with([database], |config| config)
}

/// As [`replicate`], for several `databases`. `configure` adds options to the node's [`Config`].
///
/// The first of `databases` determines the data directory, as the first `--database` of
/// `quorumlite run` does. An existing file is adopted.
///
/// ```no_run
/// let peers = ["10.0.0.1:7001", "10.0.0.2:7001", "10.0.0.3:7001"];
/// let secret = std::env::var("DB_SECRET").unwrap_or_default();
/// quorumlite::replicate_with(["app.db"], |config| config.listen(peers[0]).peers(peers).secret(secret))?;
/// # Ok::<_, quorumlite::Error>(())
/// ```
///
/// # Errors
/// `Config` (`CONFIG_DATABASES`) for an unusable path, or one that the `quorumlite run` of this
/// process does not replicate. Those of [`Node::open`]. Why an existing file could not be adopted.
pub fn replicate_with(
    databases: impl IntoIterator<Item = impl AsRef<Path>>,
    configure: impl FnOnce(Config) -> Config,
) -> Result<Node> {
    let databases: Vec<_> = databases.into_iter().map(|path| path.as_ref().to_owned()).collect();
    let supervised = Mount::from_environment()?;
    let mount = match &supervised {
        Some(mount) => databases
            .iter()
            .try_for_each(|path| check_covers(mount, path))
            .map(|()| mount.clone())?,
        None => mount(&databases)?,
    };
    let node = open(configure(Config::new(mount.dir())));
    let node = node.inspect_err(|_| mount.close())?;
    let options = vfs_options(&node, None, None);
    mount.set_options(options);
    quorumlite_sqlite::initialize().and_then(|()| quorumlite_vfs::register_bundled(true))?;
    // Without the mount, a connection would write to the plain file.
    std::mem::forget((mount.clone(), node.clone()));
    if supervised.is_none() {
        if node.is_owner() {
            mount.places().save_arguments(&databases)?;
        }
        await_existing_files(&mount, options.timeout)?;
        let request =
            Supervise { runner: Runner::Library.into(), is_instance: true, ..Supervise::default() };
        std::mem::forget(mount.supervise(request, options.timeout)?);
    }
    Ok(node)
}

/// Waits until the cluster has adopted the files with which its machines have started.
fn await_existing_files(mount: &Mount, timeout: Duration) -> Result<()> {
    let deadline = env::now() + timeout;
    while let Some(reason) = mount.compare_files(false)? {
        if env::now() >= deadline {
            return Err(Error::new(ErrorCode::DatabaseUnavailable, reason));
        }
        env::block_for(RETRY_INTERVAL);
    }
    Ok(())
}

fn mount(databases: &[PathBuf]) -> Result<Arc<Mount>> {
    let places = crate::api::places::set_places(crate::api::places::parse_places(databases)?)?;
    places.search_links(usize::MAX);
    Mount::open(&quorumlite_cluster::canonical(places.dir())?)
}

fn check_covers(mount: &Mount, database: &Path) -> Result<()> {
    if mount.places().overlaps(&Places::parse(&[database.to_owned()])?) {
        return Ok(());
    }
    let message =
        format!("`quorumlite run` does not replicate {0}: add --database {0}", database.display());
    Err(Error::new(ErrorCode::ConfigDatabases, message))
}

/// The caller may be a task of another runtime, on which `block_on` would panic.
fn open(config: Config) -> Result<Node> {
    static RUNTIME: PerProcess<Mutex<Option<Runtime>>> = PerProcess::new();
    let (opened, result) = oneshot::channel();
    let open = async move { _ = opened.send(Node::open(config).await) };
    match &mut *RUNTIME.get().lock() {
        Some(threads) => threads.spawn(open),
        none => none.insert(runtime()?).spawn(open),
    };
    match env::park_until(unconstrained(result), None, || false) {
        Ok(Ok(opened)) => opened,
        _ => Err(Error::closed()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_that_run_does_not_replicate_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let mount = mount(&[dir.path().join("data/")]).unwrap();
        check_covers(&mount, &dir.path().join("data/app.db")).unwrap();
        let error = check_covers(&mount, &dir.path().join("other.db")).unwrap_err();
        assert!(error.message().contains("add --database"), "{error}");
    }
}

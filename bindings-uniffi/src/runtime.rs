//! Process-wide state: the runtime, and the list of open nodes to close at exit.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{LazyLock, OnceLock, mpsc};
use std::time::Duration;

use parking_lot::Mutex;
use quorumlite::Node;
use quorumlite::host::Runtime;

use crate::error::NativeError;

/// The longest time that [`close_all`] may be asked to wait.
const MAX_CLOSE_TIMEOUT: Duration = Duration::from_secs(60);

/// Never dropped: its threads end with the process.
static RUNTIME: OnceLock<Runtime> = OnceLock::new();
static STARTING: Mutex<()> = Mutex::new(());
static OPEN: LazyLock<Mutex<HashMap<u64, Node>>> = LazyLock::new(Mutex::default);
static IS_EXITING: AtomicBool = AtomicBool::new(false);
static NEXT_KEY: AtomicU64 = AtomicU64::new(1);

/// The runtime, started on first use.
///
/// # Errors
/// `Unavailable` if the system is out of threads or file descriptors.
pub(crate) fn runtime() -> Result<&'static Runtime, NativeError> {
    let _guard = RUNTIME.get().is_none().then(|| STARTING.lock());
    if let Some(runtime) = RUNTIME.get() {
        return Ok(runtime);
    }
    let runtime = quorumlite::host::runtime()?;
    Ok(RUNTIME.get_or_init(|| runtime))
}

/// Registers an open node and returns its key for [`unregister`].
pub(crate) fn register(node: Node) -> u64 {
    let key = NEXT_KEY.fetch_add(1, Ordering::Relaxed);
    OPEN.lock().insert(key, node);
    key
}

/// Unregisters a node. Returns `None` if it was already unregistered.
pub(crate) fn unregister(key: u64) -> Option<Node> {
    OPEN.lock().remove(&key)
}

/// The number of handles that are open in this process.
#[uniffi::export]
pub fn open_nodes() -> u64 {
    OPEN.lock().len() as u64
}

/// Whether [`close_all`] was called. A node then closes with its last connection.
pub(crate) fn is_exiting() -> bool {
    IS_EXITING.load(Ordering::SeqCst)
}

/// Closes every open node, for process exit. Blocks for up to `seconds` (at most 60) and returns
/// whether all closed in time. Blocking connections stay usable, for other shutdown hooks.
#[uniffi::export]
pub fn close_all(seconds: f64) -> bool {
    let timeout = Duration::try_from_secs_f64(seconds).unwrap_or_default().min(MAX_CLOSE_TIMEOUT);
    let nodes: Vec<(u64, Node)> = OPEN.lock().iter().map(|(k, n)| (*k, n.clone())).collect();
    let Ok(runtime) = runtime() else { return nodes.is_empty() };
    let (running, all_done) = mpsc::channel::<()>();
    for (key, node) in nodes {
        let running = running.clone();
        runtime.spawn(async move {
            let _ = node.close().await;
            unregister(key);
            drop(running);
        });
    }
    IS_EXITING.store(true, Ordering::SeqCst);
    runtime.spawn(async move {
        quorumlite::driver::close_lingering().await;
        drop(running);
    });
    // Nothing is ever sent: it ends when the last node has dropped its sender.
    all_done.recv_timeout(timeout) == Err(mpsc::RecvTimeoutError::Disconnected)
}

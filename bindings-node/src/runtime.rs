//! Per-process state: the runtime and the open nodes. Each environment (the main thread or a
//! worker) closes its own nodes when it exits.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{LazyLock, OnceLock, mpsc};
use std::time::Duration;

use napi::Env;
use napi::bindgen_prelude::Function;
use napi::threadsafe_function::ThreadsafeFunctionCallMode;
use napi_derive::napi;
use parking_lot::Mutex;
use quorumlite::Node;
use quorumlite::driver::{self, SharedNode};
use quorumlite::host::Runtime;

/// How long the end of an environment may wait for its open nodes to close, including a handover.
const EXIT_TIMEOUT: Duration = Duration::from_secs(10);

/// Never dropped: its threads end with the process.
static RUNTIME: OnceLock<Runtime> = OnceLock::new();
static STARTING: Mutex<()> = Mutex::new(());
static OPEN: LazyLock<Mutex<Open>> = LazyLock::new(Mutex::default);
static NEXT_KEY: AtomicU64 = AtomicU64::new(1);

/// An environment's reference to a node.
pub(crate) enum Handle {
    Owned(Node),
    /// Other connections may use the same handle, also in other environments.
    Shared(SharedNode),
}

impl Handle {
    pub(crate) fn node(&self) -> &Node {
        match self {
            Handle::Owned(node) => node,
            Handle::Shared(shared) => shared.node(),
        }
    }

    pub(crate) async fn close(self) -> quorumlite::Result<()> {
        match self {
            Handle::Owned(node) => node.close().await,
            Handle::Shared(shared) => match shared.release() {
                Some(closing) => closing.await,
                None => Ok(()),
            },
        }
    }
}

#[derive(Default)]
struct Open {
    nodes: HashMap<u64, (EnvId, Handle)>,
    /// Environments whose end is watched.
    watched: Vec<EnvId>,
}

/// An environment of Node.js: the address of its `napi_env`.
type EnvId = usize;

/// The runtime, started on first use.
///
/// # Errors
/// Where its threads cannot be started.
pub(crate) fn runtime() -> quorumlite::Result<&'static Runtime> {
    if let Some(runtime) = RUNTIME.get() {
        return Ok(runtime);
    }
    let _guard = STARTING.lock();
    if let Some(runtime) = RUNTIME.get() {
        return Ok(runtime);
    }
    #[cfg(feature = "http")]
    quorumlite_http::install();
    let runtime = quorumlite::host::runtime()?;
    Ok(RUNTIME.get_or_init(|| runtime))
}

/// Calls `callback` once `event` has happened. That does not keep the process alive.
pub(crate) fn call_after(
    event: impl Future<Output = ()> + Send + 'static,
    callback: Function<'_, (), ()>,
) -> napi::Result<()> {
    let wake = callback.build_threadsafe_function::<()>().weak::<true>();
    let wake = wake.callee_handled::<false>().build()?;
    runtime().map_err(|e| napi::Error::from_reason(e.to_string()))?.spawn(async move {
        event.await;
        wake.call((), ThreadsafeFunctionCallMode::NonBlocking);
    });
    Ok(())
}

/// Registers a node to close when its environment exits. The key is for [`unregister`].
pub(crate) fn register(env: Env, node: Handle) -> napi::Result<u64> {
    let id = env.raw() as EnvId;
    let key = NEXT_KEY.fetch_add(1, Ordering::Relaxed);
    let watched = {
        let mut open = OPEN.lock();
        open.nodes.insert(key, (id, node));
        let watched = open.watched.contains(&id);
        if !watched {
            open.watched.push(id);
        }
        watched
    };
    if !watched {
        // This also runs when a worker is terminated, and JavaScript can no longer run.
        env.add_env_cleanup_hook(id, |id| {
            close_all(id, false);
            OPEN.lock().watched.retain(|watched| *watched != id);
        })?;
    }
    Ok(key)
}

/// Takes a node off the list; none if it was taken before.
pub(crate) fn unregister(key: u64) -> Option<Handle> {
    OPEN.lock().nodes.remove(&key).map(|(_, node)| node)
}

/// Closes the open nodes of one environment; waits, but not longer than [`EXIT_TIMEOUT`].
fn close_all(id: EnvId, ends_process: bool) {
    // Do not start a runtime just to shut down.
    let Some(runtime) = RUNTIME.get() else { return };
    let own: Vec<_> = OPEN.lock().nodes.extract_if(|_, (env, _)| *env == id).collect();
    let closes: Vec<_> =
        own.into_iter().map(|(_, (_, node))| runtime.spawn(node.close())).collect();
    let (running, all_done) = mpsc::channel::<()>();
    runtime.spawn(async move {
        for close in closes {
            let _ = close.await;
        }
        if ends_process {
            driver::close_shared().await;
        } else {
            // The main thread has no exit hook unless it has loaded this module too.
            driver::close_lingering().await;
        }
        drop(running);
    });
    // Nothing is ever sent: it ends when the sender is dropped.
    let _ = all_done.recv_timeout(EXIT_TIMEOUT);
}

/// Closes the open nodes of the calling environment, within 10 seconds. For its `exit` event.
#[napi]
pub fn shutdown(env: Env, is_main_thread: bool) {
    close_all(env.raw() as EnvId, is_main_thread);
}

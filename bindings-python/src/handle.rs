//! [`Handle`]: the lifetime of an open node, across `close()`, `fork()` and exit.

use std::mem::ManuallyDrop;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};

use quorumlite::driver::SharedNode;
use quorumlite::{Database, Node};
use quorumlite_ffi::SqlHandle;

use crate::errors::Failure;
use crate::lock::lock;
use crate::outcome::{Outcome, Success};
use crate::process::Process;

type Closing = Pin<Box<dyn Future<Output = quorumlite::Result<()>> + Send>>;

/// An open node of this process. Dropped without `close`, it closes in the background.
pub(crate) struct Handle {
    pub(crate) process: &'static Process,
    pub(crate) key: u64,
    /// None once closing has begun; `process` has it until that has ended.
    node: Mutex<Option<Arc<SqlHandle>>>,
    /// Present if other connections may use `node`. Closing then only releases it.
    shared: Option<Mutex<Option<SharedNode>>>,
}

impl Handle {
    pub(crate) fn new(process: &'static Process, node: Node) -> Self {
        let key = process.register(node.clone());
        Handle { process, key, node: opened(node), shared: None }
    }

    pub(crate) fn shared(process: &'static Process, shared: SharedNode) -> Self {
        let mut handle = Handle::new(process, shared.node().clone());
        handle.shared = Some(Mutex::new(Some(shared)));
        handle
    }

    /// A handle on another database of the node with this `key`. Closing it leaves that node open.
    pub(crate) fn borrowed(process: &'static Process, key: u64, node: Node) -> Self {
        Handle { process, key, node: opened(node), shared: Some(Mutex::new(None)) }
    }

    /// Fails as [`Handle::sql`] does.
    pub(crate) fn node(&self) -> Result<Node, Failure> {
        self.sql().map(|sql| database(&sql).node())
    }

    /// The database, unless this is a child of its process, the interpreter is exiting, or it was
    /// closed. The order matters: after a fork not even the lock may be touched.
    pub(crate) fn sql(&self) -> Result<Arc<SqlHandle>, Failure> {
        if self.process.forked() {
            return Err(Failure::Forked);
        }
        if self.process.stopping() {
            return Err(Failure::closed());
        }
        lock(&self.node).clone().ok_or_else(Failure::closed)
    }

    /// Starts closing, or joins a close in progress. `None` if there is nothing to wait for.
    pub(crate) fn closing(&self) -> Option<impl Future<Output = Outcome> + Send + use<>> {
        let _closed = lock(&self.node).take();
        let process = self.process;
        let key = self.key;
        let closing: Closing = if let Some(shared) = &self.shared {
            let shared = lock(shared).take()?;
            let Some(closing) = shared.release() else {
                process.forget(key);
                return None;
            };
            closing
        } else {
            Box::pin(process.registered(key)?.close())
        };
        Some(async move {
            let result = closing.await;
            process.forget(key);
            result.map(|()| Success::Done).map_err(Failure::from)
        })
    }
}

fn opened(node: Node) -> Mutex<Option<Arc<SqlHandle>>> {
    Mutex::new(Some(Arc::new(SqlHandle::Database(node.into()))))
}

/// Unwraps the result of [`Handle::sql`].
pub(crate) fn database(handle: &SqlHandle) -> &Database {
    let SqlHandle::Database(database) = handle else { unreachable!("see `opened`") };
    database
}

impl Drop for Handle {
    fn drop(&mut self) {
        if self.process.forked() {
            // Copies of another process's threads and files: freeing them could wait forever.
            let node = self.node.get_mut().unwrap_or_else(PoisonError::into_inner).take();
            let _ = ManuallyDrop::new((node, self.shared.take()));
        } else if let Some(closing) = self.closing()
            && let Ok(runtime) = self.process.runtime()
        {
            runtime.spawn(closing);
        }
    }
}

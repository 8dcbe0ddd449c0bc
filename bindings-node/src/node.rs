//! [`NativeNode`]: the core's `Node` for JavaScript. Each verb starts an operation.

use napi::bindgen_prelude::Object;
use napi::{Env, Result};
use napi_derive::napi;
use quorumlite::host::absolute;
use quorumlite::{BackupOptions, Config, LoadOptions, Node, ReadOptions, WriteOptions};

use crate::backup::{NativeBackup, NativeUpload};
use crate::config::{seconds, voter_policy};
use crate::convert::{Parameters, statement};
use crate::events::NativeEvents;
use crate::generated::Status;
use crate::operation::{Cancel, OnCancel, block, ended, guarded, outcome, start};
use crate::outcome::{Success, given};
use crate::queue::NativeQueuedWrite;
use crate::runtime::{Handle, register, runtime, unregister};
use crate::session::{NativeSession, SessionOptions};
use crate::stream::NativeStream;
use crate::transaction::{NativeAttempts, TransactionOptions};

/// The options of `open`, described in `ts/types.ts`; `ts/arguments.ts` has checked their types.
#[napi(object, object_to_js = false)]
pub struct OpenOptions {
    pub config: crate::generated::Config,
    pub bigint: Option<bool>,
}

/// Starts to open a node.
#[napi]
pub fn open<'e>(env: &'e Env, options: OpenOptions, cancel: Cancel<'_>) -> Result<Object<'e>> {
    let bigint = options.bigint.unwrap_or_default();
    match Config::try_from(options.config) {
        Ok(config) => start(env, bigint, cancel, OnCancel::Abandon, async move {
            Node::open(config).await.map(Handle::Owned).map(NativeNode::success)
        }),
        Err(e) => ended(env, e),
    }
}

/// The native side of a node. Dropped without `close`, it closes in the background.
#[napi]
pub struct NativeNode {
    pub(crate) node: Node,
    pub(crate) key: u64,
    pub(crate) bigint: bool,
}

impl NativeNode {
    /// A node that is open, owned by the environment `env`.
    pub(crate) fn new(env: Env, handle: Handle, bigint: bool) -> Result<Self> {
        let node = handle.node().clone();
        let key = register(env, handle)?;
        Ok(NativeNode { node, key, bigint })
    }

    /// Starts a read, which stops if it is cancelled.
    fn start_read<'e, F>(&self, env: &'e Env, cancel: Cancel<'_>, work: F) -> Result<Object<'e>>
    where
        F: Future<Output = quorumlite::Result<Success>> + Send + 'static,
    {
        start(env, self.bigint, cancel, OnCancel::Abandon, work)
    }

    fn start<'e, F>(&self, env: &'e Env, cancel: Cancel<'_>, work: F) -> Result<Object<'e>>
    where
        F: Future<Output = quorumlite::Result<Success>> + Send + 'static,
    {
        start(env, self.bigint, cancel, OnCancel::Detach, work)
    }

    pub(crate) fn success(node: Handle) -> Success {
        Success::custom(move |env, bigint| given(env, NativeNode::new(*env, node, bigint)?))
    }
}

impl Drop for NativeNode {
    fn drop(&mut self) {
        if let Some(node) = unregister(self.key)
            && let Ok(runtime) = runtime()
        {
            runtime.spawn(node.close());
        }
    }
}

fn write_options(timeout: Option<f64>, key: Option<String>) -> quorumlite::Result<WriteOptions> {
    Ok(WriteOptions { timeout: seconds("timeout", timeout)?, key })
}

/// The options of `query`, described in `ts/types.ts`.
#[napi(object, object_to_js = false)]
pub struct QueryOptions {
    pub consistency: Option<String>,
    pub max_staleness: Option<f64>,
    pub timeout: Option<f64>,
    /// Of `queryStream` only.
    pub idle_timeout: Option<f64>,
}

/// The arguments of an `AdminCommand`, and its timeout in seconds.
#[napi(object, object_to_js = false)]
pub struct AdminArguments {
    pub node_id: Option<String>,
    pub index: Option<f64>,
    pub force: Option<bool>,
    pub timeout: Option<f64>,
}

fn read_options(o: QueryOptions) -> quorumlite::Result<ReadOptions> {
    Ok(ReadOptions {
        consistency: o.consistency.map(|level| level.parse()).transpose()?,
        max_staleness: seconds("maxStaleness", o.max_staleness)?,
        timeout: seconds("timeout", o.timeout)?,
        idle_timeout: seconds("idleTimeout", o.idle_timeout)?,
        ..ReadOptions::default()
    })
}

#[napi]
impl NativeNode {
    /// See `Node.execute` in `ts/node.ts`; likewise for the methods below.
    #[napi]
    pub fn execute<'e>(
        &self,
        env: &'e Env,
        sql: String,
        params: Parameters,
        timeout: Option<f64>,
        key: Option<String>,
        cancel: Cancel<'_>,
    ) -> Result<Object<'e>> {
        let (node, statement) = (self.node.clone(), statement(sql, params));
        match write_options(timeout, key) {
            Ok(options) => self.start(env, cancel, async move {
                node.execute_with(statement, options).await.map(Success::Executed)
            }),
            Err(e) => ended(env, e),
        }
    }

    #[napi]
    pub fn driver_consistency(&self) -> &'static str {
        quorumlite::driver::default_consistency(&self.node).as_str()
    }

    /// `sqls` and `params` have the same length.
    #[napi]
    pub fn execute_batch<'e>(
        &self,
        env: &'e Env,
        sqls: Vec<String>,
        params: Vec<Parameters>,
        timeout: Option<f64>,
        key: Option<String>,
        cancel: Cancel<'_>,
    ) -> Result<Object<'e>> {
        let node = self.node.clone();
        let statements = sqls.into_iter().zip(params).map(|(s, p)| statement(s, p)).collect();
        match write_options(timeout, key) {
            Ok(options) => self.start(env, cancel, async move {
                node.execute_batch_with(statements, options).await.map(Success::Batch)
            }),
            Err(e) => ended(env, e),
        }
    }

    /// A write that is cancelled while the queue is full is not queued.
    #[napi]
    pub fn enqueue<'e>(
        &self,
        env: &'e Env,
        sql: String,
        params: Parameters,
        timeout: Option<f64>,
        key: Option<String>,
        cancel: Cancel<'_>,
    ) -> Result<Object<'e>> {
        match write_options(timeout, key) {
            Ok(options) => {
                // This fixes the write's position in the queue.
                let taken = self.node.enqueue_with(statement(sql, params), options);
                start(env, self.bigint, cancel, OnCancel::Abandon, async move {
                    taken.await.map(NativeQueuedWrite::success)
                })
            }
            Err(e) => ended(env, e),
        }
    }

    #[napi]
    pub fn flush<'e>(
        &self,
        env: &'e Env,
        timeout: Option<f64>,
        cancel: Cancel<'_>,
    ) -> Result<Object<'e>> {
        let node = self.node.clone();
        match seconds("timeout", timeout) {
            Ok(timeout) => {
                self.start(
                    env,
                    cancel,
                    async move { node.flush(timeout).await.map(|()| Success::Done) },
                )
            }
            Err(e) => ended(env, e),
        }
    }

    #[napi]
    pub fn query<'e>(
        &self,
        env: &'e Env,
        sql: String,
        params: Parameters,
        options: Option<QueryOptions>,
        inline: bool,
        cancel: Cancel<'_>,
    ) -> Result<Object<'e>> {
        let statement = statement(sql, params);
        let options = match options.map(read_options).transpose() {
            Ok(options) => options.unwrap_or_default(),
            Err(e) => return ended(env, e),
        };
        if inline
            && let Ok(Some(rows)) = guarded(|| self.node.try_query_inline(&statement, &options))
        {
            return outcome(env, self.bigint, Ok(Success::Rows(rows)));
        }
        let node = self.node.clone();
        self.start_read(env, cancel, async move {
            node.query_with(statement, options).await.map(Success::Rows)
        })
    }

    /// `{ value }` or `{ failure }`, not a promise.
    #[napi]
    pub fn query_sync<'e>(
        &self,
        env: &'e Env,
        sql: String,
        params: Parameters,
        options: Option<QueryOptions>,
    ) -> Result<Object<'e>> {
        let statement = statement(sql, params);
        let options = match options.map(read_options).transpose() {
            Ok(options) => options.unwrap_or_default(),
            Err(e) => return ended(env, e),
        };
        let now = guarded(|| self.node.try_query_blocking(&statement, &options)).transpose();
        let rows = now.unwrap_or_else(|| block(self.node.query_with(statement, options)));
        outcome(env, self.bigint, rows.map(Success::Rows))
    }

    #[napi]
    pub fn query_stream<'e>(
        &self,
        env: &'e Env,
        sql: String,
        params: Parameters,
        options: QueryOptions,
        cancel: Cancel<'_>,
    ) -> Result<Object<'e>> {
        let (node, statement) = (self.node.clone(), statement(sql, params));
        match read_options(options) {
            Ok(options) => self.start_read(env, cancel, async move {
                node.query_stream(statement, options).await.map(NativeStream::success)
            }),
            Err(e) => ended(env, e),
        }
    }

    /// `{ value }` or `{ failure }`, not a promise.
    #[napi]
    pub fn attempts<'e>(&self, env: &'e Env, options: TransactionOptions) -> Result<Object<'e>> {
        match quorumlite::TransactionOptions::try_from(options) {
            Ok(options) => {
                given(env, NativeAttempts::new(self.node.attempts(options), self.bigint))
            }
            Err(e) => ended(env, e),
        }
    }

    /// `{ value }` or `{ failure }`, not a promise.
    #[napi]
    pub fn session<'e>(&self, env: &'e Env, options: SessionOptions) -> Result<Object<'e>> {
        match NativeSession::open(&self.node, options, self.bigint) {
            Ok(session) => given(env, session),
            Err(e) => ended(env, e),
        }
    }

    #[napi]
    pub fn execute_script<'e>(
        &self,
        env: &'e Env,
        script: String,
        timeout: Option<f64>,
        cancel: Cancel<'_>,
    ) -> Result<Object<'e>> {
        let node = self.node.clone();
        match write_options(timeout, None) {
            Ok(options) => self.start(env, cancel, async move {
                node.execute_script(script, options).await.map(Success::Script)
            }),
            Err(e) => ended(env, e),
        }
    }

    #[napi]
    pub fn execute_script_file<'e>(
        &self,
        env: &'e Env,
        path: String,
        timeout: Option<f64>,
        cancel: Cancel<'_>,
    ) -> Result<Object<'e>> {
        let node = self.node.clone();
        match write_options(timeout, None) {
            Ok(options) => self.start(env, cancel, async move {
                node.execute_script_file(path, options).await.map(Success::Script)
            }),
            Err(e) => ended(env, e),
        }
    }

    /// As `status`. Without a path its steps have the bytes.
    #[napi]
    #[allow(clippy::too_many_arguments, reason = "one per option of the TypeScript API")]
    pub fn backup<'e>(
        &self,
        env: &'e Env,
        path: Option<String>,
        format: String,
        overwrite: bool,
        vacuum: bool,
        compress: bool,
        after: f64,
    ) -> Result<Object<'e>> {
        let (path, after) = (path.map(|path| absolute(path.into())), after as u64);
        match format.parse() {
            Ok(format) => {
                let options = BackupOptions {
                    format,
                    overwrite,
                    vacuum,
                    compress,
                    after,
                    ..BackupOptions::default()
                };
                given(env, NativeBackup { backup: self.node.begin_backup(path, options).into() })
            }
            Err(e) => ended(env, e),
        }
    }

    #[napi]
    pub fn upload(&self) -> NativeUpload {
        NativeUpload { upload: self.node.begin_load().into() }
    }

    #[napi]
    pub fn load<'e>(&self, env: &'e Env, path: String, cancel: Cancel<'_>) -> Result<Object<'e>> {
        let (node, path) = (self.node.clone(), absolute(path.into()));
        self.start_read(env, cancel, async move {
            node.load(path, LoadOptions::default()).await.map(Success::Backup)
        })
    }

    /// `{ value }` or `{ failure }`, not a promise.
    #[napi]
    pub fn status<'e>(&self, env: &'e Env) -> Result<Object<'e>> {
        match self.node.status() {
            Ok(s) => given(env, Status::from(s)),
            Err(e) => ended(env, e),
        }
    }

    /// As `status`.
    #[napi]
    pub fn events<'e>(&self, env: &'e Env) -> Result<Object<'e>> {
        match self.node.events() {
            Ok(events) => given(env, NativeEvents::new(events)),
            Err(e) => ended(env, e),
        }
    }

    /// As `status`.
    #[napi]
    pub fn metrics_text<'e>(&self, env: &'e Env) -> Result<Object<'e>> {
        match self.node.metrics_text() {
            Ok(text) => given(env, text),
            Err(e) => ended(env, e),
        }
    }

    #[napi]
    pub fn members<'e>(&self, env: &'e Env, cancel: Cancel<'_>) -> Result<Object<'e>> {
        let node = self.node.clone();
        self.start(env, cancel, async move { node.members().await.map(Success::Members) })
    }

    #[napi]
    pub fn wait_for_leader<'e>(
        &self,
        env: &'e Env,
        timeout: Option<f64>,
        cancel: Cancel<'_>,
    ) -> Result<Object<'e>> {
        let node = self.node.clone();
        match seconds("timeout", timeout) {
            Ok(timeout) => self.start(env, cancel, async move {
                node.wait_for_leader(timeout).await.map(Success::Text)
            }),
            Err(e) => ended(env, e),
        }
    }

    /// Starts `Node::admin`.
    #[napi]
    pub fn admin<'e>(
        &self,
        env: &'e Env,
        name: String,
        arguments: AdminArguments,
        cancel: Cancel<'_>,
    ) -> Result<Object<'e>> {
        let node = self.node.clone();
        let command = quorumlite::AdminCommand {
            name,
            node_id: arguments.node_id.unwrap_or_default(),
            index: arguments.index.unwrap_or_default() as u64,
            force: arguments.force.unwrap_or_default(),
        };
        self.start(env, cancel, async move {
            node.admin(command, seconds("timeout", arguments.timeout)?)
                .await
                .map(|()| Success::Done)
        })
    }

    #[napi]
    pub fn keep_voters<'e>(
        &self,
        env: &'e Env,
        voters: Option<u32>,
        replace_after: Option<f64>,
        remove_after: Option<f64>,
        timeout: Option<f64>,
        cancel: Cancel<'_>,
    ) -> Result<Object<'e>> {
        let node = self.node.clone();
        let options = voter_policy(voters, replace_after, remove_after)
            .and_then(|policy| Ok((policy, seconds("timeout", timeout)?)));
        match options {
            Ok((policy, timeout)) => self.start(env, cancel, async move {
                node.keep_voters(policy, timeout).await.map(|()| Success::Done)
            }),
            Err(e) => ended(env, e),
        }
    }

    #[napi]
    pub fn content_hash<'e>(&self, env: &'e Env, cancel: Cancel<'_>) -> Result<Object<'e>> {
        let node = self.node.clone();
        self.start(env, cancel, async move { node.content_hash().await.map(Success::Hash) })
    }

    #[napi]
    pub fn is_owner(&self) -> bool {
        self.node.is_owner()
    }

    /// Further calls wait for the same shutdown.
    #[napi]
    pub fn close<'e>(&self, env: &'e Env) -> Result<Object<'e>> {
        let (node, key) = (self.node.clone(), self.key);
        self.start(env, None, async move {
            let closed = node.close().await;
            unregister(key);
            closed.map(|()| Success::Done)
        })
    }
}

//! [`NativeNode`]: the core's `Node` for JavaScript.

use napi::bindgen_prelude::JavaScriptClassExt;
use napi_derive::napi;
use quorumlite::{Config, Node};
use quorumlite_ffi::SqlHandle;

use crate::config::{seconds, voter_policy};
use crate::convert::Sql;
use crate::events::NativeEvents;
use crate::generated::{ScriptSummary, SessionOptions, Status, WriteOptions};
use crate::operation::{Call, Cancel};
use crate::outcome::Lazy;
use crate::queue::NativeQueuedWrite;
use crate::runtime::{Handle, register, runtime, unregister};
use crate::session::NativeSession;
use crate::statements::NativeStatements;
use crate::ts;

/// The options of `open`, described in `ts/types.ts`; `ts/arguments.ts` has checked their types.
#[napi(object, object_to_js = false)]
pub struct OpenOptions {
    pub config: crate::generated::Config,
    pub bigint: Option<bool>,
}

/// The options of `keepVoters`.
#[napi(object, object_to_js = false)]
pub struct VoterArguments {
    pub replace_after: Option<f64>,
    pub remove_after: Option<f64>,
    pub timeout: Option<f64>,
}

#[napi]
pub fn open(options: OpenOptions, cancel: Cancel<'_>) -> Call<ts::NativeNode> {
    let config = Config::try_from(options.config);
    let bigint = options.bigint.unwrap_or_default();
    Call::abandoned(cancel, async move {
        Ok(NativeNode::lazy(Handle::Owned(Node::open(config?).await?), bigint))
    })
    .spawned()
}

/// The native side of a node, or of one of its databases. A node that is dropped without `close`
/// closes in the background.
#[napi]
pub struct NativeNode {
    pub(crate) node: Node,
    pub(crate) key: u64,
    /// Every INTEGER becomes a BigInt, also one that a number could hold.
    pub(crate) bigint: bool,
}

impl NativeNode {
    /// The environment that receives the node owns it.
    pub(crate) fn lazy(handle: Handle, bigint: bool) -> Lazy {
        Lazy::new(move |env| {
            let node = handle.node().clone();
            let key = register(*env, handle)?;
            Ok(NativeNode { node, key, bigint }.into_instance(env)?.as_object(env))
        })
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

#[napi]
impl NativeNode {
    #[napi]
    pub fn statements(&self) -> NativeStatements {
        NativeStatements::new(SqlHandle::Database(self.node.clone().into()), self.bigint)
    }

    /// The name of the database.
    #[napi(getter)]
    pub fn name(&self) -> String {
        self.node.name().to_owned()
    }

    /// Fails if a write would wait for `enclosing`, a transaction of the caller.
    #[napi]
    pub fn check_write_within(&self, enclosing: NativeStatements) -> napi::Result<Call> {
        let enclosing = enclosing.transaction()?;
        Ok(Call::now(|| self.node.check_write_within(enclosing)))
    }

    /// Likewise for the open transaction of a session.
    #[napi]
    pub fn check_write_within_session(&self, enclosing: &NativeSession) -> Call {
        Call::now(|| self.node.check_write_within_session(&enclosing.session))
    }

    /// A write that is cancelled while the queue is full is not queued.
    #[napi]
    pub fn enqueue(
        &self,
        sql: Sql,
        options: WriteOptions,
        cancel: Cancel<'_>,
    ) -> Call<NativeQueuedWrite> {
        // This fixes the write's position in the queue.
        let taken = options.try_into().map(|options| self.node.enqueue_with(sql.0, options));
        let bigint = self.bigint;
        Call::abandoned(
            cancel,
            async move { Ok(NativeQueuedWrite { write: taken?.await?, bigint }) },
        )
    }

    #[napi]
    pub fn session(
        &self,
        options: SessionOptions,
        busy_timeout: Option<f64>,
    ) -> Call<NativeSession> {
        Call::now(|| {
            Ok(NativeSession::new(
                self.node.session(options.try_into()?)?,
                busy_timeout,
                self.bigint,
            ))
        })
    }

    #[napi]
    pub fn execute_script(
        &self,
        script: String,
        o: WriteOptions,
        cancel: Cancel<'_>,
    ) -> Call<ScriptSummary> {
        let node = self.node.clone();
        Call::detached(cancel, async move {
            node.execute_script(script, o.try_into()?).await.map(ScriptSummary::from)
        })
        .spawned()
    }

    #[napi]
    pub fn execute_script_file(
        &self,
        path: String,
        o: WriteOptions,
        cancel: Cancel<'_>,
    ) -> Call<ScriptSummary> {
        let node = self.node.clone();
        Call::detached(cancel, async move {
            node.execute_script_file(path, o.try_into()?).await.map(ScriptSummary::from)
        })
        .spawned()
    }

    #[napi]
    pub fn status(&self) -> Call<Status> {
        Call::now(|| self.node.status().map(Status::from))
    }

    #[napi]
    pub fn events(&self) -> Call<NativeEvents> {
        Call::now(|| Ok(NativeEvents { events: self.node.events()?.into() }))
    }

    #[napi]
    pub fn metrics_text(&self) -> Call<String> {
        Call::now(|| self.node.metrics_text())
    }

    #[napi]
    pub fn keep_voters(&self, voters: Option<u32>, o: VoterArguments, cancel: Cancel<'_>) -> Call {
        let node = self.node.clone();
        Call::detached(cancel, async move {
            let policy = voter_policy(voters, o.replace_after, o.remove_after)?;
            node.keep_voters(policy, seconds("timeout", o.timeout)?).await
        })
    }

    #[napi]
    pub fn is_owner(&self) -> bool {
        self.node.is_owner()
    }

    #[napi]
    pub fn is_closed(&self) -> bool {
        self.node.is_closed()
    }

    /// Further calls wait for the same shutdown.
    #[napi]
    pub fn close(&self) -> Call {
        let node = self.node.clone();
        let key = self.key;
        Call::detached(None, async move {
            let closed = node.close().await;
            unregister(key);
            closed
        })
    }
}

//! The accept loop, which limits the number of connections and closes those that time out.

use std::collections::HashMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorumlite::http::{DRAIN_TIMEOUT, Listener};
use rustls::ServerConfig;
use tokio::runtime::Handle;
use tokio::task::{AbortHandle, Id, JoinSet};
use tokio::time::MissedTickBehavior;
use tracing::Instrument;

use super::activity::Activity;
use super::connection;
use super::pipeline::Pipeline;
use super::workers::{Worker, with_runtime};
use crate::security::auth::Auth;
use crate::security::reload::Reloadable;

const MAX_CONNECTIONS: u64 = 1024;
/// How many evicted connections may still hold their descriptors.
const MAX_CLOSING: usize = 16;
const EXPIRY_INTERVAL: Duration = Duration::from_secs(1);
const ACCEPT_BACKOFF: Duration = Duration::from_millis(50);
/// How long requests may run after shutdown. The last second is for answering the interrupted ones.
const GRACE_PERIOD: Duration = DRAIN_TIMEOUT.saturating_sub(Duration::from_secs(1));

struct Shared {
    pipeline: Arc<Pipeline>,
    tls: Option<Reloadable<ServerConfig>>,
}

/// An open connection. Dropping it aborts its task.
struct Connection {
    activity: Arc<Activity>,
    task: AbortHandle,
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Serves until shutdown, and then waits for the requests in progress. Dropping the future closes
/// all connections.
pub async fn serve(
    listener: Listener,
    workers: Vec<Worker>,
    tls: Option<Reloadable<ServerConfig>>,
    pipeline: Pipeline,
) {
    let shared = Arc::new(Shared { pipeline: Arc::new(pipeline), tls });
    let mut background = JoinSet::new();
    background.spawn(reload_files(shared.clone()).in_current_span());
    accept(listener, &workers, shared).await;
}

async fn reload_files(shared: Arc<Shared>) {
    let users = async {
        if let Auth::Users(users, _) = &shared.pipeline.admission.auth {
            users.poll_files().await;
        }
    };
    let certificates = async {
        if let Some(tls) = &shared.tls {
            tls.poll_files().await;
        }
    };
    tokio::join!(users, certificates);
}

async fn accept(listener: Listener, workers: &[Worker], shared: Arc<Shared>) {
    let admission = &shared.pipeline.admission;
    let limit = connection_limit();
    let mut tasks = JoinSet::<()>::new();
    let mut open: HashMap<Id, Connection> = HashMap::new();
    let mut expiry = tokio::time::interval(EXPIRY_INTERVAL);
    expiry.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut next_worker = 0;
    loop {
        let worker = &workers[next_worker].runtime;
        let may_accept = tasks.len() < limit + MAX_CLOSING;
        let accepted = tokio::select! {
            biased;
            () = admission.state.shutdown.cancelled() => break,
            Some(ended) = tasks.join_next_with_id() => {
                open.remove(&ended.map_or_else(|error| error.id(), |(id, ())| id));
                continue;
            }
            _ = expiry.tick(), if !open.is_empty() => {
                let now = Instant::now();
                open.retain(|_, connection| !connection.activity.expire(now, &admission.auth));
                continue;
            }
            accepted = with_runtime(worker.clone(), listener.accept()), if may_accept => accepted,
        };
        let (stream, client) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::debug!("cannot accept an HTTP connection: {error}");
                tokio::time::sleep(ACCEPT_BACKOFF).await;
                continue;
            }
        };
        if open.len() >= limit && !evict_one(&mut open) {
            tracing::debug!("refused an HTTP connection, because all {limit} are busy");
            continue;
        }
        let activity = Arc::new(Activity::accepted(client.ip()));
        let tls = shared.tls.as_ref().map(Reloadable::get);
        let serving = connection::serve(stream, tls, shared.pipeline.clone(), activity.clone());
        // A forwarded request may open a connection to a peer, which Raft then uses too.
        let task = tasks.spawn_on(with_runtime(Handle::current(), Box::pin(serving)), worker);
        next_worker = (next_worker + 1) % workers.len();
        open.insert(task.id(), Connection { activity, task });
    }
    listener.stop();
    drop(listener);
    let mut drained = pin!(async { while tasks.join_next().await.is_some() {} });
    if tokio::time::timeout(GRACE_PERIOD, drained.as_mut()).await.is_err() {
        admission.interrupt.cancel();
        drained.await;
    }
}

/// Leaves most descriptors to the application and the node, which stops if it cannot open a file.
fn connection_limit() -> usize {
    #[cfg(unix)]
    if let Some(descriptors) = rustix::process::getrlimit(rustix::process::Resource::Nofile).current
    {
        return (descriptors / 4).min(MAX_CONNECTIONS) as usize;
    }
    MAX_CONNECTIONS as usize
}

/// Closes the least recently used connection that may be evicted. Once a quarter of all connections
/// are untrusted, it chooses among those: a flood cannot displace the remaining clients, and a new
/// client has time to authenticate.
fn evict_one(open: &mut HashMap<Id, Connection>) -> bool {
    let mut candidates: Vec<(Id, (Instant, bool))> = open
        .iter()
        .filter_map(|(id, connection)| Some((*id, connection.activity.eviction_rank()?)))
        .collect();
    if candidates.iter().filter(|(_, (_, trusted))| !trusted).count() > open.len() / 4 {
        candidates.retain(|(_, (_, trusted))| !trusted);
    }
    let oldest = candidates.into_iter().min_by_key(|(_, rank)| *rank);
    oldest.is_some_and(|(id, _)| open[&id].activity.evict() && open.remove(&id).is_some())
}

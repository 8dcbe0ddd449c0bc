//! Copies the application's databases.
//!
//! A snapshot has only their catalog. Its receiver fetches their files before it installs it, so a
//! node never claims a log index whose commits it does not have on disk.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use quorumlite_base::env::{self, blocking};
use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_pages::proto::{FetchRequest, FetchResponse};
use quorumlite_pages::store::Store;
use quorumlite_transport::{CallError, Client, Lane};
use tokio::sync::{mpsc, oneshot};

use super::data::{Snapshot, SnapshotData};
use super::io::not_ready;
use super::receive::SnapshotReceiver;
use crate::codec;
use crate::proto::Method;

/// The timeout of one request, in which the source reads up to 4,096 pages.
const FETCH_TIMEOUT: Duration = Duration::from_secs(30);
/// The number of databases that a device and a member fetch at once. A small one takes four syncs, which
/// the file system can combine with those of others.
const CONCURRENCY: (usize, usize) = (4, 16);

/// A node that has copies of the databases.
pub trait Source: Sync {
    /// Whether an interrupted transfer should resume, at the cost of writing its pages twice.
    fn is_distant(&self) -> bool {
        true
    }

    /// Sends a `FetchDatabase` request.
    fn fetch(&self, request: &FetchRequest) -> impl Future<Output = Result<Bytes>> + Send;
}

/// Another member.
pub struct MemberSource {
    pub client: Client,
    pub node_id: String,
    pub address: String,
}

impl Source for MemberSource {
    fn is_distant(&self) -> bool {
        false
    }

    async fn fetch(&self, request: &FetchRequest) -> Result<Bytes> {
        let method = Method::FetchDatabase as u32;
        let body = codec::encode(request);
        let node_id = Some(self.node_id.as_str());
        let call =
            self.client.call(&self.address, node_id, Lane::Bulk, method, body, FETCH_TIMEOUT);
        call.await.map_err(CallError::into_error)
    }
}

/// Runs `work` on a blocking thread, and answers its requests with `answer`. If this is dropped, they fail.
pub async fn with_callback<
    T: Send + 'static,
    Q: Send + 'static,
    A: Send + 'static,
    F: Future<Output = Result<A>>,
>(
    work: impl FnOnce(&dyn Fn(Q) -> Result<A>) -> Result<T> + Send + 'static,
    mut answer: impl FnMut(Q) -> F,
) -> Result<T> {
    let (sender, mut requests) = mpsc::unbounded_channel();
    let ask = move |request| {
        let (reply, answered) = oneshot::channel();
        sender.send((request, reply)).map_err(|_| Error::closed())?;
        env::park_until(answered, None, || false)
            .ok()
            .and_then(Result::ok)
            .ok_or_else(Error::closed)?
    };
    let answer_all = async move {
        while let Some((request, reply)) = requests.recv().await {
            _ = reply.send(answer(request).await);
        }
    };
    tokio::join!(blocking(move || work(&ask)), answer_all).0
}

/// Makes the file of `name` a copy of the first of `sources` that has it up to the log index
/// `min_index`. `progress` gets the bytes that each response has covered, and those that it has sent.
///
/// # Errors
/// `Corruption` only if that is the answer of every source.
pub async fn fetch_database(
    store: &Arc<Store>,
    (name, min_index): (&str, u64),
    sources: &[impl Source],
    progress: &(impl Fn(u64, u64) + Sync),
) -> Result<()> {
    let mut failure = None::<Error>;
    for source in sources {
        let store = store.clone();
        let name = name.to_owned();
        let answer = async |request: FetchRequest| {
            let response: FetchResponse = codec::decode(source.fetch(&request).await?, "pages")?;
            let pages = response.next_page.saturating_sub(request.first_page);
            let page_size = response.state.unwrap_or_default().page_size;
            progress(u64::from(pages) * u64::from(page_size), response.pages.len() as u64);
            Ok(response)
        };
        let resumes = source.is_distant();
        let fetch = move |ask: &dyn Fn(FetchRequest) -> Result<FetchResponse>| {
            if resumes {
                store.transfers().fetch_resumably(&name, min_index, ask)
            } else {
                store.transfers().fetch(&name, min_index, ask)
            }
        };
        match with_callback(fetch, answer).await {
            Ok(()) => return Ok(()),
            Err(error) if failure.is_some() && error.kind() == ErrorKind::Corruption => {}
            Err(error) => failure = Some(error),
        }
    }
    Err(failure.unwrap_or_else(|| not_ready("no other node has a copy of the database")))
}

impl SnapshotReceiver {
    /// Makes the files of `store` at least as new as the received `snapshot`, and durable.
    pub(crate) async fn fetch_databases(
        &self,
        store: &Arc<Store>,
        snapshot: &Snapshot,
        sources: &[impl Source],
    ) -> Result<()> {
        let SnapshotData::Received(image) = &snapshot.snapshot else { return Ok(()) };
        let path = image.path().to_owned();
        let mut catalog = blocking(move || quorumlite_system::catalog_of(&path)).await?;
        if catalog.is_empty() {
            return Ok(());
        }
        catalog.retain(|(name, state)| !store.replicas().has(name, state));
        self.add_progress(catalog.iter().map(|(_, state)| state.shape().bytes()).sum(), 0, 0);
        let progress = |present, received| self.add_progress(0, present, received);
        let index = snapshot.meta.last_log_id.map_or(0, |id| id.index);
        let progress = &progress;
        let names: Vec<_> = catalog.into_iter().map(|(name, _)| name).collect();
        let fetch = move |name: String| async move {
            match fetch_database(store, (&name, index), sources, progress).await {
                // It has a problem on this node too, but does not keep the others from catching up.
                Err(error) if error.kind() == ErrorKind::Corruption => Ok(()),
                fetched => fetched,
            }
        };
        let at_once =
            if sources.iter().any(Source::is_distant) { CONCURRENCY.0 } else { CONCURRENCY.1 };
        stream::iter(names).map(fetch).buffer_unordered(at_once).try_collect::<()>().await?;
        let store = store.clone();
        blocking(move || Ok(store.sync())).await.map(drop)
    }
}

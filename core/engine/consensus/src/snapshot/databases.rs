//! Fetches the application's databases, for a snapshot or for the repair of one file.

use std::sync::Arc;

use futures_util::{StreamExt, TryStreamExt, stream};
use quorumlite_base::budget;
use quorumlite_base::env::blocking;
use quorumlite_base::error::{ErrorKind, Result};
use quorumlite_pages::DATABASE_DESCRIPTORS;
use quorumlite_pages::proto::{FetchRequest, FetchResponse};
use quorumlite_pages::store::Store;
use quorumlite_system::Catalog;

use super::pace::Pace;
use super::progress::Transfers;
use super::source::{Ask, Source, run_transfer};
use crate::errors::not_ready;
use crate::proto::Method;

/// The number of databases that a member fetches at once, if it has the descriptors. A small one
/// takes four syncs, which the file system can combine with those of others.
const MEMBER_CONCURRENCY: usize = 16;
/// The same for a dial-out replica.
const DISTANT_CONCURRENCY: usize = 4;

/// Makes the file of `name` a copy of the first of `sources` that is as recent as this node.
///
/// # Errors
/// `Corruption` only if that is the answer of every source.
pub async fn fetch_database(store: &Arc<Store>, name: &str, sources: &[impl Source]) -> Result<()> {
    fetch_from_any(store, name, 0, sources, &Pace::single(), &|_, _| {}).await
}

/// Makes the files of `store` durable, and at least as new as `catalog`, which is that of the log
/// index `index`.
pub(super) async fn fetch_catalog(
    store: &Arc<Store>,
    mut catalog: Catalog,
    index: u64,
    sources: &[impl Source],
    transfers: &Transfers,
) -> Result<()> {
    if catalog.is_empty() {
        return Ok(());
    }
    catalog.retain(|(name, state)| !store.replicas().has(name, state));
    transfers.expect(catalog.iter().map(|(_, state)| state.shape().bytes()).sum());
    let on_response = &|request: &FetchRequest, response: &FetchResponse| {
        transfers.record_received(request, response);
    };
    let is_distant = sources.iter().any(Source::is_distant);
    let concurrency = if is_distant { DISTANT_CONCURRENCY } else { MEMBER_CONCURRENCY };
    let concurrency = (budget::share(25) / DATABASE_DESCRIPTORS).clamp(1, concurrency);
    let pace = &Pace::new(catalog.len(), concurrency);
    let fetch = move |name: String| async move {
        let fetched = fetch_from_any(store, &name, index, sources, pace, on_response).await;
        pace.finish_transfer();
        match fetched {
            // It has a problem on this node too, but does not keep the others from catching up.
            Err(error) if error.kind() == ErrorKind::Corruption => Ok(()),
            fetched => fetched,
        }
    };
    let names: Vec<_> = catalog.into_iter().map(|(name, _)| name).collect();
    stream::iter(names).map(fetch).buffer_unordered(concurrency).try_collect::<()>().await?;
    let store = store.clone();
    blocking(move || Ok(store.sync())).await?;
    Ok(())
}

/// As [`fetch_database`], from a source that has the log up to `min_index`.
async fn fetch_from_any(
    store: &Arc<Store>,
    name: &str,
    min_index: u64,
    sources: &[impl Source],
    pace: &Pace,
    on_response: &(impl Fn(&FetchRequest, &FetchResponse) + Sync),
) -> Result<()> {
    let mut failure = None;
    for source in sources {
        let store = store.clone();
        let name = name.to_owned();
        let resumes = source.is_distant();
        let transfer = move |ask: Ask<'_>| {
            if resumes {
                store.transfers().fetch_resumably(&name, min_index, ask)
            } else {
                store.transfers().fetch(&name, min_index, ask)
            }
        };
        // A device has no timeout and resumes. With small responses, many devices would need more
        // snapshots than a member keeps for them.
        let pace = (!resumes).then_some(pace);
        match run_transfer(source, Method::FetchDatabase, pace, transfer, on_response).await {
            Ok(()) => return Ok(()),
            Err(error) if failure.is_some() && error.kind() == ErrorKind::Corruption => {}
            Err(error) => failure = Some(error),
        }
    }
    Err(failure.unwrap_or_else(|| not_ready("no other node has a copy of the database")))
}

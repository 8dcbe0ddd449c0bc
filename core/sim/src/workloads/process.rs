//! What a client process does through its node: it commits pages with a request ID or a fence, and
//! asks for the outcome of such a commit. Only the socket between the two is missing.

use std::sync::Arc;
use std::time::Instant;

use quorumlite::simulation::ConflictCause;
use quorumlite::tool::files::Options;
use quorumlite::{Cancel, Consistency, Error, Result, simulation};
use quorumlite_cluster::{ClusterCore, ExternalId, transaction_receipt};
use quorumlite_pages::MAIN;
use quorumlite_sqlite::{Connection, Limits};
use quorumlite_system::Fence;

use super::client::{self, Client};
use crate::rng;

pub fn core(client: &Client) -> Result<Arc<ClusterCore>> {
    simulation::core(&client.node).ok_or_else(Error::closed)
}

pub fn deadline() -> Instant {
    Instant::now() + client::timeout()
}

/// The first request ID of a new process.
pub fn request_id() -> ExternalId {
    let client = rng::within(1..=usize::MAX) as u128;
    ExternalId { client, sequence: 1, acked_below: 1, resent: false }
}

/// Runs `sql` with the write lock, and returns the log index of its commit.
pub async fn commit(
    client: &Client,
    sql: String,
    id: Option<ExternalId>,
    fence: Option<Fence>,
) -> Result<u64> {
    let mount = core(client)?.reads.pool.mount().clone();
    let work = move || {
        let timeout = client::timeout();
        let consistency = Consistency::Session;
        let options = Options { timeout, consistency, fence };
        let mut connection = Connection::open(&mount, MAIN, options)?;
        let limits = Limits::new(deadline(), &Cancel::new());
        connection.run("BEGIN IMMEDIATE", &limits)?;
        connection.run(&sql, &limits)?;
        connection.commit(transaction_receipt(id, None))
    };
    tokio::task::spawn_blocking(work).await.expect("it does not panic")
}

/// Whether the commit `id` has succeeded. If not, it never will.
pub async fn resolve(client: &Client, id: ExternalId) -> Result<bool> {
    match core(client)?.writes.resolve(id, deadline()).await {
        Err(error) if error.has_cause(ConflictCause::NotApplied) => Ok(false),
        outcome => outcome.map(|_| true),
    }
}

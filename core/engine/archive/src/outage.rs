//! Waits out an outage of the store during work that would lose its progress.
//!
//! Other requests fail after a few quick retries, so that the outage is reported at once.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use object_store::client::{HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService};
use quorumlite_base::backoff::Backoff;
use quorumlite_base::env;

/// How long one request is repeated. It exceeds the time in which `object_store` would do so again.
const PATIENCE: Duration = Duration::from_secs(60);
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(4));
const TRANSIENT: [u16; 6] = [408, 429, 500, 502, 503, 504];

tokio::task_local! {
    /// `object_store` has no settings for a single request, and cannot send a part again.
    static PATIENT: ();
}

/// Runs `work`, whose requests outlast an outage.
pub(crate) async fn patiently<T>(work: impl Future<Output = T>) -> T {
    PATIENT.scope((), work).await
}

/// Sends the requests to one server.
#[derive(Debug, Default)]
pub(crate) struct Sender {
    /// Until then, a failure to connect probably means a wrong endpoint.
    has_answered: AtomicBool,
}

impl Sender {
    pub(crate) async fn send(
        &self,
        client: &reqwest::Client,
        request: HttpRequest,
    ) -> Result<HttpResponse, HttpError> {
        let is_patient = PATIENT.try_with(|()| ()).is_ok();
        let begun = env::now();
        let mut failures = 0;
        loop {
            let outcome = HttpService::call(client, request.clone()).await;
            let has_answered = self.has_answered.fetch_or(outcome.is_ok(), Ordering::Relaxed);
            let is_outage = match &outcome {
                Ok(response) => TRANSIENT.contains(&response.status().as_u16()),
                Err(error) => has_answered && error.kind() != HttpErrorKind::InvalidRequest,
            };
            if !is_patient || !is_outage || env::since(begun) >= PATIENCE {
                return outcome;
            }
            drop(outcome);
            if failures == 0 {
                tracing::warn!("the store of the backups is unavailable: waiting for it");
            }
            env::sleep(BACKOFF.pause(failures)).await;
            failures += 1;
        }
    }
}

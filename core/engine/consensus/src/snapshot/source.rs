//! [`Source`]: another node from which this one fetches pages.

use std::time::Duration;

use bytes::Bytes;
use quorumlite_base::env::{self, blocking};
use quorumlite_base::error::{Error, Result};
use quorumlite_pages::proto::{FetchRequest, FetchResponse};
use quorumlite_transport::{CallError, Client, Lane};
use tokio::sync::{mpsc, oneshot};

use super::pace::Pace;
use crate::codec;
use crate::proto::Method;

/// The timeout of one request, in which the source reads up to 4,096 pages. [`Pace`] makes it
/// suffice on a slow link.
pub(super) const FETCH_TIMEOUT: Duration = Duration::from_secs(30);

/// A node that has copies of the databases.
pub trait Source: Sync {
    /// Whether an interrupted transfer should resume, at the cost of writing its pages twice.
    fn is_distant(&self) -> bool {
        true
    }

    /// Sends a `FetchDatabase` or `FetchSystemDatabase` request.
    fn fetch(
        &self,
        method: Method,
        request: &FetchRequest,
    ) -> impl Future<Output = Result<Bytes>> + Send;
}

/// Another member.
pub struct MemberSource {
    pub(crate) client: Client,
    pub(crate) node_id: String,
    pub(crate) address: String,
}

impl Source for MemberSource {
    fn is_distant(&self) -> bool {
        false
    }

    async fn fetch(&self, method: Method, request: &FetchRequest) -> Result<Bytes> {
        let node_id = Some(self.node_id.as_str());
        let body = codec::encode(request);
        let call = self.client.call(
            &self.address,
            node_id,
            Lane::Bulk,
            method as u32,
            body,
            FETCH_TIMEOUT,
        );
        call.await.map_err(CallError::into_error)
    }
}

/// Sends a request for pages, and blocks until the response has arrived.
pub(super) type Ask<'a> = &'a dyn Fn(FetchRequest) -> Result<FetchResponse>;

/// Runs `transfer` on a blocking thread, and sends its requests to `source`. `pace` limits
/// their size, and `on_response` sees each exchange.
pub(super) async fn run_transfer<T: Send + 'static>(
    source: &impl Source,
    method: Method,
    pace: Option<&Pace>,
    transfer: impl FnOnce(Ask<'_>) -> Result<T> + Send + 'static,
    on_response: &(impl Fn(&FetchRequest, &FetchResponse) + Sync),
) -> Result<T> {
    let send = async |mut request: FetchRequest| {
        let sent = env::now();
        if let Some(pace) = pace {
            request.limit_to(pace.allowance(sent));
        }
        let body = source.fetch(method, &request).await?;
        let response: FetchResponse = codec::decode(body, "pages")?;
        if let Some(pace) = pace {
            pace.record(sent, response.pages.len());
        }
        on_response(&request, &response);
        Ok(response)
    };
    with_callback(transfer, send).await
}

/// Runs `work` on a blocking thread, and answers its requests with `answer`. If this future is
/// dropped, they fail.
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
        match env::park_until(answered, None, || false) {
            Ok(Ok(answer)) => answer,
            _ => Err(Error::closed()),
        }
    };
    let answer_all = async move {
        while let Some((request, reply)) = requests.recv().await {
            _ = reply.send(answer(request).await);
        }
    };
    let (result, ()) = tokio::join!(blocking(move || work(&ask)), answer_all);
    result
}

//! [`Resolver`]: looks up host names for connections, whose deadlines a name server may miss.

use std::collections::HashMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};
use quorumlite_base::env::{self, socket};
use quorumlite_base::sync::Mutex;

/// How long a lookup may run before the last known addresses take its place. Much less than an
/// election takes.
const PATIENCE: Duration = Duration::from_millis(100);

type Found = Result<Vec<SocketAddr>, Arc<io::Error>>;
type Source = dyn Fn(String) -> BoxFuture<'static, io::Result<Vec<SocketAddr>>> + Send + Sync;

/// Each name has at most one lookup at a time, which continues after its callers have given up.
/// Every node has its own resolver, because simulated nodes share a process.
pub(crate) struct Resolver {
    source: Box<Source>,
    after_failure: AfterFailure,
    /// Grows with the addresses that were ever dialled.
    names: Mutex<HashMap<String, Arc<Mutex<Name>>>>,
}

/// What a failed lookup does to the last known addresses. The system does not tell a name that is
/// gone from name servers that are.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum AfterFailure {
    /// For peers whom the handshake identifies.
    Keep,
    /// For requests that must not reach the next owner of an address.
    #[cfg_attr(not(feature = "http-client"), allow(dead_code))]
    Forget,
}

#[derive(Default)]
struct Name {
    known: Vec<SocketAddr>,
    /// The running lookup, and when it began.
    lookup: Option<(Shared<BoxFuture<'static, Found>>, Instant)>,
}

impl Resolver {
    /// Uses the system's resolver.
    pub(crate) fn new(after_failure: AfterFailure) -> Self {
        let source = |address: String| {
            async move { Ok(Vec::from_iter(socket::look_up(&address).await?)) }.boxed()
        };
        Resolver { source: Box::new(source), after_failure, names: Mutex::default() }
    }

    /// Resolves "host:port". Only the first lookup of a name can delay this for long.
    pub(crate) async fn resolve(&self, address: &str) -> io::Result<Vec<SocketAddr>> {
        if let Ok(literal) = address.parse() {
            return Ok(vec![literal]);
        }
        let name = self.names.lock().entry(address.to_owned()).or_default().clone();
        let (lookup, began, known) = {
            let mut state = name.lock();
            let start = || (self.start(address, name.clone()).shared(), env::now());
            let (lookup, began) = state.lookup.get_or_insert_with(start).clone();
            (lookup, began, state.known.clone())
        };
        let found = if known.is_empty() {
            lookup.await
        } else {
            env::timeout_at(began + PATIENCE, lookup).await.unwrap_or(Ok(known))
        };
        found.map_err(|error| io::Error::new(error.kind(), error))
    }

    fn start(&self, address: &str, name: Arc<Mutex<Name>>) -> BoxFuture<'static, Found> {
        let lookup = (self.source)(address.to_owned());
        let after_failure = self.after_failure;
        let task = env::spawn(async move {
            let found = lookup.await;
            let mut name = name.lock();
            name.lookup = None;
            match found {
                Ok(found) => name.known = found,
                Err(_) if after_failure == AfterFailure::Keep && !name.known.is_empty() => {}
                Err(error) => {
                    name.known.clear();
                    return Err(Arc::new(error));
                }
            }
            Ok(name.known.clone())
        });
        task.map(|ended| ended.unwrap_or_else(|error| Err(Arc::new(error.into())))).boxed()
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::{mpsc, oneshot};

    use super::*;

    const NAME: &str = "db.test:7001";

    type Question = oneshot::Sender<io::Result<Vec<SocketAddr>>>;

    /// A resolver whose lookups last until the test answers them.
    fn resolver(after_failure: AfterFailure) -> (Resolver, mpsc::UnboundedReceiver<Question>) {
        let (asked, questions) = mpsc::unbounded_channel();
        let source = move |_: String| {
            let (question, answer): (Question, _) = oneshot::channel();
            asked.send(question).unwrap();
            async move { answer.await.unwrap_or(Err(io::ErrorKind::NotFound.into())) }.boxed()
        };
        (Resolver { source: Box::new(source), after_failure, names: Mutex::default() }, questions)
    }

    fn at(host: u8) -> Vec<SocketAddr> {
        vec![SocketAddr::from(([127, 0, 0, host], 7001))]
    }

    async fn until_idle(resolver: &Resolver) {
        while resolver.names.lock()[NAME].lock().lookup.is_some() {
            tokio::task::yield_now().await;
        }
    }

    #[tokio::test]
    async fn a_lookup_outlives_its_callers_and_the_last_address_serves_meanwhile() {
        let (resolver, mut questions) = resolver(AfterFailure::Keep);
        for _ in 0..3 {
            assert!(resolver.resolve(NAME).now_or_never().is_none());
        }
        questions.try_recv().unwrap().send(Ok(at(1))).unwrap();
        assert!(questions.is_empty(), "the callers share one lookup");
        until_idle(&resolver).await;

        assert_eq!(resolver.resolve(NAME).await.unwrap(), at(1));
        questions.try_recv().unwrap().send(Ok(at(2))).unwrap();
        until_idle(&resolver).await;
        assert_eq!(resolver.resolve(NAME).await.unwrap(), at(2));
    }

    #[tokio::test]
    async fn a_failed_lookup_keeps_only_the_addresses_of_peers() {
        for (after_failure, expected) in
            [(AfterFailure::Keep, Some(at(1))), (AfterFailure::Forget, None)]
        {
            let (resolver, mut questions) = resolver(after_failure);
            assert!(resolver.resolve(NAME).now_or_never().is_none());
            questions.try_recv().unwrap().send(Ok(at(1))).unwrap();
            until_idle(&resolver).await;
            assert!(resolver.resolve(NAME).now_or_never().is_none());
            drop(questions.try_recv().unwrap());
            until_idle(&resolver).await;

            let fail = async { drop(questions.recv().await) };
            let (found, ()) = tokio::join!(resolver.resolve(NAME), fail);
            assert_eq!(found.ok(), expected);
        }
    }
}

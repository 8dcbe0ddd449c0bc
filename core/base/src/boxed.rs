//! Futures that are compiled once, with this crate.
//!
//! The code of an `async fn` is generated where it is awaited, with that of all it awaits in turn: behind
//! `Node::open` that is the whole of Raft, and an application would compile it anew at each of its
//! own builds. So the way from a public call into the cluster leads through an ordinary function without type
//! parameters that returns [`boxed`]; all but that of a write on the leader, which is short and taken too often.

/// What [`boxed`] makes.
pub type Boxed<'a, T> = std::pin::Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// Hides the type of `future`, for the price of one allocation.
pub fn boxed<'a, T>(future: impl Future<Output = T> + Send + 'a) -> Boxed<'a, T> {
    Box::pin(future)
}

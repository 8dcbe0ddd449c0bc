//! Boxed futures, which keep our async code out of the application's build.
//!
//! An `async fn` is compiled in the crate that awaits it, along with everything it awaits. For
//! `Node::open` that is all of Raft, which an application would recompile on every build. Public
//! calls therefore enter the cluster through a non-generic function that returns [`boxed`].

/// A type-erased future.
pub type Boxed<'a, T> = std::pin::Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// Hides the type of `future`, for the price of one allocation.
pub fn boxed<'a, T>(future: impl Future<Output = T> + Send + 'a) -> Boxed<'a, T> {
    Box::pin(future)
}

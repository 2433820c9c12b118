//! The return type of large asynchronous functions that other crates call.

use std::pin::Pin;

/// A [`chronik_base::BoxFuture`] that borrows from its caller.
///
/// The body of an `async fn` is compiled again in each crate that awaits it. A function that returns this type is
/// compiled once, in its own crate, and costs one allocation for each call.
pub type BorrowingFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

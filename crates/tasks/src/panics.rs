//! Marks the code whose panics a node survives. The binary's panic hook aborts the process on any other.
//!
//! A panic is fatal by default, so a new thread or task cannot die unnoticed. Work for one request is *contained*: a
//! panic unwinds, and fails that request. Blocking work inherits the scope of its caller; a spawned task does not.

use std::cell::Cell;
use std::pin::Pin;
use std::task::{Context, Poll};

use chronik_base::BoxFuture;

thread_local!(static IS_CONTAINED: Cell<bool> = const { Cell::new(false) });

/// Returns whether the node survives a panic of the calling code.
pub fn is_contained() -> bool {
    IS_CONTAINED.get()
}

/// Runs work whose panic the caller handles.
pub fn contained<T>(work: impl FnOnce() -> T) -> T {
    in_scope(true, work)
}

/// Wraps a task that serves only one connection or request.
pub fn contained_task<T>(task: impl Future<Output = T> + Send + 'static) -> ContainedTask<T> {
    ContainedTask(Box::pin(task))
}

/// A task whose panic the node survives. It hides the future's type, because tokio's task machinery is compiled again
/// for each type that is spawned.
pub struct ContainedTask<T>(BoxFuture<T>);

impl<T> Future for ContainedTask<T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<T> {
        contained(|| self.0.as_mut().poll(context))
    }
}

/// Runs work that the whole node depends on, even if a request's thread does it.
pub fn fatal<T>(work: impl FnOnce() -> T) -> T {
    in_scope(false, work)
}

/// Wraps work for another thread, so that it runs in the caller's scope.
pub fn inherit<T>(work: impl FnOnce() -> T) -> impl FnOnce() -> T {
    let is_contained = is_contained();
    move || in_scope(is_contained, work)
}

fn in_scope<T>(is_contained: bool, work: impl FnOnce() -> T) -> T {
    struct OuterScope(bool);
    impl Drop for OuterScope {
        #[inline]
        fn drop(&mut self) {
            IS_CONTAINED.set(self.0);
        }
    }
    let _outer = OuterScope(IS_CONTAINED.replace(is_contained));
    work()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn blocking_work_inherits_the_scope_but_tasks_do_not() {
        let request = contained_task(async {
            assert!(!fatal(is_contained) && is_contained());
            assert!(crate::spawn_blocking(is_contained).await.unwrap());
            assert!(crate::ThreadGroup::new("test", 1).run(is_contained).await.unwrap());
            assert!(!tokio::spawn(async { is_contained() }).await.unwrap());
        });
        request.await;
        assert!(std::panic::catch_unwind(|| contained(|| panic!())).is_err());
        assert!(!is_contained() && !crate::spawn_blocking(is_contained).await.unwrap());
    }
}

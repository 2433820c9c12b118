//! Starts tokio tasks with little machine code.
//!
//! tokio's own functions take about 3 kB of the binary for each type of task. These erase the type, which costs one or
//! two allocations, so they are not for work that is done for each produce or fetch request.

use std::any::Any;
use std::marker::PhantomData;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::runtime::Handle;
use tokio::task::{JoinError, JoinHandle};

type Erased = Box<dyn Any + Send>;

/// Like [`tokio::spawn`].
pub fn spawn(task: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
    spawn_boxed(None, Box::pin(task))
}

/// Like [`Handle::spawn`].
pub fn spawn_on(runtime: &Handle, task: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
    spawn_boxed(Some(runtime), Box::pin(task))
}

fn spawn_boxed(runtime: Option<&Handle>, task: Pin<Box<dyn Future<Output = ()> + Send>>) -> JoinHandle<()> {
    match runtime {
        Some(runtime) => runtime.spawn(task),
        None => tokio::spawn(task),
    }
}

/// Like [`tokio::task::spawn_blocking`].
pub fn spawn_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> BlockingTask<T> {
    BlockingTask { task: spawn_blocking_boxed(Box::new(|| Box::new(work()))), output: PhantomData }
}

fn spawn_blocking_boxed(work: Box<dyn FnOnce() -> Erased + Send>) -> JoinHandle<Erased> {
    tokio::task::spawn_blocking(work)
}

/// The result of [`spawn_blocking`]. The work also runs if this is dropped.
pub struct BlockingTask<T> {
    task: JoinHandle<Erased>,
    output: PhantomData<fn() -> T>,
}

impl<T: 'static> Future for BlockingTask<T> {
    type Output = Result<T, JoinError>;

    #[allow(
        clippy::expect_used,
        reason = "only spawn_blocking creates the task, with a closure that returns T"
    )]
    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let output = Pin::new(&mut self.task).poll(context);
        output.map_ok(|output| *output.downcast().expect("the task returns its own type"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn results_and_panics_reach_the_caller() {
        assert_eq!(spawn_blocking(|| vec![1, 2]).await.unwrap(), [1, 2]);
        let boxed = spawn_blocking(|| -> Erased { Box::new(7) }).await.unwrap();
        assert_eq!(boxed.downcast_ref(), Some(&7));
        assert!(spawn_blocking(|| panic!("blocking")).await.unwrap_err().is_panic());
        assert!(spawn(async { panic!("async") }).await.unwrap_err().is_panic());
    }
}

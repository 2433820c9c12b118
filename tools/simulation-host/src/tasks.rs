//! Runs the tasks outside the nodes: clients, faults and checks.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::mem::ManuallyDrop;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Wake, Waker};

type Task = (Pin<Box<dyn Future<Output = ()>>>, Waker);

thread_local! {
    /// They are not dropped at exit, when the state that they use may be gone.
    static TASKS: RefCell<ManuallyDrop<BTreeMap<u64, Task>>> = RefCell::default();
    static READY: RefCell<VecDeque<u64>> = RefCell::default();
    static NEXT_ID: Cell<u64> = const { Cell::new(0) };
}

struct TaskId(u64);

impl Wake for TaskId {
    fn wake(self: Arc<Self>) {
        READY.with_borrow_mut(|ready| ready.push_back(self.0));
    }
}

/// Completes with the result of a task, which also runs if this is dropped.
pub type Spawned<T = ()> = tokio::sync::oneshot::Receiver<T>;

/// Starts a task.
pub fn spawn<T: 'static>(work: impl Future<Output = T> + 'static) -> Spawned<T> {
    let ((sender, result), id) = (tokio::sync::oneshot::channel(), NEXT_ID.replace(NEXT_ID.get() + 1));
    let task = Box::pin(async move { drop(sender.send(work.await)) });
    TASKS.with_borrow_mut(|tasks| tasks.insert(id, (task, Arc::new(TaskId(id)).into())));
    READY.with_borrow_mut(|ready| ready.push_back(id));
    result
}

/// Waits for all tasks.
pub async fn join_all(tasks: impl IntoIterator<Item = Spawned>) {
    for task in Vec::from_iter(tasks) {
        let _ = task.await;
    }
}

/// Polls the next task that was woken. Returns false if there is none.
pub(crate) fn step() -> bool {
    let Some(id) = READY.with_borrow_mut(VecDeque::pop_front) else { return false };
    if let Some((mut task, waker)) = TASKS.with_borrow_mut(|tasks| tasks.remove(&id))
        && task.as_mut().poll(&mut Context::from_waker(&waker)).is_pending()
    {
        TASKS.with_borrow_mut(|tasks| tasks.insert(id, (task, waker)));
    }
    true
}

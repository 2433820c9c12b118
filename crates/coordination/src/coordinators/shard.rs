//! The state of one coordinator: the partition that it writes to, and the requests that await its responses.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use chronik_base::sync::Mutex;
use chronik_base::{ErrorCode, LogLimiter};
use chronik_coordinator::{RequestId, RequestSource};
use chronik_partitions::Partition;
use tokio::sync::oneshot;

use super::{CoordinatorKind, RecordOrigin, ShardAction};

/// No deadline.
pub(super) const NEVER: u64 = u64::MAX;

/// The coordinator of one partition of its topic.
pub struct Shard<K: CoordinatorKind> {
    /// The partition that holds the state. This node leads it.
    pub partition: Arc<Partition>,
    /// The leader epoch of the partition. The coordinator must not write in any other epoch.
    pub epoch: i32,
    pub(super) state: Mutex<ShardState<K>>,
    /// When the next tick is due, on the monotonic clock.
    pub(super) deadline: AtomicU64,
    pub(super) loaded: AtomicBool,
    pub(super) log_line: LogLimiter,
}

pub(super) struct ShardState<K: CoordinatorKind> {
    pub(super) machine: K::Machine,
    waiting: HashMap<RequestId, oneshot::Sender<K::Response>>,
    next_request: u64,
    /// Requests that wait for the coordinator to load, in arrival order.
    pub(super) early: VecDeque<(RequestId, K::Request, RequestSource)>,
    /// Whether the coordinator must resign once no write is in flight.
    pub(super) closing: bool,
}

impl<K: CoordinatorKind> ShardState<K> {
    /// Allocates the next request id and the channel for its response.
    pub(super) fn register_request(&mut self) -> (RequestId, oneshot::Receiver<K::Response>) {
        let (response, receiver) = oneshot::channel();
        let id = RequestId(self.next_request);
        self.next_request += 1;
        self.waiting.insert(id, response);
        (id, receiver)
    }
}

impl<K: CoordinatorKind> Shard<K> {
    pub(super) fn new(partition: Arc<Partition>, epoch: i32, machine: K::Machine) -> Arc<Self> {
        Arc::new(Self {
            partition,
            epoch,
            state: Mutex::new(ShardState {
                machine,
                waiting: HashMap::new(),
                next_request: 0,
                early: VecDeque::new(),
                closing: false,
            }),
            deadline: AtomicU64::new(NEVER),
            loaded: AtomicBool::new(false),
            log_line: LogLimiter::default(),
        })
    }

    /// Returns when the next tick is due on the monotonic clock, or [`NEVER`].
    pub(super) fn deadline(&self) -> u64 {
        self.deadline.load(Ordering::SeqCst)
    }

    /// Completes all waiting requests and stops serving. Commits with a write in flight complete when it does.
    pub(super) fn close(&self) {
        let mut state = self.state.lock();
        state.closing = true;
        for (id, request, _) in std::mem::take(&mut state.early) {
            send_response(&mut state, id, K::refusal(ErrorCode::NotCoordinator, &request));
        }
        self.resign_if_idle(&mut state);
    }

    /// Runs `look` on the state machine under its lock.
    pub fn inspect<T>(&self, look: impl FnOnce(&K::Machine) -> T) -> T {
        look(&self.state.lock().machine)
    }

    // Loading.

    pub(super) fn is_loaded(&self) -> bool {
        self.loaded.load(Ordering::Acquire)
    }

    pub(super) fn load_records(&self, writer: RecordOrigin, records: impl IntoIterator<Item = K::Record>) {
        let mut state = self.state.lock();
        records.into_iter().for_each(|record| K::load(&mut state.machine, writer, record));
    }

    pub(super) fn load_end(&self, producer_id: i64, is_committed: bool) {
        K::load_end(&mut self.state.lock().machine, producer_id, is_committed);
    }

    /// Discards the loaded state, to load again.
    pub(super) fn restart_loading(&self) {
        let mut state = self.state.lock();
        let responses = K::resign(&mut state.machine);
        deliver(&mut state, responses);
        if !state.closing {
            K::start_loading(&mut state.machine);
        }
    }

    pub(super) fn resign_if_idle(&self, state: &mut ShardState<K>) {
        if state.closing && !K::has_writes(&state.machine) {
            let responses = K::resign(&mut state.machine);
            deliver(state, responses);
            self.deadline.store(NEVER, Ordering::SeqCst);
        }
    }
}

pub(super) fn send_response<K: CoordinatorKind>(
    state: &mut ShardState<K>,
    request: RequestId,
    response: K::Response,
) {
    if let Some(waiting) = state.waiting.remove(&request) {
        // The requester may have disconnected.
        let _ = waiting.send(response);
    }
}

/// Delivers the responses of a coordinator that has resigned.
fn deliver<K: CoordinatorKind>(state: &mut ShardState<K>, actions: Vec<K::Action>) {
    for action in actions {
        if let ShardAction::Reply(request, response) = K::todo(action) {
            send_response(state, request, response);
        }
    }
}

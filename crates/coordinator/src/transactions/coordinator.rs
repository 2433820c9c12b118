//! The coordinator for the transactional ids in one partition of `__transaction_state`.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use chronik_base::{ErrorCode, Timestamp, TopicPartition, debug_invariant, invariant};

use super::event::{EndingId, TransactionAction, TransactionEvent, TransactionRequest, TransactionResponse};
use super::record::{TransactionRecord, TransactionState, TransactionValue};
use super::transaction::{Transaction, WaitingRequest};
use crate::correlation::{RequestId, WriteToken};
use crate::limits::{CoordinatorResource, LimitExceeded, RequestSource, ResourceLimits, UsageAccount};
use crate::log_error::client_error;
use crate::now::Now;

/// Settings of a [`TransactionCoordinator`]. `Default` gives Kafka's defaults, and no limits.
#[derive(Clone, Debug)]
pub struct TransactionConfig {
    /// `transaction.max.timeout.ms`: the longest transaction timeout that a producer may request.
    pub max_timeout_ms: i32,
    /// `transactional.id.expiration.ms`: how long an id is retained after its last transaction.
    pub expiration_ms: i64,
    /// `producer.id.expiration.ms`: how long a partition keeps the id of an idle producer.
    pub producer_id_expiration_ms: i64,
    /// `transaction.remove.expired.transaction.cleanup.interval.ms`: the interval between scans for expired ids.
    pub expiry_interval_ms: u64,
    /// How long a request waits for the previous transaction to end. It is then rejected with
    /// `CONCURRENT_TRANSACTIONS`, and the client retries. The wait is short because it also delays the other responses
    /// on the same connection.
    pub max_wait_ms: u64,
    /// The limits that all coordinators of the node share.
    pub limits: ResourceLimits,
}

impl Default for TransactionConfig {
    fn default() -> Self {
        Self {
            max_timeout_ms: 900_000,
            expiration_ms: 7 * 24 * 60 * 60 * 1_000,
            producer_id_expiration_ms: 24 * 60 * 60 * 1_000,
            expiry_interval_ms: 3_600_000,
            max_wait_ms: 500,
            limits: ResourceLimits::default(),
        }
    }
}

/// Whether the coordinator may serve its ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum TransactionCoordinatorState {
    Loading,
    Serving,
    Resigned,
}

/// The work to do when a write's records are durable in the log, or when the write has failed.
#[derive(Debug)]
pub(super) enum TransactionChange {
    /// The id's state becomes `value`.
    Next {
        id: Arc<str>,
        value: TransactionValue,
        last_epoch: i16,
        replies: Vec<(RequestId, TransactionResponse)>,
    },
    /// All markers are written. This has already taken effect.
    Completed,
    /// These ids are removed.
    Expired(Vec<Arc<str>>),
    /// No state changes. The write confirms that this is still the active coordinator, so the response can be sent.
    Confirmed(RequestId, TransactionResponse),
}

/// The outcome of processing a request.
pub(super) enum RequestOutcome {
    Respond(TransactionResponse),
    /// The response is sent when a write completes.
    Writing,
    /// The request must wait until its id has no operation in progress.
    Wait,
    /// The request needs a new producer id.
    NeedsProducerId,
}

/// The transaction coordinator. See the [module documentation](super).
///
/// It starts in the loading state: pass the partition's records in order to [`load_record`](Self::load_record), then
/// call [`loaded`](Self::loaded). Until then, requests get `COORDINATOR_LOAD_IN_PROGRESS`.
#[derive(Debug)]
pub struct TransactionCoordinator {
    phase: TransactionCoordinatorState,
    pub(super) config: TransactionConfig,
    pub(super) now: Now,
    pub(super) transactions: BTreeMap<Arc<str>, Transaction>,
    pub(super) actions: Vec<TransactionAction>,
    pub(super) writes: BTreeMap<WriteToken, TransactionChange>,
    next_token: u64,
    endings: BTreeMap<EndingId, Arc<str>>,
    next_ending: u64,
    /// The deadlines of each id: its transaction's timeout, or the timeout of a waiting request.
    pub(super) due: BTreeSet<(u64, Arc<str>)>,
    /// When the next scan for expired ids starts.
    pub(super) next_expiry: u64,
    /// A producer id that has never been used.
    pub(super) spare_id: Option<i64>,
    /// Requests that are waiting for a producer id.
    need_id: VecDeque<WaitingRequest>,
    /// See [`TransactionEvent::PauseCommits`].
    pub(super) paused_until: u64,
}

impl TransactionCoordinator {
    /// Creates a coordinator in the loading state.
    pub fn new(config: TransactionConfig) -> Self {
        Self {
            phase: TransactionCoordinatorState::Loading,
            config,
            now: Now::default(),
            transactions: BTreeMap::new(),
            actions: Vec::new(),
            writes: BTreeMap::new(),
            next_token: 0,
            endings: BTreeMap::new(),
            next_ending: 0,
            due: BTreeSet::new(),
            next_expiry: u64::MAX,
            spare_id: None,
            need_id: VecDeque::new(),
            paused_until: 0,
        }
    }

    /// Handles an event and returns the actions to perform, in order.
    pub fn handle(&mut self, now: Now, event: TransactionEvent) -> Vec<TransactionAction> {
        self.now = now;
        match event {
            TransactionEvent::Request { id, request, source } => {
                let refused = match self.phase {
                    TransactionCoordinatorState::Loading => Some(ErrorCode::CoordinatorLoadInProgress),
                    TransactionCoordinatorState::Resigned => Some(ErrorCode::NotCoordinator),
                    TransactionCoordinatorState::Serving => None,
                };
                match refused {
                    Some(error) => self.reply(id, TransactionResponse::refusal(&request, error)),
                    None => {
                        let until = now.monotonic_ms.saturating_add(self.config.max_wait_ms);
                        self.process(WaitingRequest { id, request, source, until });
                    }
                }
            }
            TransactionEvent::Persisted { token, result } => self.persisted(token, result),
            TransactionEvent::Marked { ending, partitions } => self.marked(ending, &partitions),
            TransactionEvent::ProducerId(result) => self.got_producer_id(result),
            TransactionEvent::PauseCommits(until) => self.pause_commits(until),
            TransactionEvent::Tick => self.tick(),
        }
        std::mem::take(&mut self.actions)
    }

    /// Sets the end of the pause, and retries the waiting requests.
    pub(super) fn pause_commits(&mut self, until: u64) {
        self.paused_until = until;
        let waiting = self.transactions.iter().filter(|(_, one)| !one.waiting.is_empty());
        waiting.map(|(id, _)| id.clone()).collect::<Vec<_>>().iter().for_each(|id| self.resume(id));
    }

    /// Returns when the next [`TransactionEvent::Tick`] is due, on the monotonic clock. Any event may change this. An
    /// early tick is harmless.
    pub fn next_deadline(&self) -> Option<u64> {
        let due = self.due.first().map_or(u64::MAX, |(at, _)| *at);
        let pause_end = if self.paused_until > 0 { self.paused_until } else { u64::MAX };
        Some(due.min(self.next_expiry).min(pause_end)).filter(|at| *at != u64::MAX)
    }

    /// Applies a record from the log. Ignored after [`loaded`](Self::loaded).
    pub fn load_record(&mut self, record: TransactionRecord) {
        if self.phase != TransactionCoordinatorState::Loading {
            return;
        }
        match record.value {
            Some(value) => {
                let account = UsageAccount::new(&self.config.limits);
                let transaction = Transaction::new(&record.transactional_id, value, &account);
                self.transactions.insert(record.transactional_id, transaction);
            }
            None => {
                self.transactions.remove(&record.transactional_id);
            }
        }
    }

    /// Finishes loading and starts serving the ids. Transactions that are prepared but not completed in the log are
    /// resumed.
    pub fn loaded(&mut self, now: Now) -> Vec<TransactionAction> {
        if self.phase == TransactionCoordinatorState::Loading {
            self.now = now;
            self.phase = TransactionCoordinatorState::Serving;
            self.next_expiry = now.monotonic_ms.saturating_add(self.config.expiry_interval_ms.max(1));
            let ids: Vec<_> = self.transactions.keys().cloned().collect();
            ids.iter().for_each(|id| self.settle(id));
        }
        std::mem::take(&mut self.actions)
    }

    /// Resigns because this node no longer leads the partition. All pending and future requests get `NOT_COORDINATOR`.
    /// All state is unloaded, and late results are ignored. The next coordinator writes any outstanding markers.
    pub fn resign(&mut self) -> Vec<TransactionAction> {
        self.phase = TransactionCoordinatorState::Resigned;
        let error = ErrorCode::NotCoordinator;
        let waiting = std::mem::take(&mut self.transactions).into_values().flat_map(|t| t.waiting);
        for waiting in waiting.chain(std::mem::take(&mut self.need_id)).collect::<Vec<_>>() {
            self.reply(waiting.id, TransactionResponse::refusal(&waiting.request, error));
        }
        for change in std::mem::take(&mut self.writes).into_values() {
            self.respond(change, Err(error));
        }
        self.endings.clear();
        self.due.clear();
        self.next_expiry = u64::MAX;
        std::mem::take(&mut self.actions)
    }

    /// Returns to the loading state when this node leads the partition again after [`resign`](Self::resign). The caller
    /// must reload its records.
    pub fn start_loading(&mut self) {
        if self.phase == TransactionCoordinatorState::Resigned {
            self.phase = TransactionCoordinatorState::Loading;
        }
    }

    /// Returns true while writes are in flight. If possible, wait for them before calling [`resign`](Self::resign);
    /// otherwise clients get an error for a write that may still succeed.
    pub fn has_writes(&self) -> bool {
        !self.writes.is_empty()
    }

    /// Returns whether every commit that was ever decided has all of its markers. This is unknown while loading.
    pub fn has_finished_commits(&self) -> bool {
        let commits = |value: &TransactionValue| value.state == TransactionState::PrepareCommit;
        let decides = |change: &_| matches!(change, TransactionChange::Next { value, .. } if commits(value));
        self.phase == TransactionCoordinatorState::Serving
            && !self.writes.values().any(decides)
            && !self.endings.values().filter_map(|id| self.transaction(id)).any(commits)
    }

    /// Returns the state of a transactional id, if it is known.
    pub fn transaction(&self, transactional_id: &str) -> Option<&TransactionValue> {
        self.transactions.get(transactional_id).map(|transaction| &transaction.value)
    }

    /// Returns the wall-clock start time of the oldest open transaction. Scans all ids.
    pub fn oldest_open(&self) -> Option<Timestamp> {
        let open = self.transactions.values().filter(|transaction| !transaction.value.state.is_idle());
        open.map(|transaction| transaction.value.started_ms).filter(|started| *started >= 0).min()
    }

    /// Counts the ids in each state, in the order of [`TransactionState::ALL`]. Scans all ids.
    pub fn by_state(&self) -> [(TransactionState, usize); 6] {
        TransactionState::ALL
            .map(|state| (state, self.transactions.values().filter(|t| t.value.state == state).count()))
    }

    // Requests.

    /// Processes a request, or queues it for later.
    pub(super) fn process(&mut self, waiting: WaitingRequest) {
        let step = match &waiting.request {
            TransactionRequest::Init(request) => self.init(waiting.id, request, &waiting.source),
            TransactionRequest::AddPartitions(request) => {
                self.add_partitions(waiting.id, request, &waiting.source)
            }
            TransactionRequest::Verify(request) => RequestOutcome::Respond(self.verify(request)),
            TransactionRequest::End(request) => self.end(waiting.id, request),
            TransactionRequest::Describe(id) => RequestOutcome::Respond(self.describe(id)),
            TransactionRequest::List(filter) => RequestOutcome::Respond(self.list(filter)),
        };
        match step {
            RequestOutcome::Respond(response) if response.is_final() => self.confirm(waiting.id, response),
            RequestOutcome::Respond(response) => self.reply(waiting.id, response),
            RequestOutcome::Writing => {}
            RequestOutcome::NeedsProducerId => {
                if self.need_id.is_empty() {
                    self.actions.push(TransactionAction::NeedProducerId);
                }
                self.need_id.push_back(waiting);
            }
            RequestOutcome::Wait => self.wait(waiting),
        }
    }

    fn wait(&mut self, waiting: WaitingRequest) {
        let id = match &waiting.request {
            TransactionRequest::Init(request) => request.transactional_id.clone(),
            TransactionRequest::AddPartitions(request) => request.transactional_id.clone(),
            TransactionRequest::End(request) => request.transactional_id.clone(),
            _ => Arc::default(),
        };
        match self.transactions.get_mut(&id) {
            Some(transaction) if waiting.until > self.now.monotonic_ms => {
                self.due.insert((waiting.until, id));
                transaction.waiting.push_back(waiting);
            }
            _ => {
                let error = ErrorCode::ConcurrentTransactions;
                self.reply(waiting.id, TransactionResponse::refusal(&waiting.request, error));
            }
        }
    }

    /// Resumes the requests that were waiting on an id, in order.
    fn resume(&mut self, id: &Arc<str>) {
        let Some(transaction) = self.transactions.get_mut(id).filter(|t| !t.is_busy()) else { return };
        for waiting in std::mem::take(&mut transaction.waiting) {
            self.process(waiting);
        }
    }

    fn got_producer_id(&mut self, result: Result<i64, ErrorCode>) {
        let need = std::mem::take(&mut self.need_id);
        match result {
            Ok(id) => {
                self.spare_id = Some(id);
                need.into_iter().for_each(|waiting| self.process(waiting));
            }
            Err(error) => {
                for waiting in need {
                    self.reply(waiting.id, TransactionResponse::refusal(&waiting.request, error));
                }
            }
        }
    }

    pub(super) fn reply(&mut self, request: RequestId, response: TransactionResponse) {
        self.actions.push(TransactionAction::Reply { request, response });
    }

    /// Checks that the state a request adds fits the limits, and reports the violation if not.
    pub(super) fn admit(
        &mut self,
        id: &Arc<str>,
        account: &UsageAccount,
        source: &RequestSource,
        growth: &[(CoordinatorResource, usize)],
    ) -> Result<(), ErrorCode> {
        account.admit(id, source, growth).map_err(|exceeded| {
            self.actions.push(TransactionAction::LimitExceeded(exceeded));
            LimitExceeded::ERROR
        })
    }

    // Changes.

    /// Writes an id's next state, and responds once it is in the log.
    pub(super) fn change(
        &mut self,
        id: &Arc<str>,
        value: TransactionValue,
        last_epoch: i16,
        reply: Option<(RequestId, TransactionResponse)>,
    ) -> RequestOutcome {
        if let Some(transaction) = self.transactions.get_mut(id) {
            invariant(!transaction.is_changing, "a transaction has one change at a time");
            invariant(!transaction.value.state.is_ending(), "the decision to commit or abort is final");
            transaction.is_changing = true;
        }
        let record = TransactionRecord { transactional_id: id.clone(), value: Some(value.clone()) };
        let replies = reply.into_iter().collect();
        self.persist(
            vec![record],
            true,
            TransactionChange::Next { id: id.clone(), value, last_epoch, replies },
        );
        RequestOutcome::Writing
    }

    pub(super) fn persist(
        &mut self,
        records: Vec<TransactionRecord>,
        is_awaited: bool,
        change: TransactionChange,
    ) {
        let token = WriteToken(self.next_token);
        self.next_token += 1;
        self.writes.insert(token, change);
        self.actions.push(TransactionAction::Persist { token, records, is_awaited });
    }

    fn persisted(&mut self, token: WriteToken, result: Result<(), ErrorCode>) {
        // An unknown token is a write from before the coordinator resigned, whose requests already got their responses.
        let Some(change) = self.writes.remove(&token) else { return };
        let result = result.map_err(client_error);
        match &change {
            TransactionChange::Next { id, value, last_epoch, .. } => {
                let id = id.clone();
                if let Some(transaction) = self.transactions.get_mut(&id) {
                    transaction.is_changing = false;
                    if result.is_ok() {
                        transaction.set_value(value.clone());
                        transaction.last_epoch = *last_epoch;
                    }
                }
                self.respond(change, result);
                if let Err(error) = result {
                    self.write_failed(&id, error);
                }
                self.settle(&id);
            }
            TransactionChange::Completed => {}
            TransactionChange::Confirmed(..) => self.respond(change, result),
            TransactionChange::Expired(ids) => self.expired(ids, result.is_ok()),
        }
    }

    /// Handles a failed write. Resuming the waiting requests would repeat the write immediately, and it would fail
    /// again. So clients get an error and retry after their backoff, and an abort for a due timeout is retried later.
    fn write_failed(&mut self, id: &Arc<str>, error: ErrorCode) {
        let Some(transaction) = self.transactions.get_mut(id) else { return };
        if transaction.value.state == TransactionState::Ongoing && transaction.deadline.is_none() {
            let deadline = self.now.monotonic_ms.saturating_add(self.config.max_wait_ms.max(1));
            transaction.deadline = Some(deadline);
            self.due.insert((deadline, id.clone()));
        }
        for waiting in std::mem::take(&mut transaction.waiting) {
            self.reply(waiting.id, TransactionResponse::refusal(&waiting.request, error));
        }
    }

    fn respond(&mut self, change: TransactionChange, result: Result<(), ErrorCode>) {
        let replies = match change {
            TransactionChange::Next { replies, .. } => replies,
            TransactionChange::Confirmed(id, response) => vec![(id, response)],
            TransactionChange::Completed | TransactionChange::Expired(_) => return,
        };
        for (id, response) in replies {
            let response = match result {
                Ok(()) => response,
                Err(error) => response.failed(error),
            };
            self.reply(id, response);
        }
    }

    /// Updates the timers and markers to match an id's state, and resumes the waiting requests.
    fn settle(&mut self, id: &Arc<str>) {
        let Some(transaction) = self.transactions.get_mut(id) else { return };
        let value = &transaction.value;
        match value.state {
            TransactionState::Ongoing => {
                // The transaction may have started long ago on another coordinator, whose clock may be ahead of this
                // one.
                let age = self.now.wall_ms.saturating_sub(value.started_ms).max(0);
                let left = i64::from(value.timeout_ms).saturating_sub(age);
                let deadline = self.now.monotonic_ms.saturating_add(u64::try_from(left).unwrap_or(0));
                if transaction.deadline.is_none() {
                    transaction.deadline = Some(deadline);
                    self.due.insert((deadline, id.clone()));
                }
            }
            // Otherwise every finished transaction would keep its deadline entry until its timeout passes.
            _ => {
                if let Some(deadline) = transaction.deadline.take()
                    && transaction.waiting.iter().all(|waiting| waiting.until != deadline)
                {
                    self.due.remove(&(deadline, id.clone()));
                }
            }
        }
        debug_invariant(
            || transaction.ending.as_ref().is_none_or(|(_, left)| left.is_subset(&value.partitions)),
            "markers are written only to the transaction's partitions",
        );
        if value.state.is_ending() && transaction.ending.is_none() {
            let ending = EndingId(self.next_ending);
            self.next_ending += 1;
            self.endings.insert(ending, id.clone());
            let partitions: Vec<_> = value.partitions.iter().cloned().collect();
            let marker = value.marker();
            transaction.ending = Some((ending, value.partitions.clone()));
            if partitions.is_empty() {
                return self.marked(ending, &[]);
            }
            self.actions.push(TransactionAction::WriteMarkers { ending, marker, partitions });
        }
        // Drop a producer id that never reached the log and that no request is waiting for.
        if value_is_unwritten(transaction) {
            self.transactions.remove(id);
            return;
        }
        self.resume(id);
    }

    /// Records that a transaction's markers are in the logs of these partitions.
    fn marked(&mut self, ending: EndingId, partitions: &[TopicPartition]) {
        let Some(id) = self.endings.get(&ending).cloned() else { return };
        let Some(transaction) = self.transactions.get_mut(&id) else { return };
        let Some((_, left)) = &mut transaction.ending else { return };
        partitions.iter().for_each(|partition| {
            left.remove(partition);
        });
        if !left.is_empty() {
            return;
        }
        invariant(transaction.value.state.is_ending(), "only a decided transaction completes");
        self.endings.remove(&ending);
        transaction.ending = None;
        transaction.set_value(transaction.value.completed(self.now.wall_ms));
        let record =
            TransactionRecord { transactional_id: id.clone(), value: Some(transaction.value.clone()) };
        self.persist(vec![record], false, TransactionChange::Completed);
        self.resume(&id);
    }
}

fn value_is_unwritten(transaction: &Transaction) -> bool {
    transaction.value.producer_epoch == super::NO_PRODUCER_EPOCH
        && !transaction.is_changing
        && transaction.waiting.is_empty()
}

//! A coordinator with a test-controlled clock, a log, and partitions that accept markers.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use chronik_base::{ErrorCode, TopicPartition};
use chronik_coordinator::transactions::*;
use chronik_coordinator::{Now, RequestId};

pub const ID: &str = "transfers";
pub const TIMEOUT_MS: i32 = 60_000;

pub struct Harness {
    pub coordinator: TransactionCoordinator,
    pub now: Now,
    /// The contents of `__transaction_state`.
    pub log: Vec<TransactionRecord>,
    /// The error with which writes fail, if set.
    pub write_error: Option<ErrorCode>,
    /// If set, collects write completions so that the test can report them itself.
    pub held: Option<Vec<TransactionEvent>>,
    /// Whether markers are written immediately.
    pub writes_markers: bool,
    /// Markers that were requested but not written yet.
    pub markers: Vec<(EndingId, Marker, Vec<TopicPartition>)>,
    pub responses: BTreeMap<RequestId, TransactionResponse>,
    pub timed_out: Vec<Arc<str>>,
    next_request: u64,
    next_producer_id: i64,
}

impl Harness {
    pub fn new() -> Self {
        Self::with(TransactionConfig::default())
    }

    pub fn with(config: TransactionConfig) -> Self {
        let now = Now { monotonic_ms: 1_000, wall_ms: 1_700_000_000_000 };
        let mut coordinator = TransactionCoordinator::new(config);
        assert_eq!(coordinator.loaded(now), []);
        Self {
            coordinator,
            now,
            log: Vec::new(),
            write_error: None,
            held: None,
            writes_markers: true,
            markers: Vec::new(),
            responses: BTreeMap::new(),
            timed_out: Vec::new(),
            next_request: 0,
            next_producer_id: 100,
        }
    }

    /// Fails over to a new coordinator, which loads the log.
    pub fn fail_over(&mut self) {
        self.coordinator.resign().into_iter().for_each(|action| {
            if let TransactionAction::Reply { request, response } = action {
                self.responses.insert(request, response);
            }
        });
        self.markers.clear();
        self.coordinator.start_loading();
        self.log.iter().cloned().for_each(|record| self.coordinator.load_record(record));
        let actions = self.coordinator.loaded(self.now);
        self.carry_out(actions);
    }

    pub fn event(&mut self, event: TransactionEvent) {
        let actions = self.coordinator.handle(self.now, event);
        self.carry_out(actions);
    }

    fn carry_out(&mut self, actions: Vec<TransactionAction>) {
        let mut todo = VecDeque::from(actions);
        while let Some(action) = todo.pop_front() {
            let event = match action {
                TransactionAction::Reply { request, response } => {
                    assert_eq!(self.responses.insert(request, response), None, "duplicate response");
                    continue;
                }
                TransactionAction::Persist { token, records, .. } => {
                    let result = self.write_error.map_or(Ok(()), Err);
                    if result.is_ok() {
                        self.log.extend(records);
                    }
                    let ended = TransactionEvent::Persisted { token, result };
                    if let Some(held) = &mut self.held {
                        held.push(ended);
                        continue;
                    }
                    ended
                }
                TransactionAction::WriteMarkers { ending, marker, partitions } => {
                    self.markers.push((ending, marker, partitions.clone()));
                    if !self.writes_markers {
                        continue;
                    }
                    TransactionEvent::Marked { ending, partitions }
                }
                TransactionAction::NeedProducerId => {
                    self.next_producer_id += 1;
                    TransactionEvent::ProducerId(Ok(self.next_producer_id))
                }
                TransactionAction::LimitExceeded(_) => continue,
                TransactionAction::TimedOut { transactional_id, .. } => {
                    self.timed_out.push(transactional_id);
                    continue;
                }
            };
            todo.extend(self.coordinator.handle(self.now, event));
        }
    }

    /// Sends a request. The response may arrive later.
    pub fn send(&mut self, request: TransactionRequest) -> RequestId {
        self.next_request += 1;
        let id = RequestId(self.next_request);
        self.event(TransactionEvent::Request { id, request, source: Default::default() });
        id
    }

    /// Sends a request and returns its immediate response.
    pub fn call(&mut self, request: TransactionRequest) -> TransactionResponse {
        let id = self.send(request.clone());
        self.responses.get(&id).cloned().unwrap_or_else(|| panic!("no response to {request:?}"))
    }

    /// Advances time, with a tick at each deadline on the way.
    pub fn pass(&mut self, ms: u64) {
        let end = self.now.monotonic_ms + ms;
        while let Some(deadline) = self.coordinator.next_deadline().filter(|deadline| *deadline <= end) {
            self.set_time(deadline);
            self.event(TransactionEvent::Tick);
        }
        self.set_time(end);
    }

    fn set_time(&mut self, monotonic_ms: u64) {
        let step = monotonic_ms.saturating_sub(self.now.monotonic_ms);
        self.now.monotonic_ms += step;
        self.now.wall_ms += i64::try_from(step).unwrap();
    }

    pub fn value(&self) -> &TransactionValue {
        self.coordinator.transaction(ID).unwrap()
    }

    pub fn state(&self) -> TransactionState {
        self.value().state
    }

    // Request helpers.

    pub fn init(&mut self) -> ProducerIdAndEpoch {
        self.init_as(None).unwrap()
    }

    pub fn init_as(&mut self, current: Option<ProducerIdAndEpoch>) -> Result<ProducerIdAndEpoch, ErrorCode> {
        match self.call(init(current)) {
            TransactionResponse::Init(result) => result,
            other => panic!("{other:?}"),
        }
    }

    pub fn add(&mut self, producer: ProducerIdAndEpoch, partitions: &[i32]) -> Result<(), ErrorCode> {
        match self.call(TransactionRequest::AddPartitions(add(producer, partitions))) {
            TransactionResponse::AddPartitions(result) => result,
            other => panic!("{other:?}"),
        }
    }

    /// Ends a transaction as a client that bumps its epoch with each transaction.
    pub fn end(
        &mut self,
        producer: ProducerIdAndEpoch,
        commit: bool,
    ) -> Result<ProducerIdAndEpoch, ErrorCode> {
        self.end_with(producer, commit, true)
    }

    pub fn end_with(
        &mut self,
        producer: ProducerIdAndEpoch,
        commit: bool,
        bumps_epoch: bool,
    ) -> Result<ProducerIdAndEpoch, ErrorCode> {
        match self.call(end(producer, commit, bumps_epoch)) {
            TransactionResponse::End(result) => result,
            other => panic!("{other:?}"),
        }
    }
}

pub fn init(current: Option<ProducerIdAndEpoch>) -> TransactionRequest {
    TransactionRequest::Init(InitRequest { transactional_id: ID.into(), timeout_ms: TIMEOUT_MS, current })
}

pub fn add(producer: ProducerIdAndEpoch, partitions: &[i32]) -> AddPartitionsRequest {
    AddPartitionsRequest {
        transactional_id: ID.into(),
        producer,
        partitions: partitions.iter().map(|partition| TopicPartition::new("t", *partition)).collect(),
    }
}

pub fn end(producer: ProducerIdAndEpoch, commit: bool, bumps_epoch: bool) -> TransactionRequest {
    TransactionRequest::End(EndRequest { transactional_id: ID.into(), producer, commit, bumps_epoch })
}

pub fn with_epoch(producer: ProducerIdAndEpoch, epoch: i16) -> ProducerIdAndEpoch {
    ProducerIdAndEpoch { epoch, ..producer }
}

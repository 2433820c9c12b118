//! Random histories in which several producers with one transactional id write to partitions while coordinators fail
//! over, writes fail, and responses and markers are delayed, duplicated or lost. Every transaction must be atomic, and
//! its outcome must match what was acknowledged to its producer.

use std::collections::{BTreeMap, VecDeque};

use chronik_base::{ErrorCode, TopicPartition};
use chronik_coordinator::transactions::*;
use chronik_coordinator::{Now, RequestId, WriteToken};
use proptest::prelude::*;

use crate::harness::{ID, TIMEOUT_MS, add, end, init};

const CLIENTS: usize = 2;
const PARTITIONS: usize = 3;

#[derive(Clone, Debug)]
enum Step {
    /// A producer initializes. With `anew`, it passes its current id and epoch (KIP-360).
    Init {
        client: usize,
        anew: bool,
    },
    Write {
        client: usize,
        partition: usize,
    },
    End {
        client: usize,
        commit: bool,
    },
    /// A producer stops waiting for a response and retries the request.
    Retry {
        client: usize,
    },
    /// A partition leader appends after verifying with the coordinator.
    Append {
        which: usize,
    },
    /// A marker arrives. With `stays`, it will arrive again.
    Marker {
        which: usize,
        stays: bool,
    },
    /// A coordinator write completes. It may fail and still be in the log.
    EndWrite {
        which: usize,
        is_ok: bool,
        is_there: bool,
    },
    Pass {
        ms: u64,
    },
    FailOver,
    /// All writes succeed and, with `markers`, every marker arrives, so that histories make progress.
    Settle {
        markers: bool,
    },
}

fn step() -> impl Strategy<Value = Step> {
    let client = || 0..CLIENTS;
    prop_oneof![
        1 => (client(), any::<bool>()).prop_map(|(client, anew)| Step::Init { client, anew }),
        12 => (client(), 0..PARTITIONS).prop_map(|(client, partition)| Step::Write { client, partition }),
        8 => (client(), prop::bool::weighted(0.8)).prop_map(|(client, commit)| Step::End { client, commit }),
        1 => client().prop_map(|client| Step::Retry { client }),
        8 => (0..4usize).prop_map(|which| Step::Append { which }),
        8 => (0..6usize, prop::bool::weighted(0.2)).prop_map(|(which, stays)| Step::Marker { which, stays }),
        12 => (0..3usize, prop::bool::weighted(0.9), any::<bool>())
            .prop_map(|(which, is_ok, is_there)| Step::EndWrite { which, is_ok, is_there }),
        1 => prop_oneof![Just(100), Just(600), Just(60_000)].prop_map(|ms| Step::Pass { ms }),
        1 => Just(Step::FailOver),
        16 => any::<bool>().prop_map(|markers| Step::Settle { markers }),
    ]
}

/// A producer's client-side state.
#[derive(Default)]
struct Client {
    producer: Option<ProducerIdAndEpoch>,
    /// The unique number of the producer's current transaction.
    transaction: Option<usize>,
    /// The number of unacknowledged writes.
    writing: usize,
    /// A write failed or the producer was fenced, so it may only abort or reinitialize.
    failed: bool,
    in_flight: Option<(RequestId, TransactionRequest)>,
}

/// A producer's state in a partition.
#[derive(Default)]
struct ProducerState {
    epoch: i16,
    /// The epoch and records of its open transaction.
    open: Option<(i16, Vec<usize>)>,
    guard: Option<u64>,
    coordinator_epoch: i32,
}

struct Append {
    client: usize,
    producer: ProducerIdAndEpoch,
    partition: usize,
    transaction: usize,
    guard: Option<u64>,
}

struct World {
    coordinator: TransactionCoordinator,
    coordinator_epoch: i32,
    now: Now,
    log: Vec<TransactionRecord>,
    writes: VecDeque<(WriteToken, Vec<TransactionRecord>)>,
    markers: Vec<(i32, EndingId, Marker, TopicPartition)>,
    clients: [Client; CLIENTS],
    partitions: [BTreeMap<i64, ProducerState>; PARTITIONS],
    /// Leaders that are waiting for the coordinator, and those that may append.
    verifying: BTreeMap<RequestId, Append>,
    appends: Vec<Append>,
    /// For each transaction, the outcome acknowledged to its producer, and the outcome of its records.
    acknowledged: Vec<Option<bool>>,
    records: Vec<Vec<Option<bool>>>,
    next: u64,
    producer_ids: i64,
    /// Whether clients bump their epoch with each transaction.
    bumps: bool,
}

impl World {
    fn new(bumps: bool) -> Self {
        let now = Now { monotonic_ms: 0, wall_ms: 1_700_000_000_000 };
        let mut coordinator = TransactionCoordinator::new(TransactionConfig::default());
        coordinator.loaded(now);
        Self {
            coordinator,
            coordinator_epoch: 0,
            now,
            log: Vec::new(),
            writes: VecDeque::new(),
            markers: Vec::new(),
            clients: Default::default(),
            partitions: Default::default(),
            verifying: BTreeMap::new(),
            appends: Vec::new(),
            acknowledged: Vec::new(),
            records: Vec::new(),
            next: 0,
            producer_ids: 0,
            bumps,
        }
    }

    fn event(&mut self, event: TransactionEvent) {
        let actions = self.coordinator.handle(self.now, event);
        self.carry_out(actions);
    }

    fn carry_out(&mut self, actions: Vec<TransactionAction>) {
        for action in actions {
            match action {
                TransactionAction::Reply { request, response } => self.on_response(request, response),
                TransactionAction::Persist { token, records, .. } => self.writes.push_back((token, records)),
                TransactionAction::WriteMarkers { ending, marker, partitions } => {
                    let epoch = self.coordinator_epoch;
                    self.markers.extend(partitions.into_iter().map(|p| (epoch, ending, marker, p)));
                }
                TransactionAction::NeedProducerId => {
                    self.producer_ids += 1;
                    self.event(TransactionEvent::ProducerId(Ok(self.producer_ids)));
                }
                TransactionAction::TimedOut { .. } | TransactionAction::LimitExceeded(_) => {}
            }
        }
    }

    fn request(&mut self) -> RequestId {
        self.next += 1;
        RequestId(self.next)
    }

    fn call(&mut self, client: usize, request: TransactionRequest) {
        let id = self.request();
        self.clients[client].in_flight = Some((id, request.clone()));
        self.event(TransactionEvent::Request { id, request, source: Default::default() });
    }

    fn on_response(&mut self, id: RequestId, response: TransactionResponse) {
        if let Some(append) = self.verifying.remove(&id) {
            match response.error() {
                None => self.appends.push(append),
                Some(_) => self.written(&append, false),
            }
            return;
        }
        // The client may have abandoned the request.
        let Some(at) = self.clients.iter().position(|c| c.in_flight.as_ref().is_some_and(|(a, _)| *a == id))
        else {
            return;
        };
        let client = &mut self.clients[at];
        let Some((_, request)) = client.in_flight.take() else { return };
        match response {
            TransactionResponse::Init(Ok(producer)) => {
                *client = Client { producer: Some(producer), ..Client::default() };
            }
            TransactionResponse::End(Ok(producer)) => {
                if let Some(transaction) = client.transaction.take() {
                    let TransactionRequest::End(request) = request else { panic!("{request:?}") };
                    self.acknowledged[transaction] = Some(request.commit);
                }
                client.failed = false;
                if self.bumps {
                    client.producer = Some(producer);
                }
            }
            _ => match response.error() {
                // Retry the same request, as clients do.
                Some(
                    ErrorCode::ConcurrentTransactions
                    | ErrorCode::CoordinatorNotAvailable
                    | ErrorCode::NotCoordinator,
                ) => client.in_flight = Some((RequestId(0), request)),
                _ => *client = Client::default(),
            },
        }
    }

    fn written(&mut self, append: &Append, is_ok: bool) {
        let client = &mut self.clients[append.client];
        if client.transaction == Some(append.transaction) {
            client.writing -= 1;
            client.failed |= !is_ok;
        }
    }

    fn step(&mut self, step: &Step) {
        match *step {
            Step::Init { client, anew } => {
                if self.clients[client].in_flight.is_none() {
                    let current = self.clients[client].producer.filter(|_| anew);
                    self.clients[client].transaction = None;
                    self.call(client, init(current));
                }
            }
            Step::Write { client, partition } => self.write(client, partition),
            Step::End { client: at, commit } => {
                let client = &self.clients[at];
                let commit = commit && !client.failed;
                if let Some(producer) = client.producer
                    && client.in_flight.is_none()
                    && client.transaction.is_some()
                    && client.writing == 0
                {
                    self.call(at, end(producer, commit, self.bumps));
                }
            }
            Step::Retry { client } => {
                if let Some((_, request)) = self.clients[client].in_flight.clone() {
                    self.call(client, request);
                }
            }
            Step::Append { which } => {
                if which < self.appends.len() {
                    let append = self.appends.remove(which);
                    self.append(append);
                }
            }
            Step::Marker { which, stays } => {
                if which < self.markers.len() {
                    let marker = self.markers[which].clone();
                    if !stays {
                        self.markers.remove(which);
                    }
                    self.marker(marker);
                }
            }
            Step::EndWrite { which, is_ok, is_there } => {
                // The log is ordered, but completions may be reported in any order.
                if which < self.writes.len() {
                    for (_, records) in self.writes.iter_mut().take(which) {
                        self.log.extend(std::mem::take(records));
                    }
                    let Some((token, records)) = self.writes.remove(which) else { return };
                    if is_ok || is_there {
                        self.log.extend(records);
                    }
                    let result = if is_ok { Ok(()) } else { Err(ErrorCode::NotEnoughReplicas) };
                    self.event(TransactionEvent::Persisted { token, result });
                }
            }
            Step::Pass { ms } => {
                self.now.monotonic_ms += ms;
                self.now.wall_ms += i64::try_from(ms).unwrap();
                self.event(TransactionEvent::Tick);
            }
            Step::FailOver => self.fail_over(),
            Step::Settle { markers } => self.settle(markers),
        }
    }

    fn fail_over(&mut self) {
        let actions = self.coordinator.resign();
        self.carry_out(actions);
        // A prefix of the in-flight writes is in the next leader's log.
        let kept = self.writes.len() / 2;
        for (_, records) in self.writes.drain(..).take(kept) {
            self.log.extend(records);
        }
        self.coordinator_epoch += 1;
        self.coordinator.start_loading();
        self.log.iter().cloned().for_each(|record| self.coordinator.load_record(record));
        let actions = self.coordinator.loaded(self.now);
        self.carry_out(actions);
    }

    /// Writes a record as a producer. If this opens the transaction in the partition, its leader verifies with the
    /// coordinator.
    fn write(&mut self, at: usize, partition: usize) {
        let guard = self.next + 1;
        let client = &mut self.clients[at];
        let Some(producer) = client.producer else { return };
        if client.in_flight.is_some() || client.failed {
            return;
        }
        let transaction = *client.transaction.get_or_insert_with(|| {
            self.acknowledged.push(None);
            self.records.push(Vec::new());
            self.acknowledged.len() - 1
        });
        client.writing += 1;
        let known = self.partitions[partition].entry(producer.id).or_default();
        let is_open = known.open.as_ref().is_some_and(|(epoch, _)| *epoch == producer.epoch);
        let mut append = Append { client: at, producer, partition, transaction, guard: None };
        if is_open {
            return self.append(append);
        }
        append.guard = Some(guard);
        known.guard = Some(guard);
        let id = self.request();
        self.verifying.insert(id, append);
        let request = TransactionRequest::AddPartitions(add(producer, &[i32::try_from(partition).unwrap()]));
        self.event(TransactionEvent::Request { id, request, source: Default::default() });
    }

    fn append(&mut self, append: Append) {
        let producer = append.producer;
        let known = self.partitions[append.partition].entry(producer.id).or_default();
        let is_open = known.open.as_ref().is_some_and(|(epoch, _)| *epoch == producer.epoch);
        let may_open = append.guard.is_some() && append.guard == known.guard;
        let is_ok = producer.epoch >= known.epoch && (is_open || may_open);
        if is_ok {
            known.epoch = producer.epoch;
            known.open.get_or_insert((producer.epoch, Vec::new())).1.push(append.transaction);
        }
        self.written(&append, is_ok);
    }

    fn marker(&mut self, (coordinator_epoch, ending, marker, to): (i32, EndingId, Marker, TopicPartition)) {
        let partition = &mut self.partitions[usize::try_from(to.partition).unwrap()];
        let known = partition.entry(marker.producer.id).or_default();
        known.guard = None;
        if coordinator_epoch < known.coordinator_epoch {
            return;
        }
        known.coordinator_epoch = coordinator_epoch;
        let ends = |epoch: i16| match marker.bumps_epoch {
            true => epoch < marker.producer.epoch,
            false => epoch <= marker.producer.epoch,
        };
        if known.open.as_ref().is_some_and(|(epoch, _)| ends(*epoch))
            && let Some((_, transactions)) = known.open.take()
        {
            known.epoch = marker.producer.epoch;
            transactions.into_iter().for_each(|t| self.records[t].push(Some(marker.commit)));
        }
        if coordinator_epoch == self.coordinator_epoch {
            self.event(TransactionEvent::Marked { ending, partitions: vec![to] });
        }
    }

    fn check(&self) {
        for (transaction, records) in self.records.iter().enumerate() {
            let first = records.first();
            assert!(
                records.iter().all(|r| Some(r) == first),
                "transaction {transaction} is torn: {records:?}"
            );
            if let (Some(acknowledged), Some(first)) = (self.acknowledged[transaction], first) {
                assert_eq!(
                    *first,
                    Some(acknowledged),
                    "transaction {transaction} does not match the acknowledged outcome"
                );
            }
        }
    }

    fn settle(&mut self, markers: bool) {
        while !self.writes.is_empty() || !self.appends.is_empty() || (markers && !self.markers.is_empty()) {
            self.step(&Step::EndWrite { which: 0, is_ok: true, is_there: true });
            self.step(&Step::Append { which: 0 });
            if markers {
                self.step(&Step::Marker { which: 0, stays: false });
            }
        }
    }

    /// Delivers everything in flight and advances time.
    fn end(&mut self) {
        for _ in 0..3 {
            self.settle(true);
            self.step(&Step::Pass { ms: u64::try_from(TIMEOUT_MS).unwrap() });
        }
        self.settle(true);
        let open: Vec<_> =
            self.partitions.iter().flat_map(|p| p.values()).filter_map(|k| k.open.as_ref()).collect();
        assert!(open.is_empty(), "transactions hang: {open:?}");
        if let Some(value) = self.coordinator.transaction(ID) {
            assert!(value.state.is_idle(), "{value:?}");
        }
        assert!(self.verifying.is_empty(), "{} leaders have no response", self.verifying.len());
    }
}

fn run(bumps: bool, steps: &[Step]) {
    let mut world = World::new(bumps);
    for step in steps {
        world.step(step);
        world.check();
    }
    world.end();
    world.check();
    if std::env::var_os("SHOW").is_some() {
        let acknowledged = world.acknowledged.iter().filter(|t| **t == Some(true)).count();
        eprintln!("{} transactions, {acknowledged} committed", world.acknowledged.len());
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, ..ProptestConfig::default() })]

    #[test]
    fn transactions_are_atomic(steps in prop::collection::vec(step(), 1..300)) {
        run(true, &steps);
    }
}

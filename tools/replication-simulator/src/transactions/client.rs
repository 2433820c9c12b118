//! Transactional producers. Two share each id: when one pauses mid-transaction, the other takes over, and the first
//! returns as a zombie.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_base::ErrorCode;
use chronik_coordinator::GroupResponse;
use chronik_coordinator::transactions::{
    EndRequest, InitRequest, ProducerIdAndEpoch, TransactionRequest, TransactionResponse,
};

use super::inputs::{self, Inputs};
use super::older::Older;
use super::{IDS, InTransaction, TransactionContext, TransactionKey};
use crate::event::{ClientAttempt, Reply, Request, Tp};
use crate::groups::GROUPS;
use crate::log::Batch;
use crate::rng::Rng;
use crate::world::{OFFSETS, World};

/// The transaction timeout, in milliseconds.
pub(crate) const TIMEOUT_MS: i32 = 2_000;
/// How long a fenced client leaves its id to the other one, in microseconds.
const YIELD_US: u64 = 2_500_000;

/// Where a client is in its transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    /// Between two transactions.
    Idle,
    /// This many batches remain to be written.
    Write(u64),
    /// Adds the consumed offsets to the transaction.
    Offsets,
    /// Commits if true, otherwise aborts.
    End(bool),
    /// Requests a new epoch after an error, which aborts the transaction (KIP-360).
    Renew,
}

/// One producer.
#[derive(Debug)]
pub(crate) struct Writer {
    id: Arc<str>,
    tps: Arc<Vec<Tp>>,
    producer: Option<ProducerIdAndEpoch>,
    /// The next sequence number in each partition.
    sequences: BTreeMap<Tp, i32>,
    step: Step,
    /// The batch being written: its partition, number and record count.
    batch: Option<(Tp, u64, i64)>,
    /// The number of the last batch sent.
    sent: u64,
    is_away: bool,
    /// The last known leader epoch of each partition.
    leaders: BTreeMap<Tp, i32>,
    /// The input state of a consume-transform-produce client.
    pub(super) inputs: Option<Inputs>,
    /// The state of a client that predates KIP-890.
    older: Option<Older>,
}

impl Writer {
    pub(crate) fn new(id: Arc<str>, tps: Arc<Vec<Tp>>, reads: bool, is_older: bool) -> Self {
        Self {
            id,
            tps,
            producer: None,
            sequences: BTreeMap::new(),
            step: Step::Idle,
            batch: None,
            sent: 0,
            is_away: false,
            leaders: BTreeMap::new(),
            inputs: reads.then(Inputs::default),
            older: is_older.then(Older::default),
        }
    }

    /// Records a leader reported by some node. Clients never go back to an earlier leader, but coordinator lookups
    /// carry no epoch.
    pub(crate) fn hears_of_leader(&mut self, tp: Tp, epoch: i32) -> bool {
        let last = self.leaders.entry(tp).or_insert(epoch);
        *last = epoch.max(*last);
        *last == epoch || tp.topic >= OFFSETS
    }

    /// Returns whether this request may arrive again after its response.
    pub(crate) fn may_repeat(&self, request: &Request) -> bool {
        self.older.as_ref().is_none_or(|older| older.may_repeat(request))
    }

    /// Returns the current transaction.
    fn which(&self) -> Option<TransactionKey> {
        Some((self.producer?, self.older.as_ref().map(|older| older.number)))
    }

    /// Returns the partition that the client is waiting for. A paused or idle client waits for none.
    pub(crate) fn unfinished(&self) -> Option<Tp> {
        let waits = !self.is_away && self.step != Step::Idle;
        waits.then(|| self.batch.map_or(IDS, |(tp, ..)| tp))
    }

    /// Returns the next request, or `None` if the client pauses.
    fn next(&mut self, rng: &mut Rng, batch_ids: &mut u64) -> Option<(Tp, Request)> {
        if rng.chance(12) {
            self.is_away = true;
            return None;
        }
        let transactional_id = self.id.clone();
        let within = TransactionContext { id: self.id.clone(), joins: self.older.is_none() };
        let Some(which @ (producer, of_epoch)) = self.which().filter(|_| self.step != Step::Renew) else {
            let init = InitRequest { transactional_id, timeout_ms: TIMEOUT_MS, current: self.producer };
            return Some((IDS, Request::Transaction(TransactionRequest::Init(init))));
        };
        if self.step == Step::Idle {
            self.step = match &self.inputs {
                None => Step::Write(rng.between(1, 5)),
                Some(Inputs { position: None, .. }) => return Some((GROUPS, inputs::fetch())),
                Some(inputs) => Step::Write(inputs.taken.len() as u64),
            };
        }
        if self.step == Step::Offsets {
            let position = self.inputs.as_ref()?.position?;
            let join = self.older.as_mut().and_then(|older| older.join(GROUPS, &self.id, producer));
            return join.or_else(|| Some((GROUPS, inputs::commit(within, which, position))));
        }
        if let Step::End(commit) = self.step {
            let end = EndRequest { transactional_id, producer, commit, bumps_epoch: within.joins };
            return Some((IDS, Request::Transaction(TransactionRequest::End(end))));
        }
        if self.batch.is_none() {
            *batch_ids += 1;
            let tp = rng.pick(&self.tps).copied().unwrap_or(IDS);
            self.batch = Some((tp, *batch_ids, rng.between(1, 3) as i64));
        }
        let (tp, id, count) = self.batch?;
        if let Some(join) = self.older.as_mut().and_then(|older| older.join(tp, &self.id, producer)) {
            return Some(join);
        }
        if let Some(older) = &mut self.older {
            older.gives_up = self.sent != id && rng.chance(30);
        }
        self.sent = id;
        let sequence = self.sequences.get(&tp).copied().unwrap_or(0);
        let transaction = Some(InTransaction { producer, of_epoch, sequence, marker: None });
        let batch = Batch { count, id, transaction, ..Batch::default() };
        Some((tp, Request::Write(within, batch)))
    }

    /// Returns the input being processed.
    fn input(&self) -> Option<i64> {
        self.inputs.as_ref()?.taken.front().copied()
    }

    /// Resets the client with a new epoch, or none.
    fn begin_anew(&mut self, producer: Option<ProducerIdAndEpoch>) {
        self.producer = producer;
        self.sequences.clear();
        self.step = Step::Idle;
        self.batch = None;
        self.older = self.older.take().map(|_| Older::default());
    }

    /// Ends the transaction. `next` is the producer id and epoch for the next one.
    fn ended(&mut self, next: ProducerIdAndEpoch) {
        let Some(older) = &mut self.older else { return self.begin_anew(Some(next)) };
        older.go_on();
        self.step = if older.is_in_doubt { Step::Renew } else { Step::Idle };
        self.batch = None;
    }

    /// Returns whether the client must consume before it can continue.
    fn has_to_read(&self) -> bool {
        let reads = |inputs: &Inputs| inputs.position.is_some() && inputs.taken.is_empty();
        self.producer.is_some() && self.step == Step::Idle && self.inputs.as_ref().is_some_and(reads)
    }

    /// Records that a batch was written.
    fn written(&mut self, commits: bool) {
        if let Some(inputs) = &mut self.inputs {
            inputs.taken.pop_front();
        }
        self.step = match self.step {
            Step::Write(left) if left > 1 => Step::Write(left - 1),
            _ if self.inputs.is_some() => Step::Offsets,
            _ => Step::End(commits),
        };
    }

    /// Returns whether the client abandons the batch that it has sent, in which case it aborts.
    fn gives_up(&mut self) -> bool {
        let Some(older) = self.older.as_mut().filter(|older| older.gives_up) else { return false };
        (older.gives_up, older.has_given_up) = (false, true);
        (self.batch, self.step) = (None, Step::End(false));
        true
    }

    /// Records a failed write that may still succeed.
    fn doubt(&mut self) {
        if let Some(older) = &mut self.older {
            older.is_in_doubt = true;
        }
    }

    /// Discards the consumed inputs, after an abort or after being fenced.
    fn forget_inputs(&mut self) {
        if let Some(inputs) = &mut self.inputs {
            *inputs = Inputs::default();
        }
    }
}

impl World {
    pub(crate) fn writer_next(&mut self, number: usize) {
        let healed = self.healed;
        let client = &mut self.clients[number];
        let Some(writer) = client.writer.as_mut() else { return };
        if healed && (writer.is_away || writer.step == Step::Idle) {
            return;
        }
        writer.is_away = false;
        if writer.has_to_read() {
            self.take_inputs(number);
            let client = &self.clients[number];
            if client.writer.as_ref().is_some_and(Writer::has_to_read) {
                return self.again(number, 40_000);
            }
        }
        let client = &mut self.clients[number];
        let Some(writer) = client.writer.as_mut() else { return };
        let Some((tp, request)) = writer.next(&mut client.rng, &mut self.batch_ids) else {
            return self.again(number, 3_000_000);
        };
        if let Request::Transaction(TransactionRequest::End(end)) = &request
            && let Some(which) = writer.which()
        {
            self.checker.transactions.on_requested(which, end.commit);
        }
        if let Request::Write(_, batch) = &request
            && let Some(input) = self.clients[number].writer.as_ref().and_then(Writer::input)
        {
            self.checker.transactions.on_output(batch.id, input);
        }
        self.request(number, tp, request);
    }

    /// Checks that the holder of an id is not permanently rejected.
    fn check_refusal(&mut self, number: usize, reply: &Reply) {
        let Some(error) = refusal(reply) else { return };
        let Some(writer) = &self.clients[number].writer else { return };
        if error == ErrorCode::UnknownProducerId && writer.older.as_ref().is_some_and(|o| o.has_given_up) {
            return;
        }
        if self.checker.transactions.holders.is(&writer.id, number) && !self.is_any_lost() {
            let tp = writer.batch.map_or(IDS, |(tp, ..)| tp);
            let (id, step) = (&writer.id, writer.step);
            let text = format!("client {number} holds {id}, but is rejected with {error:?} at {step:?}");
            self.checker.report(Some(tp), text);
        }
    }

    /// Returns whether a partition lost records, through the loss of all replicas or an unclean election.
    fn is_any_lost(&self) -> bool {
        self.partitions().into_iter().any(|tp| self.is_dead(tp) || self.checker.may_lose(tp))
    }

    pub(crate) fn on_writer_response(&mut self, requester: ClientAttempt, reply: Reply) {
        self.check_refusal(requester.client, &reply);
        let number = requester.client;
        let client = &mut self.clients[number];
        let Some(writer) = client.writer.as_mut() else { return };
        let again_us = match reply {
            Reply::Produced(_) if writer.batch.is_some() && writer.gives_up() => 4_000,
            Reply::Produced(Ok(())) => {
                if let (Some((tp, id, count)), Some(which)) = (writer.batch.take(), writer.which()) {
                    *writer.sequences.entry(tp).or_default() += count as i32;
                    self.checker.transactions.on_written(which, tp, id);
                }
                writer.written(client.rng.chance(800));
                4_000
            }
            Reply::Produced(Err(error)) => {
                if !is_passing(error) {
                    writer.batch = None;
                    writer.doubt();
                    writer.step = if client.rng.chance(500) { Step::End(false) } else { Step::Renew };
                }
                40_000
            }
            Reply::Group(response) if writer.step == Step::Idle => {
                if let Some(inputs) = &mut writer.inputs {
                    inputs.position = inputs::fetched(&response);
                }
                10_000
            }
            Reply::Group(response) => {
                match inputs::committed(&response) {
                    Ok(()) => writer.step = Step::End(client.rng.chance(800)),
                    Err(error) if !is_passing(error) => {
                        writer.doubt();
                        writer.step = Step::End(false);
                    }
                    Err(_) => {}
                }
                20_000
            }
            Reply::Transaction(TransactionResponse::Init(Ok(producer))) => {
                writer.begin_anew(Some(producer));
                writer.forget_inputs();
                self.checker.transactions.holders.on_given(&writer.id, requester);
                self.checker.transactions.on_begun(producer);
                2_000
            }
            Reply::Transaction(TransactionResponse::End(Ok(next))) => {
                if let (Some(which), Step::End(commit)) = (writer.which(), writer.step) {
                    self.checker.transactions.on_acknowledged(which, commit);
                }
                if writer.step != Step::End(true) {
                    writer.forget_inputs();
                }
                writer.ended(next);
                20_000
            }
            Reply::Transaction(TransactionResponse::AddPartitions(Ok(()))) => {
                if let Some(older) = &mut writer.older {
                    older.has_joined();
                }
                1_000
            }
            Reply::Transaction(response) if response.error().is_none_or(is_passing) => 40_000,
            _ => {
                writer.begin_anew(None);
                YIELD_US
            }
        };
        self.again(number, again_us);
    }
}

/// Returns the error of a response, if it is not retriable.
fn refusal(reply: &Reply) -> Option<ErrorCode> {
    let error = match reply {
        Reply::Produced(result) => result.err(),
        Reply::Transaction(response) => response.error(),
        Reply::Group(response @ GroupResponse::OffsetCommit(_)) => inputs::committed(response).err(),
        _ => None,
    };
    error.filter(|error| !is_passing(*error))
}

/// Returns whether a client retries after this error.
fn is_passing(error: ErrorCode) -> bool {
    matches!(
        error,
        ErrorCode::NotLeaderOrFollower
            | ErrorCode::NotEnoughReplicas
            | ErrorCode::NotEnoughReplicasAfterAppend
            | ErrorCode::RequestTimedOut
            | ErrorCode::KafkaStorageError
            | ErrorCode::ConcurrentTransactions
            | ErrorCode::NotCoordinator
            | ErrorCode::CoordinatorNotAvailable
            | ErrorCode::CoordinatorLoadInProgress
    )
}

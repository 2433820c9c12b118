//! Passes a shard's requests and events to its state machine, and executes the resulting actions.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use chronik_base::{Capacity, ErrorCode};
use chronik_coordinator::{Now, RequestId, RequestSource, TransactionalWrite, WriteToken};
use chronik_log::VerificationGuard;
use chronik_partitions::{Acks, BatchSender, ProduceCompletion, ProduceWait};
use chronik_records::{BatchBuilder, BatchOptions, BuildError};
use tokio::sync::oneshot;

use super::shard::{NEVER, ShardState, send_response};
use super::{CoordinatorKind, Coordinators, Shard, ShardAction};

/// How long a request waits for its coordinator to load. It then gets `COORDINATOR_LOAD_IN_PROGRESS`, and the client
/// retries.
const LOAD_WAIT: Duration = Duration::from_secs(3);
/// The write timeout, like `offsets.commit.timeout.ms` in Kafka.
const WRITE_TIMEOUT_MS: i32 = 5_000;
/// The records of one write are split into batches of about this size.
const BATCH_BYTES: Capacity = Capacity::new(512 << 10, 200);
/// The same for records that should be atomic: 8 MiB.
const ATOMIC_BATCH_BYTES: usize = 8 << 20;
/// The maximum record size: 16 MiB. Group members supply arbitrary metadata, and a batch that exceeds one frame would
/// block replication. Kafka uses `max.message.bytes` as the limit.
const RECORD_BYTES_MAX: usize = 16 << 20;
/// The maximum size of a record in its batch, excluding key and value.
const RECORD_OVERHEAD: usize = 64;

/// The behaviour of a coordinator type that reaches beyond its state machine.
pub trait CoordinatorHooks: CoordinatorKind {
    /// Executes an action specific to this coordinator type. Called with the shard's state locked, so resulting events
    /// must be deferred.
    fn carry_out(coordinators: &Arc<Coordinators<Self>>, shard: &Arc<Shard<Self>>, other: Self::Other);

    /// Called after a shard has loaded.
    fn on_loaded(_coordinators: &Arc<Coordinators<Self>>, _shard: &Arc<Shard<Self>>) {}

    /// Called after a topic was deleted.
    fn on_topic_deleted(_coordinators: &Arc<Coordinators<Self>>, _topic: &str) {}
}

/// A reason why records cannot be written.
#[derive(Debug, thiserror::Error)]
enum UnfitRecords {
    #[error("a record of {size} bytes exceeds the limit of {RECORD_BYTES_MAX}")]
    TooLarge { size: usize },
    #[error(transparent)]
    Batch(#[from] BuildError),
}

/// The result of starting a write.
enum WriteStart {
    /// The write has already completed.
    Ended(Result<(), ErrorCode>),
    /// The write is in flight, and its completion is reported later.
    UnderWay,
}

impl<K: CoordinatorHooks> Shard<K> {
    /// Submits a request immediately, even if the coordinator is still loading.
    pub(super) fn submit(
        self: &Arc<Self>,
        coordinators: &Arc<Coordinators<K>>,
        request: K::Request,
    ) -> oneshot::Receiver<K::Response> {
        let mut state = self.state.lock();
        let (id, receiver) = state.register_request();
        self.event(coordinators, &mut state, K::requested(id, request, RequestSource::Node));
        receiver
    }

    /// Submits a request once the coordinator has loaded. Requests are processed in call order.
    pub(super) fn submit_in_turn(
        self: &Arc<Self>,
        coordinators: &Arc<Coordinators<K>>,
        source: RequestSource,
        request: K::Request,
    ) -> oneshot::Receiver<K::Response> {
        let mut state = self.state.lock();
        let (id, receiver) = state.register_request();
        if self.is_loaded() || state.closing || K::is_for_loading(&request) {
            self.event(coordinators, &mut state, K::requested(id, request, source));
            return receiver;
        }
        state.early.push_back((id, request, source));
        drop(state);
        let (shard, weak) = (Arc::downgrade(self), Arc::downgrade(coordinators));
        coordinators.runtime.spawn(async move {
            tokio::time::sleep(LOAD_WAIT).await;
            if let (Some(shard), Some(coordinators)) = (shard.upgrade(), weak.upgrade()) {
                shard.end_wait(&coordinators, id);
            }
        });
        receiver
    }

    /// Ends a request's wait for loading, if it is still waiting, and lets the coordinator respond in its current
    /// state.
    fn end_wait(self: &Arc<Self>, coordinators: &Arc<Coordinators<K>>, id: RequestId) {
        let mut state = self.state.lock();
        let place = state.early.iter().position(|(early, ..)| *early == id);
        if let Some((id, request, source)) = place.and_then(|place| state.early.remove(place)) {
            self.event(coordinators, &mut state, K::requested(id, request, source));
        }
    }

    /// Delivers an event. Must not be called from [`CoordinatorHooks::carry_out`].
    pub fn handle_event(self: &Arc<Self>, coordinators: &Arc<Coordinators<K>>, event: K::Event) {
        self.event(coordinators, &mut self.state.lock(), event);
    }

    /// Runs the timers that are due at `now_ms`.
    pub(super) fn tick(self: &Arc<Self>, coordinators: &Arc<Coordinators<K>>, now_ms: u64) {
        if self.deadline() <= now_ms {
            self.handle_event(coordinators, K::tick());
        }
    }

    /// Finishes loading and starts serving requests.
    pub(super) fn finish_loading(self: &Arc<Self>, coordinators: &Arc<Coordinators<K>>) {
        let mut state = self.state.lock();
        let actions = K::loaded(&mut state.machine, now(coordinators));
        self.carry_out(coordinators, &mut state, actions);
        drop(state);
        K::on_loaded(coordinators, self);
        let mut state = self.state.lock();
        self.loaded.store(true, Ordering::Release);
        for (id, request, source) in std::mem::take(&mut state.early) {
            self.event(coordinators, &mut state, K::requested(id, request, source));
        }
    }

    fn event(
        self: &Arc<Self>,
        coordinators: &Arc<Coordinators<K>>,
        state: &mut ShardState<K>,
        event: K::Event,
    ) {
        let actions = K::handle(&mut state.machine, now(coordinators), event);
        self.carry_out(coordinators, state, actions);
    }

    fn carry_out(
        self: &Arc<Self>,
        coordinators: &Arc<Coordinators<K>>,
        state: &mut ShardState<K>,
        actions: Vec<K::Action>,
    ) {
        let mut todo = VecDeque::from(actions);
        let (mut wrote, mut awaited) = (false, false);
        while let Some(action) = todo.pop_front() {
            match K::todo(action) {
                ShardAction::Reply(request, response) => send_response(state, request, response),
                ShardAction::Other(other) => K::carry_out(coordinators, self, other),
                ShardAction::Persist { token, records, .. }
                    if K::is_epoch_check(&records) && coordinators.is_only_node() =>
                {
                    todo.extend(K::handle(
                        &mut state.machine,
                        now(coordinators),
                        K::persisted(token, Ok(())),
                    ));
                }
                ShardAction::Persist { token, records, is_awaited, transaction } => {
                    wrote = true;
                    awaited |= is_awaited;
                    if let WriteStart::Ended(result) = self.write(coordinators, token, &records, transaction)
                    {
                        let ended = K::persisted(token, result);
                        todo.extend(K::handle(&mut state.machine, now(coordinators), ended));
                    }
                }
            }
        }
        if awaited {
            coordinators.replicas.storage().request_flush();
        }
        if wrote {
            coordinators.replicas.storage().write();
        }
        self.resign_if_idle(state);
        let deadline = K::next_deadline(&state.machine).unwrap_or(NEVER);
        self.deadline.store(deadline, Ordering::SeqCst);
        coordinators.timers.wake_before(deadline);
    }

    /// Appends records. Called with the state locked, so that writes reach the log in token order.
    fn write(
        self: &Arc<Self>,
        coordinators: &Arc<Coordinators<K>>,
        token: WriteToken,
        records: &[K::Record],
        transaction: Option<TransactionalWrite>,
    ) -> WriteStart {
        let time = coordinators.replicas.append_time(WRITE_TIMEOUT_MS);
        let batches = match batches::<K>(records, transaction, time.wall_ms) {
            Ok(batches) => batches,
            Err(error) => {
                self.complain(coordinators, &error);
                return WriteStart::Ended(Err(ErrorCode::RecordListTooLarge));
            }
        };
        let count = batches.len();
        let wait = ProduceWait::new(count);
        for (slot, (records, batch)) in batches.into_iter().enumerate() {
            let size = batch.len();
            let guard =
                transaction.and_then(|transaction| transaction.guard).map(VerificationGuard::from_number);
            let sender = BatchSender { leader_epoch: Some(self.epoch), guard, principal: None };
            match self.partition.append(batch, Acks::All, sender, wait.waiter(slot), time) {
                Ok(_) => coordinators.replicas.on_appended(&self.partition, Acks::All, size, records),
                Err(error) => self.complain(coordinators, &error),
            }
        }
        if wait.finish_submitting() {
            return WriteStart::Ended(outcome(&wait, count));
        }
        let (shard, weak) = (self.clone(), Arc::downgrade(coordinators));
        coordinators.runtime.spawn(async move {
            ProduceCompletion(wait.clone()).await;
            let result = outcome(&wait, count);
            if let Some(coordinators) = weak.upgrade() {
                shard.handle_event(&coordinators, K::persisted(token, result));
            }
        });
        WriteStart::UnderWay
    }

    fn complain(&self, coordinators: &Coordinators<K>, error: &dyn std::error::Error) {
        if let Some(suppressed) = self.log_line.allow(coordinators.node.now_ms()) {
            tracing::warn!(suppressed, topic = %self.partition.topic, partition = self.partition.index, state = K::STATE_NAME, %error, "failed to write coordinator records");
        }
    }
}

fn now<K: CoordinatorKind>(coordinators: &Coordinators<K>) -> Now {
    Now { monotonic_ms: coordinators.node.now_ms(), wall_ms: coordinators.node.wall_ms() }
}

/// Returns the combined result of one write's appends.
fn outcome(wait: &ProduceWait, count: usize) -> Result<(), ErrorCode> {
    match (0..count).map(|slot| wait.error(slot)).find(|error| !error.is_ok()) {
        Some(error) => Err(error),
        None => Ok(()),
    }
}

/// Encodes the records as batches, each with its record count.
fn batches<K: CoordinatorKind>(
    records: &[K::Record],
    transaction: Option<TransactionalWrite>,
    wall_ms: i64,
) -> Result<Vec<(usize, bytes::Bytes)>, UnfitRecords> {
    let mut batches = Vec::with_capacity(1);
    let options = match transaction {
        None => BatchOptions::default(),
        Some(transaction) => BatchOptions {
            producer_id: transaction.producer_id,
            producer_epoch: transaction.producer_epoch,
            transactional: true,
            ..BatchOptions::default()
        },
    };
    let batch_bytes = if K::is_atomic(records) { ATOMIC_BATCH_BYTES } else { BATCH_BYTES.get() };
    let mut builder = BatchBuilder::new(options);
    for record in records {
        let (key, value) = K::encode(record);
        let size = key.len() + value.as_ref().map_or(0, |value| value.len()) + RECORD_OVERHEAD;
        if size > RECORD_BYTES_MAX {
            return Err(UnfitRecords::TooLarge { size });
        }
        if !builder.is_empty() && builder.size() + size > batch_bytes {
            let full = std::mem::replace(&mut builder, BatchBuilder::new(options));
            batches.push((full.count(), full.finish()?));
        }
        builder.append(wall_ms, Some(&key), value.as_deref(), &[])?;
    }
    if !builder.is_empty() {
        batches.push((builder.count(), builder.finish()?));
    }
    Ok(batches)
}

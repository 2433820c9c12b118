//! Transactional batches that wait for their coordinator's verification.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use chronik_base::sync::Mutex;
use chronik_coordinator::transactions::ProducerIdAndEpoch;
use chronik_log::{LogAppendInfo, VerificationGuard};
use chronik_partitions::{Acks, AppendTime, Partition, PartitionAppendError, ProduceWaiter};

/// The result of an append, for the producer's response.
pub type AppendResultSlot = Arc<Mutex<Option<Result<LogAppendInfo, PartitionAppendError>>>>;

/// A transactional batch that is about to be appended.
pub struct TransactionalAppend {
    /// The id that the produce request names.
    pub transactional_id: Arc<str>,
    /// Whether this batch adds the partition to the transaction. Otherwise it must have been added already.
    pub joins: bool,
    /// The id and epoch in the batch's header.
    pub producer: ProducerIdAndEpoch,
    /// The target partition, which this node leads.
    pub partition: Arc<Partition>,
    /// One validated record batch.
    pub batch: Bytes,
    /// The record count.
    pub count: usize,
    /// When the append counts as complete.
    pub acks: Acks,
    /// Receives the batch's acknowledgement or rejection.
    pub waiter: ProduceWaiter,
    /// The clock readings and the deadline of the batch's request.
    pub time: AppendTime,
    /// Receives the append's offset or error.
    pub opened: AppendResultSlot,
    /// Set for a batch that waits for verification, since only such a batch can add a producer id.
    pub principal: Option<Arc<str>>,
}

/// The batches that wait for a coordinator, in order, by verification. A late result does not apply to batches that
/// arrived after a marker, since those belong to another transaction.
#[derive(Default)]
pub(super) struct PendingVerifications {
    pub(super) waiting: Mutex<HashMap<TxnVerificationKey, Vec<TransactionalAppend>>>,
}

/// Identifies one request to a coordinator. A batch that names another transactional id is verified separately,
/// so that neither batch gets the other's result.
pub(super) type TxnVerificationKey = (VerificationGuard, Arc<str>);

//! Transactional batches that wait for their coordinator's verification.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use chronik_base::sync::Mutex;
use chronik_coordinator::transactions::ProducerIdAndEpoch;
use chronik_log::{LogAppendInfo, VerificationGuard};
use chronik_partitions::{Acks, AppendTime, Partition, PartitionAppendError, ProduceWaiter};

/// The result of an append, for the producer's response.
pub(crate) type AppendResultSlot = Arc<Mutex<Option<Result<LogAppendInfo, PartitionAppendError>>>>;

/// A transactional batch that is about to be appended.
pub(crate) struct TransactionalAppend {
    pub(crate) transactional_id: Arc<str>,
    /// Whether this batch adds the partition to the transaction. Otherwise it must have been added already.
    pub(crate) joins: bool,
    pub(crate) producer: ProducerIdAndEpoch,
    pub(crate) partition: Arc<Partition>,
    pub(crate) batch: Bytes,
    /// The record count.
    pub(crate) count: usize,
    pub(crate) acks: Acks,
    pub(crate) waiter: ProduceWaiter,
    pub(crate) time: AppendTime,
    pub(crate) opened: AppendResultSlot,
    /// Set for a batch that waits for verification, since only such a batch can add a producer id.
    pub(crate) principal: Option<Arc<str>>,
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

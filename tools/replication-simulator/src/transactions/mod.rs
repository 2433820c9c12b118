//! Transactions: the coordinator, the partition leader's part, and transactional clients.

mod calls;
mod checks;
mod client;
mod coordinator;
mod holders;
mod inputs;
mod leader;
mod older;
mod outcomes;
mod reader;

use std::sync::Arc;

use chronik_coordinator::transactions::ProducerIdAndEpoch;
use chronik_log::LoggedBatch;
use chronik_records::{Attributes, BatchHeader, EndTransaction};

use crate::event::Tp;
use crate::log::Batch;
use crate::world::TRANSACTIONS;

pub(crate) use calls::Call;
pub(crate) use client::Writer;
pub(crate) use coordinator::{Caller, MarkerFor, MarkerKey, TransactionCoordinatorState};
pub(crate) use leader::{PendingVerification, Write, judge};
pub(crate) use outcomes::Outcomes;
pub(crate) use reader::shown;

/// The partition of the transactional ids.
pub(crate) const IDS: Tp = Tp { topic: TRANSACTIONS, index: 0 };

/// Identifies a transaction: its producer, and its number within the epoch. Older clients use one epoch for many
/// transactions. The number is `None` if each has its own epoch (KIP-890).
pub(crate) type TransactionKey = (ProducerIdAndEpoch, Option<u64>);

/// The transaction fields of a batch.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct InTransaction {
    /// The producer.
    pub producer: ProducerIdAndEpoch,
    /// See [`TransactionKey`]. Any number in a marker.
    pub of_epoch: Option<u64>,
    /// Sequence number of the first record; -1 without one.
    pub sequence: i32,
    /// The contents of the marker, if the batch is one.
    pub marker: Option<EndTransaction>,
}

/// The transaction context that a client sends with a write.
#[derive(Clone, Debug)]
pub struct TransactionContext {
    /// The transactional id.
    pub id: Arc<str>,
    /// Whether a write adds the partition implicitly. Otherwise it must have been added before.
    pub joins: bool,
}

impl Batch {
    /// Returns the batch as the product's log would see it, if it is transactional.
    pub(crate) fn noted(&self) -> Option<LoggedBatch> {
        let InTransaction { producer, sequence, marker, .. } = self.transaction?;
        let attributes = Attributes::default().with_transactional(true).with_control(marker.is_some());
        let marker = marker.filter(|_| !self.is_hollow);
        let header = BatchHeader {
            base_offset: self.base,
            batch_length: 0,
            partition_leader_epoch: self.epoch,
            crc: 0,
            attributes,
            last_offset_delta: i32::try_from(self.count - 1).unwrap_or(0),
            base_timestamp: 0,
            max_timestamp: 0,
            producer_id: producer.id,
            producer_epoch: producer.epoch,
            base_sequence: sequence,
            record_count: i32::try_from(self.count).unwrap_or(1),
        };
        Some((header, marker))
    }
}

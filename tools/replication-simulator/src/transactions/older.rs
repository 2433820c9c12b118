//! The behaviour of clients that predate KIP-890: they add a partition before writing to it, and keep their epoch
//! across transactions.

use std::collections::BTreeSet;
use std::sync::Arc;

use chronik_coordinator::transactions::{AddPartitionsRequest, ProducerIdAndEpoch, TransactionRequest};

use super::IDS;
use super::coordinator::partitions;
use crate::event::{Request, Tp};

/// The state of such a client.
#[derive(Debug, Default)]
pub(super) struct Older {
    /// The transaction's number within its epoch.
    pub(super) number: u64,
    /// The partitions that have been added.
    joined: BTreeSet<Tp>,
    joining: Option<Tp>,
    /// A write has failed, and may still succeed. So the next transaction needs a new epoch.
    pub(super) is_in_doubt: bool,
    /// Whether the client aborts without awaiting the response to the first send of its current batch, and reuses the
    /// batch's sequence. librdkafka does that with batches awaiting a retry.
    pub(super) gives_up: bool,
    /// Whether it has abandoned a batch in this epoch.
    pub(super) has_given_up: bool,
}

impl Older {
    /// Returns a request to add a partition, unless it was already added.
    pub(super) fn join(
        &mut self,
        tp: Tp,
        id: &Arc<str>,
        producer: ProducerIdAndEpoch,
    ) -> Option<(Tp, Request)> {
        if self.joined.contains(&tp) {
            return None;
        }
        self.joining = Some(tp);
        let (transactional_id, partitions) = (id.clone(), partitions(tp));
        let request = AddPartitionsRequest { transactional_id, producer, partitions };
        Some((IDS, Request::Transaction(TransactionRequest::AddPartitions(request))))
    }

    pub(super) fn has_joined(&mut self) {
        self.joined.extend(self.joining.take());
    }

    /// Returns whether a request may arrive again long after its response. Older clients have no protection against
    /// that: a late EndTxn ends the transaction that is open then (KAFKA-14402), and late offsets or an abandoned batch
    /// become part of it.
    pub(super) fn may_repeat(&self, request: &Request) -> bool {
        match request {
            Request::Offsets(..) | Request::Transaction(TransactionRequest::End(_)) => false,
            Request::Write(..) => !self.gives_up,
            _ => true,
        }
    }

    /// Starts the next transaction in the same epoch.
    pub(super) fn go_on(&mut self) {
        self.number += 1;
        self.joined.clear();
    }
}

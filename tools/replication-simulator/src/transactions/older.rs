//! What clients of before KIP-890 do differently: a partition has to join before they write to it, and their
//! epoch stays the same from one transaction to the next.

use std::collections::BTreeSet;
use std::sync::Arc;

use chronik_coordinator::transactions::{AddPartitionsRequest, ProducerIdAndEpoch, TransactionRequest};

use super::IDS;
use super::coordinator::partitions;
use crate::event::{Request, Tp};

/// What such a client keeps in mind.
#[derive(Debug, Default)]
pub(super) struct Older {
    /// Which transaction of its epoch this is.
    pub(super) number: u64,
    /// The partitions that have joined.
    joined: BTreeSet<Tp>,
    joining: Option<Tp>,
    /// A write has failed, and may still succeed. So the next transaction needs a new epoch.
    pub(super) is_in_doubt: bool,
    /// It aborts without a look at the answer to the batch that it is sending for the first time, and takes the
    /// batch's sequence for the next one. librdkafka does that with what it was about to send again.
    pub(super) gives_up: bool,
    /// It has done so in this epoch.
    pub(super) has_given_up: bool,
}

impl Older {
    /// Asks to have a partition join, if it has not.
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

    /// Whether a request may arrive once more, long after it was answered. Nothing protects older clients from
    /// that: their late EndTxn ends the transaction that is open then (KAFKA-14402), and offsets count with it.
    /// So does a batch that they gave up.
    pub(super) fn may_repeat(&self, request: &Request) -> bool {
        match request {
            Request::Offsets(..) | Request::Transaction(TransactionRequest::End(_)) => false,
            Request::Write(..) => !self.gives_up,
            _ => true,
        }
    }

    /// The next transaction has the same epoch.
    pub(super) fn go_on(&mut self) {
        self.number += 1;
        self.joined.clear();
    }
}

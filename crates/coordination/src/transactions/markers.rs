//! Writes transaction markers to the partitions of a transaction.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::{Arc, Weak};
use std::time::Duration;

use chronik_base::{Backoff, ErrorCode, NodeId, TopicPartition};
use chronik_context::BorrowingFuture;
use chronik_context::node_calls::KafkaCall;
use chronik_context::text::{arc, text};
use chronik_coordinator::Event;
use chronik_coordinator::transactions::{EndingId, Marker, TransactionEvent};
use chronik_meta::Image;
use chronik_partitions::{ProduceCompletion, ProduceWait, Replicas, TransactionMarker};
use chronik_protocol::messages::write_txn_markers::{
    WritableTxnMarker, WritableTxnMarkerTopic, WriteTxnMarkersRequest, WriteTxnMarkersResponse,
};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::{TransactionalIds, Transactions};
use crate::coordinators::Shard;
use crate::groups::Groups;

/// The WriteTxnMarkers version used between nodes.
const VERSION: i16 = 2;
/// How long a partition's leader may take before the call is retried.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout for a marker write, in milliseconds. The requester then retries.
const WRITE_TIMEOUT_MS: i32 = 5_000;
/// The delays between attempts.
const BACKOFF: Backoff = Backoff::from_millis(5, 500);

/// The completion of one transaction.
pub(super) struct TransactionCompletion {
    pub(super) shard: Arc<Shard<TransactionalIds>>,
    pub(super) id: EndingId,
    pub(super) marker: Marker,
}

/// A leader's result for each requested partition.
type MarkerResults = Vec<(TopicPartition, ErrorCode)>;

impl TransactionCompletion {
    /// Writes the marker until every partition has it, or until this node stops coordinating the transaction and its
    /// successor takes over.
    ///
    /// A failed call is retried, possibly on a new leader, while other calls are still pending. A partition is in one
    /// call at a time, so there are never more calls than partitions.
    pub(super) async fn write(self, transactions: Weak<Transactions>, partitions: Vec<TopicPartition>) {
        let mut calls = JoinSet::new();
        let mut left = partitions;
        let mut backoff = BACKOFF;
        while !left.is_empty()
            && let Some(strong) = transactions.upgrade()
            && self.shard.partition.led_epoch() == Some(self.shard.epoch)
            && !strong.node.is_closing()
        {
            self.call_leaders(&strong, left, &mut calls);
            drop(strong);
            left = self.collect_results(&transactions, &mut calls, backoff.on_failure()).await;
        }
        // A marker write that this node has started must still be delivered to its group coordinators.
        calls.detach_all();
    }

    /// Collects the leaders' results until every partition has the marker, or until `pause` after the first failure.
    /// Returns the partitions to retry.
    async fn collect_results(
        &self,
        transactions: &Weak<Transactions>,
        calls: &mut JoinSet<MarkerResults>,
        pause: Duration,
    ) -> Vec<TopicPartition> {
        let mut failed = Vec::new();
        let mut pause_over = pin!(tokio::time::sleep(pause));
        loop {
            let reply = tokio::select! {
                Some(reply) = calls.join_next() => reply.unwrap_or_default(),
                () = &mut pause_over, if !failed.is_empty() => return failed,
                else => return failed,
            };
            let Some(transactions) = transactions.upgrade() else { return Vec::new() };
            let had_failed = !failed.is_empty();
            let mut marked = Vec::new();
            for (partition, error) in reply {
                match error {
                    // A producer with a later epoch there started after this transaction ended.
                    ErrorCode::None | ErrorCode::InvalidProducerEpoch => marked.push(partition),
                    _ if is_gone(&transactions, &partition) => marked.push(partition),
                    // A leader that knows a later coordinator must not block the others. If there is one, this node
                    // will learn of it.
                    _ => failed.push(partition),
                }
            }
            if !marked.is_empty() {
                let event = TransactionEvent::Marked { ending: self.id, partitions: marked };
                self.shard.handle_event(&transactions, event);
            }
            if !had_failed && !failed.is_empty() {
                pause_over.as_mut().reset(Instant::now() + pause);
            }
        }
    }

    /// Sends the marker to each partition's leader.
    fn call_leaders(
        &self,
        transactions: &Arc<Transactions>,
        partitions: Vec<TopicPartition>,
        calls: &mut JoinSet<MarkerResults>,
    ) {
        let image = transactions.metadata.image();
        let mut by_leader: BTreeMap<NodeId, Vec<TopicPartition>> = BTreeMap::new();
        for partition in partitions {
            let leader = image.partition(&partition.topic, partition.partition).map_or(-1, |p| p.leader);
            by_leader.entry(leader).or_default().push(partition);
        }
        let marker = TransactionMarker {
            producer_id: self.marker.producer.id,
            producer_epoch: self.marker.producer.epoch,
            commit: self.marker.commit,
            coordinator_epoch: self.shard.epoch,
            version: if self.marker.bumps_epoch { 2 } else { 0 },
        };
        for (leader, partitions) in by_leader {
            let transactions = transactions.clone();
            calls.spawn(async move {
                let codes = if leader == transactions.node.id {
                    write_markers(&transactions.replicas, &transactions.kind.groups, &marker, &partitions)
                        .await
                } else if leader < 0 {
                    vec![ErrorCode::LeaderNotAvailable; partitions.len()]
                } else {
                    call_leader(&transactions, leader, &marker, &partitions).await
                };
                partitions.into_iter().zip(codes).collect()
            });
        }
    }
}

/// Returns whether the partition no longer exists.
fn is_gone(transactions: &Transactions, partition: &TopicPartition) -> bool {
    transactions.metadata.image().partition(&partition.topic, partition.partition).is_none()
}

async fn call_leader(
    transactions: &Transactions,
    leader: NodeId,
    marker: &TransactionMarker,
    partitions: &[TopicPartition],
) -> Vec<ErrorCode> {
    let mut topics: Vec<WritableTxnMarkerTopic> = Vec::new();
    for partition in partitions {
        match topics.last_mut() {
            Some(last) if *last.name == *partition.topic => last.partition_indexes.push(partition.partition),
            _ => topics.push(WritableTxnMarkerTopic {
                name: text(&partition.topic),
                partition_indexes: vec![partition.partition],
            }),
        }
    }
    let markers = vec![WritableTxnMarker {
        producer_id: marker.producer_id,
        producer_epoch: marker.producer_epoch,
        transaction_result: marker.commit,
        topics,
        coordinator_epoch: marker.coordinator_epoch,
        transaction_version: i8::try_from(marker.version).unwrap_or(0),
    }];
    let request = WriteTxnMarkersRequest { markers };
    let is_dead = |image: &Image| image.broker(leader).is_none_or(|broker| broker.fenced);
    let reply = tokio::select! {
        biased;
        () = transactions.metadata.quorum().wait_for(is_dead) => Err("the leader is fenced".to_owned()),
        reply = request.send(VERSION, &transactions.kind.peers, leader, CALL_TIMEOUT) => {
            reply.map_err(|error| error.to_string())
        }
    };
    let codes = reply.map(codes_of).unwrap_or_else(|problem| {
        tracing::debug!(leader, error = %problem, "failed to write transaction markers; retrying");
        BTreeMap::new()
    });
    let code_of = |p: &TopicPartition| codes.get(p).copied().unwrap_or(ErrorCode::LeaderNotAvailable);
    partitions.iter().map(code_of).collect()
}

fn codes_of(response: WriteTxnMarkersResponse) -> BTreeMap<TopicPartition, ErrorCode> {
    let topics = response.markers.into_iter().flat_map(|marker| marker.topics);
    let partitions = topics.flat_map(|topic| {
        let name = arc(&topic.name);
        topic.partitions.into_iter().map(move |partition| {
            let code = ErrorCode::from_code(partition.error_code).unwrap_or(ErrorCode::UnknownServerError);
            (TopicPartition::new(name.clone(), partition.partition_index), code)
        })
    });
    partitions.collect()
}

/// Writes a marker to partitions that this node leads. Completes once it is durable on every in-sync replica, with an
/// error code per partition.
pub fn write_markers<'a>(
    replicas: &'a Arc<Replicas>,
    groups: &'a Arc<Groups>,
    marker: &'a TransactionMarker,
    partitions: &'a [TopicPartition],
) -> BorrowingFuture<'a, Vec<ErrorCode>> {
    Box::pin(async move {
        let time = replicas.append_time(WRITE_TIMEOUT_MS);
        let wait = ProduceWait::new(partitions.len());
        for (slot, partition) in partitions.iter().enumerate() {
            let waiter = wait.waiter(slot);
            let topic = replicas.topics().by_name(&partition.topic).ok_or(ErrorCode::UnknownTopicOrPartition);
            match topic.and_then(|topic| topic.led(partition.partition).cloned()) {
                Ok(found) => {
                    // An error is reported through the waiter.
                    if let Ok(Some(_)) = found.append_marker(marker, waiter, time) {
                        replicas.on_marker(&found);
                    }
                }
                Err(error) => {
                    waiter.settle(error);
                }
            }
        }
        replicas.storage().request_flush();
        replicas.storage().write();
        if !wait.finish_submitting() {
            ProduceCompletion(wait.clone()).await;
        }
        let codes: Vec<ErrorCode> = (0..partitions.len()).map(|slot| wait.error(slot)).collect();
        for (partition, _) in partitions.iter().zip(&codes).filter(|(_, code)| code.is_ok()) {
            let ended = Event::TransactionEnded {
                producer_id: marker.producer_id,
                next_epoch: marker.next_epoch(),
                is_committed: marker.commit,
            };
            groups.transaction_ended(partition, ended);
        }
        codes
    })
}

//! The response to a request whose batches have all been taken: it waits for their results, and is then sent.

use std::sync::Arc;

use chronik_base::ErrorCode;
use chronik_coordination::transactions::AppendResultSlot;
use chronik_links::ForwardedWrite;
use chronik_partitions::{Acks, ProduceCompletion, ProduceWait};
use chronik_protocol::ApiKey;
use chronik_protocol::messages::produce::{PartitionProduceResponse, ProduceResponse};
use chronik_security::access::CloseReason;
use tokio::time::Instant;

use super::leaders::{redirect, topic_of};
use super::results::{append_result, forward_result, rejected};
use crate::call::Responder;
use crate::connection::KafkaConnection;
use crate::old_errors::code_in;
use crate::outcome::{Outcome, Response};

/// The batches whose results arrive later, each with its slot, in ascending order.
#[derive(Default)]
pub(super) struct LateResults {
    /// They may wait for verification by their coordinator.
    pub(super) transactional: Vec<(usize, AppendResultSlot)>,
    /// They have been sent to a link's source.
    pub(super) forwarded: Vec<(usize, ForwardedWrite)>,
}

pub(super) struct PendingResponse {
    pub(super) responder: Responder,
    pub(super) began: Instant,
    pub(super) acks: Acks,
    pub(super) body: ProduceResponse,
    /// Completes once every local append is acknowledged or has failed.
    pub(super) wait: Arc<ProduceWait>,
    pub(super) late: LateResults,
}

impl PendingResponse {
    /// Responds once all results are known. Even with `acks=0`, a request with forwarded batches stays pending, so that
    /// its memory is accounted for, and a failure closes the connection.
    #[inline]
    pub(super) fn send(mut self, connection: &Arc<KafkaConnection>) -> Outcome {
        let is_forwarded = !self.late.forwarded.is_empty();
        if self.acks == Acks::None && !is_forwarded {
            return self.failure(connection).map_or(Outcome::NoResponse, Outcome::Close);
        }
        if self.wait.finish_submitting() && !is_forwarded {
            return Outcome::Ready(self.complete(connection));
        }
        let is_congested = self
            .late
            .forwarded
            .iter()
            .any(|(_, write)| write.is_congested && (self.acks == Acks::None || !write.is_delayed));
        // Waiting for the leader's own write, or for a link's source, is not an acknowledgement wait.
        let ack_wait = (self.acks == Acks::All && !is_forwarded).then(Instant::now);
        let connection = connection.clone();
        let response = Box::pin(async move {
            if is_forwarded {
                Box::pin(self.wait_for_forwarded()).await;
            }
            ProduceCompletion(self.wait.clone()).await;
            let parts = &connection.parts;
            if let Some(began) = ack_wait {
                let waited_us = u64::try_from(began.elapsed().as_micros()).unwrap_or(u64::MAX);
                parts.replicas.counters().ack_wait.observe_us(waited_us);
            }
            let response = self.complete(&connection);
            match is_forwarded {
                true => parts.requests.record_response(self.responder, self.began, &connection.context),
                false => {
                    parts.requests.produced(
                        self.responder,
                        self.began,
                        &connection.context,
                        self.wait.stages(),
                    );
                }
            }
            response
        });
        match is_congested {
            true => Outcome::Deferred(Box::pin(async { Outcome::Ready(response.await) })),
            false => Outcome::Pending(response),
        }
    }

    async fn wait_for_forwarded(&mut self) {
        let mut partitions = Vec::from_iter(partitions(&mut self.body));
        for (slot, write) in self.late.forwarded.drain(..) {
            let result = write.committed().await;
            if let Some(partition) = partitions.get_mut(slot) {
                **partition = forward_result(partition.index, result);
            }
        }
    }

    /// Fills in the results of the completed wait, and encodes the response.
    fn complete(&mut self, connection: &KafkaConnection) -> Response {
        if self.acks == Acks::None {
            return Response { close: self.failure(connection).is_some(), ..Response::default() };
        }
        let version = self.responder.version;
        let mut transactional = self.late.transactional.iter().peekable();
        let mut has_failed = false;
        for (slot, partition) in partitions(&mut self.body).enumerate() {
            // A transactional batch that was never appended has no result, only its waiter's error.
            if let Some((_, result)) = transactional.next_if(|(of, _)| *of == slot)
                && let Some(appended) = result.lock().take()
            {
                *partition = append_result(partition.index, appended);
            }
            let error = self.wait.error(slot);
            if !error.is_ok() && partition.error_code == 0 {
                *partition = rejected(partition.index, error, None);
            }
            partition.error_code = code_in(ApiKey::Produce, version, partition.error_code);
            has_failed |= partition.error_code != 0;
        }
        if has_failed {
            count_errors(connection, &self.body, version);
            redirect(connection, &mut self.body, version);
        }
        self.responder.frame(&self.body)
    }

    /// With `acks=0`, closing the connection is the only way to signal an error.
    fn failure(&mut self, connection: &KafkaConnection) -> Option<CloseReason> {
        let failed = partitions(&mut self.body).find(|partition| partition.error_code != 0)?;
        let error = ErrorCode::from_code(failed.error_code).unwrap_or(ErrorCode::UnknownServerError);
        count_errors(connection, &self.body, self.responder.version);
        Some(CloseReason { kind: "acks=0 produce failed", detail: format!("{error:?}") })
    }
}

/// Counts the partitions that have failed.
#[cold]
pub(super) fn count_errors(connection: &KafkaConnection, response: &ProduceResponse, version: i16) {
    for topic in &response.responses {
        let known = topic_of(&connection.parts.replicas, topic, version);
        for failed in topic.partition_responses.iter().filter(|partition| partition.error_code != 0) {
            if let Some(client) = connection.known_traffic() {
                client.add_produce_error();
            }
            if let Some(known) = &known {
                known.traffic.of(failed.index).add_produce_error();
            }
        }
    }
}

/// Returns the results in the order of their slots.
fn partitions(body: &mut ProduceResponse) -> impl Iterator<Item = &mut PartitionProduceResponse> {
    body.responses.iter_mut().flat_map(|topic| &mut topic.partition_responses)
}

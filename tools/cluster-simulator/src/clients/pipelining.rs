//! An idempotent producer with up to five requests in flight, each with a batch for every partition.

use std::collections::VecDeque;

use chronik_base::ErrorCode;
use chronik_protocol::messages::produce::{ProduceRequest, ProduceResponse};
use chronik_records::BatchOptions;

use super::connection::{Destination, SimulatedClient, check, is_retriable, message};
use super::producer::{PendingBatch, new_producer_id, pause};
use crate::host::time::{after_ms, now_us, sleep_ms};
use crate::host::trace::{OrFail, ensure, fail};
use crate::host::{pick, reach, within};
use crate::plan::PartitionId;
use crate::world::World;

struct PartitionQueue {
    partition: PartitionId,
    next_sequence: i32,
    unacknowledged: VecDeque<PendingBatch>,
    last_offset: i64,
}

pub async fn run(world: &'static World, partitions: Vec<PartitionId>) {
    let mut client = SimulatedClient::new(world);
    let producer_id = new_producer_id(&mut client).await;
    let queue = |partition| PartitionQueue {
        partition,
        next_sequence: 0,
        unacknowledged: VecDeque::new(),
        last_offset: -1,
    };
    let mut queues = Vec::from_iter(partitions.into_iter().map(queue));
    while !world.is_ending.get() {
        for queue in &mut queues {
            for _ in 0..within(0..6) {
                let options = message!(BatchOptions {
                    producer_id,
                    producer_epoch: 0,
                    base_sequence: queue.next_sequence
                });
                let batch = PendingBatch::new(world, queue.partition, options, None);
                queue.next_sequence += batch.records.len() as i32;
                queue.unacknowledged.push_back(batch);
            }
        }
        deliver(&mut client, &mut queues).await;
        pause(world, 500).await;
    }
}

/// Sends all batches to the leader of one of them, which rejects those of other leaders.
async fn deliver(client: &mut SimulatedClient, queues: &mut [PartitionQueue]) {
    let deadline_us = after_ms(200_000);
    loop {
        let waiting = Vec::from_iter(queues.iter().filter(|queue| !queue.unacknowledged.is_empty()));
        let Some(depth) = waiting.iter().map(|queue| queue.unacknowledged.len()).max() else { return };
        let partition = pick(&waiting).partition;
        ensure!(now_us() < deadline_us, "pipelined batches for {partition} keep failing");
        let requests = Vec::from_iter((0..depth).map(|at| request_of(&waiting, at)));
        let responses = match client.look_up(Destination::Leader(partition)).await {
            Ok(node) => client.pipeline(node, 12, &requests).await.unwrap_or_default(),
            Err(_) => Vec::new(),
        };
        queues.iter_mut().for_each(|queue| queue.settle(client, &responses));
        if queues.iter().any(|queue| queue.partition == partition && !queue.unacknowledged.is_empty()) {
            sleep_ms(within(5..200)).await;
        }
    }
}

fn request_of(queues: &[&PartitionQueue], at: usize) -> ProduceRequest {
    let mut request = message!(ProduceRequest { acks: -1, timeout_ms: 2_000 });
    for batch in queues.iter().filter_map(|queue| queue.unacknowledged.get(at)) {
        let own = batch.request.topic_data[0].clone();
        match request.topic_data.last_mut().filter(|last| last.name == own.name) {
            Some(last) => last.partition_data.extend(own.partition_data),
            None => request.topic_data.push(own),
        }
    }
    request
}

impl PartitionQueue {
    /// Removes the batches up to the first that has failed. The later ones are sent again, whatever became of them.
    fn settle(&mut self, client: &SimulatedClient, responses: &[ProduceResponse]) {
        let partition = self.partition;
        for (at, response) in responses.iter().enumerate().take(self.unacknowledged.len()) {
            let topics = response.responses.iter().filter(|topic| &*topic.name == partition.topic.name());
            let result =
                topics.flat_map(|topic| &topic.partition_responses).find(|one| one.index == partition.index);
            let result = result.or_fail(format_args!("a response omits {partition}"));
            match check(result.error_code) {
                Ok(()) => {
                    let last = std::mem::replace(&mut self.last_offset, result.base_offset);
                    ensure!(
                        last < result.base_offset,
                        "{partition}: a batch at {} follows one at {last}",
                        result.base_offset
                    );
                    self.unacknowledged[0]
                        .on_acknowledged(client, (result.base_offset, result.log_start_offset));
                }
                Err(ErrorCode::DuplicateSequenceNumber) => {}
                // A deposed leader lacks the batches that its successor has acknowledged.
                Err(ErrorCode::OutOfOrderSequenceNumber)
                    if client.world.state_of(partition).leader != client.node =>
                {
                    return;
                }
                Err(error) if is_retriable(error) => {
                    if at > 0 {
                        reach("a pipeline fails in its middle");
                    }
                    return;
                }
                Err(error) => fail(format_args!(
                    "{partition}: node {} rejects a pipelined batch with {error:?}",
                    client.node
                )),
            }
            self.unacknowledged.pop_front();
        }
    }
}

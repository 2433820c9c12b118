//! Producers outside transactions, and the batches of all producers.

use std::ops::Range;

use chronik_base::ErrorCode;
use chronik_protocol::messages::init_producer_id::InitProducerIdRequest;
use chronik_protocol::messages::produce::*;
use chronik_records::{BatchBuilder, BatchOptions};

use super::connection::{Destination, Reply, SimulatedClient, check, message};
use crate::checks::replicas::check_durability;
use crate::history::{LogEntry, RecordId, SentRecord, TransactionId};
use crate::host::time::{now_ms, sleep_ms, wall_ms};
use crate::host::trace::{OrFail, ensure, fail};
use crate::host::{chance, pick, within};
use crate::plan::{PartitionId, Topic};
use crate::world::World;

/// A request with one batch of new records.
pub struct PendingBatch {
    pub request: ProduceRequest,
    pub records: Range<RecordId>,
    partition: PartitionId,
}

impl PendingBatch {
    pub fn new(
        world: &World,
        partition: PartitionId,
        mut options: BatchOptions,
        transaction: Option<TransactionId>,
    ) -> Self {
        if partition.topic < Topic::SourceEvents && chance(50) {
            options.encoding = world.plan.compression.into();
        }
        let (mut builder, mut history) = (BatchBuilder::new(options), world.history.borrow_mut());
        let records = history.records.len()..history.records.len() + within(1..4) as usize;
        for id in records.clone() {
            // Keys retire, so that no later record hides a value that should have been deleted.
            let is_tombstone = partition.topic.is_compacted() && chance(40);
            let key = now_ms() / 400 + within(if is_tombstone { 0..3 } else { 3..8 });
            let value = vec![
                id as u8;
                within(if id == records.start && chance(4) { 300..5_000 } else { 0..60 })
                    as usize
            ];
            let (timestamp, header) = (wall_ms(), (&id.to_be_bytes()[..], None));
            let value = (!is_tombstone).then_some(&value[..]);
            builder.append(timestamp, Some(&key.to_be_bytes()), value, &[header]).or_fail("invalid record");
            history.records.push(SentRecord {
                partition,
                key,
                is_tombstone,
                timestamp,
                transaction,
                offset: None,
            });
        }
        let data = message!(PartitionProduceData { index: partition.index, records: builder.finish().ok() });
        let topic =
            message!(TopicProduceData { name: partition.topic.name().into(), partition_data: vec![data] });
        let request = message!(ProduceRequest { acks: -1, timeout_ms: 2_000, topic_data: vec![topic] });
        Self { request, records, partition }
    }

    pub async fn send_once(&self, client: &mut SimulatedClient, to: Destination) -> Reply {
        let offset = client.send(to, (12, &self.request), offsets).await?;
        self.on_acknowledged(client, offset);
        Ok(())
    }

    /// Retries until the batch is acknowledged or rejected.
    pub async fn deliver(&self, client: &mut SimulatedClient, version: i16) -> Reply {
        match client.call(Destination::Leader(self.partition), (version, &self.request), offsets).await {
            Err(ErrorCode::DuplicateSequenceNumber) => Ok(()),
            result => result.map(|offset| self.on_acknowledged(client, offset)),
        }
    }

    pub fn on_acknowledged(&self, client: &SimulatedClient, (base_offset, log_start): (i64, i64)) {
        client.world.history.borrow_mut().on_log_start(self.partition, log_start, client.node);
        for (id, offset) in self.records.clone().zip(base_offset..).filter(|_| self.request.acks == -1) {
            client.world.history.borrow_mut().on_committed(
                self.partition,
                offset,
                LogEntry::Record(id),
                client.node,
            );
        }
        check_durability(client.world, self.partition);
    }
}

/// Returns the offset of the batch, and the log start offset.
pub fn offsets(response: ProduceResponse) -> Reply<(i64, i64)> {
    let partition = &response.responses[0].partition_responses[0];
    check(partition.error_code).map(|()| (partition.base_offset, partition.log_start_offset))
}

pub async fn pause(world: &World, ms_max: u64) {
    sleep_ms(within(0..ms_max)).await;
    while world.is_idle.get() {
        sleep_ms(100).await;
    }
}

pub async fn new_producer_id(client: &mut SimulatedClient) -> i64 {
    let request = message!(InitProducerIdRequest { transactional_id: None });
    let id = client
        .call(Destination::AnyNode, (4, &request), |got| check(got.error_code).map(|()| got.producer_id));
    let id = id.await.or_fail("no producer id");
    client.world.history.borrow_mut().on_producer_id(id, 0);
    id
}

pub async fn run_idempotent(world: &'static World, partition: PartitionId) {
    let (mut client, pause_ms) = (SimulatedClient::new(world), pick(&[100, 300]));
    while !world.is_ending.get() {
        let (producer_id, mut base_sequence) = (new_producer_id(&mut client).await, 0);
        while !world.is_ending.get() && chance(99) {
            let options = message!(BatchOptions { producer_id, producer_epoch: 0, base_sequence });
            let batch = PendingBatch::new(world, partition, options, None);
            let mut result = batch.deliver(&mut client, 12).await;
            pause(world, pause_ms).await;
            if result.is_ok() && chance(10) {
                // As if the response had been lost.
                result = batch.deliver(&mut client, 12).await;
            }
            match result {
                Ok(()) => base_sequence += batch.records.len() as i32,
                Err(ErrorCode::OutOfOrderSequenceNumber | ErrorCode::UnknownProducerId) => {
                    let may_forget = matches!(partition.topic, Topic::Lossy | Topic::Expiring);
                    ensure!(
                        may_forget,
                        "{partition}: node {} lacks sequences of producer {producer_id}",
                        client.node
                    );
                    break;
                }
                Err(error) => fail(format_args!("{partition}: a batch is rejected with {error:?}")),
            }
        }
    }
}

/// Never retries, and mostly uses `acks=1`, which gives deposed leaders records that they must truncate.
pub async fn run_plain(world: &'static World, partition: PartitionId) {
    let mut client = SimulatedClient::new(world);
    while !world.is_ending.get() {
        let mut batch = PendingBatch::new(world, partition, BatchOptions::default(), None);
        batch.request.acks = if chance(90) { 1 } else { -1 };
        let _ = batch.send_once(&mut client, Destination::Leader(partition)).await;
        pause(world, 300).await;
    }
}

//! A share consumer. It must get every record, and none again once its acknowledgement is confirmed.

use std::collections::BTreeSet;

use chronik_base::{NodeId, Uuid};
use chronik_protocol::messages::share_fetch::*;
use chronik_protocol::messages::share_group_heartbeat::ShareGroupHeartbeatRequest;
use chronik_records::Batches;

use super::admin::{GROUP_RESOURCE, set_config};
use super::connection::{Destination, Reply, SimulatedClient, check, concat};
use super::consumer::entries_of;
use crate::host::time::sleep_ms;
use crate::host::trace::{OrFail, ensure};
use crate::host::{chance, within};
use crate::plan::{PartitionId, Topic};
use crate::world::{World, eventually};

const GROUP: &str = "queue";
const QUEUE: PartitionId = PartitionId { topic: Topic::Events, index: 1 };
const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;

#[derive(Default)]
struct QueueWorker {
    topic_id: Uuid,
    member_epoch: i32,
    /// The leader and the next epoch.
    session: Option<(NodeId, i32)>,
    acquired: Vec<i64>,
    delivered: BTreeSet<i64>,
    accepted: BTreeSet<i64>,
}

pub async fn run(world: &'static World) {
    let mut client = SimulatedClient::new(world);
    for config in [("share.auto.offset.reset", "earliest"), ("share.delivery.count.limit", "25")] {
        eventually(200_000, async || {
            set_config(&mut client, (GROUP_RESOURCE, GROUP), config)
                .await
                .map_err(|error| format!("{config:?}: {error:?}"))
        })
        .await;
    }
    let mut worker = QueueWorker { topic_id: world.key_of(QUEUE).topic_id, ..QueueWorker::default() };
    while !world.is_ending.get() {
        let _ = worker.poll(&mut client).await;
        sleep_ms(within(0..500)).await;
    }
    eventually(60_000, async || {
        let result = worker.poll(&mut client).await;
        let mut history = world.history.borrow_mut();
        let queue = history.partition(QUEUE);
        // A leader with old metadata may have started the group at the end of the log.
        let first = worker.delivered.first().map_or(0, |first| queue.deleted_to.max(*first));
        let missing = (first..queue.end()).find(|offset| !worker.delivered.contains(offset));
        missing.map_or(Ok(()), |offset| Err(format!("{QUEUE}: offset {offset} is not delivered: {result:?}")))
    })
    .await;
}

impl QueueWorker {
    async fn poll(&mut self, client: &mut SimulatedClient) -> Reply {
        let request = ShareGroupHeartbeatRequest {
            group_id: GROUP.into(),
            member_id: "worker".into(),
            member_epoch: std::mem::take(&mut self.member_epoch),
            subscribed_topic_names: Some(vec![QUEUE.topic.name().into()]),
            ..Default::default()
        };
        let epoch = client.send(Destination::Group(GROUP), (1, &request), |got| {
            check(got.error_code).map(|()| got.member_epoch)
        });
        self.member_epoch = epoch.await?;
        self.fetch(client).await
    }

    async fn fetch(&mut self, client: &mut SimulatedClient) -> Reply {
        let session = self.session.take().map(|(node, epoch)| (Destination::Node(node), epoch));
        let (to, epoch) = session.unwrap_or((Destination::Leader(QUEUE), 0));
        let (acquired, verdict) =
            (std::mem::take(&mut self.acquired), if chance(90) { ACCEPT } else { RELEASE });
        let batch = |&offset| AcknowledgementBatch {
            first_offset: offset,
            last_offset: offset,
            acknowledge_types: vec![verdict],
        };
        let partition = FetchPartition {
            partition_index: QUEUE.index,
            acknowledgement_batches: acquired.iter().map(batch).collect(),
        };
        let request = ShareFetchRequest {
            group_id: Some(GROUP.into()),
            member_id: Some("worker".into()),
            share_session_epoch: epoch,
            max_wait_ms: 200,
            min_bytes: 1,
            max_records: 200,
            batch_size: 200,
            topics: vec![FetchTopic { topic_id: self.topic_id, partitions: vec![partition] }],
            ..Default::default()
        };
        let read = |response: ShareFetchResponse| {
            check(response.error_code)?;
            let data =
                response.responses.into_iter().flat_map(|topic| topic.partitions).next().unwrap_or_default();
            check(data.error_code).map(|()| data)
        };
        let data = client.send(to, (1, &request), read).await?;
        self.session = Some((client.node, epoch + 1));
        if data.acknowledge_error_code == 0 && verdict == ACCEPT {
            self.accepted.extend(acquired);
        }
        self.acquired =
            data.acquired_records.iter().flat_map(|range| range.first_offset..=range.last_offset).collect();
        for batch in Batches::new(&concat(&data.records.unwrap_or_default())) {
            let entries = entries_of(&batch.or_fail("a share consumer got a malformed batch"));
            for (offset, entry) in entries.into_iter().filter(|(offset, _)| self.acquired.contains(offset)) {
                ensure!(
                    !self.accepted.contains(&offset),
                    "{QUEUE}: offset {offset} is delivered after it was accepted"
                );
                client.world.history.borrow_mut().on_committed(QUEUE, offset, entry, client.node);
                self.delivered.insert(offset);
            }
        }
        Ok(())
    }
}

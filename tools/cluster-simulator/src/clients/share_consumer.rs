//! A share consumer. It must get every record, and none again once its acknowledgement is confirmed. It reads the
//! ledger with `read_committed`.

use std::collections::BTreeSet;

use chronik_base::{NodeId, Uuid};
use chronik_protocol::messages::share_fetch::*;
use chronik_protocol::messages::share_group_heartbeat::ShareGroupHeartbeatRequest;
use chronik_records::Batches;

use super::admin::{GROUP_RESOURCE, set_config};
use super::connection::{Destination, Reply, SimulatedClient, check, concat, message};
use super::consumer::entries_of;
use super::group_member::check_enabled;
use crate::history::LogEntry;
use crate::host::time::sleep_ms;
use crate::host::trace::{OrFail, ensure};
use crate::host::{chance, reach, within};
use crate::plan::{PartitionId, Topic};
use crate::world::{World, eventually};

const GROUP: &str = "queue";
const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;

struct QueueWorker {
    queue: PartitionId,
    topic_id: Uuid,
    member_epoch: i32,
    /// The leader and the next epoch.
    session: Option<(NodeId, i32)>,
    acquired: Vec<i64>,
    delivered: BTreeSet<i64>,
    accepted: BTreeSet<i64>,
}

pub async fn run(world: &'static World, topic: Topic) {
    let (mut client, queue) = (SimulatedClient::new(world), PartitionId { topic, index: 1 });
    let isolation =
        ("share.isolation.level", if topic == Topic::Ledger { "read_committed" } else { "read_uncommitted" });
    for config in [("share.auto.offset.reset", "earliest"), ("share.delivery.count.limit", "25"), isolation] {
        // An upgrade may be finalized only at the end.
        eventually(600_000, async || {
            set_config(&mut client, (GROUP_RESOURCE, GROUP), config)
                .await
                .map_err(|error| format!("{config:?}: {error:?}"))
        })
        .await;
    }
    // A leader must know the isolation level before it delivers anything.
    wait_for_metadata(world).await;
    let mut worker = QueueWorker {
        queue,
        topic_id: world.key_of(queue).topic_id,
        member_epoch: 0,
        session: None,
        acquired: Vec::new(),
        delivered: BTreeSet::new(),
        accepted: BTreeSet::new(),
    };
    while !world.is_ending.get() {
        let _ = worker.poll(&mut client).await;
        sleep_ms(within(0..500)).await;
    }
    eventually(60_000, async || {
        let result = worker.poll(&mut client).await;
        let mut history = world.history.borrow_mut();
        let (deleted_to, committed) =
            (history.partition(queue).deleted_to, history.partition(queue).committed.clone());
        // A leader with old metadata may have started the group at the end of the log.
        let first = worker.delivered.first().map_or(0, |first| deleted_to.max(*first));
        let is_visible = |offset: &i64| match committed.get(offset) {
            Some(LogEntry::Record(id)) => history.records[*id]
                .transaction
                .is_none_or(|id| history.transactions[id].outcome == Some(true)),
            _ => topic == Topic::Events,
        };
        let missing = (first..committed.last_key_value().map_or(0, |(last, _)| last + 1))
            .filter(is_visible)
            .find(|offset| !worker.delivered.contains(offset));
        missing.map_or(Ok(()), |offset| Err(format!("{queue}: offset {offset} is not delivered: {result:?}")))
    })
    .await;
}

async fn wait_for_metadata(world: &World) {
    let offset = world.image().offset();
    while world
        .machines
        .iter()
        .any(|machine| machine.inspect(|broker| broker.quorum().image().offset()) < Some(offset))
    {
        sleep_ms(200).await;
    }
}

impl QueueWorker {
    async fn poll(&mut self, client: &mut SimulatedClient) -> Reply {
        let request = ShareGroupHeartbeatRequest {
            group_id: GROUP.into(),
            member_id: "worker".into(),
            member_epoch: std::mem::take(&mut self.member_epoch),
            subscribed_topic_names: Some(vec![self.queue.topic.name().into()]),
            ..Default::default()
        };
        let epoch = client.send(Destination::Group(GROUP), (1, &request), |got| {
            check(got.error_code).map(|()| got.member_epoch)
        });
        self.member_epoch = epoch.await?;
        check_enabled(client.world, "share.version");
        self.fetch(client).await
    }

    async fn accept(
        &mut self,
        client: &mut SimulatedClient,
        to: Destination,
        share_session_epoch: i32,
    ) -> Reply {
        use chronik_protocol::messages::share_acknowledge::*;
        let acquired = std::mem::take(&mut self.acquired);
        let batch = |&offset| AcknowledgementBatch {
            first_offset: offset,
            last_offset: offset,
            acknowledge_types: vec![ACCEPT],
        };
        let partition = AcknowledgePartition {
            partition_index: self.queue.index,
            acknowledgement_batches: acquired.iter().map(batch).collect(),
        };
        let request = message!(ShareAcknowledgeRequest {
            group_id: Some(GROUP.into()),
            member_id: Some("worker".into()),
            share_session_epoch,
            topics: vec![AcknowledgeTopic { topic_id: self.topic_id, partitions: vec![partition] }]
        });
        let read = |got: ShareAcknowledgeResponse| {
            check(got.error_code).and_then(|()| check(got.responses[0].partitions[0].error_code))
        };
        client.send(to, (1, &request), read).await?;
        self.session = Some((client.node, share_session_epoch + 1));
        self.accepted.extend(acquired);
        Ok(())
    }

    async fn fetch(&mut self, client: &mut SimulatedClient) -> Reply {
        let queue = self.queue;
        let session = self.session.take().map(|(node, epoch)| (Destination::Node(node), epoch));
        let (to, epoch) = session.unwrap_or((Destination::Leader(queue), 0));
        if epoch > 0 && !self.acquired.is_empty() && chance(20) {
            return self.accept(client, to, epoch).await;
        }
        let (acquired, verdict) =
            (std::mem::take(&mut self.acquired), if chance(90) { ACCEPT } else { RELEASE });
        let request = ShareFetchRequest {
            max_records: 200,
            batch_size: 200,
            ..share_fetch((GROUP, "worker", epoch), (self.topic_id, queue.index), (&acquired, verdict))
        };
        let data = client.send(to, (1, &request), only_partition).await?;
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
                    "{queue}: offset {offset} is delivered after it was accepted"
                );
                let mut history = client.world.history.borrow_mut();
                history.on_committed(queue, offset, entry, client.node);
                if let LogEntry::Record(id) = entry
                    && let Some(transaction) = history.records[id].transaction
                {
                    reach("a share group gets a record of a transaction");
                    history.on_outcome(
                        transaction,
                        true,
                        format_args!("a share group at {offset} of {queue}"),
                    );
                }
                self.delivered.insert(offset);
            }
        }
        Ok(())
    }
}

/// Returns a request for one partition, which also acknowledges `offsets` with `verdict`.
pub(super) fn share_fetch(
    (group, member, share_session_epoch): (&str, &str, i32),
    (topic_id, partition_index): (Uuid, i32),
    (offsets, verdict): (&[i64], i8),
) -> ShareFetchRequest {
    let batch = |&offset| AcknowledgementBatch {
        first_offset: offset,
        last_offset: offset,
        acknowledge_types: vec![verdict],
    };
    let partition =
        FetchPartition { partition_index, acknowledgement_batches: offsets.iter().map(batch).collect() };
    ShareFetchRequest {
        group_id: Some(group.into()),
        member_id: Some(member.into()),
        share_session_epoch,
        max_wait_ms: 200,
        min_bytes: 1,
        topics: vec![FetchTopic { topic_id, partitions: vec![partition] }],
        ..Default::default()
    }
}

pub(super) fn only_partition(response: ShareFetchResponse) -> Reply<PartitionData> {
    check(response.error_code)?;
    let data = response.responses.into_iter().flat_map(|topic| topic.partitions).next().unwrap_or_default();
    check(data.error_code).map(|()| data)
}

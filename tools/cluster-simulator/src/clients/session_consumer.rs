//! A consumer like Java's: it reads several partitions in a fetch session, and validates its position after an election.

use chronik_base::{ErrorCode, NodeId};
use chronik_protocol::messages::fetch::*;
use chronik_protocol::messages::offset_for_leader_epoch::*;

use super::connection::{Destination, Reply, SimulatedClient, check, message};
use super::consumer::{EARLIEST, entries_in, list_offset};
use crate::host::time::sleep_ms;
use crate::host::trace::{OrFail, ensure};
use crate::host::{chance, pick, reach, within};
use crate::plan::{PartitionId, Topic};
use crate::world::{World, eventually};

struct Position {
    partition: PartitionId,
    offset: i64,
    /// The leader epoch of the last record.
    record_epoch: i32,
    /// The current leader epoch when the position was last validated.
    leader_epoch: i32,
    /// The offset that the session has; `None` if the partition is not in it.
    in_session: Option<i64>,
}

struct SessionConsumer {
    client: SimulatedClient,
    positions: Vec<Position>,
    /// The node, the session's id and its next epoch.
    session: Option<(NodeId, i32, i32)>,
    is_committed: bool,
}

pub async fn run(world: &'static World) {
    let partitions =
        world.plan.partitions().into_iter().filter(|one| matches!(one.topic, Topic::Events | Topic::Ledger));
    let position =
        |partition| Position { partition, offset: 0, record_epoch: -1, leader_epoch: -1, in_session: None };
    let mut consumer = SessionConsumer {
        client: SimulatedClient::new(world),
        positions: partitions.map(position).collect(),
        session: None,
        is_committed: chance(50),
    };
    while !world.is_ending.get() {
        let _ = consumer.poll().await;
        sleep_ms(within(0..400)).await;
    }
    // A session must return new records of a partition that its requests no longer name. Tiny remote segments can
    // take any time to read, so only the time without progress is limited.
    while let Some(read) = consumer.behind().map(|_| consumer.events_read()) {
        eventually(60_000, async || {
            let result = consumer.poll().await;
            consumer.behind().filter(|_| consumer.events_read() == read).map_or(Ok(()), |one| {
                Err(format!("a fetch session stays at {} of {}: {result:?}", one.offset, one.partition))
            })
        })
        .await;
    }
}

impl Position {
    /// A consumer has read only committed records, so no later leader may lack them (KIP-320).
    async fn validate(&mut self, client: &mut SimulatedClient) -> Reply {
        let Self { partition, offset, record_epoch, .. } = *self;
        let current_leader_epoch = client.world.state_of(partition).leader_epoch;
        if current_leader_epoch != self.leader_epoch && record_epoch >= 0 {
            let partitions = vec![OffsetForLeaderPartition {
                partition: partition.index,
                current_leader_epoch,
                leader_epoch: record_epoch,
            }];
            let topics = vec![OffsetForLeaderTopic { topic: partition.topic.name().into(), partitions }];
            let read = |got: OffsetForLeaderEpochResponse| {
                check(got.topics[0].partitions[0].error_code).map(|()| got.topics[0].partitions[0].end_offset)
            };
            let request = OffsetForLeaderEpochRequest { replica_id: -1, topics };
            let end = client.send(Destination::Leader(partition), (4, &request), read).await?;
            let is_deleted = offset <= client.world.history.borrow_mut().partition(partition).deleted_to;
            ensure!(
                end >= offset || is_deleted,
                "{partition}: node {} ends epoch {record_epoch} at {end}, but a consumer has read it up to {offset}",
                client.node
            );
            reach("a consumer validates its position");
        }
        self.leader_epoch = current_leader_epoch;
        Ok(())
    }
}

impl SessionConsumer {
    fn events(&self) -> impl Iterator<Item = &Position> {
        self.positions.iter().filter(|one| one.partition.topic == Topic::Events)
    }

    fn events_read(&self) -> i64 {
        self.events().map(|one| one.offset).sum()
    }

    /// Returns a partition of the session that has more records.
    fn behind(&self) -> Option<&Position> {
        let end = |one: &Position| self.client.world.history.borrow_mut().partition(one.partition).end();
        self.events().find(|one| one.in_session.is_some() && one.offset < end(one))
    }

    async fn poll(&mut self) -> Reply {
        let world = self.client.world;
        let (node, session_id, session_epoch) = match self.session.take().filter(|_| chance(97)) {
            Some(session) => session,
            None => {
                for position in &mut self.positions {
                    position.in_session = None;
                    let _ = position.validate(&mut self.client).await;
                }
                (pick(&world.state_of(pick(&Topic::Events.partitions())).replicas), 0, 0)
            }
        };
        let mut request = message!(FetchRequest {
            max_wait_ms: 300,
            min_bytes: 1,
            max_bytes: pick(&[1_000, 1 << 20]),
            isolation_level: self.is_committed.into(),
            session_id,
            session_epoch
        });
        for position in &mut self.positions {
            let (state, topic_id) =
                (world.state_of(position.partition), world.key_of(position.partition).topic_id);
            let is_wanted =
                state.replicas.contains(&node) && state.leader_epoch == position.leader_epoch && chance(97);
            let (partition, offset) = (position.partition.index, is_wanted.then_some(position.offset));
            match (std::mem::replace(&mut position.in_session, offset), offset) {
                (before, Some(fetch_offset)) if before != offset => {
                    let wanted = message!(FetchPartition {
                        partition,
                        fetch_offset,
                        current_leader_epoch: position.leader_epoch,
                        partition_max_bytes: 50_000
                    });
                    request.topics.push(message!(FetchTopic { topic_id, partitions: vec![wanted] }));
                }
                (Some(_), None) => request
                    .forgotten_topics_data
                    .push(message!(ForgottenTopic { topic_id, partitions: vec![partition] })),
                _ => {}
            }
        }
        let response = self
            .client
            .send(Destination::Node(node), (13, &request), |got| check(got.error_code).map(|()| got))
            .await?;
        let mut result = Ok(());
        for topic in response.responses {
            for data in topic.partitions {
                let is_own = |one: &&mut Position| {
                    (world.key_of(one.partition).topic_id, one.partition.index)
                        == (topic.topic_id, data.partition_index)
                        && one.in_session.is_some()
                };
                let position = self
                    .positions
                    .iter_mut()
                    .find(is_own)
                    .or_fail("a fetch session returns a partition that it does not have");
                match check(data.error_code) {
                    Ok(()) => {
                        let fetched = entries_in(data, node, position.offset, self.is_committed);
                        world.history.borrow_mut().on_fetch(position.partition, &fetched);
                        position.record_epoch =
                            fetched.epochs.last().copied().unwrap_or(position.record_epoch);
                        position.offset = fetched.offsets.end;
                    }
                    Err(ErrorCode::OffsetOutOfRange) => {
                        let start = list_offset(&mut self.client, position.partition, EARLIEST).await?;
                        if start > position.offset {
                            (position.offset, position.record_epoch) = (start, -1);
                        }
                    }
                    Err(error) => result = Err(error),
                }
            }
        }
        let is_current =
            self.positions.iter().all(|one| one.leader_epoch == world.state_of(one.partition).leader_epoch);
        if result.is_ok() && is_current && response.session_id != 0 {
            self.session = Some((node, response.session_id, session_epoch + 1));
        }
        result
    }
}

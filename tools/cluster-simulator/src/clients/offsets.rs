//! Commits and fetches the offsets of groups.

use chronik_protocol::Str;
use chronik_protocol::messages::offset_commit::*;
use chronik_protocol::messages::offset_fetch::*;

use super::connection::{Destination, Reply, SimulatedClient, check, message};
use crate::host::time::sleep_ms;
use crate::host::trace::{OrFail, ensure};
use crate::host::{chance, within};
use crate::plan::{PartitionId, Topic};
use crate::world::World;

/// Returns a group's stable offset for a partition of the events, or -1.
pub async fn fetch_offset(client: &mut SimulatedClient, group: &'static str, index: i32) -> i64 {
    fetch_partition_offset(client, group, PartitionId { topic: Topic::Events, index }).await
}

pub async fn fetch_partition_offset(
    client: &mut SimulatedClient,
    group: &'static str,
    partition: PartitionId,
) -> i64 {
    let topic = message!(OffsetFetchRequestTopic {
        name: partition.topic.name().into(),
        partition_indexes: vec![partition.index]
    });
    let request = message!(OffsetFetchRequest {
        group_id: group.into(),
        topics: Some(vec![topic]),
        require_stable: true
    });
    let read = |response: OffsetFetchResponse| {
        check(response.error_code)?;
        let found = &response.topics[0].partitions[0];
        check(found.error_code).map(|()| found.committed_offset)
    };
    client.call(Destination::Group(group), (7, &request), read).await.or_fail("OffsetFetch fails")
}

fn commit_request(group: &str, partition: PartitionId, committed_offset: i64) -> OffsetCommitRequest {
    let partitions =
        vec![message!(OffsetCommitRequestPartition { partition_index: partition.index, committed_offset })];
    let topics = vec![message!(OffsetCommitRequestTopic { name: partition.topic.name().into(), partitions })];
    message!(OffsetCommitRequest { group_id: group.into(), generation_id_or_member_epoch: -1, topics })
}

fn commit_result(response: OffsetCommitResponse) -> Reply {
    check(response.topics[0].partitions[0].error_code)
}

/// Commits without being a member, and retries until that is acknowledged.
pub async fn commit_offset(
    client: &mut SimulatedClient,
    group: &'static str,
    partition: PartitionId,
    offset: i64,
) {
    let request = commit_request(group, partition, offset);
    client.call(Destination::Group(group), (9, &request), commit_result).await.or_fail("OffsetCommit fails");
}

/// The only writer of one offset.
pub struct Committer {
    group: &'static str,
    index: i32,
    next: i64,
    acknowledged: i64,
    /// Commits that failed, and may take effect at any time.
    in_doubt: Vec<i64>,
}

impl Committer {
    pub fn new(group: &'static str, index: i32) -> Self {
        Self { group, index, next: 0, acknowledged: -1, in_doubt: Vec::new() }
    }

    /// Commits as a member that the group no longer has in this epoch.
    pub async fn commit_stale(&self, client: &mut SimulatedClient, member_id: Str, epoch: i32) {
        let partition = PartitionId { topic: Topic::Events, index: self.index };
        let request = OffsetCommitRequest {
            member_id,
            generation_id_or_member_epoch: epoch,
            ..commit_request(self.group, partition, 0)
        };
        let result = client.send(Destination::Group(self.group), (9, &request), commit_result).await;
        ensure!(result.is_err(), "node {} accepts the commit of a stale member: {request:?}", client.node);
    }

    pub async fn commit(&mut self, client: &mut SimulatedClient, member_id: Str, epoch: i32) -> Reply {
        self.next += 1;
        let partition = PartitionId { topic: Topic::Events, index: self.index };
        let request = OffsetCommitRequest {
            member_id,
            generation_id_or_member_epoch: epoch,
            ..commit_request(self.group, partition, self.next)
        };
        let result = client.send(Destination::Group(self.group), (9, &request), commit_result).await;
        match result {
            Ok(()) => self.acknowledged = self.next,
            Err(_) => self.in_doubt.push(self.next),
        }
        if chance(50) {
            let (group, fetched) = (self.group, fetch_offset(client, self.group, self.index).await);
            let is_possible = fetched == self.acknowledged || self.in_doubt.contains(&fetched);
            ensure!(
                is_possible,
                "group {group} committed {}, but node {} has {fetched}",
                self.acknowledged,
                client.node
            );
        }
        result
    }
}

/// Commits without being a member.
pub async fn run(world: &'static World) {
    let (mut client, mut committer) = (SimulatedClient::new(world), Committer::new("assigned", 0));
    while !world.is_ending.get() {
        let _ = committer.commit(&mut client, Str::default(), -1).await;
        sleep_ms(within(0..600)).await;
    }
}

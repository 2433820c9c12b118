//! A worker that shows where a share group continues, after its topic has moved.

use std::collections::BTreeSet;

use chronik_base::NodeId;
use chronik_protocol::messages::share_fetch::*;

use super::connection::{Destination, Reply, SimulatedClient, check};
use super::share_consumer::{only_partition, share_fetch};
use crate::host::trace::OrFail;
use crate::host::within;
use crate::world::{World, eventually};

const ACCEPT: i8 = 1;

/// A member of a share group that reads one partition.
pub struct PartitionWorker<'a> {
    client: SimulatedClient,
    group: &'a str,
    topic: &'a str,
    index: i32,
    member: String,
    /// The leader and the next epoch.
    session: Option<(NodeId, i32)>,
}

impl<'a> PartitionWorker<'a> {
    pub fn new(world: &'static World, group: &'a str, (topic, index): (&'a str, i32)) -> Self {
        let (client, member) = (SimulatedClient::new(world), within(0..u64::MAX).to_string());
        Self { client, group, topic, index, member, session: None }
    }

    /// Accepts these held jobs, and returns up to `max_records` more.
    pub async fn poll(&mut self, accepted: &[i64], max_records: i32) -> Reply<Vec<i64>> {
        let image = self.client.world.image();
        let topic = image.topic(self.topic).or_fail("a queue has no topic");
        let leader = topic.partitions.get(self.index).map_or(1, |state| state.leader.max(1));
        let (node, epoch) = self.session.take().unwrap_or((leader, 0));
        let request = ShareFetchRequest {
            max_records,
            share_acquire_mode: 1,
            ..share_fetch((self.group, &self.member, epoch), (topic.id, self.index), (accepted, ACCEPT))
        };
        let read = |response| {
            let data = only_partition(response)?;
            check(data.acknowledge_error_code).map(|()| data.acquired_records)
        };
        let acquired = self.client.send(Destination::Node(node), (2, &request), read).await?;
        self.session = Some((node, epoch + 1));
        Ok(acquired.iter().flat_map(|range| range.first_offset..=range.last_offset).collect())
    }

    /// Accepts jobs until it has had all that are `waiting`. Returns all that it has got.
    pub async fn drain(&mut self, waiting: &BTreeSet<i64>) -> BTreeSet<i64> {
        let (mut delivered, mut held) = (BTreeSet::new(), Vec::new());
        eventually(60_000, async || {
            let result = self.poll(&held, 500).await;
            held = result.clone().unwrap_or_default();
            delivered.extend(held.iter().copied());
            let (group, topic, index) = (self.group, self.topic, self.index);
            match waiting.difference(&delivered).next() {
                Some(offset) => {
                    Err(format!("{group} skips the job at {offset} of {topic}-{index}: {result:?}"))
                }
                None => Ok(()),
            }
        })
        .await;
        delivered
    }
}

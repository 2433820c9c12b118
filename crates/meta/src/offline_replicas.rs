//! The replicas that a live broker cannot serve, because their log directory is offline, and those that should not
//! lead, because their disk fails reads or rejects writes.
//!
//! The broker lists them in endpoints of its registration, which earlier versions store and ignore. Applying a
//! command must therefore never depend on them.

use std::collections::BTreeSet;

use chronik_base::{NodeId, TopicId};

use crate::command::{Command, PartitionChange, ReplicaFault};
use crate::error::MetaError;
use crate::image::{Broker, Endpoint, Image};

/// The listener names of the endpoints. Their host is a list of `TOPIC:PARTITION`, separated by spaces.
pub(crate) const OFFLINE: &str = "offline-replicas";
pub(crate) const UNHEALTHY: &str = "unhealthy-replicas";
/// The most replicas in both lists together, which keeps the registration below 1 MiB.
const LISTED_MAX: usize = 25_000;

pub(crate) fn listed_in(endpoints: &[Endpoint], listener: &str) -> BTreeSet<(TopicId, i32)> {
    let replica = |word: &str| {
        let (topic, partition) = word.split_once(':')?;
        Some((topic.parse().ok()?, partition.parse().ok()?))
    };
    let lists = endpoints.iter().filter(|endpoint| endpoint.listener == listener);
    lists.flat_map(|endpoint| endpoint.host.split(' ')).filter_map(replica).collect()
}

impl Broker {
    /// Returns the command by which this broker lists its offline and its unhealthy replicas, or `None` if it already does.
    pub fn list_replicas(
        &self,
        offline: &BTreeSet<(TopicId, i32)>,
        unhealthy: &BTreeSet<(TopicId, i32)>,
    ) -> Option<Command> {
        let unhealthy = unhealthy.iter().take(LISTED_MAX.saturating_sub(offline.len()));
        let offline = offline.iter().take(LISTED_MAX);
        if offline.clone().eq(&self.offline_replicas) && unhealthy.clone().eq(&self.unhealthy_replicas) {
            return None;
        }
        let mut endpoints = self.endpoints.clone();
        endpoints.retain(|endpoint| ![OFFLINE, UNHEALTHY].contains(&&*endpoint.listener));
        for (listener, listed) in [(OFFLINE, offline), (UNHEALTHY, unhealthy)] {
            let host =
                Vec::from_iter(listed.map(|(topic, partition)| format!("{topic}:{partition}"))).join(" ");
            endpoints.push(Endpoint { listener: listener.to_owned(), host, port: 0 });
        }
        let Self { id, incarnation, directory, .. } = *self;
        Some(Command::RegisterBroker { id, rack: self.rack.clone(), endpoints, incarnation, directory })
    }
}

impl Image {
    /// Returns whether `node` lists its replica of a partition as offline.
    pub fn is_offline_replica(&self, node: NodeId, topic: TopicId, partition: i32) -> bool {
        self.broker(node).is_some_and(|broker| broker.offline_replicas.contains(&(topic, partition)))
    }

    /// Returns whether `node` lists its replica of a partition as one that should not lead while another can.
    pub fn is_unhealthy_replica(&self, node: NodeId, topic: TopicId, partition: i32) -> bool {
        self.broker(node).is_some_and(|broker| broker.unhealthy_replicas.contains(&(topic, partition)))
    }

    /// Returns the commands of an unclean election that passes over offline replicas. They must be submitted together,
    /// and the last one has the result.
    ///
    /// # Errors
    /// The partition is unknown, or only offline replicas are on live brokers.
    pub fn plan_unclean_election(&self, topic: TopicId, partition: i32) -> Result<Vec<Command>, MetaError> {
        let state = self.known_partition(&topic, partition)?;
        let elect = Command::ElectLeader { topic, partition, unclean: true };
        let live = state.replicas.iter().filter_map(|id| self.broker(*id)).filter(|broker| broker.may_lead());
        let (offline, usable): (Vec<_>, Vec<_>) =
            live.partition(|broker| self.is_offline_replica(broker.id, topic, partition));
        if offline.is_empty() || state.leader != -1 {
            return Ok(vec![elect]);
        }
        let Some(leader) = usable.iter().find(|broker| state.is_electable(broker.id)).or(usable.first())
        else {
            let brokers = offline.iter().map(|broker| broker.id).collect();
            return Err(MetaError::ReplicasOffline { topic, partition, brokers });
        };
        // The election must count as unclean, or the offline replicas would refuse to truncate when they return.
        let give_up = offline.iter().map(|broker| Command::YieldPartitions {
            id: broker.id,
            epoch: broker.epoch,
            fault: ReplicaFault::Lost,
            partitions: vec![(topic, partition)],
        });
        let mut commands: Vec<Command> = give_up.chain([elect]).collect();
        let mut next = self.clone();
        for command in &commands {
            next.apply(command);
        }
        let elected = next.known_partition(&topic, partition)?;
        if self.is_offline_replica(elected.leader, topic, partition) {
            commands.push(Command::ChangePartition(PartitionChange::sole_leader(
                topic, partition, elected, leader.id,
            )));
        }
        Ok(commands)
    }
}

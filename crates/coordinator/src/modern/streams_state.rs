//! The state that only a Streams group has (KIP-1071).

use std::collections::BTreeMap;
use std::hash::Hasher;
use std::sync::Arc;

use bytes::Bytes;
use chronik_protocol::messages::streams_group_heartbeat::{
    StreamsGroupHeartbeatRequest, Subtopology, Topology,
};
use chronik_protocol::{Decode, Reader, Str};

use super::topology::{self, ConfiguredTopology, inputs, task_count};
use crate::metadata_hash::MetadataHasher;
use crate::modern_request::{GroupError, require};
use crate::view::{GroupSettings, MetadataView};

/// The memory of a decoded topology, as a multiple of its encoded size. A name of one byte takes a `Str`.
pub(crate) const DECODED_FACTOR: usize = 16;

/// The part of a group that only Streams groups have.
#[derive(Debug, Default)]
pub(crate) struct StreamsState {
    /// Its subtopologies are sorted by id.
    pub(crate) topology: Topology,
    /// The topology's record value.
    pub(crate) encoded: Bytes,
    pub(crate) configured: ConfiguredTopology,
    /// The record value of the topology description (KIP-1331).
    pub(crate) description: Option<Bytes>,
    /// The subtopology that reads each topic.
    readers: BTreeMap<Str, Arc<str>>,
    /// The member that requested a shutdown. Members are sent the request until the group is empty.
    pub(crate) shutdown_by: Option<Arc<str>>,
    /// Changes whenever the mapping from endpoints to partitions may have.
    pub(crate) endpoint_epoch: i32,
}

impl StreamsState {
    /// Decodes a topology's record value.
    pub(crate) fn set_topology(&mut self, encoded: Bytes) -> Option<()> {
        let mut reader = Reader::new(encoded.clone());
        reader.i16("version").ok()?;
        self.topology = Topology::decode(&mut reader, 0).ok()?;
        self.encoded = encoded;
        self.readers.clear();
        for one in &self.topology.subtopologies {
            let id: Arc<str> = Arc::from(&*one.subtopology_id);
            self.readers.extend(inputs(one).map(|topic| (topic.clone(), id.clone())));
        }
        Some(())
    }

    pub(super) fn bytes(&self) -> usize {
        self.encoded.len() * DECODED_FACTOR + self.description.as_ref().map_or(0, Bytes::len)
    }

    pub(crate) fn configure(&mut self, metadata: &dyn MetadataView) {
        self.configured = topology::configure(&self.topology, metadata);
    }

    pub(super) fn is_ready(&self) -> bool {
        self.configured.problem.is_none()
    }

    pub(super) fn input_topics(&self) -> impl Iterator<Item = &str> {
        self.readers.keys().map(Str::as_str)
    }

    pub(super) fn subtopology_of(&self, topic: &str) -> Option<Arc<str>> {
        self.readers.get(topic).cloned()
    }

    pub(crate) fn subtopology(&self, id: &str) -> Option<(usize, &Subtopology)> {
        let all = &self.topology.subtopologies;
        let at = all.binary_search_by(|one| one.subtopology_id.as_str().cmp(id)).ok()?;
        Some((at, all.get(at)?))
    }

    /// Returns each subtopology's task count, which is 0 until all topics exist.
    pub(super) fn task_counts(&self) -> impl Iterator<Item = i32> {
        let count = |one| task_count(one, &self.configured.counts).filter(|_| self.is_ready()).unwrap_or(0);
        self.topology.subtopologies.iter().map(count)
    }

    /// Returns an upper bound on the number of active and standby tasks.
    pub(super) fn task_count(&self, settings: &GroupSettings) -> usize {
        let active: usize = self.task_counts().map(|count| count.unsigned_abs() as usize).sum();
        active.saturating_mul(settings.standby_replicas.saturating_add(1))
    }

    pub(super) fn hash(&self, settings: &GroupSettings, hasher: &mut MetadataHasher) {
        self.task_counts().for_each(|count| hasher.write(&count.to_be_bytes()));
        hasher.write(&(settings.standby_replicas as u64).to_be_bytes());
        settings.rack_aware_tags.iter().for_each(|tag| hasher.write(tag.as_bytes()));
    }

    pub(super) fn on_member_removed(&mut self, is_empty: bool) {
        self.endpoint_epoch = self.endpoint_epoch.wrapping_add(1);
        self.shutdown_by.take_if(|_| is_empty);
    }

    /// Checks that the tasks that a member reports exist.
    pub(crate) fn check_tasks(&self, request: &StreamsGroupHeartbeatRequest) -> Result<(), GroupError> {
        let reported = [&request.active_tasks, &request.standby_tasks, &request.warmup_tasks];
        let mut reported = reported.into_iter().flatten().flatten().filter(|_| self.is_ready()).peekable();
        let counts: Vec<i32> =
            if reported.peek().is_some() { self.task_counts().collect() } else { Vec::new() };
        for tasks in reported {
            let id = &tasks.subtopology_id;
            let count = self.subtopology(id).and_then(|(at, _)| counts.get(at));
            if count.is_none_or(|count| tasks.partitions.iter().any(|index| !(0..*count).contains(index))) {
                return require(
                    false,
                    &format!("The member reports tasks of subtopology {id} that do not exist."),
                );
            }
        }
        Ok(())
    }
}

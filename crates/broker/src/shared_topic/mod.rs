//! A topic with one partition that every node writes to, without an election among them. A node reads to the
//! end, decides what to write, and has it appended only if nothing else was appended since. The partition's
//! leader checks that under the lock under which it appends, so two nodes never decide on the same state.

mod lead;
mod wire;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_access::{Operation, ResourceKind};
use chronik_base::{CallError, ErrorCode, NodeId, TopicId, Transport};
use chronik_meta::Command;
use chronik_peer::Peers;

use crate::administration::automatic;
use crate::audit::{Audit, Change};
use crate::metadata::Metadata;
use crate::node::Node;
use crate::node_calls::{APPEND_SHARED, READ_SHARED};
use crate::replicas::Replicas;
use crate::settings::NodeSettings;
use crate::util::random;

pub(crate) use lead::{append_for_node, read_for_node};

/// How long a leader may take for one call.
const TIMEOUT: Duration = Duration::from_secs(10);

/// See the module's documentation.
#[derive(Clone)]
pub struct SharedTopic {
    pub(crate) name: &'static str,
    pub(crate) node: Arc<Node>,
    pub(crate) settings: Arc<NodeSettings>,
    pub(crate) metadata: Arc<Metadata>,
    pub(crate) replicas: Arc<Replicas>,
    pub(crate) peers: Peers,
    pub(crate) audit: Arc<Audit>,
}

/// How far somebody has read. The default is the beginning.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Bookmark {
    /// The topic: one that is deleted and created again has another id.
    pub topic: TopicId,
    /// The epoch of the leader that was asked last.
    pub epoch: i32,
    /// The offset after the last record.
    pub offset: i64,
}

/// What there was to read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SharedRead {
    /// There is no such topic.
    Missing,
    /// What was read is not in the log any more. The reader has to forget it and begin anew.
    Changed,
    /// Committed records.
    Batches {
        /// Whole record batches. The first may begin before the bookmark.
        bytes: Bytes,
        /// Where to go on.
        next: Bookmark,
        /// True if that is the end.
        at_end: bool,
    },
}

/// Why the topic can't be read or written.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SharedTopicError {
    /// Something else was appended first, and this was not.
    #[error("something else was written first")]
    Overtaken,
    /// The records are refused, and will be each time.
    #[error("{0}")]
    Refused(String),
    /// It can't be done now. Nothing was written.
    #[error("{0}")]
    Unavailable(String),
    /// Nobody knows whether it was written.
    #[error("it may have been written or not: {0}")]
    Undecided(String),
}

impl SharedTopic {
    /// Reads on from a bookmark. Everything that was acknowledged before is seen, whichever node wrote it.
    ///
    /// # Errors
    /// The leader can't be asked.
    pub async fn read(&self, from: Bookmark) -> Result<SharedRead, SharedTopicError> {
        let place = match self.place()? {
            None => {
                // Another node may have made it a moment ago.
                let caught_up = self.metadata.quorum().catch_up().await;
                caught_up.map_err(|error| self.unavailable(error))?;
                self.place()?
            }
            place => place,
        };
        let Some((topic, leader)) = place else { return Ok(SharedRead::Missing) };
        if from.offset > 0 && from.topic != topic {
            return Ok(SharedRead::Changed);
        }
        let from = Bookmark { topic, ..from };
        if leader == self.node.id {
            return lead::read(self.replicas.clone(), from).await;
        }
        let payload = wire::with_bookmark(from, &[]);
        let answer = self.call(leader, READ_SHARED, payload).await;
        wire::read_answer(answer.map_err(|error| self.unavailable(error))?)
            .map_err(|error| self.unavailable(error))?
    }

    /// Appends a batch if the log ends at the bookmark. When this ends without an error, every in-sync
    /// replica has it.
    ///
    /// # Errors
    /// See [`SharedTopicError`].
    pub async fn append(&self, at: Bookmark, batch: Bytes) -> Result<(), SharedTopicError> {
        let leader = match self.place()? {
            Some((topic, leader)) if topic == at.topic => leader,
            _ => return Err(SharedTopicError::Overtaken),
        };
        if leader == self.node.id {
            return lead::append(&self.replicas, at, batch).await;
        }
        let answer = self.call(leader, APPEND_SHARED, wire::with_bookmark(at, &batch)).await;
        let answer = answer.map_err(|error| match error {
            CallError::UnknownNode(_) | CallError::Refused { .. } => self.unavailable(error),
            CallError::Disconnected { .. } | CallError::TimedOut { .. } => {
                SharedTopicError::Undecided(error.to_string())
            }
        })?;
        wire::append_answer(answer).map_err(SharedTopicError::Undecided)?
    }

    /// Makes the topic, compacted, if there is none.
    ///
    /// # Errors
    /// It can't be made now.
    pub async fn create(&self) -> Result<(), SharedTopicError> {
        let image = self.metadata.image();
        let nodes = image.brokers().count();
        // With fewer nodes in the cluster it has fewer replicas, as the coordinators' topics.
        let replicas = self.settings.now().settings.offsets_replication_factor(nodes).min(nodes).max(1);
        let assignments =
            automatic(&image, 0, 1, replicas).map_err(|refusal| self.unavailable(refusal.message))?;
        let command = Command::CreateTopic {
            name: self.name.to_owned(),
            id: random::uuid(),
            created: self.node.wall_ms(),
            assignments,
            configs: BTreeMap::from([("cleanup.policy".to_owned(), "compact".to_owned())]),
        };
        match self.metadata.commit(vec![command]).await.into_iter().find_map(Result::err) {
            None => {
                let what = format!("partitions=1, replicas={replicas}");
                let made = Change::new(Operation::Create, ResourceKind::Topic, self.name, 0, what);
                self.audit.record(&self.audit.by_node(), [made]);
                Ok(())
            }
            // Another node was faster.
            Some(error) if error.code() == ErrorCode::TopicAlreadyExists => Ok(()),
            Some(error) => Err(self.unavailable(format!("it can't be created: {error}"))),
        }
    }

    /// The topic's id and who leads it. `None` while there is no such topic.
    fn place(&self) -> Result<Option<(TopicId, NodeId)>, SharedTopicError> {
        let image = self.metadata.image();
        let Some(topic) = image.topic(self.name) else { return Ok(None) };
        let count = topic.partitions.len();
        let Some(partition) = topic.partitions.get(0).filter(|_| count == 1) else {
            return Err(SharedTopicError::Refused(format!(
                "the topic {} has {count} partitions and must have one, so that its records have an order",
                self.name
            )));
        };
        if partition.leader < 0 {
            return Err(self.unavailable("it has no leader"));
        }
        Ok(Some((topic.id, partition.leader)))
    }

    async fn call(&self, leader: NodeId, kind: u8, payload: Bytes) -> Result<Bytes, CallError> {
        self.peers.call(leader, kind, payload, TIMEOUT).await.map_err(|error| match error {
            CallError::Refused { node, problem } if problem.contains(&format!("kind {kind} ")) => {
                let problem = format!("it runs an earlier version of Chronik, upgrade it first ({problem})");
                CallError::Refused { node, problem }
            }
            error => error,
        })
    }

    fn unavailable(&self, why: impl std::fmt::Display) -> SharedTopicError {
        SharedTopicError::Unavailable(format!("the topic {} can't be used now: {why}", self.name))
    }
}

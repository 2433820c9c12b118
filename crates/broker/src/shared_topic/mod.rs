//! A single-partition topic that every node writes to, with optimistic concurrency instead of an election.
//!
//! A node reads to the end, decides what to write, and appends only if the log has not grown since. The partition's
//! leader checks that under its append lock, so two nodes never act on the same state.

mod lead;
mod results;
mod wire;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use chronik_access::{Operation, ResourceKind};
use chronik_base::random;
use chronik_base::{CallError, ErrorCode, NodeId, TopicId, Transport};
use chronik_context::assignment::automatic;
use chronik_context::node_calls::{APPEND_SHARED, READ_SHARED};
use chronik_context::{BorrowingFuture, Metadata, Node, NodeSettings};
use chronik_meta::Command;
use chronik_partitions::Replicas;
use chronik_peer::Peers;
use chronik_security::audit::{Audit, AuditEntry};

use lead::TIMEOUT;
pub(crate) use lead::{append_for_node, read_for_node};
pub use results::{Bookmark, SharedRead, SharedTopicError};

/// A single-partition topic with conditional appends from every node.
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

impl SharedTopic {
    /// Reads from a bookmark. The read sees every earlier acknowledged write from any node.
    ///
    /// # Errors
    /// The leader is unavailable.
    pub fn read(&self, from: Bookmark) -> BorrowingFuture<'_, Result<SharedRead, SharedTopicError>> {
        Box::pin(async move {
            let locate = match self.locate()? {
                None => {
                    // Another node may have just created it.
                    let caught_up = self.metadata.quorum().catch_up().await;
                    caught_up.map_err(|error| self.unavailable(error))?;
                    self.locate()?
                }
                locate => locate,
            };
            let Some((topic, leader)) = locate else { return Ok(SharedRead::Missing) };
            if from.offset > 0 && from.topic != topic {
                return Ok(SharedRead::Changed);
            }
            let from = Bookmark { topic, ..from };
            if leader == self.node.id {
                return lead::read(self.replicas.clone(), from).await;
            }
            let payload = wire::with_bookmark(from, &[]);
            let response = self.call(leader, READ_SHARED, payload).await;
            wire::decode_read_response(response.map_err(|error| self.unavailable(error))?)
                .map_err(|error| self.unavailable(error))?
        })
    }

    /// Appends a batch if the log ends at the bookmark. On success, every in-sync replica has it.
    ///
    /// # Errors
    /// See [`SharedTopicError`].
    pub fn append(&self, at: Bookmark, batch: Bytes) -> BorrowingFuture<'_, Result<(), SharedTopicError>> {
        Box::pin(async move {
            let leader = match self.locate()? {
                Some((topic, leader)) if topic == at.topic => leader,
                _ => return Err(SharedTopicError::Overtaken),
            };
            if leader == self.node.id {
                return lead::append(&self.replicas, at, batch).await;
            }
            let response = self.call(leader, APPEND_SHARED, wire::with_bookmark(at, &batch)).await;
            let response = response.map_err(|error| match error {
                CallError::UnknownNode(_) | CallError::Refused { .. } => self.unavailable(error),
                CallError::Disconnected { .. }
                | CallError::TimedOut { .. }
                | CallError::InvalidResponse { .. } => SharedTopicError::Undecided(error.to_string()),
            })?;
            wire::decode_append_response(response).map_err(SharedTopicError::Undecided)?
        })
    }

    /// Creates the topic, compacted, if it does not exist.
    ///
    /// # Errors
    /// The topic cannot be created now.
    pub fn create(&self) -> BorrowingFuture<'_, Result<(), SharedTopicError>> {
        Box::pin(async move {
            let image = self.metadata.image();
            let nodes = image.data_node_count();
            // A smaller cluster gives it fewer replicas, as for the coordinators' topics.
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
                    let made = AuditEntry::new(Operation::Create, ResourceKind::Topic, self.name, 0, what);
                    self.audit.record(&self.audit.by_node(), [made]);
                    Ok(())
                }
                // Another node created it first.
                Some(error) if error.code() == ErrorCode::TopicAlreadyExists => Ok(()),
                Some(error) => Err(self.unavailable(format!("failed to create it: {error}"))),
            }
        })
    }

    /// Returns the topic's id and leader, or `None` if it does not exist.
    fn locate(&self) -> Result<Option<(TopicId, NodeId)>, SharedTopicError> {
        let image = self.metadata.image();
        let Some(topic) = image.topic(self.name) else { return Ok(None) };
        let count = topic.partitions.len();
        let Some(partition) = topic.partitions.get(0).filter(|_| count == 1) else {
            return Err(SharedTopicError::Refused(format!(
                "topic {} has {count} partitions, but must have exactly one so that its records are \
                 ordered",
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
            CallError::Refused { node, ref problem } if error.is_unknown_call() => {
                let problem = format!("it runs an earlier version of Chronik, upgrade it first ({problem})");
                CallError::Refused { node, problem }
            }
            error => error,
        })
    }

    fn unavailable(&self, why: impl std::fmt::Display) -> SharedTopicError {
        SharedTopicError::Unavailable(format!("topic {} is unavailable: {why}", self.name))
    }
}

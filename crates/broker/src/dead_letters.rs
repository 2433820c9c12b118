//! Gives share groups a way to create dead-letter topics, and to append to them.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use chronik_base::NodeId;
use chronik_context::{BorrowingFuture, Node};
use chronik_coordination::shares::DeadLetterTopics;
use chronik_partitions::Replicas;
use chronik_peer::Peers;
use chronik_protocol::Str;
use chronik_security::audit::Audit;

use crate::administration::Administration;
use crate::audit_topic::append_at_leader;

/// The broker, as share groups see it.
pub(crate) struct DeadLetterAdapter {
    pub(crate) node: Arc<Node>,
    pub(crate) replicas: Arc<Replicas>,
    pub(crate) peers: Peers,
    pub(crate) administration: Arc<Administration>,
    pub(crate) audit: Arc<Audit>,
}

impl DeadLetterTopics for DeadLetterAdapter {
    fn is_about_to_mirror<'a>(&'a self, name: &'a str) -> BorrowingFuture<'a, bool> {
        Box::pin(async move { !self.administration.about_to_mirror(&[name]).await.is_empty() })
    }

    fn create<'a>(&'a self, name: &'a str, configs: BTreeMap<String, String>) -> BorrowingFuture<'a, ()> {
        Box::pin(async move {
            let created = self.administration.create_topics_with(vec![Str::from(name)], &configs).await;
            self.audit.record(&self.audit.by_node(), created.changes);
        })
    }

    fn append<'a>(
        &'a self,
        leader: NodeId,
        partition: (&'a str, i32),
        batch: Bytes,
    ) -> BorrowingFuture<'a, Result<(), String>> {
        Box::pin(append_at_leader(&self.node, &self.replicas, &self.peers, leader, partition, batch))
    }
}

//! Collects the reports of partition leaders.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_base::{NodeId, TopicId, Uuid};
use chronik_meta::{Image, MetaOffset};
use futures_util::future::join_all;

use crate::calls::{CALL_TIMEOUT, LinkCall, call_peer};
use crate::context::{LinkContext, MirrorTopic};
use crate::forward::Forwarder;
use crate::mirror::Mirrors;
use crate::report::{MirrorReport, MirrorReports};

/// One node's reports, each with its topic id and partition.
pub(crate) type LeaderReports = Vec<([u8; 16], i32, MirrorReport)>;

pub(crate) struct MirrorReporter {
    pub(crate) context: Arc<LinkContext>,
    pub(crate) mirrors: Arc<Mirrors>,
    pub(crate) forwarder: Arc<Forwarder>,
}

impl MirrorReporter {
    /// Reports the partitions that this node leads.
    pub(crate) fn local(&self, topics: &[TopicId]) -> LeaderReports {
        let mut reports = Vec::new();
        for id in topics {
            let Some(topic) = self.context.replicas.topics().by_id(*id) else { continue };
            for partition in topic.partitions() {
                let Some(mut report) = self.mirrors.report(partition) else { continue };
                self.forwarder.amend(partition, &mut report);
                reports.push((id.0, partition.index, report));
            }
        }
        reports
    }

    /// Responds to [`LinkCall::Report`]. The wait ensures that a draining partition forwards nothing after its report.
    pub(crate) async fn respond(
        &self,
        offset: MetaOffset,
        topics: Vec<[u8; 16]>,
    ) -> Result<LeaderReports, String> {
        let caught_up = self.context.metadata.quorum().wait_for(move |image| image.offset() >= offset);
        match tokio::time::timeout(CALL_TIMEOUT / 2, caught_up).await {
            Ok(()) => Ok(self.local(&Vec::from_iter(topics.into_iter().map(Uuid)))),
            Err(_) => Err(format!("the metadata of node {} is outdated", self.context.node.id)),
        }
    }

    /// Returns the reports of the leaders that `image` names, within [`CALL_TIMEOUT`].
    pub(crate) async fn collect(&self, image: &Image, topics: &[MirrorTopic<'_>]) -> MirrorReports {
        let mut calls = Vec::new();
        for (node, topics) in by_leader(topics) {
            calls.push(async move { (node, self.call(node, image.offset(), topics).await) });
        }
        let mut reports = MirrorReports::default();
        for (node, response) in join_all(calls).await {
            match response {
                Ok(response) => add_current(&mut reports, image, node, response),
                Err(error) => reports.failures.push(error),
            }
        }
        reports
    }

    async fn call(
        &self,
        node: NodeId,
        offset: MetaOffset,
        topics: Vec<[u8; 16]>,
    ) -> Result<LeaderReports, String> {
        match node == self.context.node.id {
            true => self.respond(offset, topics).await,
            false => call_peer(&self.context, node, &LinkCall::Report { offset, topics }, CALL_TIMEOUT).await,
        }
    }
}

fn by_leader(topics: &[MirrorTopic<'_>]) -> BTreeMap<NodeId, Vec<[u8; 16]>> {
    let mut by_leader: BTreeMap<NodeId, Vec<[u8; 16]>> = BTreeMap::new();
    for (topic, _) in topics {
        for (_, partition) in topic.partitions.iter().filter(|(_, partition)| partition.leader >= 0) {
            let led = by_leader.entry(partition.leader).or_default();
            if led.last() != Some(&topic.id.0) {
                led.push(topic.id.0);
            }
        }
    }
    by_leader
}

/// Adds a node's reports, except those of an earlier leadership.
fn add_current(reports: &mut MirrorReports, image: &Image, node: NodeId, response: LeaderReports) {
    for (topic, index, report) in response {
        let partition = image.topic_by_id(&Uuid(topic)).and_then(|topic| topic.partitions.get(index));
        if partition.is_some_and(|known| known.leader == node && known.leader_epoch <= report.leader_epoch) {
            reports.partitions.insert((Uuid(topic), index), report);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{ORDERS, caught_up, linked_image};

    #[test]
    fn a_deposed_leader_is_ignored() {
        for (node, leader_epoch, counts) in [(1, 10, true), (1, 9, false), (2, 10, false)] {
            let (mut reports, report) =
                (MirrorReports::default(), MirrorReport { leader_epoch, ..caught_up(5) });
            add_current(&mut reports, &linked_image(), node, vec![(ORDERS.0, 0, report)]);
            assert_eq!(reports.get(ORDERS, 0).is_some(), counts);
        }
    }
}

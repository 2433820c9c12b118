//! DescribeTopicPartitions (75), version 0: describes topics and their partitions with pagination (KIP-966).
//!
//! - Topics are sorted by name. An empty list selects all of them.
//! - A page has as many partitions as the client allows, at most 2000. A cursor marks the start of the next page.
//! - An unknown topic gets an error and counts as one partition.
//! - Leaders and offline replicas are as in Metadata.
//! - Eligible leader replicas are those outside the ISR. The last known ELR is always empty, because an ISR retains its
//!   last member.

use std::collections::BTreeSet;
use std::sync::Arc;

use chronik_access::{Operation, ResourceKind};
use chronik_base::{ErrorCode, TopicId};
use chronik_context::topic_names::is_internal;
use chronik_meta::{Image, Partition, Topic, topic_name_problem};
use chronik_protocol::Str;
use chronik_protocol::messages::describe_topic_partitions::{
    Cursor, DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse,
    DescribeTopicPartitionsResponsePartition, DescribeTopicPartitionsResponseTopic,
};
use chronik_security::access::RequestContext;

use crate::call::Call;
use crate::cluster::Cluster;
use crate::cluster::{is_shown, offline_replicas};
use crate::outcome::Outcome;

/// The maximum number of partitions per response, regardless of the client's limit. This is Kafka's default for
/// `max.request.partition.size.limit`.
const PIECE_MAX: i32 = 2000;

pub(crate) fn handle(
    call: &Call<'_>,
    request: DescribeTopicPartitionsRequest,

    cluster: &Arc<Cluster>,
) -> Outcome {
    if request.cursor.as_ref().is_some_and(|cursor| cursor.partition_index < 0) {
        // The response has no top-level error code, so use a topic entry.
        let topic = DescribeTopicPartitionsResponseTopic {
            error_code: ErrorCode::InvalidRequest.code(),
            name: request.cursor.map(|cursor| cursor.topic_name),
            ..DescribeTopicPartitionsResponseTopic::default()
        };
        let topics = vec![topic];
        return call.ready(&DescribeTopicPartitionsResponse { topics, ..Default::default() });
    }
    call.ready(&build_response(&cluster.image(), &request, Some(call.requester)))
}

fn build_response(
    image: &Image,
    request: &DescribeTopicPartitionsRequest,
    requester: Option<RequestContext<'_>>,
) -> DescribeTopicPartitionsResponse {
    let (from, from_partition) = match &request.cursor {
        Some(cursor) => (&*cursor.topic_name, cursor.partition_index),
        None => ("", 0),
    };
    let mut piece = ResponsePage {
        image,
        from,
        from_partition,
        is_named: !request.topics.is_empty(),
        left: request.response_partition_limit.clamp(1, PIECE_MAX),
        topics: Vec::new(),
        requester,
    };
    let next_cursor = if request.topics.is_empty() {
        image.topics_from(from).find_map(|topic| piece.add(&topic.name, Some(topic)))
    } else {
        let mut names: BTreeSet<&str> = request.topics.iter().map(|topic| &*topic.name).collect();
        // Continue the cursor's topic even if the client omitted it from the list.
        names.extend(request.cursor.as_ref().map(|cursor| &*cursor.topic_name));
        names.range(from..).find_map(|name| piece.add(name, image.topic(name).map(|topic| &**topic)))
    };
    DescribeTopicPartitionsResponse { topics: piece.topics, next_cursor, ..Default::default() }
}

/// A response page under construction.
struct ResponsePage<'a> {
    image: &'a Image,
    from: &'a str,
    from_partition: i32,
    /// Whether the request named specific topics.
    is_named: bool,
    left: i32,
    topics: Vec<DescribeTopicPartitionsResponseTopic>,
    /// `None` skips authorization.
    requester: Option<RequestContext<'a>>,
}

impl ResponsePage<'_> {
    /// Adds as much of a topic as fits. Returns the next page's cursor if the topic did not fit.
    fn add(&mut self, name: &str, topic: Option<&Topic>) -> Option<Cursor> {
        let cursor = |partition_index| Some(Cursor { topic_name: Str::from(name), partition_index });
        let first = if name == self.from { self.from_partition } else { 0 };
        // Denials are audited only for topics that the request named.
        let is_hidden = self.requester.is_some_and(|requester| match self.is_named {
            true => !requester.may(Operation::Describe, ResourceKind::Topic, name),
            false => !requester.sees(Operation::Describe, ResourceKind::Topic, name),
        });
        // A listing of all topics omits it, and so does the cursor.
        if is_hidden && !self.is_named {
            return None;
        }
        if self.left == 0 {
            return cursor(first);
        }
        if is_hidden {
            self.left -= 1;
            self.topics.push(failed(name, ErrorCode::TopicAuthorizationFailed));
            return None;
        }
        let Some(topic) = topic else {
            self.left -= 1;
            self.topics.push(DescribeTopicPartitionsResponseTopic {
                topic_authorized_operations: self.operations(name),
                ..missing(name)
            });
            return None;
        };
        let count = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
        let end = count.min(first.saturating_add(self.left));
        let partitions = (first..end)
            .filter_map(|index| Some(self.partition(topic.id, index, topic.partitions.get(index)?)));
        let partitions: Vec<_> = partitions.collect();
        self.left -= end.saturating_sub(first).max(0);
        self.topics.push(DescribeTopicPartitionsResponseTopic {
            error_code: 0,
            name: Some(Str::from(name)),
            topic_id: topic.id,
            is_internal: is_internal(name),
            partitions,
            topic_authorized_operations: self.operations(name),
        });
        if end < count { cursor(end) } else { None }
    }

    fn partition(
        &self,
        topic: TopicId,
        index: i32,
        partition: &Partition,
    ) -> DescribeTopicPartitionsResponsePartition {
        let listener = self.requester.and_then(|requester| requester.connection().listener());
        let is_led = is_shown(self.image, partition.leader, listener);
        DescribeTopicPartitionsResponsePartition {
            error_code: if is_led { 0 } else { ErrorCode::LeaderNotAvailable.code() },
            partition_index: index,
            leader_id: if is_led { partition.leader } else { -1 },
            leader_epoch: partition.leader_epoch,
            replica_nodes: partition.replicas.to_vec(),
            isr_nodes: partition.isr.to_vec(),
            eligible_leader_replicas: Some(partition.eligible_leaders.to_vec()),
            last_known_elr: Some(Vec::new()),
            offline_replicas: offline_replicas(self.image, (topic, index), partition, listener),
        }
    }

    /// Returns the client's authorized operations on a topic.
    fn operations(&self, name: &str) -> i32 {
        self.requester.map_or(0, |requester| requester.operations(ResourceKind::Topic, name, true))
    }
}

fn missing(name: &str) -> DescribeTopicPartitionsResponseTopic {
    let error = match topic_name_problem(name) {
        Some(_) => ErrorCode::InvalidTopicException,
        None => ErrorCode::UnknownTopicOrPartition,
    };
    failed(name, error)
}

fn failed(name: &str, error: ErrorCode) -> DescribeTopicPartitionsResponseTopic {
    DescribeTopicPartitionsResponseTopic {
        error_code: error.code(),
        name: Some(Str::from(name)),
        ..DescribeTopicPartitionsResponseTopic::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use chronik_base::Uuid;
    use chronik_meta::Command;
    use chronik_protocol::messages::describe_topic_partitions::TopicRequest;

    fn image() -> Image {
        let mut image = Image::default();
        for (number, (name, count)) in [("a", 3), ("b", 1), ("c", 4)].into_iter().enumerate() {
            image.apply(&Command::CreateTopic {
                name: name.to_owned(),
                id: Uuid([number as u8 + 1; 16]),
                created: 0,
                assignments: vec![vec![1]; count],
                configs: Default::default(),
            });
        }
        image
    }

    fn walk(names: &[&str], limit: i32) -> Vec<Vec<(String, i16, usize)>> {
        let mut request = DescribeTopicPartitionsRequest {
            topics: names.iter().map(|name| TopicRequest { name: Str::from(*name) }).collect(),
            response_partition_limit: limit,
            cursor: None,
        };
        let mut pieces = Vec::new();
        loop {
            let response = build_response(&image(), &request, None);
            let topics = response.topics.iter();
            pieces.push(
                topics
                    .map(|t| (t.name.clone().unwrap().to_string(), t.error_code, t.partitions.len()))
                    .collect(),
            );
            request.cursor = response.next_cursor;
            if request.cursor.is_none() || pieces.len() > 20 {
                return pieces;
            }
        }
    }

    fn ok(name: &str, partitions: usize) -> (String, i16, usize) {
        (name.to_owned(), 0, partitions)
    }

    #[test]
    fn pages_follow_each_other() {
        assert_eq!(walk(&[], 2000), [vec![ok("a", 3), ok("b", 1), ok("c", 4)]]);
        assert_eq!(
            walk(&[], 2),
            [vec![ok("a", 2)], vec![ok("a", 1), ok("b", 1)], vec![ok("c", 2)], vec![ok("c", 2)]]
        );
        assert_eq!(walk(&["c", "a"], 3), [vec![ok("a", 3)], vec![ok("c", 3)], vec![ok("c", 1)]]);
        assert_eq!(walk(&["x", "b"], 1), [vec![ok("b", 1)], vec![("x".to_owned(), 3, 0)]]);
    }

    #[test]
    fn eligible_and_offline_replicas_are_reported() {
        let mut image = chronik_context::testing::image(3, &[]);
        let id = image.topic("t").unwrap().id;
        let two = vec![("min.insync.replicas".to_owned(), Some("2".to_owned()))];
        image.apply(&Command::AlterTopicConfigs { topic: id, changes: two });
        for broker in [2, 3] {
            let epoch = image.broker(broker).unwrap().epoch;
            image.apply(&Command::FenceBroker { id: broker, epoch });
        }
        let request = DescribeTopicPartitionsRequest::default();
        let entry = build_response(&image, &request, None).topics.remove(0).partitions.remove(0);
        assert_eq!((entry.error_code, entry.leader_id, entry.isr_nodes), (0, 1, vec![1]));
        assert_eq!((entry.eligible_leader_replicas, entry.offline_replicas), (Some(vec![3]), vec![2, 3]));
    }
}

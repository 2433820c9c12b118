//! Cases for the heartbeat and describe APIs of consumer, share and Streams groups, which name topics too.

use std::time::{Duration, Instant};

use chronik_client::{Client, ClientError, To};
use chronik_kafka_comparison::{ANY_VERSION, Topics};
use chronik_protocol::messages::consumer_group_describe::ConsumerGroupDescribeRequest;
use chronik_protocol::messages::consumer_group_heartbeat::ConsumerGroupHeartbeatRequest;
use chronik_protocol::messages::create_topics::{CreatableTopic, CreateTopicsRequest};
use chronik_protocol::messages::share_group_describe::ShareGroupDescribeRequest;
use chronik_protocol::messages::share_group_heartbeat::ShareGroupHeartbeatRequest;
use chronik_protocol::messages::streams_group_describe::StreamsGroupDescribeRequest;
use chronik_protocol::messages::streams_group_heartbeat::{
    StreamsGroupHeartbeatRequest, Subtopology, TopicInfo, Topology,
};
use chronik_protocol::messages::streams_group_topology_description_update::StreamsGroupTopologyDescriptionUpdateRequest;
use chronik_protocol::{ApiKey, Str};

use super::{CONSUMER_GROUP, EXISTING, MEMBER, NEW, REQUESTED, SHARE_GROUP, STREAMS_GROUP, SUBSCRIBED};
use crate::case::{Case, Outcome};

/// The groups that cases join and leave.
const REGEX_GROUP: Str = Str::from_static("ab-regex");
pub const STATEFUL_GROUP: Str = Str::from_static("ab-stateful");
/// No member has this id, so an authorized heartbeat has no effect.
const UNKNOWN_MEMBER: Str = Str::from_static("unknown");
const LEAVE_EPOCH: i32 = -1;
const REBALANCE_TIMEOUT_MS: i32 = 60_000;

/// Records each described group with its authorized operations, and everything that `$revealed` lists.
macro_rules! described {
    (|$group:ident| $revealed:expr) => {
        |_, response, outcome| {
            for $group in response.groups {
                let id = &$group.group_id;
                outcome.code(id, $group.error_code);
                outcome.item(format!("operations of {id}: {:#b}", $group.authorized_operations));
                outcome.item(format!("members of {id}: {}", $group.members.len()));
                $revealed.for_each(|topic| outcome.item(format!("{topic} in {id}: revealed")));
            }
        }
    };
}

pub fn cases() -> Vec<Case> {
    vec![
        Case::new(
            "without topics",
            ANY_VERSION,
            |_| consumer(None),
            |_, response, outcome| {
                outcome.code("all", response.error_code);
            },
        ),
        Case::new(
            "with topics",
            ANY_VERSION,
            |_| consumer(Some(&["a", "ax"])),
            |_, response, outcome| {
                outcome.code("all", response.error_code);
            },
        ),
        Case::sequence(ApiKey::ConsumerGroupHeartbeat, "with a regex", |client, topics| {
            Box::pin(subscribe_by_regex(client, topics))
        }),
        Case::new(
            "",
            ANY_VERSION,
            |_| ConsumerGroupDescribeRequest { group_ids: groups(), include_authorized_operations: true },
            described!(|group| group.members.iter().flat_map(|member| {
                let assigned = [&member.assignment, &member.target_assignment];
                let assigned = assigned.into_iter().flat_map(|assignment| &assignment.topic_partitions);
                assigned.map(|topic| &topic.topic_name).chain(&member.subscribed_topic_names)
            })),
        ),
        Case::new(
            "without topics",
            ANY_VERSION,
            |_| share(None),
            |_, response, outcome| {
                outcome.code("all", response.error_code);
            },
        ),
        Case::new(
            "with topics",
            ANY_VERSION,
            |_| share(Some(&["a", "ax"])),
            |_, response, outcome| {
                outcome.code("all", response.error_code);
            },
        ),
        Case::new(
            "",
            ANY_VERSION,
            |_| ShareGroupDescribeRequest { group_ids: groups(), include_authorized_operations: true },
            described!(|group| group.members.iter().flat_map(|member| {
                let assigned = member.assignment.topic_partitions.iter().map(|topic| &topic.topic_name);
                assigned.chain(&member.subscribed_topic_names)
            })),
        ),
        Case::new(
            "without a topology",
            ANY_VERSION,
            |_| streams(),
            |_, response, outcome| {
                outcome.code("all", response.error_code);
            },
        ),
        Case::new(
            "with a topology",
            ANY_VERSION,
            |_| streams_join(),
            |_, response, outcome| {
                outcome.code("all", response.error_code);
            },
        ),
        Case::sequence(ApiKey::StreamsGroupHeartbeat, "with a missing internal topic", |client, _| {
            Box::pin(create_internal_topic(client))
        }),
        Case::new(
            "",
            ANY_VERSION,
            |_| StreamsGroupDescribeRequest {
                group_ids: groups(),
                include_authorized_operations: true,
                include_topology_description: false,
            },
            described!(|group| group
                .topology
                .iter()
                .flat_map(|topology| topology.subtopologies.iter().flatten())
                .flat_map(|subtopology| &subtopology.source_topics)),
        ),
        // Kafka needs a plugin to store descriptions.
        Case::new("", ANY_VERSION, describe_topology, |_, response, outcome| {
            outcome.denial("all", response.error_code);
        }),
    ]
}

fn names(names: &[&'static str]) -> Vec<Str> {
    names.iter().copied().map(Str::from_static).collect()
}

fn groups() -> Vec<Str> {
    [names(&REQUESTED), vec![CONSUMER_GROUP, SHARE_GROUP, STREAMS_GROUP]].concat()
}

fn consumer(topics: Option<&[&'static str]>) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest {
        group_id: CONSUMER_GROUP,
        member_id: UNKNOWN_MEMBER,
        member_epoch: 1,
        subscribed_topic_names: topics.map(names),
        ..Default::default()
    }
}

/// Returns the heartbeat with which the member of [`CONSUMER_GROUP`] joins.
pub fn consumer_join() -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest {
        member_id: MEMBER,
        member_epoch: 0,
        rebalance_timeout_ms: REBALANCE_TIMEOUT_MS,
        topic_partitions: Some(Vec::new()),
        ..consumer(Some(&SUBSCRIBED))
    }
}

fn share(topics: Option<&[&'static str]>) -> ShareGroupHeartbeatRequest {
    ShareGroupHeartbeatRequest {
        group_id: SHARE_GROUP,
        member_id: UNKNOWN_MEMBER,
        member_epoch: 1,
        subscribed_topic_names: topics.map(names),
        ..Default::default()
    }
}

/// Returns the heartbeat with which the member of [`SHARE_GROUP`] joins.
pub fn share_join() -> ShareGroupHeartbeatRequest {
    ShareGroupHeartbeatRequest { member_id: MEMBER, member_epoch: 0, ..share(Some(&SUBSCRIBED)) }
}

fn streams() -> StreamsGroupHeartbeatRequest {
    StreamsGroupHeartbeatRequest {
        group_id: STREAMS_GROUP,
        member_id: UNKNOWN_MEMBER,
        member_epoch: 1,
        ..Default::default()
    }
}

/// Returns the heartbeat with which the member of [`STREAMS_GROUP`] joins.
pub fn streams_join() -> StreamsGroupHeartbeatRequest {
    streams_join_with(Vec::new())
}

fn streams_join_with(state_changelog_topics: Vec<TopicInfo>) -> StreamsGroupHeartbeatRequest {
    let subtopology = Subtopology {
        subtopology_id: Str::from_static("0"),
        source_topics: names(&SUBSCRIBED),
        state_changelog_topics,
        ..Default::default()
    };
    StreamsGroupHeartbeatRequest {
        member_id: MEMBER,
        member_epoch: 0,
        rebalance_timeout_ms: REBALANCE_TIMEOUT_MS,
        topology: Some(Topology { epoch: 0, subtopologies: vec![subtopology] }),
        active_tasks: Some(Vec::new()),
        standby_tasks: Some(Vec::new()),
        warmup_tasks: Some(Vec::new()),
        process_id: Some(MEMBER),
        ..streams()
    }
}

fn describe_topology(_: &Topics) -> StreamsGroupTopologyDescriptionUpdateRequest {
    StreamsGroupTopologyDescriptionUpdateRequest {
        group_id: STREAMS_GROUP,
        member_id: UNKNOWN_MEMBER,
        ..Default::default()
    }
}

/// Polls for work that a server does after responding: long if the work is expected, and briefly if not.
struct BackgroundWait(Instant);

impl BackgroundWait {
    fn new(is_expected: bool) -> Self {
        Self(Instant::now() + Duration::from_millis(if is_expected { 5_000 } else { 20 }))
    }

    /// Pauses, and returns whether to poll again.
    async fn pause(&self) -> bool {
        tokio::time::sleep(Duration::from_millis(2)).await;
        Instant::now() < self.0
    }
}

/// Joins with a regex that matches all existing topics, records the assigned ones, and leaves.
async fn subscribe_by_regex(client: &Client, topics: &Topics) -> Result<Outcome, ClientError> {
    let described = client.metadata(Some(&EXISTING), false).await?.topics;
    let wait = BackgroundWait::new(described.iter().any(|topic| topic.error_code == 0));
    let mut request = ConsumerGroupHeartbeatRequest {
        group_id: REGEX_GROUP,
        subscribed_topic_names: None,
        subscribed_topic_regex: Some(Str::from(EXISTING.join("|"))),
        ..consumer_join()
    };
    let mut outcome = Outcome::default();
    loop {
        let response = client.send(To::Any, &request).await?;
        let assigned = response.assignment.unwrap_or_default().topic_partitions;
        if response.error_code != 0 || !assigned.is_empty() || !wait.pause().await {
            outcome.code("all", response.error_code);
            for topic in assigned {
                outcome.item(format!("{}: assigned", topics.name("", topic.topic_id)));
            }
            break;
        }
        request.member_epoch = response.member_epoch;
    }
    client.send(To::Any, &ConsumerGroupHeartbeatRequest { member_epoch: LEAVE_EPOCH, ..request }).await?;
    Ok(outcome)
}

/// Joins with the changelog topic [`NEW`], records whether the broker creates it, and leaves.
async fn create_internal_topic(client: &Client) -> Result<Outcome, ClientError> {
    let name = Str::from_static(NEW);
    let topic =
        CreatableTopic { name: name.clone(), num_partitions: 1, replication_factor: 1, ..Default::default() };
    let create = CreateTopicsRequest { topics: vec![topic], validate_only: true, ..Default::default() };
    let may_create = client.send(To::Any, &create).await?.topics.iter().all(|topic| topic.error_code == 0);
    let join = StreamsGroupHeartbeatRequest {
        group_id: STATEFUL_GROUP,
        ..streams_join_with(vec![TopicInfo { name, ..Default::default() }])
    };
    let wait = BackgroundWait::new(may_create);
    let mut outcome = Outcome::default();
    let (mut code, mut is_requested) = (0, false);
    loop {
        // Kafka backs off after a creation has failed, as a repeated one may.
        if !is_requested {
            let response = client.send(To::Any, &join).await?;
            (code, is_requested) = (response.error_code, response.status.is_some_and(|all| !all.is_empty()));
        }
        let is_created = client.metadata(Some(&[NEW]), false).await?.topics.iter().all(|t| t.error_code == 0);
        if code != 0 || is_created || !wait.pause().await {
            outcome.code("all", code);
            outcome.item(format!("{NEW}: {}", if is_created { "created" } else { "not created" }));
            break;
        }
    }
    let leave = StreamsGroupHeartbeatRequest {
        group_id: STATEFUL_GROUP,
        member_id: MEMBER,
        member_epoch: LEAVE_EPOCH,
        ..Default::default()
    };
    client.send(To::Any, &leave).await?;
    Ok(outcome)
}

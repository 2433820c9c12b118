//! The members and share sessions without which most requests for consumer, share and Streams groups are rejected early.

use chronik_base::Uuid;
use chronik_protocol::messages::consumer_group_heartbeat::ConsumerGroupHeartbeatRequest;
use chronik_protocol::messages::share_fetch::{FetchPartition, FetchTopic, ShareFetchRequest};
use chronik_protocol::messages::share_group_heartbeat::ShareGroupHeartbeatRequest;
use chronik_protocol::messages::streams_group_heartbeat::{
    StreamsGroupHeartbeatRequest, Subtopology, Topology,
};
use chronik_protocol::{ApiKey, Str};

use crate::connection::Connection;
use crate::target::ALLOWED;

const CONSUMER_GROUP: &str = "a-consumer";
const SHARE_GROUP: &str = "a-share";
const STREAMS_GROUP: &str = "a-streams";

/// Returns the group of the type that an API is for, unless it is for classic groups or for none.
pub fn group_of(key: ApiKey) -> Option<&'static str> {
    let types = [("ConsumerGroup", CONSUMER_GROUP), ("Share", SHARE_GROUP), ("Streams", STREAMS_GROUP)];
    types.into_iter().find(|(word, _)| key.name().contains(word)).map(|(_, group)| group)
}

/// Joins [`group_of`] an API as the member [`ALLOWED`], which reads the topic [`ALLOWED`]. Returns the member's epoch.
pub fn join(connection: &mut Connection, key: ApiKey) -> i32 {
    let Some(group) = group_of(key) else { return 0 };
    let (group_id, member_id, topics) = (Str::from(group), Str::from(ALLOWED), vec![Str::from(ALLOWED)]);
    let (error_code, epoch) = match group {
        CONSUMER_GROUP => {
            let request = ConsumerGroupHeartbeatRequest {
                group_id,
                member_id,
                rebalance_timeout_ms: 60_000,
                subscribed_topic_names: Some(topics),
                topic_partitions: Some(Vec::new()),
                ..Default::default()
            };
            let response = connection.call(1, &request);
            (response.error_code, response.member_epoch)
        }
        SHARE_GROUP => {
            let subscribed_topic_names = Some(topics);
            let request = ShareGroupHeartbeatRequest {
                group_id,
                member_id,
                subscribed_topic_names,
                ..Default::default()
            };
            let response = connection.call(1, &request);
            (response.error_code, response.member_epoch)
        }
        _ => {
            let subtopology =
                Subtopology { subtopology_id: ALLOWED.into(), source_topics: topics, ..Default::default() };
            let request = StreamsGroupHeartbeatRequest {
                group_id,
                member_id,
                rebalance_timeout_ms: 60_000,
                topology: Some(Topology { epoch: 0, subtopologies: vec![subtopology] }),
                active_tasks: Some(Vec::new()),
                standby_tasks: Some(Vec::new()),
                warmup_tasks: Some(Vec::new()),
                process_id: Some(ALLOWED.into()),
                ..Default::default()
            };
            let response = connection.call(1, &request);
            (response.error_code, response.member_epoch)
        }
    };
    assert_eq!(error_code, 0, "joining {group}");
    epoch
}

/// Opens a share session of the member [`ALLOWED`]. Returns the epoch of its next request.
pub fn open_session(connection: &mut Connection, topic_id: Uuid) -> i32 {
    let request = ShareFetchRequest {
        group_id: Some(SHARE_GROUP.into()),
        member_id: Some(ALLOWED.into()),
        max_records: 1,
        batch_size: 1,
        topics: vec![FetchTopic { topic_id, partitions: vec![FetchPartition::default()] }],
        ..Default::default()
    };
    assert_eq!(connection.call(2, &request).error_code, 0, "opening a share session");
    1
}

//! Converts the messages of the internal topics to JSON, field by field.

use bytes::Bytes;
use chronik_base::Uuid;
use chronik_client::protocol::{Str, messages};
use serde_json::Value;

use crate::values::hexadecimal;

/// A message, or one of its fields.
pub(super) trait MessageJson {
    fn json(&self) -> Value;
}

impl MessageJson for Str {
    fn json(&self) -> Value {
        self.to_string().into()
    }
}

impl MessageJson for Uuid {
    fn json(&self) -> Value {
        self.to_string().into()
    }
}

impl MessageJson for Bytes {
    fn json(&self) -> Value {
        hexadecimal(self).into()
    }
}

impl<T: MessageJson> MessageJson for Option<T> {
    fn json(&self) -> Value {
        self.as_ref().map_or(Value::Null, T::json)
    }
}

impl<T: MessageJson> MessageJson for Vec<T> {
    fn json(&self) -> Value {
        self.iter().map(T::json).collect()
    }
}

macro_rules! numbers {
    ($($number:ty),+) => {$(
        impl MessageJson for $number {
            fn json(&self) -> Value {
                (*self).into()
            }
        }
    )+};
}

numbers!(i8, i16, u16, i32, i64);

/// Converts the messages of a module to objects. A field that is not listed is a compile error.
macro_rules! objects {
    ($module:ident: $($message:ident { $($field:ident),+ })+) => {$(
        impl MessageJson for messages::$module::$message {
            fn json(&self) -> Value {
                let Self { $($field),+ } = self;
                Value::from_iter(vec![$((stringify!($field), $field.json())),+])
            }
        }
    )+};
}

objects! {
    group_records:
    OffsetCommitKey { group, topic, partition }
    OffsetCommitValue { offset, leader_epoch, metadata, commit_timestamp, expire_timestamp, topic_id, source_offset }
    GroupMetadataKey { group }
    GroupMetadataValue { protocol_type, generation, protocol, leader, current_state_timestamp, members }
    MemberMetadata {
        member_id, group_instance_id, client_id, client_host, rebalance_timeout, session_timeout,
        subscription, assignment
    }
    ModernGroupKey { group }
    ShareStateKey { group, topic_id, partition }
    SharePageKey { group, topic_id, partition, slot }
}

objects! {
    consumer_protocol:
    ConsumerProtocolSubscription { topics, user_data, owned_partitions, generation_id, rack_id }
    TopicPartition { topic, partitions }
    ConsumerProtocolAssignment { assigned_partitions, user_data }
}

objects! {
    consumer_group_records:
    ConsumerGroupMetadataValue { epoch, metadata_hash }
    ConsumerGroupMemberMetadataValue {
        instance_id, rack_id, client_id, client_host, subscribed_topic_names, subscribed_topic_regex,
        rebalance_timeout_ms, server_assignor, classic_member_metadata
    }
    ClassicMemberMetadata { session_timeout_ms, supported_protocols }
    ClassicProtocol { name, metadata }
    ConsumerGroupTargetAssignmentMetadataValue { assignment_epoch, assignment_timestamp }
    ConsumerGroupTargetAssignmentMemberValue { topic_partitions }
    TargetPartitions { topic_id, partitions }
    ConsumerGroupCurrentMemberAssignmentValue {
        member_epoch, previous_member_epoch, state, assigned_partitions, partitions_pending_revocation
    }
    ConsumerGroupRegularExpressionValue { topics, metadata_version, timestamp }
    TopicPartitions { topic_id, partitions, assignment_epochs }
}

objects! {
    share_group_records:
    ShareGroupMetadataValue { epoch, metadata_hash }
    ShareGroupMemberMetadataValue { rack_id, client_id, client_host, subscribed_topic_names }
    ShareGroupCurrentMemberAssignmentValue {
        member_epoch, previous_member_epoch, state, assigned_partitions
    }
    TopicPartitions { topic_id, partitions }
    ShareStateValue {
        create_timestamp, state_epoch, leader_epoch, sequence, end_offset, pending, paged, totals
    }
    PendingRange { first_offset, last_offset, delivery_count, dead_letter }
    PageSummary { start_offset, incomplete }
    ShareTotals { dead_lettered, rejected, delivery_limit, deleted, compacted, invalid_due }
    SharePage { slot, ranges }
}

objects! {
    streams_group_records:
    StreamsGroupMetadataValue {
        epoch, metadata_hash, validated_topology_epoch, last_assignment_configs,
        stored_description_topology_epoch, failed_description_topology_epoch
    }
    StreamsGroupMemberMetadataValue {
        instance_id, rack_id, client_id, client_host, rebalance_timeout_ms, topology_epoch, process_id,
        user_endpoint, client_tags
    }
    StreamsGroupTargetAssignmentMemberValue { active_tasks, standby_tasks, warmup_tasks }
    StreamsGroupCurrentMemberAssignmentValue {
        member_epoch, previous_member_epoch, state, active_tasks, standby_tasks, warmup_tasks,
        active_tasks_pending_revocation, standby_tasks_pending_revocation, warmup_tasks_pending_revocation
    }
    LastAssignmentConfig { key, value }
    Endpoint { host, port }
    KeyValue { key, value }
    TargetTaskIds { subtopology_id, partitions }
    TaskIds { subtopology_id, partitions, assignment_epochs }
}

objects! {
    streams_group_heartbeat:
    Topology { epoch, subtopologies }
    Subtopology {
        subtopology_id, source_topics, source_topic_regex, state_changelog_topics, repartition_sink_topics,
        repartition_source_topics, copartition_groups
    }
    CopartitionGroup { source_topics, source_topic_regex, repartition_source_topics }
    KeyValue { key, value }
    TopicInfo { name, partitions, replication_factor, topic_configs }
}

objects! {
    streams_group_topology_description_update:
    TopologyDescription { subtopologies, global_stores }
    TopologyDescriptionSubtopology { subtopology_id, nodes }
    TopologyDescriptionNode { name, node_type, source_topics, sink_topic, stores, successors }
    TopologyDescriptionGlobalStore { source, processor }
}

objects! {
    transaction_records:
    TransactionLogKey { transactional_id }
    TransactionLogValue {
        producer_id, previous_producer_id, next_producer_id, producer_epoch, transaction_timeout_ms,
        transaction_status, transaction_partitions, last_update_timestamp, start_timestamp,
        client_transaction_version, next_producer_epoch
    }
    TransactionPartitions { topic, partition_ids }
}

//! Group coordination as a state machine without I/O.
//!
//! A [`GroupCoordinator`] holds all groups of one partition of `__consumer_offsets`. It consumes events (requests,
//! write results, the time) and returns actions: responses, identified by the request's id, and records to write. It
//! has no clock, channel or thread, so the same code runs in the broker, in tests and in simulation.
//!
//! ```
//! use chronik_coordinator::*;
//!
//! let mut coordinator = GroupCoordinator::new(CoordinatorConfig::default());
//! let now = Now { monotonic_ms: 0, wall_ms: 1_700_000_000_000 };
//! coordinator.loaded(now); // a partition without records
//! let request = GroupRequest::OffsetFetch(OffsetFetchRequest { group_id: "g".into(), ..Default::default() });
//! let actions = coordinator.handle(now, Event::Request { id: RequestId(7), request, source: Default::default() });
//! assert!(matches!(actions[..], [Action::Reply { request: RequestId(7), .. }]));
//! ```
//!
//! A group is classic, or "modern", as Kafka's code calls the consumer, share and Streams groups, whose assignment the
//! coordinator computes. [`share_partition`] is the part of a share group that runs on a partition's leader.
//!
//! Invariants:
//! - Every request gets exactly one response, at the latest when the coordinator resigns.
//! - An assignment, a commit or a deletion is in the log before any client learns of it.
//! - OffsetFetch returns only offsets that are in the log, and all offsets written before it arrived: it waits for the
//!   group's in-flight writes.
//! - Only ListGroups and loading scan all groups. Every other event does work on its own group only.
//! - A request that would add state beyond the node's [`ResourceLimits`] is rejected. Loading is exempt from the limits.
//!
//! Differences from Apache Kafka:
//! - `group.initial.rebalance.delay.ms` is 50 ms, and each joining member extends it
//!   ([`CoordinatorConfig::initial_rebalance_delay_ms`]). Kafka's is 3 s.
//! - If a member sends a second JoinGroup or SyncGroup while the first is pending, the second replaces it. The first
//!   gets `REBALANCE_IN_PROGRESS`, whereas Kafka never responds to it.
//! - A static member that rejoins with different topics triggers a rebalance. In Kafka, the new topics stay unassigned
//!   until something else triggers one (KAFKA-12759).
//! - A group without any record in the log (a member id was issued but never used) is discarded immediately.
//! - While the coordinator is loading, an invalid request gets `COORDINATOR_LOAD_IN_PROGRESS`. Kafka returns the
//!   validation error immediately.
//! - The leader's preference breaks ties between protocols with equally many votes. Kafka's choice is arbitrary.

mod admin;
pub mod assignor;
mod classic;
mod classic_handlers;
mod compact_map;
mod config;
mod context;
mod coordinator;
mod correlation;
mod deletion_mark_key;
mod deletion_marks;
mod departure;
mod event;
mod expiry;
mod group;
mod group_offsets;
mod group_type;
mod limits;
mod link_offsets;
mod log_error;
mod member_profile;
mod membership_writes;
mod metadata_hash;
mod modern;
mod modern_handlers;
mod modern_request;
mod now;
mod offset_sync_response;
mod offsets;
mod open_transactions;
mod partition_assignment;
mod records;
mod request;
mod response;
pub mod share_partition;
mod timers;
mod topic_groups;
mod transactional_offsets;
pub mod transactions;
mod view;
mod writes;

pub use config::{CoordinatorConfig, MAX_INITIAL_DELAYS};
pub use coordinator::GroupCoordinator;
pub use correlation::{RequestId, WriteToken};
pub use departure::{DepartureReason, MemberDeparture};
pub use event::{Action, Event, MirroredLogEnd};
pub use group_type::{GroupState, GroupType};
pub use limits::{CoordinatorResource, LimitExceeded, PrincipalAtLimit, RequestSource, ResourceLimits};
pub use modern::is_modern_key;
pub use modern_request::{
    GroupError, HeartbeatSender, ModernOperation, ModernRequest, ModernResponse, ResolvedRegex, ShareProgress,
};
pub use now::Now;
pub use offset_sync_response::OffsetSyncResponse;
pub use partition_assignment::{AssignmentJob, ComputedAssignment};
pub use records::{GroupMetadataRecord, GroupRecord, MemberRecord, OffsetCommitRecord};
pub use request::{
    DeleteGroupsRequest, DescribeGroupsRequest, GroupRequest, HeartbeatRequest, JoinGroupRequest,
    LeaveGroupRequest, ListGroupsRequest, MemberIdentity, OffsetCommitPartition, OffsetCommitRequest,
    OffsetCommitTopic, OffsetDeleteRequest, OffsetFetchRequest, OffsetRestoreRequest, OffsetSyncRequest,
    OffsetSyncScope, SyncGroupRequest, SyncedCommit, TopicPartitions, TransactionalWrite,
    TxnOffsetCommitRequest,
};
pub use response::{
    DeleteGroupsResponse, DescribeGroupsResponse, GroupDescription, GroupListing, GroupResponse,
    HeartbeatResponse, JoinGroupMember, JoinGroupResponse, LeaveGroupMember, LeaveGroupResponse,
    ListGroupsResponse, MemberDescription, OffsetCommitResponse, OffsetDeleteResponse, OffsetFetchResponse,
    OffsetFetchTopic, SyncGroupResponse, TopicErrors,
};
pub use topic_groups::TopicGroups;
pub use view::{GroupSettings, MetadataView, MirrorView, TopicView};

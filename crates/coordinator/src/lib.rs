//! Group coordination as a state machine without I/O.
//!
//! A [`GroupCoordinator`] holds all groups of one partition of `__consumer_offsets`. It takes events
//! (requests, results of writes, the time) and returns actions: answers, identified by the request's id, and
//! records to write. It has no clock, no channel and no thread, so the same code runs in the broker, in tests
//! and in a simulation.
//!
//! ```
//! use chronik_coordinator::*;
//!
//! let mut coordinator = GroupCoordinator::new(CoordinatorConfig::default());
//! let now = Now { monotonic_ms: 0, wall_ms: 1_700_000_000_000 };
//! coordinator.loaded(now); // a partition without records
//! let request = Request::OffsetFetch(OffsetFetchRequest { group_id: "g".into(), ..Default::default() });
//! let actions = coordinator.handle(now, Event::Request { id: RequestId(7), request });
//! assert!(matches!(actions[..], [Action::Reply { request: RequestId(7), .. }]));
//! ```
//!
//! Invariants:
//! - Every request is answered exactly once, at the latest when the coordinator resigns.
//! - An assignment, a commit or a removal is in the log before a client is told of it.
//! - OffsetFetch returns only offsets that are in the log, and all that were written before it came: it waits
//!   for the group's unfinished writes.
//! - Only ListGroups and loading look at all groups. Every other event costs work on its own group only.
//! - A request that would add state beyond the node's [`Limits`] is rejected. Loading never is.
//!
//! Differences from Apache Kafka:
//! - `group.initial.rebalance.delay.ms` is 50 ms, and arrivals prolong it
//!   ([`CoordinatorConfig::initial_rebalance_delay_ms`]); Kafka's is 3 s.
//! - If a member sends a second JoinGroup or SyncGroup while the first one waits, the second one replaces it.
//!   The first one is answered `REBALANCE_IN_PROGRESS`, where Kafka never answers it.
//! - A static member that comes back with other topics causes a rebalance. In Kafka, nobody gets the new ones
//!   before something else causes one (KAFKA-12759).
//! - A group without any record in the log (a member id was given out and never used) is forgotten at once.
//! - While the coordinator loads, an invalid request is answered `COORDINATOR_LOAD_IN_PROGRESS`; Kafka says
//!   at once what is wrong with it.
//! - Among protocols with equally many votes, the leader's favourite wins. Kafka's choice is arbitrary.

mod admin;
mod compact_map;
mod config;
mod context;
mod coordinator;
mod departure;
mod event;
mod expiry;
mod group;
mod group_offsets;
mod heartbeat;
mod join;
mod leave;
mod limits;
mod member;
mod offsets;
mod rebalance;
mod records;
mod request;
mod response;
mod subscription;
mod sync;
mod timers;
mod transactional_offsets;
pub mod transactions;
mod writes;

pub use config::{CoordinatorConfig, MAX_INITIAL_DELAYS};
pub use coordinator::GroupCoordinator;
pub use departure::{Departure, DepartureReason};
pub use event::{Action, Event, Now, RequestId, WriteToken};
pub use group::GroupState;
pub use limits::{LimitExceeded, Limits, Resource};
pub use records::{GroupMetadataRecord, MemberRecord, OffsetCommitRecord, Record};
pub use request::{
    DeleteGroupsRequest, DescribeGroupsRequest, HeartbeatRequest, InTransaction, JoinGroupRequest,
    LeaveGroupRequest, ListGroupsRequest, MemberIdentity, OffsetCommitPartition, OffsetCommitRequest,
    OffsetCommitTopic, OffsetDeleteRequest, OffsetFetchRequest, Request, SyncGroupRequest, TopicPartitions,
    TxnOffsetCommitRequest,
};
pub use response::{
    DeleteGroupsResponse, DescribeGroupsResponse, GroupDescription, GroupListing, HeartbeatResponse,
    JoinGroupMember, JoinGroupResponse, LeaveGroupMember, LeaveGroupResponse, ListGroupsResponse,
    MemberDescription, OffsetCommitResponse, OffsetDeleteResponse, OffsetFetchResponse, OffsetFetchTopic,
    Response, SyncGroupResponse, TopicErrors,
};

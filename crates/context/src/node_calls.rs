//! The call kinds between nodes, other than those for metadata and replication.

/// Describes the quorum on the metadata leader. Each payload is a version followed by a DescribeQuorum message.
pub const DESCRIBE_QUORUM: u8 = 48;
/// Requests end offsets from a leader. Each payload is a version followed by a ListOffsets message.
pub const GET_END_OFFSETS: u8 = 49;
/// Sends audit records or dead letters to the leader of their partition. The request is a version followed by a Produce
/// request, and the response is empty.
pub const APPEND_AUDIT: u8 = 50;
/// Adds partitions to a transaction, or verifies that they were added. Each payload is a version followed by an
/// AddPartitionsToTxn message.
pub const JOIN_TRANSACTION: u8 = 51;
/// Writes transaction markers. Each payload is a version followed by a WriteTxnMarkers message.
pub const WRITE_MARKERS: u8 = 52;
/// Reads from a shared topic. `broker/src/shared_topic/wire.rs` has the format.
pub const READ_SHARED: u8 = 53;
/// Executes a Kafka request on behalf of another node's client. See `broker/src/on_behalf.rs`.
pub const FORWARD_REQUEST: u8 = 54;
/// Appends to a shared topic if it ends at the offset that the sender expects.
pub const APPEND_SHARED: u8 = 55;
/// Checks with a leader whether the caller may truncate its logs; `partitions/src/wire.rs` has the format.
pub const CHECK_TRUNCATIONS: u8 = 56;
/// Requests a group's lag history of the last hour from its coordinator. The request is the group id, and
/// `coordination/src/groups/lag_samples.rs` has the response format.
pub const GET_LAG_HISTORY: u8 = 57;
/// Reads batches of a replica, to repair the caller's; `partitions/src/wire.rs` has the request.
pub const READ_FOR_REPAIR: u8 = 58;
/// Opens or writes the state of a share-partition at its group coordinator. The request is a version followed by a
/// `ShareStateCall`, and the response by a `ShareStateResult`.
pub const SHARE_STATE: u8 = 59;
/// Requests the producers' sequences in a range of offsets, for a replica that starts at its end. The request is as for
/// [`READ_FOR_REPAIR`].
pub const GET_PRODUCERS: u8 = 60;
/// Requests how far a node's replicas reach; `partitions/src/wire.rs` has the format.
pub const GET_LOG_POSITIONS: u8 = 61;
/// Announces the balancer's moves and requests a node's usage; `broker/src/balancer/mod.rs` has the JSON.
pub const BALANCE: u8 = 62;
/// Takes part in a recovery point, or reports on tiered storage; `tiering/src/calls.rs` has the JSON.
pub const REMOTE_STORAGE: u8 = 63;
/// Calls for services outside the broker, such as search.
pub const BESIDE_BROKER: u8 = 64;
/// Pauses a member of a share group during a last delivery; `coordination/src/shares/isolation.rs` has the JSON.
pub const PAUSE_SHARE_MEMBER: u8 = 65;
/// Requests the counts of share-partitions from their leader. Each payload is a version followed by a
/// DescribeShareGroupOffsets response with `queues`.
pub const REPORT_QUEUES: u8 = 66;
/// Reports on a cluster link, or syncs it; `links/src/calls.rs` has the JSON.
pub const CLUSTER_LINKS: u8 = 67;
/// Syncs committed offsets from a link's source; `coordination/src/groups/link_offsets.rs` has the JSON.
pub const SYNC_OFFSETS: u8 = 68;
/// [`FORWARD_REQUEST`] for a client whose token names groups.
pub const FORWARD_WITH_GROUPS: u8 = 69;
/// Wraps [`FORWARD_REQUEST`] or [`FORWARD_WITH_GROUPS`] for a client whose token has a readable name.
pub const FORWARD_WITH_NAME: u8 = 70;

/// Returns the error for a call of an unknown kind. Later versions recognize this text.
pub fn unknown_kind(kind: u8) -> String {
    format!("calls of kind {kind} are not known here")
}

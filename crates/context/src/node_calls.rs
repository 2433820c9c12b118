//! The call kinds between nodes, other than those for metadata and replication.
//!
//! A call's request and response are Kafka messages ([`KafkaCall`]), JSON ([`JsonCall`]), or the bytes that its kind
//! describes. A rejection is text in all of them.

use std::time::Duration;

use bytes::Bytes;
use chronik_base::{BoxFuture, CallError, NodeId, Transport};
use chronik_protocol::messages::add_partitions_to_txn::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnResponse,
};
use chronik_protocol::messages::describe_quorum::{DescribeQuorumRequest, DescribeQuorumResponse};
use chronik_protocol::messages::describe_share_group_offsets::DescribeShareGroupOffsetsResponse;
use chronik_protocol::messages::list_offsets::{ListOffsetsRequest, ListOffsetsResponse};
use chronik_protocol::messages::share_group_records::{ShareStateCall, ShareStateResult};
use chronik_protocol::messages::write_txn_markers::{WriteTxnMarkersRequest, WriteTxnMarkersResponse};
use chronik_protocol::{Decode, Encode, Versioned, decode_payload, encode_payload};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Describes the quorum on the metadata leader.
pub const DESCRIBE_QUORUM: u8 = 48;
/// Requests end offsets from a leader.
pub const GET_END_OFFSETS: u8 = 49;
/// Sends audit records or dead letters to the leader of their partition. The request is a version followed by a Produce
/// request, and the response is empty.
pub const APPEND_AUDIT: u8 = 50;
/// Adds partitions to a transaction, or verifies that they were added.
pub const JOIN_TRANSACTION: u8 = 51;
/// Writes transaction markers.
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
/// Opens or writes the state of a share-partition at its group coordinator.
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
/// Requests the counts of share-partitions from their leader. Both messages list them in `queues`.
pub const REPORT_QUEUES: u8 = 66;
/// Reports on a cluster link, or syncs it; `links/src/calls.rs` has the JSON.
pub const CLUSTER_LINKS: u8 = 67;
/// Syncs committed offsets from a link's source; `coordination/src/groups/link_offsets.rs` has the JSON.
pub const SYNC_OFFSETS: u8 = 68;
/// [`FORWARD_REQUEST`] for a client whose token names groups.
pub const FORWARD_WITH_GROUPS: u8 = 69;
/// Wraps [`FORWARD_REQUEST`] or [`FORWARD_WITH_GROUPS`] for a client whose token has a readable name.
pub const FORWARD_WITH_NAME: u8 = 70;
/// Gives a group its state in a restored topic; `coordination/src/groups/restored_groups.rs` has the JSON.
pub const RESTORE_GROUP: u8 = 71;

/// Returns the error for a call of an unknown kind. [`CallError::is_unknown_call`] recognizes it.
pub fn unknown_kind(kind: u8) -> String {
    format!("calls of kind {kind} are not known here")
}

/// The request of a call whose payloads are a version followed by a Kafka message.
pub trait KafkaCall: Encode + Decode + Versioned {
    /// The kind of the call.
    const KIND: u8;
    /// It has the version of the request.
    type Response: Decode + Versioned + Send + 'static;

    /// Sends the request to another node.
    fn send(
        &self,
        version: i16,
        peers: &impl Transport,
        node: NodeId,
        timeout: Duration,
    ) -> BoxFuture<Result<Self::Response, CallError>> {
        let call = peers.call(node, Self::KIND, encode_payload(self, version), timeout);
        Box::pin(async move { Ok(decode_payload(call.await?).map_err(invalid_response(node))?.1) })
    }

    /// Decodes another node's request, and returns it after its version.
    ///
    /// # Errors
    /// The rejection of a malformed payload.
    fn receive(payload: Bytes) -> Result<(i16, Self), String> {
        decode_payload(payload).map_err(malformed)
    }
}

macro_rules! kafka_calls {
    ($($kind:ident: $request:ty => $response:ty;)+) => {$(
        impl KafkaCall for $request {
            const KIND: u8 = $kind;
            type Response = $response;
        }
    )+};
}

kafka_calls! {
    DESCRIBE_QUORUM: DescribeQuorumRequest => DescribeQuorumResponse;
    GET_END_OFFSETS: ListOffsetsRequest => ListOffsetsResponse;
    JOIN_TRANSACTION: AddPartitionsToTxnRequest => AddPartitionsToTxnResponse;
    WRITE_MARKERS: WriteTxnMarkersRequest => WriteTxnMarkersResponse;
    SHARE_STATE: ShareStateCall => ShareStateResult;
    REPORT_QUEUES: DescribeShareGroupOffsetsResponse => DescribeShareGroupOffsetsResponse;
}

/// The request of a call whose payloads are JSON. Its variant decides the type of the response.
pub trait JsonCall: Serialize + DeserializeOwned {
    /// The kind of the call.
    const KIND: u8;

    /// Sends the request to another node.
    fn send<T: DeserializeOwned + 'static>(
        &self,
        peers: &impl Transport,
        node: NodeId,
        timeout: Duration,
    ) -> BoxFuture<Result<T, CallError>> {
        let call = json_payload(self).map(|payload| peers.call(node, Self::KIND, payload, timeout));
        Box::pin(async move {
            let call = call.map_err(|problem| CallError::Refused { node, problem })?;
            json_response(node, &call.await?)
        })
    }

    /// Decodes another node's request.
    ///
    /// # Errors
    /// The rejection of a malformed payload.
    fn receive(payload: &[u8]) -> Result<Self, String> {
        serde_json::from_slice(payload).map_err(malformed)
    }
}

/// Encodes the request or response of a [`JsonCall`].
///
/// # Errors
/// The value has no JSON form.
pub fn json_payload(value: &impl Serialize) -> Result<Bytes, String> {
    serde_json::to_vec(value).map(Bytes::from).map_err(|error| error.to_string())
}

/// Decodes the response of `node` to a [`JsonCall`].
///
/// # Errors
/// [`CallError::InvalidResponse`].
pub fn json_response<T: DeserializeOwned>(node: NodeId, response: &[u8]) -> Result<T, CallError> {
    serde_json::from_slice(response).map_err(invalid_response(node))
}

fn invalid_response<E: ToString>(node: NodeId) -> impl FnOnce(E) -> CallError {
    move |error| CallError::InvalidResponse { node, problem: error.to_string() }
}

fn malformed(error: impl std::fmt::Display) -> String {
    format!("malformed call payload: {error}")
}

//! FindCoordinator (10), versions 0 to 6: returns the coordinator of a group or transactional id, or of several from
//! version 4 (KIP-699).
//!
//! - The coordinator is the leader of the key's partition of the internal topic, which every node knows. The first
//!   request of each key type creates that topic.
//! - If there is no available leader with the client's listener, the error is `COORDINATOR_NOT_AVAILABLE`.
//! - An isolated coordinator that may have been replaced returns the same error and closes the connection, since a
//!   client with no other connection would keep polling it.
//! - During an upgrade from a version without transactions, transactional ids get
//!   `TRANSACTIONAL_ID_AUTHORIZATION_FAILED`. That is the only code that every client treats as fatal: librdkafka
//!   retries the others forever.
//!
//! Key type 2, with which Kafka's brokers find each other's share coordinators, gets `INVALID_REQUEST`: here the group
//! coordinator stores that state.

use std::sync::Arc;

use chronik_access::{Operation, ResourceKind};
use chronik_base::ErrorCode;
use chronik_context::topic_names::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use chronik_coordination::groups::Groups;
use chronik_coordination::transactions::Transactions;
use chronik_protocol::Str;
use chronik_protocol::messages::find_coordinator::{
    Coordinator, FindCoordinatorRequest, FindCoordinatorResponse,
};
use chronik_security::access::RequestContext;

use crate::call::{Call, MaybeLastResponse};
use crate::cluster::{Address, Cluster};
use crate::outcome::Outcome;

/// The key type of a group id.
const GROUP: i8 = 0;
/// The key type of a transactional id.
const TRANSACTION: i8 = 1;
const KEYS_FROM: i16 = 4;

const MAY_BE_ELSEWHERE: (ErrorCode, &str) = (
    ErrorCode::CoordinatorNotAvailable,
    "this node is isolated and may have been replaced as the coordinator: retry on another node",
);

pub(crate) fn handle(
    call: &Call<'_>,
    request: FindCoordinatorRequest,
    cluster: &Arc<Cluster>,
    groups: &Arc<Groups>,
    transactions: &Arc<Transactions>,
) -> Outcome {
    let version = call.version;
    let lookup = CoordinatorLookup {
        cluster: cluster.clone(),
        groups: groups.clone(),
        transactions: transactions.clone(),
    };
    let is_there = match request.key_type {
        GROUP => groups.has_topic(),
        TRANSACTION => transactions.has_topic() || !transactions.are_served(),
        _ => true,
    };
    if is_there {
        let response = build_response(&lookup, call.requester, request, version, Ok(()));
        return Outcome::Ready(call.responder.frame_of(&response));
    }
    let (requester, responder) = (call.requester.later(), call.responder);
    call.spawn_response(async move {
        let created = match request.key_type {
            GROUP => lookup.groups.create_topic().await,
            _ => lookup.transactions.create_topic().await,
        };
        responder.frame_of(&build_response(&lookup, requester.now(), request, version, created))
    })
}

/// The state used to look up coordinators.
struct CoordinatorLookup {
    cluster: Arc<Cluster>,
    groups: Arc<Groups>,
    transactions: Arc<Transactions>,
}

fn build_response(
    lookup: &CoordinatorLookup,
    requester: RequestContext<'_>,
    request: FindCoordinatorRequest,
    version: i16,
    created: Result<(), ErrorCode>,
) -> MaybeLastResponse<FindCoordinatorResponse> {
    let key_type = request.key_type;
    let one = |key| find(lookup, requester, key, key_type, created);
    let is_missing = |found: &Coordinator| found.error_code == ErrorCode::CoordinatorNotAvailable.code();
    if version >= KEYS_FROM {
        let coordinators: Vec<Coordinator> = request.coordinator_keys.into_iter().map(one).collect();
        let last = coordinators.iter().any(is_missing) && lookup.cluster.is_isolated();
        return MaybeLastResponse {
            body: FindCoordinatorResponse { coordinators, ..FindCoordinatorResponse::default() },
            last,
        };
    }
    let found = one(request.key);
    let last = is_missing(&found) && lookup.cluster.is_isolated();
    let body = FindCoordinatorResponse {
        error_code: found.error_code,
        error_message: found.error_message,
        node_id: found.node_id,
        host: found.host,
        port: found.port,
        ..FindCoordinatorResponse::default()
    };
    MaybeLastResponse { body, last }
}

fn find(
    lookup: &CoordinatorLookup,
    requester: RequestContext<'_>,
    key: Str,
    key_type: i8,
    created: Result<(), ErrorCode>,
) -> Coordinator {
    let may = |kind| requester.may(Operation::Describe, kind, &key);
    let found = match (key_type, created) {
        (GROUP, _) if !may(ResourceKind::Group) => {
            Err((ErrorCode::GroupAuthorizationFailed, "Not authorized to access group"))
        }
        (TRANSACTION, _) if !may(ResourceKind::TransactionalId) => {
            Err((ErrorCode::TransactionalIdAuthorizationFailed, "Not authorized to access transactional id"))
        }
        (TRANSACTION, _) if !lookup.transactions.are_served() => Err((
            ErrorCode::TransactionalIdAuthorizationFailed,
            "a node in this cluster does not support transactions: upgrade every node first",
        )),
        (GROUP | TRANSACTION, Err(error)) => Err((error, "cannot create the coordinator's internal topic")),
        (GROUP, Ok(())) if lookup.groups.may_be_elsewhere(&key) => Err(MAY_BE_ELSEWHERE),
        (TRANSACTION, Ok(())) if lookup.transactions.may_be_elsewhere(&key) => Err(MAY_BE_ELSEWHERE),
        (GROUP | TRANSACTION, Ok(())) => leader(lookup, requester, key_type, &key)
            .ok_or((ErrorCode::CoordinatorNotAvailable, "the coordinator's partition has no leader")),
        _ => Err((
            ErrorCode::InvalidRequest,
            "the key type must be 0 (any kind of group) or 1 (transactional id)",
        )),
    };
    match found {
        Ok(Address { id, host, port, .. }) => {
            Coordinator { key, node_id: id, host: Str::from(host), port, error_code: 0, error_message: None }
        }
        Err((error, message)) => Coordinator {
            key,
            node_id: -1,
            host: Str::default(),
            port: -1,
            error_code: error.code(),
            error_message: Some(Str::from(message)),
        },
    }
}

/// Returns the address of the leader of the key's partition.
fn leader(
    lookup: &CoordinatorLookup,
    requester: RequestContext<'_>,
    key_type: i8,
    name: &str,
) -> Option<Address> {
    let (topic, partition) = match key_type {
        GROUP => (OFFSETS_TOPIC, lookup.groups.partition_of(name)?),
        _ => (TRANSACTIONS_TOPIC, lookup.transactions.partition_of(name)?),
    };
    let image = lookup.cluster.image();
    let leader = image.broker(image.partition(topic, partition)?.leader)?;
    if leader.fenced { None } else { lookup.cluster.address_of(leader, requester.connection()) }
}

//! Executes Kafka requests on behalf of a client without a Kafka connection.
//!
//! HTTP routes use this with the principal of their request. Such requests pass through the same handlers, ACLs and
//! quotas as all others. A request for another node is forwarded in a call that carries the principal and
//! the groups in its token.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use chronik_access::{DenialCause, GroupNames, Operation, Principal, ResourceKind};
use chronik_base::{
    BigEndian, BoxFuture, ByteReader, CallError, Chunk, CodecError, KafkaApi, NodeId, Transport,
};
use chronik_context::node_calls::{FORWARD_REQUEST, FORWARD_WITH_GROUPS, FORWARD_WITH_NAME};
use chronik_log::join_chunks;
use chronik_meta::USER_GROUP_LEVEL;
use chronik_protocol::ApiKey;
use chronik_security::access::{AdmittedClient, ConnectionContext};
use chronik_security::audit::AuditOrigin;

use crate::connection::KafkaConnection;
use crate::outcome::{Outcome, Response};
use crate::parts::Parts;

/// The size of a Kafka response's length prefix.
const LENGTH_BYTES: usize = 4;

/// Authorizes and executes requests on behalf of an HTTP client.
#[derive(Clone)]
pub struct OnBehalf {
    parts: Arc<Parts>,
    admitted: AdmittedClient,
    connection: Arc<ConnectionContext>,
}

impl OnBehalf {
    pub(crate) fn new(parts: Arc<Parts>, admitted: AdmittedClient) -> Self {
        let connection = context(&admitted.principal, admitted.peer, admitted.is_checked);
        Self { parts, connection: Arc::new(connection.claiming(admitted.groups.clone())), admitted }
    }

    /// Returns the groups in the client's token.
    pub fn claimed_groups(&self) -> GroupNames {
        self.admitted.groups.clone()
    }

    /// Authorizes `operation` on a resource that the client did not name, such as an entry of a listing.
    pub fn sees(&self, operation: Operation, kind: ResourceKind, name: &str) -> bool {
        // The key is only used for the audit log, which this check never writes to.
        let requester = self.parts.access.admit(&self.connection, ApiKey::Metadata);
        requester.is_ok_and(|requester| requester.sees(operation, kind, name))
    }

    /// Authorizes `operation` on a resource that the client named. A denial is audited.
    pub fn may(&self, operation: Operation, kind: ResourceKind, name: &str) -> bool {
        let may = self.sees(operation, kind, name);
        if !may {
            let AdmittedClient { principal, peer, path, .. } = &self.admitted;
            self.parts.audit.deny(&AuditOrigin::new(principal, *peer, None, path), operation, kind, name);
        }
        may
    }

    /// Returns why `operation` on a resource was denied.
    pub fn denial_cause(&self, operation: Operation, kind: ResourceKind, name: &str) -> DenialCause {
        let requester = self.parts.access.admit(&self.connection, ApiKey::Metadata);
        requester.map_or(DenialCause::NotAllowed, |requester| requester.denial_cause(operation, kind, name))
    }

    /// Charges bytes that were read without a Fetch request to `consumer_byte_rate`. Returns the throttle time.
    pub fn charge_read(&self, client_id: &str, bytes: u64) -> Duration {
        self.parts.quotas.charge_read(&self.admitted.principal, client_id, bytes)
    }

    /// Calls another node. One of an earlier version gets the request without the client's readable name.
    fn forward(
        &self,
        node: NodeId,
        kind: u8,
        payload: Bytes,
        limit: Duration,
    ) -> BoxFuture<Result<Bytes, CallError>> {
        let Some(name) = self.admitted.principal.display_name() else {
            return self.parts.peers.call(node, kind, payload, limit);
        };
        let (peers, named) = (self.parts.peers.clone(), with_name(name, kind, &payload));
        let unnamed = named.slice(named.len() - payload.len()..);
        let call = peers.call(node, FORWARD_WITH_NAME, named, limit);
        Box::pin(async move {
            match call.await {
                Err(error) if error.is_unknown_call() => peers.call(node, kind, unnamed, limit).await,
                result => result,
            }
        })
    }

    /// Returns the most bytes that `consumer_byte_rate` allows in one response.
    pub fn read_bytes_max(&self, client_id: &str) -> usize {
        self.parts.quotas.read_bytes_max(&self.admitted.principal, client_id)
    }
}

impl KafkaApi for OnBehalf {
    fn send_request(
        &self,
        node: Option<NodeId>,
        request: Bytes,
        limit: Duration,
    ) -> BoxFuture<Result<Bytes, String>> {
        let node = node.filter(|node| *node != self.parts.node.id);
        let Some(node) = node else {
            let response = execute(self.parts.clone(), self.connection.clone(), request);
            return Box::pin(async move {
                let late = |_| format!("no response within {} ms", limit.as_millis());
                tokio::time::timeout(limit, response).await.map_err(late)?
            });
        };
        let (kind, payload) = encode(&self.admitted, &request);
        let call = self.forward(node, kind, payload, limit);
        let level = self.parts.metadata.image().level();
        let remedy = match kind == FORWARD_WITH_GROUPS && level < USER_GROUP_LEVEL {
            true => "; a token with groups needs an upgraded node: finish the rolling upgrade",
            false => "",
        };
        Box::pin(async move { call.await.map_err(|error| format!("{error}{remedy}")) })
    }
}

/// Handles another node's [`FORWARD_REQUEST`], [`FORWARD_WITH_GROUPS`] or [`FORWARD_WITH_NAME`] call.
pub(crate) fn handle_peer_call(
    parts: &Arc<Parts>,
    kind: u8,
    payload: Bytes,
) -> BoxFuture<Result<Bytes, String>> {
    match decode(kind, payload) {
        Ok((connection, request)) => Box::pin(execute(parts.clone(), Arc::new(connection), request)),
        Err(error) => Box::pin(std::future::ready(Err(format!("malformed call payload: {error}")))),
    }
}

fn context(principal: &Principal, peer: IpAddr, is_checked: bool) -> ConnectionContext {
    let nowhere = SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0));
    let context = ConnectionContext::new(SocketAddr::new(peer, 0), nowhere).preauthorized(is_checked);
    if *principal == Principal::anonymous() { context } else { context.of(principal.clone()) }
}

/// Returns the call's kind and payload: whether ACLs apply, the client's length-prefixed address and principal, and the
/// request. [`FORWARD_WITH_GROUPS`] has a count and that many groups before the request. It is a kind of its own, so that
/// a node of an earlier version rejects it instead of missing a denial. A count of 0 means unknown groups.
fn encode(client: &AdmittedClient, request: &[u8]) -> (u8, Bytes) {
    let put_count =
        |payload: &mut BytesMut, count: usize| payload.put_u32(u32::try_from(count).unwrap_or(u32::MAX));
    let put_text = |payload: &mut BytesMut, text: &str| {
        put_count(payload, text.len());
        payload.put_slice(text.as_bytes());
    };
    let mut payload = BytesMut::with_capacity(128 + request.len());
    payload.put_u8(client.is_checked.into());
    put_text(&mut payload, &client.peer.to_string());
    put_text(&mut payload, &client.principal.to_string());
    let kind = if client.groups.is_empty() { FORWARD_REQUEST } else { FORWARD_WITH_GROUPS };
    if kind == FORWARD_WITH_GROUPS {
        put_count(&mut payload, client.groups.len());
        client.groups.iter().for_each(|group| put_text(&mut payload, group));
    }
    payload.put_slice(request);
    (kind, payload.freeze())
}

/// Returns the payload of a [`FORWARD_WITH_NAME`] call that wraps another.
fn with_name(name: &str, kind: u8, payload: &[u8]) -> Bytes {
    let length = u32::try_from(name.len()).unwrap_or(u32::MAX).to_be_bytes();
    [&length[..], name.as_bytes(), &[kind], payload].concat().into()
}

fn decode(kind: u8, payload: Bytes) -> Result<(ConnectionContext, Bytes), CodecError> {
    let mut input = ByteReader::<_, BigEndian>::new(payload);
    let (name, kind) = match kind {
        FORWARD_WITH_NAME => (Some(input.string("a name")?), input.u8("a call's kind")?),
        _ => (None, kind),
    };
    let is_checked = input.u8("a flag")? != 0;
    let peer = input.string("an address")?.parse().map_err(|_| CodecError::Malformed("an address"))?;
    let principal: Principal =
        input.string("a principal")?.parse().map_err(|_| CodecError::Malformed("a principal"))?;
    let groups = match (kind == FORWARD_WITH_GROUPS).then(|| input.texts("groups")).transpose()? {
        Some(groups) if groups.is_empty() => GroupNames::UNKNOWN,
        groups => groups.into_iter().flatten().collect(),
    };
    let principal = principal.with_display_name(name.as_deref());
    Ok((context(&principal, peer, is_checked).claiming(groups), input.rest()))
}

/// Executes a request on this node. The request continues even if the caller stops waiting.
async fn execute(
    parts: Arc<Parts>,
    connection: Arc<ConnectionContext>,
    request: Bytes,
) -> Result<Bytes, String> {
    while parts.replicas.storage().pressured() {
        parts.replicas.storage().pressure_relieved().await;
    }
    let mut outcome = KafkaConnection::new(parts.clone(), connection).handle(request);
    // Write the pending appends first, since the wait may be for their response.
    parts.replicas.storage().write();
    while let Outcome::Deferred(work) = outcome {
        outcome = work.await;
        parts.replicas.storage().write();
    }
    let response = match outcome {
        Outcome::Ready(response) => response,
        Outcome::Pending(work) => work.await,
        Outcome::NoResponse | Outcome::Deferred(_) => Response::default(),
        Outcome::Close(reason) => return Err(reason.to_string()),
    };
    if response.throttle_ms > 0 {
        tokio::time::sleep(Duration::from_millis(response.throttle_ms.into())).await;
    }
    let mut bytes = whole(response).await?;
    Ok(if bytes.len() < LENGTH_BYTES { Bytes::new() } else { bytes.split_off(LENGTH_BYTES) })
}

/// Reads a response into memory, including its file-backed chunks.
async fn whole(response: Response) -> Result<Bytes, String> {
    let is_in_memory = response.chunks.iter().all(|chunk| matches!(chunk, Chunk::Bytes(_)));
    let read =
        move || join_chunks(&response.chunks).map_err(|error| format!("failed to read the log: {error}"));
    if is_in_memory {
        return read();
    }
    chronik_tasks::spawn_blocking(read).await.map_err(|error| error.to_string())?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_forwarded_call_carries_its_principal_and_groups() {
        let peer = IpAddr::from([10, 0, 0, 7]);
        for (principal, groups, expected_kind) in [
            (Principal::user("al ice"), GroupNames::default(), FORWARD_REQUEST),
            (
                Principal::user("bob"),
                ["a b".to_owned(), String::new()].into_iter().collect(),
                FORWARD_WITH_GROUPS,
            ),
            (Principal::user("eve"), GroupNames::UNKNOWN, FORWARD_WITH_GROUPS),
            (Principal::anonymous(), GroupNames::default(), FORWARD_REQUEST),
        ] {
            let is_known = principal != Principal::anonymous();
            let principal = Arc::new(principal);
            let client = AdmittedClient { principal, groups, peer, path: "/", is_checked: true };
            let (inner, unnamed) = encode(&client, b"request");
            let (named, _) = decode(FORWARD_WITH_NAME, with_name("Alice", inner, &unnamed)).unwrap();
            assert_eq!(
                named.principal().display_name(),
                (*client.principal != Principal::anonymous()).then_some("Alice")
            );
            assert_eq!((&named.principal(), &named.claimed_groups()), (&client.principal, &client.groups));
            let (kind, payload) = encode(&client, b"request");
            for cut in 0..payload.len() - b"request".len() {
                assert!(decode(kind, payload.slice(..cut)).is_err(), "{cut}");
            }
            let (context, request) = decode(kind, payload).unwrap();
            assert_eq!((kind, &request[..]), (expected_kind, &b"request"[..]));
            assert_eq!((context.principal(), context.claimed_groups()), (client.principal, client.groups));
            assert_eq!(context.peer.ip(), peer);
            assert_eq!((context.is_known(), context.preauthorization()), (is_known, Some(true)));
        }
    }
}

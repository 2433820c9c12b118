//! Executes Kafka requests on behalf of a client without a Kafka connection.
//!
//! HTTP routes use this with the principal of their request. Such requests pass through the same handlers, ACLs and
//! quotas as all others. A request for another node is forwarded in a call that carries the principal.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use chronik_access::{Operation, Principal, ResourceKind};
use chronik_base::{BoxFuture, Chunk, KafkaApi, NodeId, Transport};
use chronik_context::node_calls::FORWARD_REQUEST;
use chronik_partitions::join_chunks;
use chronik_protocol::ApiKey;

use crate::access::{AdmittedClient, ConnectionContext};
use crate::audit::AuditOrigin;
use crate::dispatch::dispatch;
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
        let connection = connection(&admitted.principal, admitted.peer, admitted.is_checked);
        Self { parts, admitted, connection }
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

    /// Charges bytes that were read without a Fetch request to `consumer_byte_rate`. Returns the throttle time.
    pub fn charge_read(&self, client_id: &str, bytes: u64) -> Duration {
        self.parts.quotas.charge_read(&self.admitted.principal, client_id, bytes)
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
        let AdmittedClient { principal, peer, is_checked, .. } = &self.admitted;
        let payload = encode(principal, *peer, *is_checked, &request);
        let call = self.parts.peers.call(node, FORWARD_REQUEST, payload, limit);
        Box::pin(async move { call.await.map_err(|error| error.to_string()) })
    }
}

/// Handles another node's [`FORWARD_REQUEST`] call.
pub(crate) fn handle_peer_call(parts: &Arc<Parts>, payload: Bytes) -> BoxFuture<Result<Bytes, String>> {
    match decode(payload) {
        Some((connection, request)) => Box::pin(execute(parts.clone(), Arc::new(connection), request)),
        None => Box::pin(std::future::ready(Err("malformed call payload".to_owned()))),
    }
}

fn connection(principal: &Arc<Principal>, peer: IpAddr, is_checked: bool) -> Arc<ConnectionContext> {
    Arc::new(context(principal, peer, is_checked))
}

fn context(principal: &Principal, peer: IpAddr, is_checked: bool) -> ConnectionContext {
    let nowhere = SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0));
    let context = ConnectionContext::new(SocketAddr::new(peer, 0), nowhere).preauthorized(is_checked);
    if *principal == Principal::anonymous() { context } else { context.of(principal.clone()) }
}

/// Encodes whether ACLs apply, the client's length-prefixed address and principal, and the request.
fn encode(principal: &Principal, peer: IpAddr, is_checked: bool, request: &[u8]) -> Bytes {
    let (peer, principal) = (peer.to_string(), principal.to_string());
    let mut payload = BytesMut::with_capacity(16 + peer.len() + principal.len() + request.len());
    payload.put_u8(is_checked.into());
    for text in [&peer, &principal] {
        payload.put_u32(u32::try_from(text.len()).unwrap_or(u32::MAX));
        payload.put_slice(text.as_bytes());
    }
    payload.put_slice(request);
    payload.freeze()
}

fn decode(mut payload: Bytes) -> Option<(ConnectionContext, Bytes)> {
    let is_checked = payload.try_get_u8().ok()? != 0;
    let mut text = || {
        let length = usize::try_from(payload.try_get_u32().ok()?).ok()?;
        let bytes = (length <= payload.len()).then(|| payload.split_to(length))?;
        String::from_utf8(bytes.into()).ok()
    };
    let (peer, principal) = (text()?.parse().ok()?, text()?.parse().ok()?);
    Some((context(&principal, peer, is_checked), payload))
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
    let mut outcome = dispatch(&parts, &connection, request);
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
    fn a_forwarded_call_carries_its_principal() {
        let peer = IpAddr::from([10, 0, 0, 7]);
        for (principal, is_known) in [(Principal::user("al ice"), true), (Principal::anonymous(), false)] {
            let payload = encode(&principal, peer, true, b"request");
            for cut in 0..payload.len() - b"request".len() {
                assert!(decode(payload.slice(..cut)).is_none(), "{cut}");
            }
            let (context, request) = decode(payload).unwrap();
            assert_eq!(&request[..], b"request");
            assert_eq!((context.principal().as_ref(), context.peer.ip()), (&principal, peer));
            assert_eq!((context.is_known(), context.preauthorization()), (is_known, Some(true)));
        }
    }
}

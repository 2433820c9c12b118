//! Routes calls, messages and connection events from other nodes to the broker's components.

use std::sync::{Arc, OnceLock, Weak};
use std::task::{Context, Poll};

use bytes::Bytes;
use chronik_base::{BoxFuture, NodeId};
use chronik_context::node_calls::{
    APPEND_AUDIT, APPEND_SHARED, BALANCE, BESIDE_BROKER, CHECK_TRUNCATIONS, CLUSTER_LINKS, DESCRIBE_QUORUM,
    FORWARD_REQUEST, FORWARD_WITH_GROUPS, FORWARD_WITH_NAME, GET_END_OFFSETS, GET_LAG_HISTORY,
    GET_LOG_POSITIONS, GET_PRODUCERS, JOIN_TRANSACTION, PAUSE_SHARE_MEMBER, READ_FOR_REPAIR, READ_SHARED,
    REMOTE_STORAGE, REPORT_QUEUES, RESTORE_GROUP, SHARE_STATE, SYNC_OFFSETS, WRITE_MARKERS, unknown_kind,
};
use chronik_partitions::{FIRST_REPLICATION_KIND, carries_records};
use chronik_peer::{InboundLink, PeerEvent, PeerHandler, PeerInfo};

use crate::api::{p02_list_offsets, p24_add_partitions_to_txn, p27_write_txn_markers, p55_describe_quorum};
use crate::audit_topic;
use crate::on_behalf;
use crate::parts::Parts;
use crate::shared_topic;

/// The broker's handler for peer connections. It is created first, and bound to the broker once that exists.
#[derive(Default)]
pub struct BrokerPeerHandler {
    parts: OnceLock<Weak<Parts>>,
    beside: OnceLock<ExternalCallHandler>,
}

/// Handles calls from other nodes that are not for the broker. It runs on the connection's task, and must not block.
pub type ExternalCallHandler = Box<dyn Fn(Bytes) -> BoxFuture<Result<Bytes, String>> + Send + Sync>;

impl BrokerPeerHandler {
    /// Routes subsequent calls and messages to `parts`.
    pub(crate) fn set(&self, parts: &Arc<Parts>) {
        let _ = self.parts.set(Arc::downgrade(parts));
    }

    /// Sets the handler for [`BESIDE_BROKER`] calls.
    pub fn set_beside(&self, responses: ExternalCallHandler) {
        let _ = self.beside.set(responses);
    }

    fn parts(&self) -> Option<Arc<Parts>> {
        self.parts.get()?.upgrade()
    }
}

impl PeerHandler for BrokerPeerHandler {
    fn call(&self, from: &PeerInfo, kind: u8, payload: Bytes) -> BoxFuture<Result<Bytes, String>> {
        let Some(parts) = self.parts() else { return at_once(Err("the node is starting".to_owned())) };
        match kind {
            ..FIRST_REPLICATION_KIND => parts.metadata.handle(from.node(), kind, payload),
            DESCRIBE_QUORUM => {
                at_once(p55_describe_quorum::handle_peer_call(&parts.node, &parts.metadata, payload))
            }
            GET_END_OFFSETS => at_once(p02_list_offsets::handle_peer_call(&parts.replicas, payload)),
            GET_LAG_HISTORY => at_once(Ok(parts.groups.encode_lag_history(&payload))),
            APPEND_AUDIT => Box::pin(audit_topic::append_of_node(parts.replicas.clone(), payload)),
            JOIN_TRANSACTION => p24_add_partitions_to_txn::handle_peer_call(&parts.transactions, payload),
            WRITE_MARKERS => p27_write_txn_markers::handle_peer_call(&parts.replicas, &parts.groups, payload),
            FORWARD_REQUEST | FORWARD_WITH_GROUPS | FORWARD_WITH_NAME => {
                on_behalf::handle_peer_call(&parts, kind, payload)
            }
            READ_SHARED => Box::pin(shared_topic::read_for_node(parts.replicas.clone(), payload)),
            APPEND_SHARED => Box::pin(shared_topic::append_for_node(parts.replicas.clone(), payload)),
            READ_FOR_REPAIR | GET_PRODUCERS | GET_LOG_POSITIONS | CHECK_TRUNCATIONS => {
                Box::pin(parts.replicas.clone().handle_peer_call(from.node(), kind, payload))
            }
            SHARE_STATE => parts.shares.clone().handle_peer_call(payload),
            PAUSE_SHARE_MEMBER => at_once(parts.shares.handle_pause_call(from.node(), &payload)),
            REPORT_QUEUES => parts.shares.clone().handle_report_call(payload),
            BALANCE => Box::pin(parts.balancer.clone().respond_to_node(payload)),
            REMOTE_STORAGE => parts.remote_storage.clone().handle_peer_call(payload),
            CLUSTER_LINKS => parts.links.clone().handle_peer_call(payload),
            SYNC_OFFSETS => parts.groups.handle_link_call(from.node(), &payload),
            RESTORE_GROUP => parts.groups.handle_restore_call(&payload),
            BESIDE_BROKER => match self.beside.get() {
                Some(responses) => responses(payload),
                None => at_once(Err("the node is starting".to_owned())),
            },
            _ => at_once(Err(unknown_kind(kind))),
        }
    }

    fn message(&self, link: &InboundLink, kind: u8, payload: Bytes) {
        if let Some(parts) = self.parts() {
            parts.replicas.on_message(link, kind, payload);
        }
    }

    fn reply_message(&self, from: &PeerInfo, kind: u8, payload: Bytes) {
        if let Some(parts) = self.parts() {
            parts.replicas.on_reply_message(from, kind, payload);
        }
    }

    fn poll_ready(&self, _from: &PeerInfo, kind: u8, cx: &mut Context<'_>) -> Poll<()> {
        match self.parts() {
            Some(parts) if carries_records(kind) => parts.replicas.storage().poll_unpressured(cx),
            _ => Poll::Ready(()),
        }
    }

    fn end_of_read(&self, _from: &PeerInfo) {
        if let Some(parts) = self.parts() {
            parts.replicas.storage().write();
        }
    }

    fn closed(&self, link: &InboundLink) {
        if let Some(parts) = self.parts() {
            parts.replicas.on_closed(link);
        }
    }

    fn event(&self, node: NodeId, event: PeerEvent) {
        let Some(parts) = self.parts() else { return };
        parts.metadata.on_peer(node, event);
        match event {
            PeerEvent::Connected => {
                parts.cluster.on_connected(node);
                parts.replicas.on_connected(node);
            }
            PeerEvent::Disconnected => {
                parts.replicas.on_disconnected(node);
            }
            PeerEvent::Refused => {
                parts.cluster.on_refused(node);
                parts.replicas.on_refused(node);
            }
        }
    }
}

fn at_once(response: Result<Bytes, String>) -> BoxFuture<Result<Bytes, String>> {
    Box::pin(std::future::ready(response))
}

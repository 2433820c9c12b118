//! Dispatches replication messages and connection events from other nodes.

use std::sync::Arc;

use bytes::Bytes;
use chronik_base::NodeId;
use chronik_peer::{InboundLink, PeerInfo};

use super::feed::Feed;
use super::{Replicas, follow, lead, tail, wire};

/// The first call and message kind that belongs to replication.
pub(crate) const FIRST_KIND: u8 = wire::SUBSCRIBE;

/// The reason for closing a connection that cannot queue a message that is never resent. Both sides then start over, so
/// that neither waits forever.
pub(super) const NO_ROOM: &str = "the send queue is full and cannot take a replication control message";

/// Returns whether a message carries records, and is therefore subject to storage backpressure.
pub(crate) fn brings_records(kind: u8) -> bool {
    kind == wire::APPEND
}

impl Replicas {
    /// Handles a message from a follower.
    pub(crate) fn on_message(self: &Arc<Self>, link: &InboundLink, kind: u8, payload: Bytes) {
        let from = link.peer().node();
        let done = match kind {
            wire::SUBSCRIBE => lead::on_subscribe(self, link, payload),
            wire::ACK => lead::on_acks(self, from, payload),
            wire::FLUSH => tail::on_flush_requested(self, payload),
            wire::UNABLE => lead::on_unable(self, link, payload),
            _ => {
                tracing::warn!(node = from, kind, "dropped replication message of unknown kind");
                Ok(())
            }
        };
        if let Err(error) = done {
            tracing::warn!(node = from, %error, "dropped malformed replication message");
        }
    }

    /// Handles a message from a leader, on this node's connection to it.
    pub(crate) fn on_reply_message(self: &Arc<Self>, from: &PeerInfo, kind: u8, payload: Bytes) {
        let from = from.node();
        let done = match kind {
            wire::APPEND => follow::on_append(self, from, payload),
            wire::PROGRESS => follow::on_progress(self, payload),
            wire::FLUSH => follow::on_flush(self, payload),
            wire::ENDED => follow::on_ended(self, payload),
            wire::SUBSCRIBED => follow::on_subscribed(self, from, payload),
            _ => {
                tracing::warn!(node = from, kind, "dropped replication message of unknown kind");
                Ok(())
            }
        };
        if let Err(error) = done {
            tracing::warn!(node = from, %error, "dropped malformed replication message");
        }
    }

    /// Resubscribes to all partitions of `leader` after a new connection to it.
    pub(crate) fn on_connected(&self, leader: NodeId) {
        self.on_disconnected(leader).into_iter().for_each(|key| self.following.want(key));
    }

    /// Ends a follower's streams after its connection closed.
    pub(crate) fn on_closed(&self, link: &InboundLink) {
        lead::on_closed(self, link);
    }

    /// Handles a refused connection to a node, which means that its process has exited.
    pub(crate) fn on_refused(&self, node: NodeId) {
        lead::on_refused(self, node);
    }

    /// Returns the feed of a follower's connection.
    pub(super) fn feed_of(self: &Arc<Self>, link: &InboundLink) -> Arc<Feed> {
        let number = link.peer().link;
        if let Some(feed) = self.feeds.read().get(&number) {
            return feed.clone();
        }
        let mut feeds = self.feeds.write();
        let feed = feeds.entry(number).or_insert_with(|| {
            let feed = Feed::new(Arc::downgrade(self), link.clone());
            link.set_source(feed.clone());
            feed
        });
        feed.clone()
    }
}

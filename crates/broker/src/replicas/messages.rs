//! What other nodes send about replicas, and what becomes of the connections to them.

use std::sync::Arc;

use bytes::Bytes;
use chronik_base::NodeId;
use chronik_peer::{InboundLink, PeerInfo};

use super::feed::Feed;
use super::{Replicas, follow, lead, tail, wire};
use crate::util::sync::Share;

/// The kinds of calls and messages from this one on are about replicas.
pub(crate) const FIRST_KIND: u8 = wire::SUBSCRIBE;

/// Why a connection ends that has no room for a message which nobody repeats: so both sides begin anew, and none
/// waits for ever.
pub(super) const NO_ROOM: &str = "a message about replicas found no room in its queue";

/// True for a message that brings records: where storage is behind, it has to wait.
pub(crate) fn brings_records(kind: u8) -> bool {
    kind == wire::APPEND
}

impl Replicas {
    /// A follower sent a message over its connection.
    pub(crate) fn on_message(self: &Arc<Self>, link: &InboundLink, kind: u8, payload: Bytes) {
        let from = link.peer().node();
        let done = match kind {
            wire::SUBSCRIBE => lead::on_subscribe(self, link, payload),
            wire::ACK => lead::on_acks(self, from, payload),
            wire::FLUSH => tail::on_flush_wanted(self, payload),
            wire::UNABLE => lead::on_unable(self, link, payload),
            _ => {
                tracing::warn!(from, "a message of the unknown kind {kind} was dropped");
                Ok(())
            }
        };
        if let Err(error) = done {
            tracing::warn!(from, "{error}");
        }
    }

    /// A leader sent a message over the connection that this node made to it.
    pub(crate) fn on_reply_message(self: &Arc<Self>, from: &PeerInfo, kind: u8, payload: Bytes) {
        let from = from.node();
        let done = match kind {
            wire::APPEND => follow::on_append(self, from, payload),
            wire::PROGRESS => follow::on_progress(self, payload),
            wire::FLUSH => follow::on_flush(self, payload),
            wire::ENDED => follow::on_ended(self, payload),
            wire::SUBSCRIBED => follow::on_subscribed(self, from, payload),
            _ => {
                tracing::warn!(from, "a message of the unknown kind {kind} was dropped");
                Ok(())
            }
        };
        if let Err(error) = done {
            tracing::warn!(from, "{error}");
        }
    }

    /// There is a new connection to `leader`: whatever is followed there needs a subscription.
    pub(crate) fn on_connected(&self, leader: NodeId) {
        self.on_disconnected(leader).into_iter().for_each(|key| self.following.want(key));
    }

    /// The connection of a follower is gone, and its streams with it.
    pub(crate) fn on_closed(&self, link: &InboundLink) {
        lead::on_closed(self, link);
    }

    /// Nobody listens at a node's address: its process is gone.
    pub(crate) fn on_refused(&self, node: NodeId) {
        lead::on_refused(self, node);
    }

    /// The feed of a follower's connection.
    pub(super) fn feed_of(self: &Arc<Self>, link: &InboundLink) -> Arc<Feed> {
        let number = link.peer().link;
        if let Some(feed) = self.feeds.shared().get(&number) {
            return feed.clone();
        }
        let mut feeds = self.feeds.exclusive();
        let feed = feeds.entry(number).or_insert_with(|| {
            let feed = Feed::new(Arc::downgrade(self), link.clone());
            link.set_source(feed.clone());
            feed
        });
        feed.clone()
    }
}

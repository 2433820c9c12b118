//! Delays some kinds of calls between nodes, while the others pass.

use std::cell::RefCell;
use std::ops::Range;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use chronik_base::{BoxFuture, NodeId};
use chronik_peer::{InboundLink, PeerEvent, PeerHandler, PeerInfo};

use crate::host::executor::current_node;
use crate::host::time::{after_ms, now_us, sleep_until};
use crate::host::within;

/// The kinds of the metadata quorum's calls, and of transaction verification and markers. See the peer protocol.
pub const METADATA: Range<u8> = 0..32;
pub const TRANSACTIONS: Range<u8> = 51..53;

struct CallDelay {
    node: NodeId,
    kinds: Range<u8>,
    by_ms: Range<u64>,
    until_us: u64,
}

thread_local!(static DELAYS: RefCell<Vec<CallDelay>> = RefCell::default());

/// For the next `ms`, delays the requests and responses that `node` sends or receives.
pub fn delay(node: NodeId, kinds: Range<u8>, by_ms: Range<u64>, ms: u64) {
    DELAYS.with_borrow_mut(|all| all.push(CallDelay { node, kinds, by_ms, until_us: after_ms(ms) }));
}

fn due_us(nodes: [NodeId; 2], kind: u8) -> u64 {
    DELAYS.with_borrow_mut(|all| {
        all.retain(|delay| now_us() < delay.until_us);
        let delay = all.iter().find(|delay| nodes.contains(&delay.node) && delay.kinds.contains(&kind));
        delay
            .map_or(0, |delay| after_ms(within(delay.by_ms.clone())).min(delay.until_us + within(0..300_000)))
    })
}

/// Wraps the broker's handler.
pub struct LateCalls(pub Arc<dyn PeerHandler>);

impl PeerHandler for LateCalls {
    fn call(&self, from: &PeerInfo, kind: u8, payload: Bytes) -> BoxFuture<Result<Bytes, String>> {
        let nodes = [from.node(), current_node()];
        let response = match due_us(nodes, kind) {
            0 => self.0.call(from, kind, payload),
            due_us => {
                let (handler, from) = (self.0.clone(), from.clone());
                Box::pin(async move {
                    sleep_until(due_us).await;
                    let response = handler.call(&from, kind, payload);
                    handler.end_of_read(&from);
                    response.await
                })
            }
        };
        Box::pin(async move {
            let response = response.await;
            sleep_until(due_us(nodes, kind)).await;
            response
        })
    }

    fn message(&self, link: &InboundLink, kind: u8, payload: Bytes) {
        self.0.message(link, kind, payload);
    }

    fn reply_message(&self, from: &PeerInfo, kind: u8, payload: Bytes) {
        self.0.reply_message(from, kind, payload);
    }

    fn poll_ready(&self, from: &PeerInfo, kind: u8, cx: &mut Context<'_>) -> Poll<()> {
        self.0.poll_ready(from, kind, cx)
    }

    fn end_of_read(&self, from: &PeerInfo) {
        self.0.end_of_read(from);
    }

    fn accepted(&self, link: &InboundLink) {
        self.0.accepted(link);
    }

    fn closed(&self, link: &InboundLink) {
        self.0.closed(link);
    }

    fn event(&self, node: NodeId, event: PeerEvent) {
        self.0.event(node, event);
    }
}

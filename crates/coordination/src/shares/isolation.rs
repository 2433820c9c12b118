//! Keeps a record's last delivery apart from all other records of its member. A client joins the responses of all
//! leaders, so it is not enough that the record is alone in its own.
//!
//! The leader pauses the member on every node, and delivers the record once the member holds no other. Of two leaders
//! that do so at once, the one with the higher id gives way.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use chronik_base::{NodeId, random};
use chronik_context::node_calls::{JsonCall, PAUSE_SHARE_MEMBER};
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::pauses::MemberPause;
use super::{ShareGroups, ShareSession};

/// A pause ends after this long, even if the member still holds the record.
const PAUSE_MS: u64 = 10_000;
/// How long one fetch waits for the member to acknowledge its other records.
const DRAIN_WAIT: Duration = Duration::from_secs(1);
/// After this many such fetches in a row, the record is delivered anyway.
const DRAIN_ATTEMPTS: u32 = 3;
/// How often a pause, or a paused member, is checked.
pub(super) const PAUSE_POLL: Duration = Duration::from_millis(20);

/// Starts or ends a pause. The response is the number of records that the member holds on the node.
#[derive(Serialize, Deserialize)]
struct PauseCall {
    group: String,
    member: String,
    id: u64,
    ends: bool,
}

impl JsonCall for PauseCall {
    const KIND: u8 = PAUSE_SHARE_MEMBER;
}

impl ShareGroups {
    /// Returns whether a node below `node` has paused the member.
    pub(super) fn is_paused(&self, session: &ShareSession, node: NodeId) -> bool {
        let (pauses, key) =
            (self.pauses.lock(), |node| (session.group.clone(), session.member.clone(), node));
        !pauses.is_empty()
            && pauses
                .range(key(NodeId::MIN)..key(node))
                .any(|(_, pause)| pause.is_in_force && pause.until_ms > self.groups.node.now_ms())
    }

    /// Pauses a member that has acquired a last delivery. Returns whether the record may be delivered.
    pub(super) async fn isolate(self: &Arc<Self>, session: &ShareSession) -> bool {
        let (node, id, started) = (self.groups.node.id, random::u64(), Instant::now());
        loop {
            let held = self.call_all(session, id, false).await;
            if self.is_paused(session, node) || session.is_closed() {
                self.call_all(session, id, true).await;
                return false;
            }
            let is_late = started.elapsed() >= DRAIN_WAIT;
            if held <= 1
                || (is_late && session.drain_attempts().fetch_add(1, Ordering::Relaxed) + 1 >= DRAIN_ATTEMPTS)
            {
                break;
            }
            if is_late {
                // The pause stays, so that the member's next fetch from this node succeeds.
                return false;
            }
            tokio::time::sleep(PAUSE_POLL).await;
        }
        session.drain_attempts().store(0, Ordering::Relaxed);
        let key = (session.group.clone(), session.member.clone(), node);
        self.pauses.lock().entry(key).and_modify(|pause| pause.is_in_force = true);
        true
    }

    /// Ends this node's pause of a member that has finished with the record. With `is_unneeded`, also ends one whose
    /// record was not delivered.
    pub(super) fn end_pause(self: &Arc<Self>, session: &ShareSession, is_unneeded: bool) {
        let key = (session.group.clone(), session.member.clone(), self.groups.node.id);
        let Some((id, is_delivered)) =
            self.pauses.lock().get(&key).map(|pause| (pause.id, pause.is_in_force))
        else {
            return;
        };
        let holds_last = || self.partitions_of(session).iter().any(|led| led.held_by(&session.member).1);
        if (is_delivered || is_unneeded) && !holds_last() {
            self.pauses.lock().remove(&key);
            let (shares, session) = (self.clone(), session.clone());
            self.groups.runtime.spawn(async move { shares.call_all(&session, id, true).await });
        }
    }

    /// Returns the number of records that the member holds on the nodes that respond.
    async fn call_all(&self, session: &ShareSession, id: u64, ends: bool) -> i64 {
        let call =
            PauseCall { group: session.group.to_string(), member: session.member.to_string(), id, ends };
        let own = self.groups.node.id;
        let mut calls = JoinSet::new();
        for broker in
            self.groups.metadata.image().brokers().filter(|broker| !broker.fenced && broker.id != own)
        {
            calls.spawn(call.send::<i64>(&self.peers, broker.id, DRAIN_WAIT));
        }
        let mut held = self.pause(own, &call);
        while let Some(response) = calls.join_next().await {
            let count = response.ok().and_then(Result::ok);
            held = held.saturating_add(count.unwrap_or(0));
        }
        held
    }

    fn pause(&self, from: NodeId, call: &PauseCall) -> i64 {
        let session = ShareSession::new(&call.group, &call.member);
        let (key, mut pauses) = ((session.group.clone(), session.member.clone(), from), self.pauses.lock());
        let now_ms = self.groups.node.now_ms();
        pauses.retain(|_, pause| pause.until_ms > now_ms && pause.id != call.id);
        if call.ends {
            return 0;
        }
        pauses.insert(
            key,
            MemberPause {
                id: call.id,
                until_ms: now_ms + PAUSE_MS,
                is_in_force: from != self.groups.node.id,
            },
        );
        drop(pauses);
        // A fetch looks for pauses under the partition's lock, so it either sees this one or is counted.
        self.partitions_of(&session).iter().map(|led| led.held_by(&session.member).0).sum()
    }

    /// Handles another node's [`PAUSE_SHARE_MEMBER`] call.
    pub fn handle_pause_call(&self, from: NodeId, payload: &[u8]) -> Result<Bytes, String> {
        let call = PauseCall::receive(payload)?;
        Ok(self.pause(from, &call).to_string().into())
    }
}

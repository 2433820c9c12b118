//! A lane: one connection to a source broker, with one fetch in flight.
//!
//! Partitions that are caught up (the tail) and those that are behind (the backfill) have separate lanes, so that large
//! or slow reads do not delay new records.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use chronik_base::{Capacity, NodeId};
use chronik_log::PartitionKey;
use chronik_protocol::messages::fetch::FetchRequest;

use super::session::{MirrorResponse, MirrorSession};
use crate::source::SourceConnection;

/// The size limits of a response, and of one partition in it.
const TAIL_BYTES: Capacity<(i32, i32)> = Capacity::new((4 << 20, 1 << 20), (2 << 10, 512));
const BACKFILL_BYTES: Capacity<(i32, i32)> = Capacity::new((16 << 20, 8 << 20), (8 << 10, 2 << 10));

/// The least time between two fetches. It batches the appends and fsyncs of a busy tail.
const INTERVAL_MS: u64 = 2;
/// The same after a response without records, and the longest poll while a partition awaits its replicas.
pub(super) const IDLE_INTERVAL_MS: u64 = 10;
/// How often idle partitions learn that they are still caught up.
const CONFIRM_INTERVAL_MS: u64 = 1_000;
/// A quota's delay up to this one does not hold forwarded writes back. A backfill causes such delays all the time.
const QUOTA_CREDIT_MS: u64 = 1_000;
/// A response that is this late may be empty because a read timed out. Chronik waits at least 2 s for one.
const LATE_MS: u64 = 1_500;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct FetchLaneId {
    pub(super) broker: NodeId,
    /// A request has either ids or names.
    pub(super) has_topic_ids: bool,
    pub(super) is_backfill: bool,
}

/// The part of a lane that a fetch takes with it.
#[derive(Default)]
pub(super) struct LaneClient {
    pub(super) session: MirrorSession,
    pub(super) connection: Option<SourceConnection>,
}

/// A fetch to send.
pub(super) struct LaneFetch {
    pub(super) lane: FetchLaneId,
    pub(super) client: Box<LaneClient>,
    pub(super) wait_ms: u64,
    pub(super) includes_idle: bool,
    bytes_max: i32,
}

/// What applies to all partitions of a response.
#[derive(Clone, Copy)]
pub(super) struct FetchCircumstances {
    pub(super) sent_ms: u64,
    /// About when the source read its partitions.
    pub(super) read_ms: u64,
    pub(super) received_ms: u64,
    pub(super) is_by_name: bool,
    /// Whether the source had no batch to send, for any partition.
    pub(super) is_exhausted: bool,
}

impl LaneFetch {
    pub(super) fn request(&mut self) -> FetchRequest {
        let (total, each) = if self.lane.is_backfill { BACKFILL_BYTES.get() } else { TAIL_BYTES.get() };
        FetchRequest {
            // At most one of the scheduler's constant poll times.
            max_wait_ms: self.wait_ms as i32,
            max_bytes: total.min(self.bytes_max),
            ..self.client.session.request(each)
        }
    }

    pub(super) fn circumstances(
        &self,
        response: &MirrorResponse,
        sent_ms: u64,
        now_ms: u64,
    ) -> FetchCircumstances {
        let expiry_ms = sent_ms + self.wait_ms;
        FetchCircumstances {
            sent_ms,
            read_ms: now_ms.min(expiry_ms),
            received_ms: now_ms,
            is_by_name: response.is_by_name,
            is_exhausted: now_ms < expiry_ms + LATE_MS && response.is_exhausted(),
        }
    }
}

#[derive(Default)]
pub(super) struct FetchLane {
    /// `None` before the first fetch, and during each.
    pub(super) client: Option<Box<LaneClient>>,
    pub(super) is_fetching: bool,
    /// The partitions whose entries in the session may be outdated. A fetch costs nothing for the others.
    pub(super) dirty: BTreeSet<PartitionKey>,
    pub(super) due_ms: u64,
    pub(super) started_ms: u64,
    confirmed_ms: u64,
    /// The end of the delay that a quota at the source has demanded.
    quota_ms: u64,
    /// Until this time, no write is forwarded to its partitions.
    pub(super) resume_ms: Arc<AtomicU64>,
}

impl FetchLane {
    pub(super) fn is_used(&self) -> bool {
        self.is_fetching
            || !self.dirty.is_empty()
            || self.client.as_ref().is_some_and(|client| !client.session.is_empty())
    }

    /// Reports to forwarding when the link's throttle and the source's quota allow a fetch.
    pub(super) fn publish_delay(&self, throttle_ms: u64) {
        self.resume_ms
            .store(throttle_ms.max(self.quota_ms.saturating_sub(QUOTA_CREDIT_MS)), Ordering::Relaxed);
    }

    /// Returns `None` if no partition is ready.
    pub(super) fn start(
        &mut self,
        lane: FetchLaneId,
        wait_ms: u64,
        bytes_max: i32,
        now_ms: u64,
    ) -> Option<LaneFetch> {
        self.due_ms = now_ms + IDLE_INTERVAL_MS;
        let client = self.client.take_if(|client| !client.session.is_empty())?;
        (self.is_fetching, self.started_ms) = (true, now_ms);
        let includes_idle = now_ms >= self.confirmed_ms + CONFIRM_INTERVAL_MS;
        Some(LaneFetch { lane, client, wait_ms, includes_idle, bytes_max })
    }

    /// `response` is `None` if the fetch failed.
    pub(super) fn finish(&mut self, fetch: LaneFetch, response: Option<&MirrorResponse>, now_ms: u64) {
        self.is_fetching = false;
        let client = self.client.insert(fetch.client);
        let Some(response) = response else {
            client.connection = None;
            client.session.reset();
            return;
        };
        if fetch.includes_idle && !response.partitions.is_empty() {
            self.confirmed_ms = self.started_ms;
        }
        let interval_ms = if response.bytes > 0 { INTERVAL_MS } else { IDLE_INTERVAL_MS };
        self.quota_ms = now_ms + response.throttle_ms;
        self.due_ms = (self.started_ms + interval_ms).max(self.quota_ms);
    }
}

//! Decides whether a write to a mirror topic is forwarded, delayed or rejected.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_base::TopicId;
use chronik_log::PartitionKey;
use chronik_meta::{Image, Link, MirrorState};
use chronik_records::BatchHeader;

use super::result::ForwardError;
use crate::report::MirrorReport;

/// For this long after the start of a promotion, requests wait for its end. A retriable error would add the client's
/// backoff to the pause: 1 s in Java and librdkafka, and up to 5 s in franz-go. A longer wait would stall the other
/// topics of a connection.
const PROMOTION_WAIT_MS: u64 = 5_000;
/// A request that was being validated when a promotion started has missed that wait, and is still forwarded. This is
/// shorter than the time for which a drain needs stable offsets.
const PROMOTION_GRACE_MS: u64 = 100;
/// With more lag, a forwarded batch might not be mirrored before its timeout.
const LAG_MS_MAX: u64 = 5_000;
/// Batches wait for a partition that lacks at most this many records, and are otherwise rejected.
const CATCH_UP_RECORDS_MAX: i64 = 10_000;

/// Returns how long a request may wait for a promotion, and then for the source. Both fit into a client's timeout.
pub(super) fn wait_limit_ms(timeout_ms: i32) -> u64 {
    (u64::try_from(timeout_ms).unwrap_or(0) / 2).clamp(1_000, 15_000)
}

/// When a batch times out, on the monotonic clock.
#[derive(Clone, Copy)]
pub(super) struct ForwardDeadline {
    /// While the source cannot have it.
    pub(super) unsent_ms: u64,
    /// Afterwards. librdkafka, whose producers are not idempotent by default, waits twice as long as its requests say.
    pub(super) sent_ms: u64,
}

impl ForwardDeadline {
    /// `timeout_ms` is the request's.
    pub(super) fn new(now_ms: u64, timeout_ms: i32) -> Self {
        let sent_ms = (u64::try_from(timeout_ms).unwrap_or(0) * 9 / 5).clamp(2_000, 120_000);
        Self { unsent_ms: now_ms + wait_limit_ms(timeout_ms), sent_ms: now_ms + sent_ms }
    }
}

pub(super) fn promoting() -> ForwardError {
    ForwardError::retriable("this mirror topic is being promoted: retry")
}

/// The metadata that the replicas have applied.
#[derive(Default)]
pub(super) struct ForwardPolicy {
    pub(super) image: Arc<Image>,
    /// When this node saw each running promotion start, on the monotonic clock.
    promotions: BTreeMap<TopicId, u64>,
}

impl ForwardPolicy {
    /// Returns the policy for the next image.
    pub(super) fn next(&self, image: &Arc<Image>, now_ms: u64) -> Self {
        // No further image arrives, so this one would be retained for good.
        if image.links().next().is_none() {
            return Self::default();
        }
        let promotions = image
            .linked_topics()
            .filter(|(_, linked)| {
                matches!(linked.state, MirrorState::Draining { .. } | MirrorState::Sealing { .. })
            })
            .map(|(topic, _)| (topic.id, self.promotions.get(&topic.id).copied().unwrap_or(now_ms)));
        Self { image: image.clone(), promotions: promotions.collect() }
    }

    pub(super) fn has_promotions(&self) -> bool {
        !self.promotions.is_empty()
    }

    /// Returns how much longer requests for a topic wait for its promotion.
    pub(super) fn promotion_wait_ms(&self, topic: &TopicId, now_ms: u64) -> Option<u64> {
        (self.promotions.get(topic)? + PROMOTION_WAIT_MS).checked_sub(now_ms)
    }

    /// Returns the link that forwards a new batch.
    pub(super) fn admit(
        &self,
        key: PartitionKey,
        header: &BatchHeader,
        now_ms: u64,
    ) -> Result<&Link, ForwardError> {
        if self.promotions.get(&key.topic_id).is_some_and(|since_ms| now_ms >= since_ms + PROMOTION_GRACE_MS)
        {
            return Err(promoting());
        }
        let link = self.link_of(key)?;
        let (name, producer) = (&link.name, header.producer_id);
        if header.attributes.is_transactional() {
            return Err(ForwardError::read_only(format!(
                "this topic is a read-only mirror for transactional producers: write to the source of link {name} \
                 until `chronik link promote {name} --topics TOPIC`"
            )));
        }
        check_forwarding(link)?;
        if self.image.colliding_producer_ids().contains(&producer) {
            return Err(ForwardError::read_only(format!(
                "link {name} cannot forward the writes of producer id {producer}, which both clusters may have \
                 issued: restart the producer"
            )));
        }
        Ok(link)
    }

    /// Returns whether a partition's queued batches can be sent now, or why they fail. A drain waits for them.
    pub(super) fn may_send(
        &self,
        key: PartitionKey,
        report: Option<&MirrorReport>,
    ) -> Result<bool, ForwardError> {
        let link = self.link_of(key)?;
        check_forwarding(link)?;
        let (name, report) = (&link.name, report.ok_or_else(ForwardError::not_leader)?);
        let reject = |cause: String| {
            Err(ForwardError::retriable(format!("link {name} forwards no writes, because {cause}")))
        };
        if link.settings.paused {
            return reject(format!("it is paused: run `chronik link resume {name}`"));
        }
        if self
            .image
            .linked_topic(&key.topic_id)
            .is_some_and(|linked| linked.stopped.contains_key(&key.partition))
        {
            return reject(format!("this partition has stopped: see `chronik link status {name}`"));
        }
        let Some(source_end) = report.source_end else { return Ok(false) };
        let lag = source_end.saturating_sub(report.log_end);
        let is_behind = lag > 0 && report.caught_up_age_ms.is_none_or(|age_ms| age_ms > LAG_MS_MAX);
        if is_behind && lag > CATCH_UP_RECORDS_MAX {
            return reject(format!("this partition is {lag} records behind: retry once it has caught up"));
        }
        if report.is_throttled && self.promotions.contains_key(&key.topic_id) {
            return Err(promoting());
        }
        Ok(!(is_behind || report.is_busy || report.is_throttled) && report.problem.is_none())
    }

    fn link_of(&self, key: PartitionKey) -> Result<&Arc<Link>, ForwardError> {
        let linked = self.image.linked_topic(&key.topic_id).ok_or_else(ForwardError::not_leader)?;
        self.image.link_by_id(&linked.link).filter(|_| linked.state.follows_source()).ok_or_else(promoting)
    }
}

fn check_forwarding(link: &Link) -> Result<(), ForwardError> {
    if link.settings.forwards_writes {
        return Ok(());
    }
    let name = &link.name;
    Err(ForwardError::read_only(format!(
        "this topic is a read-only mirror: write to the source of link {name}, or run `chronik link alter {name} \
         --forward-writes` or `chronik link promote {name} --topics TOPIC`"
    )))
}

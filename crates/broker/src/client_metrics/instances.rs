//! The latest push of each client instance. It has no I/O and takes the time as an argument.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_base::Uuid;

use super::payload::{ClientSeries, PushedValues};

/// The maximum number of instances, as in Kafka. The metrics of further ones are dropped.
const INSTANCES_MAX: usize = 16_384;

/// The minimum time for which a push is kept, so that a scrape sees it.
const RETENTION_MIN_MS: u64 = 60_000;

/// The minimum time between two scans for expired instances.
const EXPIRY_INTERVAL_MS: u64 = 1000;

/// An instance id and its principal. Clients choose their ids, and must not replace the metrics of other principals.
pub(super) type InstanceKey = (Uuid, Arc<str>);

/// The circumstances of a push.
pub(super) struct PushDetails {
    pub(super) client_id: Arc<str>,
    pub(super) interval_ms: u64,
    pub(super) is_terminating: bool,
}

/// A client that has pushed metrics.
pub(super) struct ClientInstance {
    pub(super) client_id: Arc<str>,
    pub(super) series: Arc<BTreeMap<ClientSeries, f64>>,
    is_terminated: bool,
    next_push_ms: u64,
    expires_ms: u64,
}

/// All instances that have pushed to this node.
pub(super) struct ClientInstances {
    by_key: BTreeMap<InstanceKey, ClientInstance>,
    series: usize,
    series_max: usize,
    next_expiry_ms: u64,
}

impl ClientInstance {
    /// Returns whether the instance has sent its final push.
    pub(super) fn is_terminated(&self) -> bool {
        self.is_terminated
    }

    /// Returns whether the push interval has passed.
    pub(super) fn is_due(&self, now_ms: u64) -> bool {
        now_ms >= self.next_push_ms
    }
}

impl ClientInstances {
    pub(super) fn new(series_max: usize) -> Self {
        Self { by_key: BTreeMap::new(), series: 0, series_max, next_expiry_ms: 0 }
    }

    pub(super) fn get(&self, key: &InstanceKey) -> Option<&ClientInstance> {
        self.by_key.get(key)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&InstanceKey, &ClientInstance)> {
        self.by_key.iter()
    }

    /// Allows a push at any time: a client spreads its first push after GetTelemetrySubscriptions at random.
    pub(super) fn resubscribe(&mut self, key: &InstanceKey) {
        if let Some(instance) = self.by_key.get_mut(key) {
            instance.next_push_ms = 0;
        }
    }

    /// Replaces the series of an instance. Returns the number of series for which there was no room. Series of other
    /// instances are never evicted, so that exported ones have no gaps.
    pub(super) fn store(
        &mut self,
        now_ms: u64,
        key: InstanceKey,
        details: PushDetails,
        values: PushedValues,
    ) -> u64 {
        let mut series = values.series;
        let pushed = series.len();
        self.series -= self.by_key.remove(&key).map_or(0, |earlier| earlier.series.len());
        if self.by_key.len() >= INSTANCES_MAX {
            return pushed as u64;
        }
        while series.len() > self.series_max - self.series {
            series.pop_last();
        }
        let kept = series.len();
        self.series += kept;
        let retention_ms = if details.is_terminating { 0 } else { 3 * details.interval_ms };
        let instance = ClientInstance {
            client_id: details.client_id,
            series: Arc::new(series),
            is_terminated: details.is_terminating,
            // A client's timer may run slightly ahead of this node's.
            next_push_ms: now_ms + details.interval_ms * 9 / 10,
            expires_ms: now_ms + retention_ms.max(RETENTION_MIN_MS),
        };
        self.by_key.insert(key, instance);
        (pushed - kept) as u64
    }

    /// Removes the instances that have stopped pushing.
    pub(super) fn expire(&mut self, now_ms: u64) {
        if now_ms >= self.next_expiry_ms {
            self.next_expiry_ms = now_ms + EXPIRY_INTERVAL_MS;
            self.by_key.retain(|_, instance| instance.expires_ms > now_ms);
            self.series = self.by_key.values().map(|instance| instance.series.len()).sum();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn push(
        instances: &mut ClientInstances,
        now_ms: u64,
        id: usize,
        count: usize,
        is_terminating: bool,
    ) -> u64 {
        let one = |index: usize| ClientSeries {
            metric: index.to_string(),
            attributes: Vec::new(),
            is_counter: false,
        };
        let values = PushedValues { series: (0..count).map(|index| (one(index), 1.0)).collect(), dropped: 0 };
        let details = PushDetails { client_id: "".into(), interval_ms: 30_000, is_terminating };
        instances.expire(now_ms);
        instances.store(now_ms, (Uuid((id as u128).to_be_bytes()), "".into()), details, values)
    }

    #[test]
    fn expired_instances_make_room() {
        let mut instances = ClientInstances::new(10);
        assert_eq!(push(&mut instances, 0, 1, 6, false), 0);
        assert_eq!(push(&mut instances, 0, 2, 6, true), 2);
        assert_eq!(push(&mut instances, 0, 1, 6, false), 0);
        assert_eq!(push(&mut instances, 59_000, 3, 10, false), 10);
        // The terminated instance expires after a minute, the other after three intervals.
        assert_eq!(push(&mut instances, 60_000, 3, 10, false), 6);
        assert_eq!(push(&mut instances, 90_000, 3, 10, false), 0);
        assert_eq!(instances.iter().count(), 1);
    }

    #[test]
    fn the_number_of_instances_is_bounded() {
        let mut instances = ClientInstances::new(10);
        for id in 0..INSTANCES_MAX {
            push(&mut instances, 0, id, 0, false);
        }
        assert_eq!(push(&mut instances, 0, INSTANCES_MAX, 1, false), 1);
        assert_eq!(push(&mut instances, 0, 0, 1, false), 0);
        assert_eq!(instances.iter().count(), INSTANCES_MAX);
    }
}

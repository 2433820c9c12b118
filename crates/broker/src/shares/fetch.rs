//! One share fetch: waits for records, acquires them, and delivers them once the acquisition is stored.

use std::sync::Arc;
use std::time::Duration;

use chronik_base::{Chunk, ErrorCode};
use chronik_coordinator::share_partition::{DeliveryRange, RecordAcquisition};
use chronik_log::PartitionKey;
use chronik_partitions::{FetchWait, WatermarkAdvanced};
use tokio::time::Instant;

use super::acquire::acquire;
use super::{LedSharePartition, ShareGroups, ShareSession};

/// How long a fetch waits at least for a partition's state or records to load.
const LOAD_WAIT: Duration = Duration::from_secs(2);

/// The limits of one share fetch.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ShareFetchLimits {
    pub(crate) max_wait: Duration,
    pub(crate) max_bytes: usize,
    pub(crate) max_records: i64,
    /// Whether `max_records` may split a batch (KIP-1206).
    pub(crate) is_strict: bool,
}

/// A share fetch in progress.
pub(crate) struct ShareFetch {
    shares: Arc<ShareGroups>,
    session: ShareSession,
    limits: ShareFetchLimits,
    partitions: Vec<FetchedShare>,
}

/// One partition of a share fetch.
struct FetchedShare {
    key: PartitionKey,
    led: Result<Arc<LedSharePartition>, ErrorCode>,
    /// Whether the member is new to the partition. The stored state is then checked, because an operator may have reset
    /// it while the group was empty.
    needs_check: bool,
    /// Whether its next records are being loaded from disk.
    is_cold: bool,
    delivery: ShareDelivery,
    /// The revision that must be stored before the fetch may respond, or 0.
    revision: u64,
}

/// The records that a member receives from one partition.
#[derive(Default)]
pub(crate) struct ShareDelivery {
    pub(crate) records: Vec<Chunk>,
    pub(crate) acquired: Vec<DeliveryRange>,
}

impl ShareFetch {
    /// Starts a fetch of these partitions, each with whether it is new in the session. Earlier ones are read first.
    pub(crate) fn new(
        shares: &Arc<ShareGroups>,
        session: ShareSession,
        partitions: impl Iterator<Item = (PartitionKey, bool)>,
        limits: ShareFetchLimits,
    ) -> Self {
        let partitions = partitions.map(|(key, needs_check)| {
            let led = shares.load(&session.group, key);
            FetchedShare {
                key,
                led,
                needs_check,
                is_cold: false,
                delivery: ShareDelivery::default(),
                revision: 0,
            }
        });
        Self { shares: shares.clone(), partitions: partitions.collect(), session, limits }
    }

    /// Returns the outcome for each partition that has records or an error.
    pub(crate) async fn run(mut self) -> Vec<(PartitionKey, Result<ShareDelivery, ErrorCode>)> {
        let started = Instant::now();
        self.wait_for_records(started).await;
        let has_acquired = self.partitions.iter().any(|one| !one.delivery.acquired.is_empty());
        let outcomes = self.deliver().await;
        if !has_acquired || !outcomes.is_empty() {
            return outcomes;
        }
        // The records were acquired from a state that an operator had reset.
        self.wait_for_records(started).await;
        self.deliver().await
    }

    async fn wait_for_records(&mut self, started: Instant) {
        let (wait, node) = (Arc::new(FetchWait::default()), self.shares.groups.node.clone());
        while !self.session.is_closed() {
            // Register the watcher before reading, so that no append or release in between is missed.
            for led in self.partitions.iter().filter_map(|one| one.led.as_ref().ok()) {
                led.watchers.add(&wait);
                led.partition.watchers.add(&wait);
            }
            let is_unfinished = self.attempt(&wait);
            if self.partitions.iter().any(|one| one.led.is_err() || !one.delivery.acquired.is_empty()) {
                break;
            }
            if is_unfinished {
                tokio::task::yield_now().await;
                continue;
            }
            self.request_flush();
            // A short wait must not end before the state is loaded and checked, or it would miss records that exist.
            let is_loading = |one: &FetchedShare| {
                one.needs_check
                    || one.is_cold
                    || one.led.as_ref().is_ok_and(|led| !led.has_stored(one.revision))
            };
            let floor = if self.partitions.iter().any(is_loading) { LOAD_WAIT } else { Duration::ZERO };
            tokio::select! {
                () = WatermarkAdvanced(wait.clone()) => {}
                () = tokio::time::sleep_until(started + self.limits.max_wait.max(floor)) => break,
                () = node.closing() => break,
            }
        }
    }

    /// Acquires what is available. Returns whether a partition may have more to offer right away.
    fn attempt(&mut self, wait: &Arc<FetchWait>) -> bool {
        let (groups, ShareFetchLimits { max_bytes, max_records, is_strict, .. }) =
            (&self.shares.groups, self.limits);
        let (now_ms, mut wanted, mut bytes, mut is_unfinished) =
            (groups.node.now_ms(), max_records, 0, false);
        for one in &mut self.partitions {
            match one.led.as_ref().map(|led| led.closed()) {
                // The state was reset, or unloaded as idle.
                Ok(Some(ErrorCode::FencedStateEpoch | ErrorCode::None)) => {
                    (one.led, one.needs_check, one.revision) =
                        (self.shares.load(&self.session.group, one.key), true, 0);
                    is_unfinished = true;
                }
                Ok(Some(error)) => one.led = Err(error),
                _ => {}
            }
            let Ok(led) = &one.led else { continue };
            if led.partition.led_epoch() != Some(led.leader_epoch)
                || (groups.is_isolated() && led.partition.is_stalled(now_ms))
            {
                one.led = Err(ErrorCode::NotLeaderOrFollower);
                continue;
            }
            let mut acquisition =
                RecordAcquisition::new(self.session.member.clone(), wanted, is_strict, now_ms);
            let changed = led.change(|loaded| {
                loaded.used_ms = now_ms;
                self.shares.refresh_config(led, loaded);
                if one.needs_check {
                    loaded.machine.touch();
                }
                let is_committed = loaded.config.share_isolation_level == "read_committed";
                let room = (max_bytes.saturating_sub(bytes), bytes == 0);
                let reader = (groups.replicas.reader().as_ref(), wait);
                acquire(reader, &led.partition, &mut loaded.machine, &mut acquisition, room, is_committed)
            });
            match changed {
                None => {}
                Some((Err(error), _)) => one.led = Err(error),
                Some((Ok(batches), revision)) => {
                    if std::mem::take(&mut one.needs_check) || !acquisition.acquired.is_empty() {
                        one.revision = revision;
                    }
                    wanted -=
                        acquisition.acquired.iter().map(|range| range.last - range.first + 1).sum::<i64>();
                    bytes += batches.bytes;
                    one.is_cold = batches.is_loading;
                    is_unfinished |= batches.is_unfinished;
                    one.delivery = ShareDelivery { records: batches.chunks, acquired: acquisition.acquired };
                }
            }
        }
        is_unfinished
    }

    /// Requests an fsync if the fetch waits for records that lack only that.
    fn request_flush(&self) {
        let led = self.partitions.iter().filter_map(|one| one.led.as_ref().ok());
        let unflushed: Vec<_> = led.filter(|led| led.partition.has_unflushed()).collect();
        unflushed.iter().for_each(|led| led.partition.request_follower_flush());
        if !unflushed.is_empty() {
            self.shares.groups.replicas.storage().request_flush();
            self.shares.groups.replicas.storage().write();
        }
    }

    async fn deliver(&mut self) -> Vec<(PartitionKey, Result<ShareDelivery, ErrorCode>)> {
        let (since, mut outcomes) = (Instant::now(), Vec::new());
        for one in &mut self.partitions {
            let (key, delivery) = (one.key, std::mem::take(&mut one.delivery));
            let led = match &one.led {
                Ok(_) if delivery.acquired.is_empty() => continue,
                Ok(led) => led,
                Err(error) => {
                    outcomes.push((key, Err(*error)));
                    continue;
                }
            };
            if let Err(error) = led.stored(one.revision, since).await {
                led.change(|loaded| loaded.machine.revert(&self.session.member, &delivery.acquired));
                if error != ErrorCode::FencedStateEpoch {
                    // Clients treat most other codes as fatal here.
                    outcomes.push((key, Err(ErrorCode::NotLeaderOrFollower)));
                }
                continue;
            }
            let records = delivery.acquired.iter().map(|range| range.last.abs_diff(range.first) + 1);
            self.shares.counters.acquired.inc_by(records.sum());
            let bytes = delivery.records.iter().map(|chunk| chunk.len() as u64);
            self.shares.groups.replicas.counters().fetched_bytes.inc_by(bytes.sum());
            outcomes.push((key, Ok(delivery)));
        }
        outcomes
    }
}

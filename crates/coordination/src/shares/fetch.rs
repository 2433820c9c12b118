//! One share fetch: waits for records, acquires them, and delivers them once the acquisition is stored.

use std::sync::Arc;
use std::time::Duration;

use chronik_base::{Chunk, ErrorCode, NodeId};
use chronik_coordinator::share_partition::{DeliveryRange, RecordAcquisition};
use chronik_log::PartitionKey;
use chronik_partitions::{FetchWait, WatermarkAdvanced};
use chronik_security::access::ConnectionContext;
use tokio::time::Instant;

use super::acquire::{AcquiredBatches, acquire};
use super::isolation::PAUSE_POLL;
use super::suspension::SLOW_READ;
use super::{LedSharePartition, ShareGroups, ShareSession};

/// How long a fetch waits at least for a partition's state or records to load.
const LOAD_WAIT: Duration = Duration::from_secs(2);

/// The limits of one share fetch.
#[derive(Clone, Copy, Debug)]
pub struct ShareFetchLimits {
    /// How long to wait for records.
    pub max_wait: Duration,
    /// The size at which no more batches are added.
    pub max_bytes: usize,
    /// The number of records at which no more are acquired.
    pub max_records: i64,
    /// The number of records that the same HTTP response has from an earlier fetch.
    pub records_before: i64,
    /// Whether `max_records` may split a batch (KIP-1206).
    pub is_strict: bool,
}

/// A share fetch in progress. If it is dropped, its records are returned without counting a delivery.
pub struct ShareFetch {
    shares: Arc<ShareGroups>,
    session: ShareSession,
    limits: ShareFetchLimits,
    partitions: Vec<FetchedShare>,
    connection: Arc<ConnectionContext>,
    acquisition: RecordAcquisition,
}

impl Drop for ShareFetch {
    fn drop(&mut self) {
        self.revert();
    }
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
    /// Whether records are due that cannot be read. That is the error of a response without records.
    has_unreadable: bool,
    delivery: ShareDelivery,
    /// The revision that must be stored before the fetch may respond, or 0.
    revision: u64,
}

impl FetchedShare {
    fn revert(&mut self, member: &str) {
        let acquired = std::mem::take(&mut self.delivery).acquired;
        if let (Ok(led), false) = (&self.led, acquired.is_empty()) {
            led.change(|loaded| loaded.machine.revert(member, &acquired));
        }
    }
}

/// The records that a member receives from one partition.
#[derive(Default)]
pub struct ShareDelivery {
    /// The record batches, which may also hold records that were not acquired.
    pub records: Vec<Chunk>,
    /// The offsets that are now locked for the member.
    pub acquired: Vec<DeliveryRange>,
}

impl ShareDelivery {
    /// Returns the bytes of the batches, and the number of acquired records.
    pub fn size(&self) -> (u64, u64) {
        let records = self.acquired.iter().map(|range| range.last.abs_diff(range.first) + 1);
        (self.records.iter().map(|chunk| chunk.len() as u64).sum(), records.sum())
    }
}

impl ShareFetch {
    /// Starts a fetch of these partitions, each with whether it is new in the session. Earlier ones are read first.
    pub fn new(
        shares: &Arc<ShareGroups>,
        (session, connection): (ShareSession, Arc<ConnectionContext>),
        partitions: impl Iterator<Item = (PartitionKey, bool)>,
        limits: ShareFetchLimits,
    ) -> Self {
        let partitions = partitions.map(|(key, needs_check)| {
            let led = shares.load(&session.group, key, false, &|| connection.limited_principal());
            FetchedShare {
                key,
                led,
                needs_check,
                is_cold: false,
                has_unreadable: false,
                delivery: ShareDelivery::default(),
                revision: 0,
            }
        });
        Self {
            shares: shares.clone(),
            partitions: partitions.collect(),
            session,
            limits,
            connection,
            acquisition: RecordAcquisition::default(),
        }
    }

    /// Returns the outcome for each partition that has records or an error.
    pub async fn run(mut self) -> Vec<(PartitionKey, Result<ShareDelivery, ErrorCode>)> {
        let started = Instant::now();
        self.wait_for_records(started).await;

        let outcomes = self.deliver().await;
        let is_reset = |one: &FetchedShare| {
            one.led.as_ref().is_ok_and(|led| led.closed() == Some(ErrorCode::FencedStateEpoch))
        };
        if !outcomes.is_empty() || !self.partitions.iter().any(is_reset) {
            return outcomes;
        }
        // The records were acquired from a state that an operator had reset.
        self.wait_for_records(started).await;
        self.deliver().await
    }

    /// Returns whether the member has closed its session or its connection.
    fn is_abandoned(&self) -> bool {
        self.session.is_closed() || self.connection.is_closed()
    }

    fn revert(&mut self) {
        self.partitions.iter_mut().for_each(|one| one.revert(&self.session.member));
    }

    async fn wait_for_records(&mut self, started: Instant) {
        let (wait, node) = (Arc::new(FetchWait::default()), self.shares.groups.node.clone());
        while !self.is_abandoned() {
            // Register the watcher before reading, so that no append or release in between is missed.
            for led in self.partitions.iter().filter_map(|one| one.led.as_ref().ok()) {
                led.watchers.add(&wait);
                led.partition.watchers.add(&wait);
            }
            let retry_in = self.attempt(&wait);
            self.shares.end_pause(&self.session, true);
            // A wait must not end before the state is loaded and checked, or it would miss records that exist.
            let is_loading = |one: &FetchedShare| {
                one.led
                    .as_ref()
                    .is_ok_and(|led| one.needs_check || one.is_cold || !led.has_stored(one.revision))
            };
            if self.partitions.iter().any(|one| !one.delivery.acquired.is_empty()) {
                break;
            }
            let (is_loading, has_error) =
                (self.partitions.iter().any(is_loading), self.partitions.iter().any(|one| one.led.is_err()));
            if has_error && !is_loading {
                break;
            }
            if retry_in.is_zero() {
                if started.elapsed() >= self.limits.max_wait.max(LOAD_WAIT) {
                    break;
                }
                tokio::task::yield_now().await;
                continue;
            }
            self.request_flush();
            let floor = if is_loading && !has_error { LOAD_WAIT } else { Duration::ZERO };
            tokio::select! {
                () = WatermarkAdvanced(wait.clone()) => {}
                () = tokio::time::sleep_until(started + self.limits.max_wait.max(floor)) => break,
                () = tokio::time::sleep(retry_in), if retry_in < Duration::MAX => {}
                () = self.connection.closed() => break,
                () = node.closing() => break,
            }
        }
    }

    /// Acquires what is available. Returns how soon there may be more, without any event.
    fn attempt(&mut self, wait: &Arc<FetchWait>) -> Duration {
        let (groups, ShareFetchLimits { max_bytes, max_records, records_before, is_strict, .. }) =
            (&self.shares.groups, self.limits);
        let (now_ms, mut bytes, mut retry_in) = (groups.node.now_ms(), 0, Duration::MAX);
        let acquisition = &mut self.acquisition;
        *acquisition = RecordAcquisition::new(
            self.session.member.clone(),
            records_before + max_records,
            is_strict,
            now_ms,
        );
        acquisition.count = records_before;
        for one in &mut self.partitions {
            match one.led.as_ref().map(|led| led.closed()) {
                // The state was reset, or unloaded as idle.
                Ok(Some(ErrorCode::FencedStateEpoch | ErrorCode::None)) => {
                    let principal = || self.connection.limited_principal();
                    (one.led, one.needs_check, one.revision) =
                        (self.shares.load(&self.session.group, one.key, false, &principal), true, 0);
                    retry_in = Duration::ZERO;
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

            let changed = led.change(|loaded| {
                loaded.used_ms = now_ms;
                self.shares.refresh_config(led, loaded);
                if one.needs_check {
                    loaded.machine.touch();
                }
                if self.shares.is_paused(&self.session, NodeId::MAX) {
                    retry_in = retry_in.min(PAUSE_POLL);
                    return Ok(AcquiredBatches::default());
                }
                let room = (max_bytes.saturating_sub(bytes), bytes == 0);
                let reader = (groups.replicas.reader().as_ref(), wait);
                let batches = acquire(
                    reader,
                    &led.partition,
                    loaded,
                    acquisition,
                    room,
                    groups.settings.fixed.max_decompressed_bytes,
                );
                if let Some(due_ms) = loaded.machine.next_due_ms() {
                    // Records that are due already wait for their turn.
                    let left_ms = u64::try_from(due_ms.saturating_sub(loaded.machine.wall_ms))
                        .ok()
                        .filter(|left_ms| *left_ms > 0);
                    retry_in = retry_in.min(left_ms.map_or(PAUSE_POLL, Duration::from_millis));
                }
                batches
            });
            let acquired = acquisition.finish_partition();
            match changed {
                None => {}
                Some((Err(error), _)) => one.led = Err(error),
                Some((Ok(batches), revision)) => {
                    if std::mem::take(&mut one.needs_check) || !acquired.is_empty() {
                        one.revision = revision;
                    }
                    bytes += batches.bytes;
                    (one.is_cold, one.has_unreadable) = (batches.is_loading, batches.has_unreadable);
                    if batches.is_loading {
                        retry_in = retry_in.min(SLOW_READ / 4);
                    }
                    if batches.is_unfinished {
                        retry_in = Duration::ZERO;
                    }
                    one.delivery = ShareDelivery { records: batches.chunks, acquired };
                }
            }
        }
        retry_in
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
        let is_empty = self.partitions.iter().all(|one| one.delivery.acquired.is_empty());
        // Each HTTP receive is a member of its own.
        let needs_isolation = self.acquisition.is_last && self.connection.preauthorization().is_none();
        if needs_isolation && !self.shares.isolate(&self.session).await {
            self.revert();
        }
        let (since, mut outcomes) = (Instant::now(), Vec::new());
        for one in &mut self.partitions {
            match &one.led {
                Ok(_) if one.has_unreadable && is_empty => {
                    outcomes.push((one.key, Err(ErrorCode::KafkaStorageError)))
                }
                Ok(_) if one.delivery.acquired.is_empty() => {}
                Ok(led) => {
                    if let Err(error) = led.stored(one.revision, since).await {
                        one.revert(&self.session.member);
                        if error != ErrorCode::FencedStateEpoch {
                            // Clients treat most other codes as fatal here.
                            outcomes.push((one.key, Err(ErrorCode::NotLeaderOrFollower)));
                        }
                    }
                }
                Err(error) => outcomes.push((one.key, Err(*error))),
            }
        }
        if self.is_abandoned() {
            self.revert();
        }
        for one in self.partitions.iter_mut().filter(|one| !one.delivery.acquired.is_empty()) {
            let (key, delivery) = (one.key, std::mem::take(&mut one.delivery));
            if let Ok(led) = &one.led
                && let Some(loaded) = &mut *led.loaded.lock()
            {
                loaded.machine.note_response(&delivery.acquired, self.acquisition.count);
            }
            let (bytes, records) = delivery.size();
            self.shares.counters.acquired.inc_by(records);
            self.shares.groups.replicas.counters().fetched_bytes.inc_by(bytes);
            if let Ok(led) = &one.led {
                led.partition.traffic.add_out(bytes, records);
            }
            outcomes.push((key, Ok(delivery)));
        }
        outcomes
    }
}

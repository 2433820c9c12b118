//! The task of one share-partition. It opens the state at the group coordinator, stores its changes, expires locks and
//! writes dead letters. It ends when the partition is idle, or when another leader or an operator takes over the state.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use chronik_base::{Backoff, BoxFuture, ErrorCode};
use chronik_config::{DELAYS_DATA_FORMAT, GroupConfig, ShareOffsetReset};
use chronik_context::node_calls::KafkaCall;
use chronik_context::topic_names::OFFSETS_TOPIC;
use chronik_coordinator::share_partition::{DeliveryRules, RedeliveryBackoff, SharePartition};
use chronik_coordinator::{ModernOperation, ModernResponse, RequestSource};
use chronik_log::{PartitionKey, PrincipalLookup};
use chronik_protocol::messages::share_group_records::{
    ShareStateCall, ShareStateResult, ShareStateValue, ShareTotals,
};
use chronik_protocol::{Str, encode_payload};
use tokio::task::JoinHandle;

use super::partition::LoadedShareState;
use super::report::{DROP_REASONS, dropped};
use super::{LedSharePartition, ShareGroups};

/// How often the task checks leadership and configs when nothing else wakes it.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A partition without fetches, reports and locks is unloaded after this many milliseconds.
const IDLE_MS: u64 = 90_000;
/// A partition logs its dropped records at most this often.
const LOG_INTERVAL_MS: u64 = 10_000;
/// The timeout of a call to a coordinator on another node.
const CALL_TIMEOUT: Duration = Duration::from_secs(6);
/// The delays after failed calls.
const BACKOFF: Backoff = Backoff::from_millis(10, 500);
/// The `share.version` from which groups have dead-letter topics.
const DEAD_LETTERS_FROM: u16 = 2;
/// The maximum number of loaded share-partitions on a node.
const PARTITIONS_MAX: usize = 200_000;

async fn run(
    shares: Arc<ShareGroups>,
    led: Arc<LedSharePartition>,
    must_exist: bool,
    principal: Option<Arc<str>>,
) {
    let closed = tokio::select! {
        result = drive(&shares, &led, must_exist, principal) => result.err().unwrap_or(ErrorCode::None),
        () = shares.groups.node.closing() => ErrorCode::NotLeaderOrFollower,
    };
    *led.loaded.lock() = None;
    led.progress.send_modify(|progress| progress.closed = Some(closed));
    let key = (led.group.clone(), led.partition.key());
    let mut partitions = shares.partitions.lock();
    if partitions.get(&key).is_some_and(|current| Arc::ptr_eq(current, &led)) {
        partitions.remove(&key);
    }
    drop(partitions);
    led.wake_fetches();
}

/// Returns when the partition is idle.
async fn drive(
    shares: &Arc<ShareGroups>,
    led: &Arc<LedSharePartition>,
    must_exist: bool,
    principal: Option<Arc<str>>,
) -> Result<(), ErrorCode> {
    let (groups, key) = (&shares.groups, led.partition.key());
    let call = ShareStateCall {
        group_id: Str::from(led.group.clone()),
        topic_id: key.topic_id,
        partition: key.partition,
        ..ShareStateCall::default()
    };
    let state = ShareStateValue { leader_epoch: led.leader_epoch, ..ShareStateValue::default() };
    let principal = principal.map(Str::from).unwrap_or_default();
    let ShareStateResult { state, pages, mut is_full, is_new_topic, .. } = shares
        .call_with_retries(
            led,
            &ShareStateCall { is_open: true, state, must_exist, principal, ..call.clone() },
        )
        .await?;
    if is_new_topic {
        shares.start_topic(led);
    }
    // The view may be behind a config that was set through another node just before the first fetch.
    if state.end_offset < 0 {
        groups.metadata.is_up_to_date(|| groups.node.now_ms()).await;
    }
    let view = groups.view();
    let config = view.config(&led.group);
    let end = match state.end_offset {
        ..0 => initial_offset(shares, led, config.share_auto_offset_reset).await?,
        // An unclean election or a reset may have put the end offset beyond the log.
        end => end.min(led.partition.log_end()),
    };
    let (mut totals, mut logged, mut log_at_ms, mut written_ms) =
        (state.totals.clone(), state.totals.clone(), 0, 0);
    let machine = SharePartition::new(shares.rules(&config), end, state, &pages);
    drop(pages);
    if machine.end_offset() < end {
        tracing::error!(group = ?led.group, topic = %led.partition.topic, partition = key.partition, offset = machine.end_offset(), "the stored state of a share-partition is damaged; delivering again from its start offset");
    }
    *led.loaded.lock() = Some(LoadedShareState {
        machine,
        config,
        view,
        dead_letter_error: None,
        remote_read: None,
        read_error: None,
        used_ms: groups.node.now_ms(),
    });
    led.wake_fetches();

    let [mut dead_letters, mut resumption]: [Option<JoinHandle<()>>; 2] = Default::default();
    loop {
        check_leadership(led)?;
        let (now_ms, stored) = (groups.node.now_ms(), led.progress.borrow().stored);
        if now_ms >= log_at_ms && totals != logged {
            log_losses(led, &std::mem::replace(&mut logged, totals.clone()), &totals);
            log_at_ms = now_ms + LOG_INTERVAL_MS;
        }
        let step = led.change(|loaded| {
            shares.refresh_config(led, loaded);
            let machine = &mut loaded.machine;
            machine.expire_locks(now_ms);
            machine.delete_before(led.partition.log_start());
            machine.is_coordinator_full = is_full;
            if is_full && now_ms >= written_ms + CHECK_INTERVAL.as_millis() as u64 {
                machine.touch();
            }
            let write = (machine.revision() > stored).then(|| machine.next_write());
            (
                write,
                machine.next_deadline(),
                machine.next_dead_letters().is_some(),
                machine.suspended_below() > 0,
            )
        });
        let ((write, deadline, has_dead_letters, has_suspended), revision) =
            step.ok_or(ErrorCode::NotLeaderOrFollower)?;
        if has_dead_letters && dead_letters.as_ref().is_none_or(JoinHandle::is_finished) {
            dead_letters = Some(groups.runtime.spawn(shares.clone().write_dead_letters(led.clone())));
        }
        if has_suspended && resumption.as_ref().is_none_or(JoinHandle::is_finished) {
            resumption = Some(groups.runtime.spawn(shares.clone().resume_records(led.clone())));
        }
        if let Some((state, pages)) = write {
            let call = ShareStateCall { state, pages, ..call.clone() };
            is_full = shares.call_with_retries(led, &call).await?.is_full;
            (totals, written_ms) = (call.state.totals, now_ms);
            led.progress.send_modify(|progress| progress.stored = revision);
            if led.has_checks.swap(false, Ordering::SeqCst) {
                led.wake_fetches();
            }
            continue;
        }
        let is_idle = |loaded: &mut LoadedShareState| {
            loaded.machine.revision() == stored && now_ms > loaded.used_ms + IDLE_MS
        };
        if deadline.is_none() && !has_dead_letters && led.loaded.lock().take_if(is_idle).is_some() {
            return Ok(());
        }
        let sleep = deadline
            .map_or(CHECK_INTERVAL, |deadline| Duration::from_millis(deadline.saturating_sub(now_ms)));
        let _ = tokio::time::timeout(sleep.min(CHECK_INTERVAL), led.changed.notified()).await;
    }
}

fn log_losses(led: &LedSharePartition, before: &ShareTotals, now: &ShareTotals) {
    let (group, topic, partition) = (&led.group, &led.partition.topic, led.partition.index);
    for ((reason, before), now) in DROP_REASONS.into_iter().zip(dropped(before)).zip(dropped(now)) {
        if now > before {
            tracing::warn!(?group, %topic, partition, reason, records = now - before, "share group dropped records without dead letters");
        }
    }
    if let records @ 1.. = now.invalid_due - before.invalid_due {
        tracing::warn!(?group, %topic, partition, records, "records have an invalid due time, and are not delayed; use milliseconds since the Unix epoch, or RFC 3339");
    }
}

fn check_leadership(led: &LedSharePartition) -> Result<(), ErrorCode> {
    if led.partition.led_epoch() == Some(led.leader_epoch) {
        Ok(())
    } else {
        Err(ErrorCode::NotLeaderOrFollower)
    }
}

/// Returns where a group starts in a partition that it has not read before.
async fn initial_offset(
    shares: &ShareGroups,
    led: &LedSharePartition,
    reset: ShareOffsetReset,
) -> Result<i64, ErrorCode> {
    let partition = led.partition.clone();
    // Like ListOffsets, this counts every acknowledged record as existing.
    let end = partition.log_end();
    let age_ms = match reset {
        ShareOffsetReset::Earliest => return Ok(partition.log_start()),
        ShareOffsetReset::Latest => return Ok(end),
        ShareOffsetReset::ByDuration(age_ms) => age_ms,
    };
    let since = shares.groups.node.wall_ms().saturating_sub_unsigned(age_ms).max(0);
    let found = shares.groups.replicas.reader().offset_for_timestamp(&partition, since).await;
    Ok(found.map_err(|_| ErrorCode::KafkaStorageError)?.map_or(end, |found| found.offset))
}

impl ShareGroups {
    /// Returns a share-partition that this node leads, and starts loading it if necessary. With `must_exist`, that
    /// fails if the group has no state for the topic. Otherwise, new state counts for `principal`.
    pub(super) fn load(
        self: &Arc<Self>,
        group: &Arc<str>,
        key: PartitionKey,
        must_exist: bool,
        principal: PrincipalLookup<'_>,
    ) -> Result<Arc<LedSharePartition>, ErrorCode> {
        let topic = self.groups.replicas.topics().by_id(key.topic_id).ok_or(ErrorCode::UnknownTopicId)?;
        let partition = topic.led(key.partition)?;
        let epoch = partition.led_epoch().ok_or(ErrorCode::NotLeaderOrFollower)?;
        let mut partitions = self.partitions.lock();
        let key = (group.clone(), key);
        match partitions.get(&key) {
            Some(led) if led.leader_epoch == epoch && led.closed().is_none() => return Ok(led.clone()),
            None if partitions.len() >= PARTITIONS_MAX => return Err(ErrorCode::PolicyViolation),
            _ => {}
        }
        let led = LedSharePartition::new(self.groups.node.clone(), group.clone(), partition.clone(), epoch);
        partitions.insert(key, led.clone());
        self.groups.runtime.spawn(run(self.clone(), led.clone(), must_exist, principal()));
        Ok(led)
    }

    /// Applies the group's current configs, if they may have changed.
    pub(super) fn refresh_config(&self, led: &LedSharePartition, loaded: &mut LoadedShareState) {
        let view = self.groups.view();
        if !Arc::ptr_eq(&loaded.view, &view) {
            loaded.config = view.config(&led.group);
            loaded.machine.rules = self.rules(&loaded.config);
            loaded.view = view;
        }
    }

    fn rules(&self, config: &GroupConfig) -> DeliveryRules {
        DeliveryRules {
            lock_duration_ms: config.share_record_lock_duration_ms.unsigned_abs().into(),
            delivery_limit: i16::try_from(config.share_delivery_count_limit).unwrap_or(i16::MAX),
            has_pages: self.groups.metadata.image().data_format() >= DELAYS_DATA_FORMAT.into(),
            backoff: RedeliveryBackoff {
                initial_ms: config.share_retry_backoff_ms.into(),
                multiplier: config.share_retry_backoff_multiplier,
                max_ms: config.share_retry_backoff_max_ms.into(),
                jitter: config.share_retry_backoff_jitter,
            },
            max_locks: config.share_partition_max_record_locks.into(),
            has_dead_letters: !config.errors_deadletterqueue_topic_name.is_empty()
                && self.groups.metadata.image().feature("share.version") >= DEAD_LETTERS_FROM,
        }
    }

    /// Opens or writes the state, retrying while the coordinator is unavailable and this node leads the partition.
    async fn call_with_retries(
        &self,
        led: &LedSharePartition,
        call: &ShareStateCall,
    ) -> Result<ShareStateResult, ErrorCode> {
        let mut backoff = BACKOFF;
        loop {
            let error = match self.call(call).await {
                Ok(result) => return Ok(result),
                // The group was deleted.
                Err(ErrorCode::GroupIdNotFound) if !call.is_open || call.must_exist => {
                    return Err(ErrorCode::FencedStateEpoch);
                }
                Err(ErrorCode::FencedLeaderEpoch) => return Err(ErrorCode::NotLeaderOrFollower),
                Err(
                    error @ (ErrorCode::FencedStateEpoch
                    | ErrorCode::GroupIdNotFound
                    | ErrorCode::PolicyViolation),
                ) => {
                    return Err(error);
                }
                Err(error) => error,
            };
            if backoff.is_at_max()
                && let Some(suppressed) = self.log_line.allow(self.groups.node.now_ms())
            {
                tracing::warn!(suppressed, group = ?led.group, topic = %led.partition.topic, partition = call.partition, error = error.name(), "failed to reach the coordinator of a share group; retrying");
            }
            tokio::time::sleep(backoff.on_failure()).await;
            check_leadership(led)?;
        }
    }

    async fn call(&self, call: &ShareStateCall) -> Result<ShareStateResult, ErrorCode> {
        let groups = &self.groups;
        if !groups.has_topic() {
            groups.create_topic().await?;
        }
        let index = groups.partition_of(&call.group_id).ok_or(ErrorCode::CoordinatorNotAvailable)?;
        let leader =
            groups.metadata.image().partition(OFFSETS_TOPIC, index).map_or(-1, |partition| partition.leader);
        let result = if leader == groups.node.id {
            self.execute(call.clone()).await
        } else {
            call.send(0, &self.peers, leader, CALL_TIMEOUT)
                .await
                .map_err(|_| ErrorCode::CoordinatorNotAvailable)?
        };
        match ErrorCode::from_code(result.error_code) {
            Some(ErrorCode::None) => Ok(result),
            error => Err(error.unwrap_or(ErrorCode::UnknownServerError)),
        }
    }

    async fn execute(&self, call: ShareStateCall) -> ShareStateResult {
        let source = match &*call.principal {
            "" => RequestSource::Node,
            principal => RequestSource::Principal(principal.into()),
        };
        match self.groups.execute(source, Arc::from(&*call.group_id), ModernOperation::ShareState(call)).await
        {
            Ok(ModernResponse::ShareState(result)) => *result,
            Ok(_) => ShareStateResult::default(),
            Err(error) => ShareStateResult { error_code: error.code.code(), ..ShareStateResult::default() },
        }
    }

    /// Handles another node's `SHARE_STATE` call.
    pub fn handle_peer_call(self: Arc<Self>, payload: Bytes) -> BoxFuture<Result<Bytes, String>> {
        Box::pin(async move {
            let (_, call) = ShareStateCall::receive(payload)?;
            Ok(encode_payload(&self.execute(call).await, 0))
        })
    }
}

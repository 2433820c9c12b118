//! Truncates a follower's log to the leader's divergence point, without destroying committed records.
//!
//! The leader's disk may have gone back in time, so the follower first checks with the leader (`leader/handler.rs`). If both
//! have committed records at the same offsets, either log would lose some, and the follower stays out of sync until an
//! operator decides. Where it cannot be known whether the records were committed, the follower saves a copy.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use chronik_base::{CallError, LogLimiter, NodeId, Transport};
use chronik_context::node_calls::CHECK_TRUNCATIONS;
use chronik_log::{LogError, PartitionKey, QuarantineReason};
use chronik_meta::{RemoteLog, UNCLEAN_EPOCH_LEVEL};
use chronik_replica::{
    CommitEvidence, FollowerAction, SubscriptionResponse, TruncationRequest, TruncationVerdict,
};

use super::producer_transfer::{LeaderProducers, fetch_producers};
use crate::context::{ReplicaContext, state_of};
use crate::dir_threads::DirThreads;
use crate::hosting::quarantine::Quarantine;
use crate::hosting::roles::Roles;
use crate::partition::state::Partition;
use crate::reader::remote::RemoteReads;
use crate::recovery::comparison::{first_difference, first_other_upload};
use crate::recovery::lost::{Loss, LostRecords, is_across_histories, was_given_up};
use crate::subscriptions::Subscriptions;
use crate::wire;

/// A leader that freezes during the call delays the partitions' next roles by this long.
const CALL_TIMEOUT: Duration = Duration::from_secs(1);
/// The maximum number of concurrent truncations per log directory. They share fsyncs.
const THREADS_MAX: usize = 64;

/// A truncation or a reset. The partition keeps its role until [`Roles::finish_truncation`].
pub(crate) struct Truncation {
    pub(crate) partition: Arc<Partition>,
    pub(crate) leader: NodeId,
    pub(crate) response: SubscriptionResponse,
    pub(crate) action: FollowerAction,
}

impl Truncation {
    /// Returns the first offset of the records that the leader lacks and has not deleted, according to the leader epochs.
    fn divergence_point(&self) -> Option<i64> {
        let SubscriptionResponse::Diverged { end_offset, log_start, .. } = self.response else { return None };
        let offset = match self.action {
            FollowerAction::TruncateTo(offset) => offset,
            _ => end_offset.min(self.partition.log.log_start_offset()),
        };
        Some(offset.max(log_start))
    }
}

/// Returns whether the local log may lack records only because they are uploaded.
fn is_tiered(partition: &Partition) -> bool {
    let tiering = partition.settings().tiering;
    tiering.is_enabled && !tiering.is_compacted
}

/// What the truncations of all partitions share.
pub(crate) struct Truncations {
    context: Arc<ReplicaContext>,
    lost: Arc<LostRecords>,
    subscriptions: Arc<Subscriptions>,
    roles: Arc<Roles>,
    quarantine: Arc<Quarantine>,
    remote: Arc<RemoteReads>,
    threads: DirThreads,
    log_line: LogLimiter,
}

impl Truncations {
    pub(crate) fn new(
        context: &Arc<ReplicaContext>,
        lost: &Arc<LostRecords>,
        subscriptions: &Arc<Subscriptions>,
        roles: &Arc<Roles>,
        quarantine: &Arc<Quarantine>,
        remote: &Arc<RemoteReads>,
    ) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            lost: lost.clone(),
            subscriptions: subscriptions.clone(),
            roles: roles.clone(),
            quarantine: quarantine.clone(),
            remote: remote.clone(),
            threads: DirThreads::new(THREADS_MAX),
            log_line: LogLimiter::with_burst(20),
        })
    }

    /// Starts the truncations that one response of `leader` requires.
    pub(crate) fn truncate_logs(self: &Arc<Self>, leader: NodeId, truncations: Vec<Truncation>) {
        let mut others = Vec::new();
        for truncation in truncations {
            match self.unverified_uploads(&truncation) {
                _ if self
                    .first_without_upload(&truncation, truncation.partition.uploaded_end())
                    .is_some() =>
                {
                    drop(tokio::spawn(self.clone().check_missing_uploads(truncation)))
                }
                Some((tier, offsets)) => {
                    drop(tokio::spawn(self.clone().check_uploads(truncation, tier, offsets)))
                }
                None => others.push(truncation),
            }
        }
        self.check_with_leader(leader, others);
    }

    /// Returns the committed offsets that a truncation gives up only because the leader's local log begins after them.
    fn below_leaders_log(&self, truncation: &Truncation) -> Option<Range<i64>> {
        let log = &truncation.partition.log;
        let leaders_start = match truncation.response {
            SubscriptionResponse::Reset { log_start } => log_start,
            SubscriptionResponse::Diverged { log_start, .. }
                if truncation.divergence_point() == Some(log_start) =>
            {
                log_start
            }
            _ => return None,
        };
        (log.offline().is_none() && !self.lost.is_suspect(log.key()))
            .then(|| log.log_start_offset()..leaders_start.min(self.lost.committed(log)))
    }

    /// Returns the first of those offsets that is neither uploaded nor deleted, according to `uploaded_end`. A mirror
    /// follows its source's deletions before the metadata has them.
    fn first_without_upload(&self, truncation: &Truncation, uploaded_end: i64) -> Option<i64> {
        let partition = &truncation.partition;
        let uploads = is_tiered(partition)
            && partition.settings().tiering.copies
            && partition.write_source().accepts_writes();
        let given_up = self.below_leaders_log(truncation).filter(|_| uploads)?;
        Some(uploaded_end.max(given_up.start)).filter(|offset| *offset < given_up.end)
    }

    /// Quarantines records that are in neither the leader's log nor a known upload. The metadata may have lost the
    /// uploads for which the leader deleted those offsets, and they may have other records.
    async fn check_missing_uploads(self: Arc<Self>, truncation: Truncation) {
        let (partition, key) = (truncation.partition.clone(), truncation.partition.key());
        // Usually this node has only not learned of the upload yet.
        let is_current = self.context.metadata.quorum().catch_up().await.is_ok();
        let remote = self.context.metadata.image().remote_log(key.topic_id, key.partition);
        let first = self.first_without_upload(&truncation, remote.map_or(0, |remote| remote.uploaded_end()));
        let Some(first) = first.filter(|_| is_current) else {
            return self.start_truncation(truncation, TruncationVerdict::Retry, None);
        };
        let first = self.unverified_uploads(&truncation).map_or(first, |(_, offsets)| offsets.start);
        let policy = partition.settings().tiering;
        if policy.retention_ms < 0 && policy.retention_bytes < 0 {
            return self.start_truncation(truncation, TruncationVerdict::Truncate, Some(first));
        }
        let (this, cause) = (self.clone(), "they expired before their upload, or the metadata has lost it");
        let permit = self.threads.of(&partition.log).acquire_owned().await;
        let is_saved =
            chronik_tasks::spawn_blocking(move || this.save_unverified(&partition, first, cause)).await;
        drop(permit);
        let verdict =
            if is_saved.unwrap_or(false) { TruncationVerdict::Truncate } else { TruncationVerdict::Retry };
        self.start_truncation(truncation, verdict, None);
    }

    /// Returns the committed offsets that a truncation gives up for their uploads, unless leader epochs show that those
    /// have the same records. A leader that went back in time may have uploaded others.
    fn unverified_uploads(&self, truncation: &Truncation) -> Option<(RemoteLog, Range<i64>)> {
        let (partition, log) = (&truncation.partition, &truncation.partition.log);
        let (tier, given_up) = (partition.tier()?, self.below_leaders_log(truncation)?);
        let offsets = tier.start.max(given_up.start)..tier.end.min(given_up.end);
        (!offsets.is_empty() && log.epoch_at(offsets.end - 1) != Some(tier.end_epoch))
            .then_some((tier, offsets))
    }

    /// Compares `offsets` with their uploads. If those are unreadable, the replica saves a copy and follows the leader. It
    /// must not take over with its later records, which may continue other ones.
    async fn check_uploads(self: Arc<Self>, truncation: Truncation, tier: RemoteLog, offsets: Range<i64>) {
        let (partition, first) = (truncation.partition.clone(), offsets.start);
        let has_later_commits =
            truncation.divergence_point().is_some_and(|offset| self.lost.committed(&partition.log) > offset);
        let permit = self.threads.of(&partition.log).acquire_owned().await;
        let (verdict, offset) = match first_other_upload(&self.remote, &partition, tier, offsets).await {
            Ok(None) => return self.check_with_leader(truncation.leader, vec![truncation]),
            Ok(offset) => (TruncationVerdict::Truncate, offset),
            Err(_) if has_later_commits => (TruncationVerdict::Truncate, Some(first)),
            Err(error) => {
                let this = self.clone();
                let save = move || this.save_unverified(&partition, first, &error.to_string());
                let is_saved = chronik_tasks::spawn_blocking(save).await.unwrap_or(false);
                (if is_saved { TruncationVerdict::Truncate } else { TruncationVerdict::Retry }, None)
            }
        };
        drop(permit);
        self.start_truncation(truncation, verdict, offset);
    }

    /// Quarantines the records from `offset` on. Returns whether the log may give them up. Blocks on disk I/O.
    fn save_unverified(&self, partition: &Partition, offset: i64, error: &str) -> bool {
        let image = self.context.metadata.image();
        let Some(topic) = image.topic_by_id(&partition.key().topic_id) else { return true };
        if let Some(suppressed) = self.log_line.allow(self.context.node.now_ms()) {
            tracing::warn!(topic = %partition.topic, partition = partition.index, offset, %error, suppressed, "cannot compare records with their uploads; quarantining them before the log is truncated");
        }
        let saved = self.quarantine.save_from(&partition.log, offset, topic, QuarantineReason::Truncated);
        !saved.as_ref().is_err_and(LogError::is_transient)
    }

    /// Starts truncations once `leader` has checked those that may cost committed records.
    fn check_with_leader(self: &Arc<Self>, leader: NodeId, truncations: Vec<Truncation>) {
        let mut checked = Vec::new();
        for truncation in truncations {
            let (partition, offset) = (&truncation.partition, truncation.divergence_point());
            let has_other_history = self.lost.is_suspect(partition.key())
                || (offset.is_some() && is_across_histories(&partition.log, partition.leader_epoch()));
            if partition.log.offline().is_some() {
                // What is still readable may be the only copy, if the leader has gone back in time.
                let committed = offset.filter(|offset| self.lost.committed(&partition.log) > *offset);
                self.start_truncation(truncation, TruncationVerdict::Truncate, committed);
            } else if has_other_history {
                tokio::spawn(self.clone().check_by_comparison(truncation));
            } else if let Some(request) = offset.and_then(|offset| {
                self.request_for(partition, offset, offset.max(partition.log.log_start_offset()))
            }) {
                checked.push((truncation, request));
            } else {
                self.start_truncation(truncation, TruncationVerdict::Truncate, None);
            }
        }
        if checked.is_empty() {
            return;
        }
        let this = self.clone();
        tokio::spawn(async move {
            let requests = Vec::from_iter(
                checked.iter().map(|(truncation, request)| (truncation.partition.key(), *request)),
            );
            let verdicts = this.request_verdicts(leader, &requests).await;
            for ((truncation, request), verdict) in checked.into_iter().zip(verdicts) {
                this.start_truncation(truncation, verdict, Some(request.offset));
            }
        });
    }

    /// Checks a truncation for which leader epochs prove nothing. The cluster has moved on from this replica's history, so
    /// the leader wins a conflict.
    async fn check_by_comparison(self: Arc<Self>, truncation: Truncation) {
        let Truncation { partition, leader, response, .. } = &truncation;
        let (SubscriptionResponse::Diverged { log_start, .. } | SubscriptionResponse::Reset { log_start }) =
            *response
        else {
            return self.start_truncation(truncation, TruncationVerdict::Truncate, None);
        };
        let permit = self.threads.of(&partition.log).acquire_owned().await;
        let request = match first_difference(&self.context, &self.remote, partition, *leader, log_start).await
        {
            Ok(offset) => self.request_after_comparison(partition, offset, log_start),
            Err(CallError::Refused { .. }) => None,
            Err(_) => return self.start_truncation(truncation, TruncationVerdict::Retry, None),
        };
        // A leader must not write in an epoch that its log already has.
        let can_lead = partition.log.latest_epoch().is_none_or(|own| own <= partition.leader_epoch());
        let verdict = match request.filter(|_| can_lead) {
            Some(request) => self.request_verdicts(*leader, &[(partition.key(), request)]).await.pop(),
            None => None,
        };
        drop(permit);
        let verdict = verdict.filter(|verdict| *verdict != TruncationVerdict::Conflict);
        self.start_truncation(
            truncation,
            verdict.unwrap_or(TruncationVerdict::Truncate),
            request.map(|request| request.offset),
        );
    }

    /// Returns a verdict for each request.
    async fn request_verdicts(
        &self,
        leader: NodeId,
        requests: &[(PartitionKey, TruncationRequest)],
    ) -> Vec<TruncationVerdict> {
        let payload = wire::encode_truncations(requests.iter().copied());
        let mut verdicts =
            match self.context.peers.call(leader, CHECK_TRUNCATIONS, payload, CALL_TIMEOUT).await {
                Ok(response) => wire::decode_verdicts(&response),
                // The leader is version 0.2.0 or earlier.
                Err(CallError::Refused { .. }) => requests
                    .iter()
                    .map(|(_, request)| match request.evidence {
                        CommitEvidence::Committed => TruncationVerdict::Conflict,
                        _ => TruncationVerdict::Truncate,
                    })
                    .collect(),
                Err(_) => Vec::new(),
            };
        verdicts.resize(requests.len(), TruncationVerdict::Retry);
        verdicts
    }

    /// Returns the request for a log in which a comparison found the first difference at `offset`.
    fn request_after_comparison(
        &self,
        partition: &Partition,
        offset: i64,
        leaders_start: i64,
    ) -> Option<TruncationRequest> {
        let start = partition.log.log_start_offset();
        if offset > start {
            return self.request_for(partition, offset, offset);
        }
        // No batch is in both logs, so the leader's earlier records may differ too. Only uploaded ones would survive a
        // handover. The records below a tiered log may be in uploads that the metadata has lost.
        let (uploaded, first) =
            if is_tiered(partition) { (partition.uploaded_end(), offset) } else { (0, start) };
        self.request_for(partition, leaders_start.max(uploaded).min(offset), first)
    }

    /// Returns the request for logs that differ from `offset` on, or `None` if this replica has no records from `first` on.
    fn request_for(&self, partition: &Partition, offset: i64, first: i64) -> Option<TruncationRequest> {
        let (log, image) = (&partition.log, self.context.metadata.image());
        let state = state_of(&image, partition.key())?;
        let is_clean = match image.level() {
            UNCLEAN_EPOCH_LEVEL.. => !was_given_up(state, log),
            // Unclean elections are only counted, for the whole cluster.
            _ => image.tally().unclean == self.lost.unclean_elections(partition.key()),
        };
        // An unclean election ends every other replica's eligibility.
        let is_clean = is_clean || state.is_electable(self.context.node.id);
        let evidence = match self.lost.committed(log) > first {
            true if is_clean => CommitEvidence::Committed,
            true => CommitEvidence::MaybeGivenUp,
            false => CommitEvidence::None,
        };
        (first < log.log_end_offset()).then_some(TruncationRequest {
            leader_epoch: partition.leader_epoch(),
            offset,
            evidence,
        })
    }

    /// Acts on the leader's verdict about the records from `offset` on.
    fn start_truncation(
        self: &Arc<Self>,
        truncation: Truncation,
        verdict: TruncationVerdict,
        offset: Option<i64>,
    ) {
        let this = self.clone();
        tokio::spawn(async move {
            let Truncation { partition, leader, action, .. } = &truncation;
            let truncates = matches!(verdict, TruncationVerdict::Truncate | TruncationVerdict::Unconfirmed);
            let producers = match truncates {
                true => fetch_producers(&this.context, partition, *leader, *action).await,
                false => None,
            };
            let permit = this.threads.of(&partition.log).acquire_owned().await;
            chronik_tasks::spawn_blocking(move || {
                let partition = &truncation.partition;
                let is_preserved = offset.is_none_or(|offset| this.preserve(&truncation, verdict, offset));
                let is_done = truncates && is_preserved && this.truncate(&truncation, offset, producers);
                this.roles.finish_truncation(partition);
                match is_done {
                    true => this.subscriptions.enqueue(partition.key()),
                    false => this.subscriptions.retry_later(vec![partition.key()]),
                }
                drop(permit);
            });
        });
    }

    /// Saves a copy of the records from `offset` on, if they may be committed. Returns whether the log may give them up.
    /// Blocks on disk I/O.
    fn preserve(&self, truncation: &Truncation, verdict: TruncationVerdict, offset: i64) -> bool {
        let Truncation { partition, leader, .. } = truncation;
        let (image, is_committed) =
            (self.context.metadata.image(), self.lost.committed(&partition.log) > offset);
        let is_needed = match verdict {
            TruncationVerdict::Retry | TruncationVerdict::HandOver => false,
            TruncationVerdict::Unconfirmed => true,
            // The log itself stays only until the leader's retention has passed it.
            TruncationVerdict::Conflict => partition.role.lock().conflict.replace(offset).is_none(),
            // While this replica was away, the leader may have copied its log from one that went back in time.
            TruncationVerdict::Truncate => {
                is_committed
                    || state_of(&image, partition.key())
                        .is_some_and(|state| !state.isr.contains(&self.context.node.id))
            }
        };
        if !is_needed {
            return true;
        }
        // After a crash, a replica does not know about the last seconds of commits.
        let has_other_history = self.lost.is_suspect(partition.key())
            || is_across_histories(&partition.log, partition.leader_epoch());
        let may_be_committed = is_committed || verdict == TruncationVerdict::Unconfirmed;
        let is_accepted =
            state_of(&image, partition.key()).is_some_and(|state| was_given_up(state, &partition.log));
        let is_unexplained = verdict == TruncationVerdict::Conflict
            || is_committed && !is_accepted && image.level() >= UNCLEAN_EPOCH_LEVEL;
        // A topic that allows unclean elections has accepted their losses, which could fill the quarantine.
        let topic = image.topic_by_id(&partition.key().topic_id).filter(|topic| {
            has_other_history || is_unexplained || may_be_committed && !image.allows_unclean_elections(topic)
        });
        let reason = if is_committed && !is_accepted {
            QuarantineReason::Committed
        } else {
            QuarantineReason::Truncated
        };
        let saved = match topic {
            Some(topic) => self.quarantine.save_from(&partition.log, offset, topic, reason),
            None => partition.log.save_copy_from(offset),
        };
        let must_keep = topic.is_some() && saved.as_ref().is_err_and(LogError::is_transient);
        if must_keep {
            // The next check of a conflict tries again.
            partition.role.lock().conflict = None;
        }
        let Some(suppressed) = self.log_line.allow(self.context.node.now_ms()) else { return !must_keep };
        let (topic, partition) = (&partition.topic, partition.index);
        if verdict == TruncationVerdict::Conflict {
            tracing::error!(%topic, partition, leader, offset, suppressed, "the leader lacks committed records, and may have committed others; this replica keeps its log and stays out of sync (docs/guides/backup-and-restore.md#conflicting-logs)");
        }
        match saved {
            Err(error) => {
                tracing::warn!(%topic, partition, leader, offset, %error, suppressed, "failed to save a copy of the records that the leader lacks");
            }
            Ok(path) if verdict == TruncationVerdict::Unconfirmed => {
                tracing::warn!(%topic, partition, leader, offset, path = %path.display(), suppressed, "truncating records that a restarted leader lacks; they may have been committed if its disk was restored from a snapshot. `chronik quarantine list` shows them");
            }
            Ok(path) => {
                tracing::info!(%topic, partition, leader, offset, path = %path.display(), suppressed, "saved a copy of the records that the leader lacks");
            }
        }
        !must_keep
    }

    /// Returns whether it succeeded. `checked` is the offset of the request, if there was one. Blocks on disk I/O.
    fn truncate(
        &self,
        truncation: &Truncation,
        checked: Option<i64>,
        producers: Option<LeaderProducers>,
    ) -> bool {
        let Truncation { partition, leader, response, action } = truncation;
        let (key, log, leader) = (partition.key(), &partition.log, *leader);
        let (start, end, committed) =
            (log.log_start_offset(), log.log_end_offset(), self.lost.committed(log));
        let loss = match *response {
            SubscriptionResponse::Diverged { log_start, .. } => Some((Loss::Truncated, log_start)),
            SubscriptionResponse::Reset { log_start } if self.lost.is_suspect(key) => {
                Some((Loss::Dropped, log_start))
            }
            // After any other reset the leader has the records, or has deleted them.
            _ => None,
        };
        let first = match *action {
            FollowerAction::ResetTo(offset) => {
                tracing::info!(topic = %partition.topic, partition = partition.index, from = end, to = offset, leader, "truncating log fully and restarting at the leader's offset");
                log.reset_to(offset).map(|()| {
                    if let Some(producers) = producers {
                        producers.import(partition, leader);
                    }
                    // A suspect's uploads may be lost with its records.
                    let has_uploads = is_tiered(partition) && self.lost.is_suspect(key);
                    self.lost.on_emptied(key);
                    checked.filter(|_| has_uploads).map_or(start, |offset| offset.min(start))
                })
            }
            FollowerAction::TruncateTo(offset) => {
                if offset < end {
                    tracing::info!(topic = %partition.topic, partition = partition.index, from = end, to = offset, leader, "truncating log to the leader's divergence point");
                }
                // If the replica is in the ISR, the new leader's producers are waiting for it.
                log.truncate_quickly(offset).map(|()| {
                    self.lost.on_truncated(key, offset);
                    offset
                })
            }
            FollowerAction::Stream | FollowerAction::Refused(_) => return true,
        };
        match (&first, loss) {
            (Ok(first), Some((loss, leaders_start))) => {
                self.lost.report_loss(
                    &self.context,
                    partition,
                    loss,
                    leaders_start.max(*first)..end,
                    committed,
                    leader,
                );
            }
            (Ok(_), None) => {}
            (Err(error), _) => {
                let what = "failed to truncate the log to the leader's divergence point";
                self.subscriptions.log_failure(partition, leader, what, error);
            }
        }
        first.is_ok()
    }
}

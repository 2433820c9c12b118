//! The background task alongside openraft: sends heartbeats, publishes the leadership, triggers snapshots by size, and
//! completes a voter change that a leader left unfinished.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use chronik_base::NodeId;
use openraft::async_runtime::WatchReceiver;
use openraft::raft::TransferLeaderRequest;
use openraft::{ChangeMembers, ServerState};
use tokio::time::{Instant, sleep, sleep_until};

use crate::core::Core;
use crate::types::{Metrics, Vote};

/// If a leader dies while it changes the voters, the next leader completes the change after this time.
const UNFINISHED_CHANGE: Duration = Duration::from_secs(2);

/// After the leader's process has ended, each voter has this long to win before the next one tries.
const TURN: Duration = Duration::from_millis(40);

pub(crate) struct Driver {
    core: Arc<Core>,
    snapshot_after_bytes: u64,
    /// The vote with which this node was last elected.
    elected_with: Option<Vote>,
    /// The number of appended bytes when the last snapshot was begun.
    folded: u64,
    /// Since when there are two sets of voters.
    joint_since: Option<Instant>,
    logged_leader: Option<NodeId>,
}

impl Driver {
    pub(crate) fn new(core: Arc<Core>, snapshot_after_bytes: u64) -> Self {
        Self {
            core,
            snapshot_after_bytes,
            elected_with: None,
            folded: 0,
            joint_since: None,
            logged_leader: None,
        }
    }

    pub(crate) async fn run(mut self) {
        let core = Arc::clone(&self.core);
        let (mut roles, mut progress) = (core.raft.server_metrics(), core.raft.metrics());
        let mut next_tick = Instant::now();
        loop {
            let metrics = core.metrics();
            let leads = metrics.state == ServerState::Leader;
            if leads && self.elected_with.replace(metrics.vote) != Some(metrics.vote) {
                core.record_contact();
                core.elected.fetch_add(1, Ordering::Relaxed);
                next_tick = Instant::now();
                tracing::info!(
                    term = crate::term_in_era(metrics.current_term),
                    "this node was elected metadata leader"
                );
            }
            self.publish(&metrics);
            if let Some(problem) = Core::stopped(&metrics) {
                if !core.closing.load(Ordering::Relaxed) {
                    tracing::error!(error = %problem, "Raft has stopped on this node");
                }
                return;
            }
            if Instant::now() >= next_tick {
                next_tick = Instant::now() + core.timing.heartbeat;
                self.tick(&metrics, leads).await;
            }
            let waits_to_serve = leads && !core.leadership.borrow().serving;
            let changed = tokio::select! {
                () = sleep_until(next_tick) => true,
                changed = progress.changed(), if waits_to_serve => changed.is_ok(),
                changed = roles.changed() => changed.is_ok(),
            };
            if !changed {
                sleep_until(next_tick).await;
            }
        }
    }

    /// If a trigger fails, openraft has stopped, and its metrics have the reason.
    async fn tick(&mut self, metrics: &Metrics, leads: bool) {
        let core = &self.core;
        core.allow_elections();
        if leads {
            // openraft's own heartbeats time out after one interval, which is too soon for a slow disk or link.
            let _ = core.raft.trigger().heartbeat().await;
        }
        let appended = core.log.appended();
        let limit = self.snapshot_after_bytes.max(2 * core.snapshots.bytes());
        if appended.saturating_sub(self.folded) > limit && metrics.last_applied > metrics.snapshot {
            self.folded = appended;
            let _ = core.raft.trigger().snapshot().await;
        }
        self.finish_change(metrics, leads);
    }

    /// A change that this node itself began normally completes without this.
    fn finish_change(&mut self, metrics: &Metrics, leads: bool) {
        let is_committed = metrics.last_applied >= *metrics.membership_config.log_id();
        let target = match metrics.membership_config.membership().get_joint_config().as_slice() {
            [_, .., target] if leads && is_committed => target.clone(),
            _ => return self.joint_since = None,
        };
        if self.joint_since.get_or_insert_with(Instant::now).elapsed() < UNFINISHED_CHANGE {
            return;
        }
        self.joint_since = None;
        tracing::info!(voters = ?target, "completing an unfinished voter change");
        let core = Arc::clone(&self.core);
        tokio::spawn(async move {
            let change = core.raft.change_membership(ChangeMembers::ReplaceAllVoters(target), false);
            if !matches!(tokio::time::timeout(core.timing.write_timeout, change).await, Ok(Ok(_))) {
                tracing::warn!("failed to complete an unfinished voter change");
            }
        });
    }

    fn publish(&mut self, metrics: &Metrics) {
        let core = &self.core;
        let next = (core.leader(metrics), core.is_serving(metrics), metrics.current_term);
        core.leadership.send_if_modified(|known| {
            let before = *known;
            (known.leader, known.serving, known.term) = next;
            *known != before
        });
        if std::mem::replace(&mut self.logged_leader, next.0) != next.0 {
            match next.0 {
                Some(leader) => tracing::info!(
                    leader,
                    term = crate::term_in_era(next.2),
                    "the metadata quorum has a leader"
                ),
                None => tracing::warn!("the metadata quorum has no leader"),
            }
        }
    }
}

/// Elects a successor to the leader with this `vote`, whose process has exited, without waiting for its lease.
///
/// The voters try in id order, with a pre-vote. That fails while a majority still has contact with the leader, so a
/// node that is wrong about the leader causes no disruption.
pub(crate) async fn replace_leader(core: Arc<Core>, vote: Vote) {
    let leader = vote.leader_id.node_id;
    // A transfer to the leader itself only ends its lease here.
    let _ = core.raft.handle_transfer_leader(TransferLeaderRequest::new(vote, leader, None)).await;
    let others: Vec<u64> = core
        .with_metrics(|metrics| metrics.membership_config.voter_ids().filter(|id| *id != leader).collect());
    let Some(rank) = others.iter().position(|id| *id == core.me) else { return };
    let turns = |count: usize| TURN * u32::try_from(count).unwrap_or(1);
    let end = Instant::now() + core.timing.lease;
    sleep(turns(rank)).await;
    // The others may notice a little later that the leader is gone, so each turn has two attempts.
    for pause in [TURN / 4, turns(others.len()) - TURN / 4].into_iter().cycle() {
        if Instant::now() > end
            || core.with_metrics(|metrics| metrics.vote != vote)
            || !core.allow_elections()
        {
            return;
        }
        let _ = core.raft.trigger().elect(true).await;
        sleep(pause).await;
    }
}

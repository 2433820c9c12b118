//! Changes that the metadata leader proposes automatically after brokers or partitions have changed: replica and leader
//! moves, in small steps, and pending feature upgrades.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use chronik_base::NodeId;
use chronik_meta::{Command, Image};
use tokio::time::{Instant, sleep, sleep_until};

use crate::authority::Authority;
use crate::context::QuorumContext;
use crate::plan;
use crate::signals::{BROKERS, ControllerSignals, LEADERSHIPS, PARTITIONS};
use crate::submit::Submitter;

/// The pause between two steps.
const PAUSE: Duration = Duration::from_millis(100);

pub(crate) struct PlacementTask {
    pub(crate) context: Arc<QuorumContext>,
    pub(crate) authority: Arc<Authority>,
    pub(crate) submitter: Arc<Submitter>,
    pub(crate) signals: Arc<ControllerSignals>,
    pub(crate) replicate_everything: bool,
    pub(crate) rebalance_leaders: AtomicBool,
}

impl PlacementTask {
    /// Elects preferred leaders, and adds missing replicas.
    pub(crate) async fn keep_placement(self: Arc<Self>) {
        let mut rebalance_at: Option<Instant> = None;
        loop {
            let due = rebalance_at.unwrap_or_else(Instant::now);
            tokio::select! {
                () = self.signals.placement_changed.notified() => {}
                () = sleep_until(due), if rebalance_at.is_some() => {}
            }
            let what = self.signals.take();
            if !self.authority.is_leader() {
                // The next leader checks everything when it starts.
                rebalance_at = None;
                continue;
            }
            if what & BROKERS != 0 && !self.submitter.manual_feature_upgrades {
                self.propose_in_steps(|image| self.due_features(image)).await;
            }
            if what & (BROKERS | PARTITIONS) != 0 && self.replicate_everything {
                self.propose_in_steps(plan::missing_replicas).await;
            }
            if !self.rebalance_leaders.load(Ordering::Acquire) {
                rebalance_at = None;
            } else if what & (BROKERS | LEADERSHIPS) != 0 {
                // If the delay overflows the clock, the leaderships stay where they are.
                let due = || Instant::now().checked_add(self.context.timing.rebalance_delay);
                rebalance_at = rebalance_at.or_else(due);
            }
            if rebalance_at.is_some_and(|at| at <= Instant::now()) {
                rebalance_at = None;
                self.propose_in_steps(plan::preferred_leaders).await;
            }
        }
    }

    /// Returns the pending feature upgrades. While a voter has not registered, its supported levels are unknown.
    fn due_features(&self, image: &Image) -> Vec<Command> {
        let due = image.due_features();
        let is_known = |(node, _): &(NodeId, String)| image.broker(*node).is_some();
        due.filter(|_| self.authority.view().voters.iter().all(is_known)).into_iter().collect()
    }

    /// Proposes the commands that `next` returns, step by step, until it returns none or all of them fail.
    async fn propose_in_steps(self: &Arc<Self>, next: impl Fn(&Image) -> Vec<Command>) {
        loop {
            let commands = next(&self.context.image());
            if commands.is_empty() || !self.authority.is_leader() {
                return;
            }
            let results = self.submitter.commit(commands).await;
            if let Some(error) = results.iter().find_map(|result| result.as_ref().err()) {
                tracing::debug!(%error, "controller command was rejected");
            }
            if results.iter().all(Result::is_err) {
                return;
            }
            sleep(PAUSE).await;
        }
    }
}

//! Plans and executes a file while another run may be making the same changes, as two CI jobs do.

use std::time::Duration;

use chronik_apply::{
    ApplyOptions, ApplyPlan, ChangeOutcome, ClusterSpec, PlannedChange, ReadResourcesError, TargetCluster,
    ValidationOutcome,
};
use tokio::time::sleep;

/// How long another run's change may take to reach the node that this run reads from.
const PROPAGATION_DELAY: Duration = Duration::from_millis(300);

/// A file and its cluster.
pub(super) struct ApplyRun {
    pub(super) cluster: TargetCluster,
    pub(super) spec: ClusterSpec,
    pub(super) options: ApplyOptions,
}

impl ApplyRun {
    async fn plan(&self) -> Result<ApplyPlan, ReadResourcesError> {
        let resources = self.cluster.read(&self.spec, &self.options.prune).await?;
        Ok(chronik_apply::plan(&self.spec, &resources, &self.options))
    }

    /// A rejected plan may only be outdated, so this plans again for as long as the plan shrinks.
    pub(super) async fn validated_plan(&self) -> Result<ApplyPlan, ReadResourcesError> {
        let size = |plan: &ApplyPlan| plan.changes.len() + plan.problems.len();
        let mut plan = self.plan().await?;
        loop {
            let before = size(&plan);
            if self.cluster.validate(&mut plan).await != ValidationOutcome::Rejected {
                return Ok(plan);
            }
            sleep(PROPAGATION_DELAY).await;
            match self.plan().await {
                Ok(fresh) if size(&fresh) < before => plan = fresh,
                _ => return Ok(plan),
            }
        }
    }

    /// Makes the changes. One that fails because another run has made it counts as applied.
    pub(super) async fn execute(&self, changes: &[PlannedChange]) -> Vec<ChangeOutcome> {
        let mut outcomes = self.cluster.execute(changes).await;
        let mut attempted = changes.len();
        let has_failed = |outcome: &ChangeOutcome| matches!(outcome, ChangeOutcome::Failed(_));
        while outcomes.iter().any(has_failed) {
            sleep(PROPAGATION_DELAY).await;
            let fresh = self
                .plan()
                .await
                .ok()
                .filter(|plan| plan.problems.is_empty() && plan.changes.len() < attempted);
            let Some((fresh, needed)) =
                fresh.and_then(|plan| still_needed(changes, &plan.changes).map(|needed| (plan, needed)))
            else {
                break;
            };
            if !outcomes.iter().zip(&needed).any(|(outcome, is_needed)| has_failed(outcome) && !is_needed) {
                break;
            }
            attempted = fresh.changes.len();
            let mut rest = self.cluster.execute(&fresh.changes).await.into_iter();
            let outcome =
                |is_needed: bool| is_needed.then(|| rest.next()).flatten().unwrap_or(ChangeOutcome::Applied);
            outcomes = needed.into_iter().map(outcome).collect();
        }
        outcomes
    }
}

/// Returns which of the `approved` changes `fresh` has, or `None` if it has others or other risks.
fn still_needed(approved: &[PlannedChange], fresh: &[PlannedChange]) -> Option<Vec<bool>> {
    let mut fresh = fresh.iter().peekable();
    let is_next = |one: &PlannedChange| {
        fresh.next_if(|next| next.change == one.change && next.data_loss == one.data_loss).is_some()
    };
    let needed = approved.iter().map(is_next).collect();
    fresh.peek().is_none().then_some(needed)
}

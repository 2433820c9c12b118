//! Plans and executes a file while another run may be making the same changes, as two CI jobs do.

use std::time::Duration;

use chronik_apply::{
    ApplyOptions, ApplyPlan, ChangeOutcome, ClusterSpec, PlannedChange, ReadResourcesError, ResourceChange,
    TargetCluster, ValidationOutcome,
};
use tokio::time::sleep;

/// How long another run's change may take to reach the node that this run reads from.
const PROPAGATION_DELAY: Duration = Duration::from_millis(300);

/// How often a failed change is looked for again before it counts as failed. The other run may be in the middle of it.
const RECHECKS_MAX: u32 = 3;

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
        let (mut attempted, mut rechecks) = (changes.len(), 0);
        let has_failed = |outcome: &ChangeOutcome| matches!(outcome, ChangeOutcome::Failed(_));
        while outcomes.iter().any(has_failed) && rechecks < RECHECKS_MAX {
            sleep(PROPAGATION_DELAY).await;
            rechecks += 1;
            let Ok(fresh) = self.plan().await else { continue };
            let Some(needed) = still_needed(changes, &fresh.changes) else { continue };
            let was_made =
                outcomes.iter().zip(&needed).any(|(outcome, is_needed)| has_failed(outcome) && !is_needed);
            if !was_made || !fresh.problems.is_empty() || fresh.changes.len() >= attempted {
                continue;
            }
            rechecks = 0;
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
        fresh.next_if(|next| is_same(&next.change, &one.change) && next.data_loss == one.data_loss).is_some()
    };
    let needed = approved.iter().map(is_next).collect();
    fresh.peek().is_none().then_some(needed)
}

/// A user changes in one step per mechanism, so another run may have made a part of the change.
fn is_same(fresh: &ResourceChange, approved: &ResourceChange) -> bool {
    use ResourceChange::{CreateUser, DeleteUser, SetPassword};
    match (fresh, approved) {
        (SetPassword(one, _), CreateUser(other, _)) | (DeleteUser(one, _), DeleteUser(other, _)) => {
            one == other
        }
        _ => fresh == approved,
    }
}

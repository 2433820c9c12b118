//! Commits new topics and partitions. This node assigns their replicas, and a broker may be fenced before the quorum
//! commits that assignment.

use chronik_base::ErrorCode;
use chronik_context::assignment::automatic_uncordoned;
use chronik_meta::{Command, Image, Results};

use super::{Administration, NO_TIMEOUT, NewPartitions};

/// Each retry needs another broker to be fenced in between.
const RETRIES_MAX: usize = 3;

impl Administration {
    /// Like [`Self::commit_within`], but replaces an automatic assignment whose brokers have just been fenced.
    pub(crate) async fn commit_new_partitions(
        &self,
        planned: Vec<NewPartitions>,
        timeout_ms: i32,
    ) -> Results {
        let started_ms = self.node.now_ms();
        let commands = planned.iter().map(|plan| plan.command.clone()).collect();
        let mut results = self.commit_within(commands, timeout_ms).await;
        for _ in 0..RETRIES_MAX {
            let mut stale: Vec<_> = planned.iter().zip(&mut results).collect();
            stale.retain(|(plan, result)| {
                // A rejection from another node has only a code and a message.
                !plan.is_manual
                    && result.as_ref().is_err_and(|error| error.code() == ErrorCode::InvalidReplicaAssignment)
            });
            if stale.is_empty() {
                break;
            }
            self.catch_up().await;
            let image = self.image();
            let retries = stale
                .into_iter()
                .filter_map(|(plan, result)| Some((assigned_again(&image, &plan.command)?, result)));
            let (commands, rejections): (Vec<_>, Vec<_>) = retries.unzip();
            let elapsed_ms = i32::try_from(self.node.now_ms().saturating_sub(started_ms)).unwrap_or(i32::MAX);
            let remaining_ms = if timeout_ms > 0 { (timeout_ms - elapsed_ms).max(1) } else { NO_TIMEOUT };
            for (rejection, result) in
                rejections.into_iter().zip(self.commit_within(commands, remaining_ms).await)
            {
                *rejection = result;
            }
        }
        results
    }
}

/// Returns the command with a new assignment, or `None` if too few brokers are left.
fn assigned_again(image: &Image, command: &Command) -> Option<Command> {
    let mut command = command.clone();
    let (first, assignments) = match &mut command {
        Command::CreateTopic { assignments, .. } => (0, assignments),
        Command::CreatePartitions { first, assignments, .. } => (usize::try_from(*first).ok()?, assignments),
        _ => return None,
    };
    *assignments = automatic_uncordoned(image, first, assignments.len(), assignments.first()?.len()).ok()?;
    Some(command)
}

//! Prints a plan and its outcome.

use std::collections::BTreeMap;

use chronik_apply::{ApplyPlan, ChangeOutcome, ChangeSummary, ResourceChange, printable};
use serde::Serialize;
use serde_json::json;

use crate::output;

/// How many kept resources of each kind the text names.
const KEPT_NAMES_MAX: usize = 5;

#[derive(Serialize)]
struct ChangeRow<'a> {
    #[serde(flatten)]
    summary: ChangeSummary,
    data_loss: &'a [String],
    #[serde(flatten)]
    outcome: &'a ChangeOutcome,
}

/// Prints the changes on standard output, and all else on standard error.
pub(super) fn print_plan(plan: &ApplyPlan) {
    for planned in &plan.changes {
        let summary = planned.change.summary();
        output::line(&summary.to_string());
        summary.values.iter().for_each(|value| output::line(&format!("    {value}")));
        planned.data_loss.iter().for_each(|loss| output::line(&format!("  ! can lose records: {loss}")));
        if matches!(planned.change, ResourceChange::AddPartitions(..)) {
            output::line("    (keys will map to other partitions; this cannot be undone)");
        }
    }
    if let Some(lockout) = &plan.lockout {
        output::line(&format!("! {}", printable(lockout)));
    }
    if plan.changes.is_empty() && plan.problems.is_empty() {
        output::note("no changes");
    }
    for (section, names) in &plan.kept {
        let (named, others) = names.split_at(names.len().min(KEPT_NAMES_MAX));
        let more = if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
        let (section, named) = (section.name(), printable(&named.join(", ")));
        output::note(&format!("not in the file, and kept without --prune {section}: {named}{more}"));
    }
}

/// Prints how many changes were applied and, after a failure, what became of each.
pub(super) fn print_outcomes(plan: &ApplyPlan, outcomes: &[ChangeOutcome]) {
    let applied = outcomes.iter().filter(|outcome| **outcome == ChangeOutcome::Applied).count();
    match outcomes.len() {
        0 => {}
        1 if applied == 1 => output::line("applied 1 change"),
        all if applied == all => output::line(&format!("applied {all} changes")),
        all => {
            output::line(&format!("applied {applied} of {all}:"));
            for (planned, outcome) in plan.changes.iter().zip(outcomes) {
                let status = match outcome {
                    ChangeOutcome::Applied => "applied",
                    ChangeOutcome::Failed(_) => "failed",
                    ChangeOutcome::Unknown(_) => "unknown",
                    ChangeOutcome::Pending => "pending",
                };
                let error =
                    outcome.error().map(|error| format!(": {}", printable(error))).unwrap_or_default();
                output::line(&format!("  {status:8} {}{error}", planned.change.summary()));
            }
        }
    }
}

/// `outcomes` is empty if no change was attempted.
pub(super) fn print_json(plan: &ApplyPlan, outcomes: &[ChangeOutcome]) {
    let changes = plan.changes.iter().enumerate().map(|(index, planned)| ChangeRow {
        summary: planned.change.summary(),
        data_loss: &planned.data_loss,
        outcome: outcomes.get(index).unwrap_or(&ChangeOutcome::Pending),
    });
    let kept: BTreeMap<_, _> = plan.kept.iter().map(|(section, names)| (section.name(), names)).collect();
    let changes: Vec<_> = changes.collect();
    output::json(
        &json!({"changes": changes, "lockout": plan.lockout, "problems": plan.problems, "warnings": plan.warnings, "kept": kept}),
    );
}

/// Returns one line per problem.
pub(super) fn problems(plan: &ApplyPlan) -> String {
    plan.problems.iter().map(|problem| printable(problem)).collect::<Vec<_>>().join("\n")
}

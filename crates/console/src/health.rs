//! Renders the problems and the throughput of the cluster, or of one node.

use chronik_status::{Advice, ClusterStatus, Problem, ProblemKind, Severity};
use maud::{Html, html};

use crate::charts::{bytes_per_second, per_second};
use crate::page::prose;
use crate::reports::ClusterReport;
use crate::samples::Rates;

/// Renders this node's view of the cluster's problems, and those that only other nodes know, such as a full disk.
pub(crate) fn cluster_problems(status: &ClusterStatus, report: &ClusterReport) -> Html {
    let others = report.nodes.iter().filter(|(id, _)| **id != status.node_id);
    let local = others
        .flat_map(|(_, node)| &node.status.problems)
        .filter(|problem| problem.kind == ProblemKind::NotReady);
    // The status shows a failed node only after it has missed heartbeats.
    let unfenced = status.brokers.iter().filter(|broker| !broker.fenced);
    let failed = unfenced.filter_map(|broker| {
        Some(Problem {
            severity: Severity::AtRisk,
            kind: ProblemKind::UnreachablePeer,
            what: format!("node {} {}", broker.id, report.failure_of(broker.id)?),
            action: "check that it is running: it will be fenced if it misses its heartbeats".to_owned(),
            advice: Advice::Inspect,
        })
    });
    let failed: Vec<Problem> = failed.collect();
    let mut all: Vec<&Problem> = status.problems.iter().chain(&failed).collect();
    for problem in local {
        if !all.contains(&problem) {
            all.push(problem);
        }
    }
    all.sort_by_key(|problem| problem.severity);
    problems(&all, "The cluster is healthy.")
}

/// Renders problems, worded as in `chronik cluster status`.
pub(crate) fn problems(problems: &[&Problem], otherwise: &str) -> Html {
    html! {
        @if problems.is_empty() {
            p.good role="status" { (otherwise) }
        } @else {
            div role="status" {
                ul.problems {
                    @for problem in problems {
                        @let (class, word) = match problem.severity {
                            Severity::Failing => ("failing", "Failing"),
                            Severity::AtRisk => ("at-risk", "At risk"),
                            Severity::Notice => ("notice", "Notice"),
                        };
                        li class=(class) {
                            strong { (word) ": " }
                            (prose(&problem.what))
                            @if !problem.action.is_empty() { span.action { (prose(&problem.action)) } }
                        }
                    }
                }
            }
        }
    }
}

/// Renders the throughput tiles of the cluster or a node.
pub(crate) fn rate_tiles(rates: Option<&Rates>) -> Html {
    let shown = |text: fn(&Rates) -> String| rates.map_or("–".to_owned(), text);
    html! {
        div { dt { "Records in" } dd { (shown(|rates| per_second(rates.records_in))) } }
        div { dt { "Bytes in" } dd { (shown(|rates| bytes_per_second(rates.bytes_in))) } }
        div { dt { "Bytes out" } dd { (shown(|rates| bytes_per_second(rates.bytes_out))) } }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reports::NodeReport;

    #[test]
    fn a_problem_of_another_nodes_disk_is_shown_with_its_command_as_code() {
        let problem = |kind, what: &str| Problem {
            severity: Severity::Failing,
            kind,
            what: what.to_owned(),
            action: "run `chronik topic delete t`".to_owned(),
            advice: Advice::Inspect,
        };
        let mut other = NodeReport::default();
        other.status.problems =
            vec![problem(ProblemKind::NotReady, "corrupt"), problem(ProblemKind::FencedBroker, "stale")];
        let report = ClusterReport { nodes: [(2, other)].into(), ..ClusterReport::default() };
        let shown = cluster_problems(&ClusterStatus::default(), &report).into_string();
        assert!(
            shown.contains("corrupt") && !shown.contains("stale") && !shown.contains("healthy"),
            "{shown}"
        );
        assert!(shown.contains(">chronik topic delete t</code>") && !shown.contains('`'), "{shown}");
    }
}

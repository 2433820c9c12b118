//! Problems with which a Deny may not apply.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use chronik_base::NodeId;

use crate::problem::{Advice, Problem, ProblemKind, Severity};
use crate::text::{count, nodes};

/// The digest of each security setting of a node, by name.
pub type SettingDigests = BTreeMap<String, String>;

/// A node and its broker epoch. Settings change only with a restart, which changes the epoch.
pub type NodeRun = (NodeId, i64);

/// The result of comparing this node's security settings with those of the others.
#[derive(Debug)]
pub struct SettingComparison {
    responded: BTreeSet<NodeRun>,
    problems: Vec<Problem>,
}

impl SettingComparison {
    /// Compares the digests. A node of an earlier version has none.
    pub fn new(own: (NodeId, &SettingDigests), others: &BTreeMap<NodeRun, SettingDigests>) -> Self {
        let all: BTreeMap<_, _> =
            others.iter().map(|((node, _), digests)| (*node, digests)).chain([own]).collect();
        let earlier: Vec<NodeId> =
            all.iter().filter(|(_, digests)| digests.is_empty()).map(|(node, _)| *node).collect();
        let mut problems = differing_settings(&all);
        problems.extend(not_compared(
            &earlier,
            Severity::Notice,
            "earlier versions do not report them: finish the rolling upgrade",
        ));
        Self { responded: others.keys().copied().collect(), problems }
    }

    /// Describes each set of settings that differs, with its nodes.
    pub fn differences(&self) -> impl Iterator<Item = &str> {
        let differing = self.problems.iter().filter(|problem| problem.advice == Advice::AlignSettings);
        differing.map(|problem| problem.what.as_str())
    }

    /// Returns the problems, given the other nodes that serve clients now.
    pub fn problems(&self, serving: impl Iterator<Item = NodeRun>) -> Vec<Problem> {
        let pending: Vec<NodeId> =
            serving.filter(|run| !self.responded.contains(run)).map(|(node, _)| node).collect();
        let pending = not_compared(
            &pending,
            Severity::AtRisk,
            "if this persists, check the connections between the nodes",
        );
        self.problems.iter().cloned().chain(pending).collect()
    }
}

fn not_compared(ids: &[NodeId], severity: Severity, action: &str) -> Option<Problem> {
    (!ids.is_empty()).then(|| Problem {
        severity,
        kind: ProblemKind::NotReady,
        what: format!(
            "the security settings of {} are not compared yet, so a Deny may not apply there",
            nodes(ids)
        ),
        action: action.to_owned(),
        advice: Advice::Inspect,
    })
}

/// Returns the problems of nodes whose settings differ from those of most. A setting that a node's version does not
/// report is not compared with it.
fn differing_settings(digests: &BTreeMap<NodeId, &SettingDigests>) -> Vec<Problem> {
    let mut by_setting: BTreeMap<&str, BTreeMap<&str, Vec<NodeId>>> = BTreeMap::new();
    for (node, own) in digests {
        for (name, digest) in *own {
            by_setting.entry(name).or_default().entry(digest).or_default().push(*node);
        }
    }
    let mut by_nodes: BTreeMap<(Vec<NodeId>, Vec<NodeId>), Vec<&str>> = BTreeMap::new();
    for (name, by_digest) in by_setting {
        let mut sets: Vec<Vec<NodeId>> = by_digest.into_values().collect();
        sets.sort_by_key(|set| (Reverse(set.len()), set.first().copied()));
        if let [most, others @ ..] = &sets[..]
            && !others.is_empty()
        {
            by_nodes.entry((others.concat(), most.clone())).or_default().push(name);
        }
    }
    let problems = by_nodes.into_iter().map(|((others, most), names)| Problem {
        severity: Severity::Failing,
        // Earlier versions cannot read a new kind.
        kind: ProblemKind::NotReady,
        what: format!(
            "security settings on {} differ from those on {}, so a Deny may not apply everywhere: {}",
            nodes(&others),
            nodes(&most),
            names.join(", ")
        ),
        action: "give all nodes the same values, and restart those that you changed. During such a rolling restart, \
                 pass --allow-different-settings to --check and --wait"
            .to_owned(),
        advice: Advice::AlignSettings,
    });
    problems.collect()
}

/// Returns the notice about `total` stored ACLs that cannot match what they seem to name, with the first one's mistake.
pub fn mistaken_acls(total: usize, first: &str) -> Problem {
    Problem {
        severity: Severity::Notice,
        kind: ProblemKind::NotReady,
        what: format!("{} may never match: {first}", count(total as u64, "ACL", "ACLs")),
        action: "`chronik acl list` warns of each; replace those that are not meant literally".to_owned(),
        advice: Advice::Inspect,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restarted_node_is_not_healthy_until_it_is_compared() {
        let own = SettingDigests::from([("a".into(), "x".into())]);
        let found = |digests: &SettingDigests, epoch| {
            let comparison = SettingComparison::new((1, &own), &[((2, 7), digests.clone())].into());
            comparison.problems([(2, epoch)].into_iter()).first().map(|problem| problem.severity)
        };
        assert_eq!(found(&own, 7), None);
        assert_eq!(found(&own, 8), Some(Severity::AtRisk));
        assert_eq!(found(&SettingDigests::new(), 7), Some(Severity::Notice));
    }

    #[test]
    fn the_minority_is_named_with_its_settings() {
        let of = |values: &str| -> SettingDigests {
            ["a", "b", "c"]
                .into_iter()
                .zip(values.chars())
                .map(|(name, one)| (name.into(), one.into()))
                .collect()
        };
        let found = |all: [&str; 3]| {
            let all = all.map(of);
            differing_settings(&(1..).zip(&all).collect()).into_iter().map(|one| one.what).collect::<String>()
        };
        assert_eq!(found(["xyz", "xyz", "x"]), "");
        assert_eq!(
            found(["?y?", "xyz", "xyz"]),
            "security settings on node 1 differ from those on nodes 2 and 3, so a Deny may not apply everywhere: a, c"
        );
    }
}

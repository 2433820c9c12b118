//! The partitions that could not be read, and their description.

use std::collections::BTreeMap;

/// The reason for each partition that could not be read.
pub(super) type PartitionProblems = BTreeMap<i32, String>;

/// The most causes that are listed for unreadable partitions.
const CAUSES_MAX: usize = 5;

/// Names ascending partitions: `partition 3`, `partitions 0–4, 7`.
pub(super) fn name_partitions(partitions: impl IntoIterator<Item = i32>) -> String {
    let mut runs: Vec<(i32, i32)> = Vec::new();
    for partition in partitions {
        match runs.last_mut() {
            Some((_, last)) if *last + 1 == partition => *last = partition,
            _ => runs.push((partition, partition)),
        }
    }
    let is_one = matches!(runs.as_slice(), [(first, last)] if first == last);
    let run = |(first, last): &(i32, i32)| {
        if first == last { first.to_string() } else { format!("{first}–{last}") }
    };
    format!(
        "partition{} {}",
        if is_one { "" } else { "s" },
        runs.iter().map(run).collect::<Vec<_>>().join(", ")
    )
}

/// Names every unreadable partition, in one sentence for each cause.
pub(super) fn problem_lines(problems: &PartitionProblems) -> Vec<String> {
    let mut by_cause: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
    for (partition, reason) in problems {
        let is_listed = by_cause.len() < CAUSES_MAX || by_cause.contains_key(reason.as_str());
        by_cause.entry(if is_listed { reason } else { "other causes" }).or_default().push(*partition);
    }
    let line = |(reason, partitions): (&str, Vec<i32>)| {
        format!("Cannot read {}: {reason}.", name_partitions(partitions))
    };
    by_cause.into_iter().map(line).collect()
}

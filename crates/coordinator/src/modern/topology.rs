//! Validates a Streams topology, and derives its tasks and internal topics from the partition counts of its sources.

use std::collections::{BTreeMap, BTreeSet};

use chronik_base::ErrorCode;
use chronik_protocol::Str;
use chronik_protocol::messages::streams_group_heartbeat::{Subtopology, TopicInfo, Topology};

use crate::modern_request::{GroupError, require};
use crate::view::MetadataView;

/// The limits on a topology. Deriving the partition counts takes up to their product in steps.
const SUBTOPOLOGIES_MAX: usize = 1_000;
const TOPICS_MAX: usize = 10_000;
/// The maximum number of partitions that all subtopologies read. It bounds the tasks, and the responses that list them.
const INPUT_PARTITIONS_MAX: i64 = 100_000;
/// How many topics a status names.
const NAMED_MAX: usize = 3;

/// The status codes of StreamsGroupHeartbeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StreamsStatus {
    StaleTopology = 0,
    MissingSourceTopics = 1,
    IncorrectlyPartitionedTopics = 2,
    MissingInternalTopics = 3,
    ShutdownApplication = 4,
    AssignmentDelayed = 5,
    MissingClientTags = 6,
}

type TopologyProblem = (StreamsStatus, String);
type PartitionCounts = BTreeMap<Str, i32>;

/// A topology, applied to the existing topics.
#[derive(Debug, Default)]
pub(crate) struct ConfiguredTopology {
    /// The partition count that each source and internal topic has or needs. Empty if that is undecided.
    pub(crate) counts: PartitionCounts,
    /// Why no task can run.
    pub(crate) problem: Option<TopologyProblem>,
    /// The internal topics to create.
    pub(crate) missing: Vec<TopicInfo>,
}

/// Returns the topics that a subtopology reads.
pub(crate) fn inputs(subtopology: &Subtopology) -> impl Iterator<Item = &Str> {
    subtopology
        .source_topics
        .iter()
        .chain(subtopology.repartition_source_topics.iter().map(|topic| &topic.name))
}

fn internal_topics(topology: &Topology) -> impl Iterator<Item = &TopicInfo> {
    let subtopologies = topology.subtopologies.iter();
    subtopologies.flat_map(|one| one.repartition_source_topics.iter().chain(&one.state_changelog_topics))
}

/// Checks everything that does not depend on the existing topics. The subtopologies must be sorted by id.
pub(crate) fn validate(topology: &Topology) -> Result<(), GroupError> {
    let invalid = |message: String| Err(GroupError::new(ErrorCode::StreamsInvalidTopology, message));
    let all = &topology.subtopologies;
    let topics = |one: &Subtopology| {
        inputs(one).count() + one.repartition_sink_topics.len() + one.state_changelog_topics.len()
    };
    let topic_count: usize = all.iter().map(topics).sum();
    if all.len() > SUBTOPOLOGIES_MAX || topic_count > TOPICS_MAX {
        return invalid(format!(
            "The topology has {} subtopologies and {topic_count} topics, but the limits are {SUBTOPOLOGIES_MAX} and \
             {TOPICS_MAX}: split the application.",
            all.len()
        ));
    }
    let mut ids = BTreeSet::new();
    for one in all {
        let id = &one.subtopology_id;
        if let Some(topic) = one.state_changelog_topics.iter().find(|topic| topic.partitions != 0) {
            return invalid(format!(
                "Changelog topic {} must have an undefined partition count.",
                topic.name
            ));
        }
        require(
            one.source_topic_regex.is_empty(),
            "Regular expressions for source topics are not supported: use group.protocol=classic.",
        )?;
        if !ids.insert(id) {
            return invalid(format!("Subtopology {id} appears twice."));
        }
        if inputs(one).next().is_none() {
            return invalid(format!("No source topics found for subtopology {id}."));
        }
        let is_within =
            |indexes: &[i16], count| indexes.iter().all(|at| usize::try_from(*at).is_ok_and(|at| at < count));
        if !one.copartition_groups.iter().all(|group| {
            is_within(&group.source_topics, one.source_topics.len())
                && is_within(&group.repartition_source_topics, one.repartition_source_topics.len())
        }) {
            return invalid(format!(
                "A copartition group of subtopology {id} names a topic that it does not read."
            ));
        }
    }
    let mut counts = all.iter().flat_map(|one| &one.source_topics).map(|name| (name.clone(), 1)).collect();
    count_repartition_topics(topology, &mut counts);
    match all.iter().flat_map(inputs).find(|name| !counts.contains_key(*name)) {
        Some(name) => {
            invalid(format!("No source topic determines the partition count of repartition topic {name}."))
        }
        None => Ok(()),
    }
}

/// Returns the number of a subtopology's tasks: the highest partition count of the inputs that have one.
pub(super) fn task_count(subtopology: &Subtopology, counts: &PartitionCounts) -> Option<i32> {
    inputs(subtopology).filter_map(|name| counts.get(name)).max().copied()
}

/// A repartition topic without a fixed count gets the task count of the subtopology that writes it.
fn count_repartition_topics(topology: &Topology, counts: &mut PartitionCounts) {
    let fixed = topology.subtopologies.iter().flat_map(|one| &one.repartition_source_topics);
    counts.extend(
        fixed.filter(|topic| topic.partitions > 0).map(|topic| (topic.name.clone(), topic.partitions)),
    );
    let mut open: Vec<&Subtopology> = topology.subtopologies.iter().collect();
    loop {
        let before = open.len();
        open.retain(|one| {
            let Some(count) = task_count(one, counts) else { return true };
            for sink in &one.repartition_sink_topics {
                counts.entry(sink.clone()).or_insert(count);
            }
            false
        });
        if open.len() == before {
            return;
        }
    }
}

/// Gives the repartition topics of each copartition group the count of its other topics.
fn copartition(topology: &Topology, counts: &mut PartitionCounts) -> Result<(), TopologyProblem> {
    for one in &topology.subtopologies {
        for group in &one.copartition_groups {
            let at = |index: &i16| usize::try_from(*index).unwrap_or(usize::MAX);
            let repartitioned = group.repartition_source_topics.iter();
            let (fixed, flexible): (Vec<&TopicInfo>, Vec<&TopicInfo>) = repartitioned
                .filter_map(|index| one.repartition_source_topics.get(at(index)))
                .partition(|topic| topic.partitions > 0);
            let sources = group.source_topics.iter().filter_map(|index| one.source_topics.get(at(index)));
            let given = sources.chain(fixed.iter().map(|topic| &topic.name));
            let given: BTreeMap<&Str, i32> =
                given.filter_map(|name| Some((name, *counts.get(name)?))).collect();
            let first = given.first_key_value().map(|(name, count)| (*name, *count));
            if let Some((name, count)) = first
                && let Some((other, other_count)) = given.iter().find(|(_, other)| **other != count)
            {
                let message = format!(
                    "Topics that are joined must have the same number of partitions, but {name} has {count} and \
                     {other} has {other_count}."
                );
                return Err((StreamsStatus::IncorrectlyPartitionedTopics, message));
            }
            let highest = flexible.iter().filter_map(|topic| counts.get(&topic.name)).max().copied();
            if let Some(count) = first.map(|(_, count)| count).or(highest) {
                counts.extend(flexible.iter().map(|topic| (topic.name.clone(), count)));
            }
        }
    }
    Ok(())
}

/// Applies a valid topology to the existing topics.
pub(super) fn configure(topology: &Topology, metadata: &dyn MetadataView) -> ConfiguredTopology {
    try_configure(topology, metadata).unwrap_or_else(|problem| ConfiguredTopology {
        problem: Some(problem),
        ..ConfiguredTopology::default()
    })
}

fn try_configure(
    topology: &Topology,
    metadata: &dyn MetadataView,
) -> Result<ConfiguredTopology, TopologyProblem> {
    let (mut counts, mut absent) = (PartitionCounts::new(), BTreeSet::new());
    for name in topology.subtopologies.iter().flat_map(|one| &one.source_topics) {
        match metadata.topic(name) {
            Some(topic) => drop(counts.insert(name.clone(), topic.partitions)),
            None => drop(absent.insert(name)),
        }
    }
    if !absent.is_empty() {
        let message = format!("Source topics {} are missing.", summarize(absent.into_iter()));
        return Err((StreamsStatus::MissingSourceTopics, message));
    }
    count_repartition_topics(topology, &mut counts);
    copartition(topology, &mut counts)?;
    let read = topology.subtopologies.iter().flat_map(inputs).filter_map(|name| counts.get(name));
    let read: i64 = read.copied().map(i64::from).sum();
    if read > INPUT_PARTITIONS_MAX {
        let message = format!(
            "The subtopologies read {read} partitions, but the limit is {INPUT_PARTITIONS_MAX}: split the application."
        );
        return Err((StreamsStatus::IncorrectlyPartitionedTopics, message));
    }
    for one in &topology.subtopologies {
        let count = task_count(one, &counts).unwrap_or(0);
        for changelog in &one.state_changelog_topics {
            // A source topic can serve as a changelog, and keeps its count.
            counts.entry(changelog.name.clone()).or_insert(count);
        }
    }
    let mut missing = BTreeMap::new();
    for topic in internal_topics(topology) {
        let partitions = counts.get(&topic.name).copied().unwrap_or(0);
        match metadata.topic(&topic.name) {
            None => drop(missing.insert(&topic.name, TopicInfo { partitions, ..topic.clone() })),
            Some(found) if found.partitions == partitions => {}
            Some(found) => {
                let message = format!(
                    "Existing topic {} has {} partitions, but the topology needs {partitions}: reset the application.",
                    topic.name, found.partitions
                );
                return Err((StreamsStatus::IncorrectlyPartitionedTopics, message));
            }
        }
    }
    let problem = (!missing.is_empty()).then(|| {
        let names = summarize(missing.keys().copied());
        (StreamsStatus::MissingInternalTopics, format!("Internal topics are missing: {names}"))
    });
    Ok(ConfiguredTopology { counts, problem, missing: missing.into_values().collect() })
}

fn summarize<'a>(names: impl ExactSizeIterator<Item = &'a Str>) -> String {
    let more = names.len().saturating_sub(NAMED_MAX);
    let named = names.take(NAMED_MAX).map(Str::as_str).collect::<Vec<_>>().join(", ");
    if more > 0 { format!("{named} and {more} more") } else { named }
}

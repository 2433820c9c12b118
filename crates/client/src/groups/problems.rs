//! Explains why members get no records.

use std::collections::{BTreeMap, BTreeSet};

use chronik_base::ErrorCode;

use super::{GroupDescription, GroupMember, GroupType};
use crate::{Client, ClientError};

/// The member epoch of a static member that has left and may return (KIP-848).
const STATIC_MEMBER_LEFT: i32 = -2;

/// The maximum number of names in a message.
const NAMES_MAX: usize = 4;

const PENDING: &str = "its assignment is pending, and arrives with one of its next heartbeats";

/// The partition count of each topic, which is 0 if it does not exist. Topics whose metadata is denied are omitted.
pub(super) type PartitionCounts = BTreeMap<String, i32>;

impl Client {
    pub(super) async fn partition_counts(
        &self,
        topics: BTreeSet<&str>,
    ) -> Result<PartitionCounts, ClientError> {
        let mut counts = PartitionCounts::new();
        if topics.is_empty() {
            return Ok(counts);
        }
        for topic in self.metadata(Some(&Vec::from_iter(topics)), false).await?.topics {
            if topic.error_code != ErrorCode::TopicAuthorizationFailed.code() {
                let name = topic.name.as_deref().unwrap_or_default().to_owned();
                counts.insert(name, i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX));
            }
        }
        Ok(counts)
    }

    /// Sets [`GroupMember::problem`].
    pub(super) async fn find_problems(&self, group: &mut GroupDescription) -> Result<(), ClientError> {
        let mut topics = BTreeSet::new();
        for member in group.members.iter().filter(|member| member.partitions.is_empty()) {
            topics.extend(member.topics.iter().flatten().map(String::as_str));
        }
        if let Some(topology) = group.topology.as_ref().filter(|_| group.state == "NotReady") {
            topics.extend(topology.source_topics.iter().chain(&topology.internal_topics).map(String::as_str));
        }
        let problems = problems(group, &self.partition_counts(topics).await?);
        for (member, problem) in group.members.iter_mut().zip(problems) {
            member.problem = problem;
        }
        Ok(())
    }
}

/// Returns the problem of each member.
fn problems(group: &GroupDescription, counts: &PartitionCounts) -> Vec<Option<String>> {
    let is_behind = |member: &&GroupMember| (Some(0)..group.assignment_epoch).contains(&member.epoch);
    let behind: Vec<&str> = group.members.iter().filter(is_behind).map(|member| member.id.as_str()).collect();
    let busy = || group.members.iter().filter(|member| !target(member).is_empty());
    let (mut owners, mut subscribers) = (BTreeMap::new(), BTreeMap::new());
    for member in &group.members {
        owners.extend(member.partitions.iter().map(|name| (name.as_str(), member.id.as_str())));
        *subscribers.entry(&member.topics).or_default() += 1;
    }
    let diagnosis = GroupDiagnosis {
        owners,
        subscribers,
        group,
        counts,
        not_ready: not_ready(group, counts),
        revoking: listed(&behind),
        has_assignments: busy().next().is_some(),
        matching: busy().filter_map(|member| member.regex.as_deref()).collect(),
    };
    group.members.iter().map(|member| diagnosis.of(member)).collect()
}

/// What the problems of all members depend on.
struct GroupDiagnosis<'a> {
    group: &'a GroupDescription,
    counts: &'a PartitionCounts,
    not_ready: Option<String>,
    /// The member id by partition. A partition that is being revoked has none.
    owners: BTreeMap<&'a str, &'a str>,
    /// The number of members with each subscription.
    subscribers: BTreeMap<&'a Option<Vec<String>>, usize>,
    /// The members that have not reached the assignment epoch, which they do by revoking partitions.
    revoking: String,
    has_assignments: bool,
    /// The regular expressions of members that have partitions.
    matching: BTreeSet<&'a str>,
}

impl GroupDiagnosis<'_> {
    fn of(&self, member: &GroupMember) -> Option<String> {
        let group = self.group;
        if member.epoch == Some(STATIC_MEMBER_LEFT) {
            let text = "this static member has left; its partitions are not consumed until it returns or its \
                        session expires";
            return Some(text.to_owned());
        }
        if self.not_ready.is_some() {
            return self.not_ready.clone();
        }
        let assigned: BTreeSet<&str> = member.partitions.iter().map(String::as_str).collect();
        let awaited = target(member).iter().map(String::as_str).filter(|name| !assigned.contains(name));
        let awaited: Vec<&str> = awaited.collect();
        if let Some((name, owner)) = awaited.iter().find_map(|name| self.owners.get_key_value(name)) {
            return Some(format!("waits for member {owner} to revoke {name}"));
        }
        if !awaited.is_empty() {
            if member.epoch < group.assignment_epoch || self.revoking.is_empty() {
                return assigned.is_empty().then(|| PENDING.to_owned());
            }
            let (awaited, revoking) = (listed(&awaited), &self.revoking);
            return Some(format!("waits for another member to revoke {awaited}; still revoking: {revoking}"));
        }
        if !assigned.is_empty() {
            return None;
        }
        if group.r#type == GroupType::Classic && group.state != "Stable" {
            return member.topics.is_some().then(|| "the group is rebalancing".to_owned());
        }
        self.without_partitions(member)
    }

    fn without_partitions(&self, member: &GroupMember) -> Option<String> {
        let group = self.group;
        let is_pending = group.assignment_epoch < group.epoch;
        if group.r#type == GroupType::Streams {
            let text = "it has no active task: the group has more members than tasks";
            return Some(if is_pending || !self.has_assignments { PENDING } else { text }.to_owned());
        }
        let topics: Vec<&str> = member.topics.as_ref()?.iter().map(String::as_str).collect();
        let Some(partitions) = topics.iter().try_fold(0_usize, |sum, topic| {
            Some(sum.saturating_add(usize::try_from(*self.counts.get(*topic)?).ok()?))
        }) else {
            return Some(
                "it has no partition, and subscribes to a topic that you may not describe".to_owned(),
            );
        };
        let members = self.subscribers.get(&member.topics).copied().unwrap_or(0);
        Some(match member.regex.as_deref() {
            None if topics.is_empty() => "it subscribes to no topic, or its pattern matches none".to_owned(),
            None if partitions == 0 => format!("no subscribed topic exists: {}", listed(&topics)),
            // Members of a share group share partitions, so each gets one.
            _ if is_pending || group.r#type == GroupType::Share => PENDING.to_owned(),
            Some(regex) if partitions == 0 && !self.has_assignments => {
                format!("no topic that the member may describe matches {regex}")
            }
            Some(regex) if partitions == 0 && !self.matching.contains(regex) => {
                format!("no topic matches {regex}, or other members have all matching partitions")
            }
            None if members > partitions => {
                format!("its topics have more members ({members}) than partitions ({partitions})")
            }
            _ => "other members have all partitions of its topics".to_owned(),
        })
    }
}

fn target(member: &GroupMember) -> &[String] {
    member.target_partitions.as_ref().unwrap_or(&member.partitions)
}

/// Returns why a Streams group assigns no tasks.
fn not_ready(group: &GroupDescription, counts: &PartitionCounts) -> Option<String> {
    let topology = group.topology.as_ref().filter(|_| group.state == "NotReady")?;
    let missing = |topics: &[String]| {
        let missing = topics.iter().map(String::as_str).filter(|topic| counts.get(*topic) == Some(&0));
        Some(listed(&missing.collect::<Vec<_>>())).filter(|names| !names.is_empty())
    };
    Some(match (missing(&topology.source_topics), missing(&topology.internal_topics)) {
        (Some(names), _) => format!("source topics are missing: {names}"),
        (_, Some(names)) => format!(
            "internal topics are missing: {names}; the broker creates them if the source topics are \
             copartitioned and the application may create topics"
        ),
        _ => "the topics do not fit the topology: check that their partition counts match, and that each \
              source pattern matches a topic"
            .to_owned(),
    })
}

pub(super) fn listed(names: &[&str]) -> String {
    match names.split_at_checked(NAMES_MAX) {
        Some((shown, rest)) if !rest.is_empty() => format!("{} and {} more", shown.join(", "), rest.len()),
        _ => names.join(", "),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::TopologyTopics;

    fn words(text: &str) -> Vec<String> {
        text.split_whitespace().map(str::to_owned).collect()
    }

    fn member(epoch: i32, topics: &str, assigned: &str, target: &str) -> GroupMember {
        GroupMember {
            id: format!("at-{epoch}"),
            epoch: Some(epoch),
            topics: Some(words(topics)),
            partitions: words(assigned),
            target_partitions: Some(words(target)),
            ..Default::default()
        }
    }

    fn group(members: &[&GroupMember]) -> GroupDescription {
        let members = members.iter().copied().cloned().collect();
        let (epoch, assignment_epoch) = (Some(5), Some(5));
        GroupDescription {
            r#type: GroupType::Consumer,
            epoch,
            assignment_epoch,
            members,
            ..Default::default()
        }
    }

    #[track_caller]
    fn assert_first(group: &GroupDescription, expected: &str) {
        let counts = PartitionCounts::from([("t".to_owned(), 1), ("gone".to_owned(), 0)]);
        let problem = problems(group, &counts).remove(0).unwrap_or("none".to_owned());
        assert!(problem.contains(expected), "{problem}");
    }

    #[test]
    fn idle_consumers_are_explained() {
        let (busy, idle) = (member(5, "t", "t-0", "t-0"), member(5, "t", "", ""));
        let by_regex = GroupMember { regex: Some("x.*".to_owned()), ..member(5, "", "", "") };
        assert_first(&group(&[&busy, &idle]), "none");
        assert_first(&group(&[&idle, &busy]), "more members (2) than partitions (1)");
        assert_first(&GroupDescription { epoch: Some(6), ..group(&[&idle, &busy]) }, "pending");
        assert_first(&group(&[&member(4, "t", "", "t-0")]), "pending");
        assert_first(&group(&[&member(5, "gone", "", "")]), "no subscribed topic exists: gone");
        assert_first(&group(&[&member(5, "denied", "", "")]), "may not describe");
        assert_first(&group(&[&by_regex]), "may describe matches x.*");
        assert_first(&group(&[&member(-2, "t", "t-0", "t-0")]), "static member has left");
        assert_first(
            &group(&[&member(5, "t", "", "t-0"), &member(4, "t", "t-0", "")]),
            "member at-4 to revoke t-0",
        );
        let handover = group(&[&member(5, "t", "", "t-0"), &member(4, "t", "", "")]);
        assert_first(&handover, "revoke t-0; still revoking: at-4");
    }

    #[test]
    fn missing_streams_topics_are_named() {
        let streams = |sources, internal| GroupDescription {
            r#type: GroupType::Streams,
            state: "NotReady".to_owned(),
            topology: Some(TopologyTopics {
                source_topics: words(sources),
                internal_topics: words(internal),
            }),
            ..group(&[&member(5, "", "", "")])
        };
        assert_first(&streams("t gone", ""), "source topics are missing: gone");
        assert_first(&streams("t", "gone"), "internal topics are missing: gone");
        assert_first(&streams("t", "t"), "partition counts");
    }
}

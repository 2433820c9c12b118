//! Explains why a share group withholds or drops records. This also concerns HTTP workers, which are not members.

use std::collections::BTreeMap;

use chronik_base::ErrorCode;

use super::problems::listed;
use super::{GroupDescription, GroupOffset, QueueCounts};
use crate::read::LATEST;
use crate::{Client, ClientError, ConfigOwner, DEAD_LETTER_TOPIC, TopicPartition};

const MAX_LOCKS: &str = "share.partition.max.record.locks";
const ISOLATION_LEVEL: &str = "share.isolation.level";
const CLEANUP_POLICY: &str = "cleanup.policy";
const DEAD_LETTER_ENABLE: &str = "errors.deadletterqueue.group.enable";

/// A record that has used this much of its topic's retention is at risk.
const RETENTION_PERCENT_MAX: i32 = 75;

impl Client {
    /// Returns [`GroupDescription::warnings`] for a share group whose lag is known.
    pub(super) async fn share_warnings(&self, group: &GroupDescription) -> Result<Vec<String>, ClientError> {
        let keys = [MAX_LOCKS, ISOLATION_LEVEL, DEAD_LETTER_TOPIC];
        let configs = match self.configs(ConfigOwner::Group(&group.group), Some(&keys)).await {
            Err(ClientError::Refused { .. }) => Vec::new(),
            configs => configs?,
        };
        let configs: Vec<(String, String)> = configs
            .iter()
            .filter_map(|config| Some((config.name.to_string(), config.value.as_deref()?.to_owned())))
            .collect();
        let mut warnings = Vec::from_iter(group.queues.iter().flat_map(queue_warnings));
        if value_of(&configs, ISOLATION_LEVEL) == Some("read_committed") {
            // These are read after the end offsets, so new records do not look like a transaction.
            let stable = self.stable_offsets_at(&Vec::from_iter(group.partitions()), LATEST).await?;
            warnings.extend(open_transactions(&group.offsets, &stable));
        }
        let max_locks = value_of(&configs, MAX_LOCKS).and_then(|value| value.parse().ok());
        warnings.extend(max_locks.and_then(|max_locks| lock_limit(&group.queues, max_locks)));
        if group.offsets.iter().any(|offset| Some(&*offset.topic) == value_of(&configs, DEAD_LETTER_TOPIC)) {
            warnings.push("the group reads its own dead-letter topic, so a failed record returns forever; use another group".to_owned());
        }
        warnings.extend(self.dead_letter_warning(&configs).await);
        Ok(warnings)
    }

    /// Returns a warning if these group configs name a dead-letter topic that is known to be unusable.
    pub async fn dead_letter_warning(&self, configs: &[(String, String)]) -> Option<String> {
        let topic = value_of(configs, DEAD_LETTER_TOPIC).filter(|topic| !topic.is_empty())?;
        let effect = "records that are rejected or reach the delivery limit are dropped";
        match self.configs(ConfigOwner::Topic(topic), Some(&[DEAD_LETTER_ENABLE, CLEANUP_POLICY])).await {
            Ok(found) => {
let value = |name| found.iter().find(|config| &*config.name == name)?.value.as_deref();
if value(DEAD_LETTER_ENABLE)? != "true" {
 return Some(format!("the dead-letter topic {topic} lacks {DEAD_LETTER_ENABLE}=true, so {effect}; set it with \
                         `chronik topic alter`"));
}
value(CLEANUP_POLICY)?.contains("compact").then(|| format!("the dead-letter topic {topic} is compacted, so it loses letters with equal keys or without a \
                         value; run `chronik topic alter {topic} --set {CLEANUP_POLICY}=delete`"))
}
            Err(error) => (error.code() == Some(ErrorCode::UnknownTopicOrPartition)).then(|| {
                format!(
                    "the dead-letter topic {topic} does not exist, so {effect}, unless the brokers have \
                     errors.deadletterqueue.auto.create.topics.enable=true; create it with {DEAD_LETTER_ENABLE}=true"
                )
            }),
        }
    }
}

fn value_of<'a>(configs: &'a [(String, String)], key: &str) -> Option<&'a str> {
    configs.iter().find(|(name, _)| name == key).map(|(_, value)| value.as_str())
}

fn listed_if_any(names: &[String]) -> Option<String> {
    (!names.is_empty()).then(|| listed(&Vec::from_iter(names.iter().map(String::as_str))))
}

fn open_transactions(offsets: &[GroupOffset], stable: &BTreeMap<TopicPartition, i64>) -> Option<String> {
    let blocked = offsets.iter().filter_map(|GroupOffset { topic, partition, end, .. }| {
        let stable = *stable.get(&(topic.clone(), *partition))?;
        (Some(stable) < *end).then(|| format!("{topic}-{partition} from offset {stable}"))
    });
    Some(format!(
        "an open transaction delays the records of {} until it ends, because {ISOLATION_LEVEL} is read_committed; \
         see `chronik transaction list`",
        listed_if_any(&Vec::from_iter(blocked))?
    ))
}

fn lock_limit(queues: &[QueueCounts], max_locks: i64) -> Option<String> {
    let names = queues.iter().flat_map(|queue| {
        queue
            .locks
            .iter()
            .filter(|(_, held)| *held >= max_locks)
            .map(|(partition, _)| format!("{}-{partition}", queue.topic))
    });
    Some(format!(
        "workers hold {MAX_LOCKS} ({max_locks}) records of {}, and get no others from there; acknowledge records sooner \
         or raise the limit",
        listed_if_any(&Vec::from_iter(names))?
    ))
}

fn queue_warnings(queue: &QueueCounts) -> Vec<String> {
    let (QueueCounts { topic, dropped, .. }, mut warnings) = (queue, Vec::new());
    if queue.retention_percent >= RETENTION_PERCENT_MAX {
        let remedy = match (queue.ready, queue.delayed) {
            (_, 0) => "add workers",
            (0, _) => "use shorter delays",
            _ => "add workers or use shorter delays",
        };
        warnings.push(format!("retention may delete incomplete records of {topic}: they need {}% of retention.ms or retention.bytes; \
             raise those, or {remedy}", queue.retention_percent));
    }
    let reasons = [
        (dropped.rejected, "rejected"),
        (dropped.delivery_limit, "at the delivery limit"),
        (dropped.retention, "by retention or DeleteRecords"),
        (dropped.compaction, "by compaction"),
    ];
    let reasons = Vec::from_iter(
        reasons.iter().filter(|(count, _)| *count > 0).map(|(count, why)| format!("{count} {why}")),
    );
    if !reasons.is_empty() {
        warnings
            .push(format!("records of {topic} were dropped without dead letters: {}", reasons.join(", ")));
    }
    if queue.invalid_due_times > 0 {
        warnings.push(format!("records of {topic} had an invalid due time, and were not delayed: {}; share.delay.header takes milliseconds \
             since the Unix epoch, or RFC 3339", queue.invalid_due_times));
    }
    let name = |partition: &i32| format!("{topic}-{partition}");
    let mut problems: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    queue
        .problems
        .iter()
        .for_each(|(partition, text)| problems.entry(text).or_default().push(name(partition)));
    problems.insert(
        "the counts lack its records, because its leader did not report them in time",
        queue.unreported_partitions.iter().map(name).collect(),
    );
    warnings.extend(
        problems.iter().filter_map(|(text, names)| Some(format!("{}: {text}", listed_if_any(names)?))),
    );
    warnings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_affected_partitions_are_named() {
        let key = |partition| ("t".to_owned(), partition);
        let offset = |partition, end| GroupOffset {
            end: Some(end),
            lag: Some(end),
            ..GroupOffset::uncommitted(key(partition))
        };
        let offsets = [offset(0, 100), offset(1, 101)];
        let queues =
            [QueueCounts { topic: "t".to_owned(), locks: vec![(0, 99), (1, 100)], ..QueueCounts::default() }];
        assert!(lock_limit(&queues, 100).unwrap().contains("records of t-1, and"));
        assert_eq!(lock_limit(&queues, 101), None);
        let stable = |first| BTreeMap::from([(key(0), first), (key(1), 105)]);
        assert!(open_transactions(&offsets, &stable(7)).unwrap().contains("of t-0 from offset 7 until"));
        assert_eq!(open_transactions(&offsets, &stable(100)), None);
    }
}

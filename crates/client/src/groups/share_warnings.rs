//! Explains why a share group withholds or drops records. This also concerns HTTP workers, which are not members.

use std::collections::BTreeMap;

use chronik_base::ErrorCode;

use super::problems::listed;
use super::{GroupDescription, GroupOffset};
use crate::read::LATEST;
use crate::{Client, ClientError, ConfigOwner, TopicPartition};

const MAX_LOCKS: &str = "share.partition.max.record.locks";
const ISOLATION_LEVEL: &str = "share.isolation.level";
const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";
const DEAD_LETTER_ENABLE: &str = "errors.deadletterqueue.group.enable";

impl Client {
    /// Returns [`GroupDescription::warnings`] for a share group whose lag is known.
    pub(super) async fn share_warnings(&self, group: &GroupDescription) -> Result<Vec<String>, ClientError> {
        let keys = [MAX_LOCKS, ISOLATION_LEVEL, DEAD_LETTER_TOPIC];
        let configs = match self.configs(ConfigOwner::Group(&group.group), Some(&keys)).await {
            Err(ClientError::Refused { .. }) => return Ok(Vec::new()),
            configs => configs?,
        };
        let configs: Vec<(String, String)> = configs
            .iter()
            .filter_map(|config| Some((config.name.to_string(), config.value.as_deref()?.to_owned())))
            .collect();
        let mut warnings = Vec::new();
        if value_of(&configs, ISOLATION_LEVEL) == Some("read_committed") {
            // These are read after the end offsets, so new records do not look like a transaction.
            let stable = self.stable_offsets_at(&Vec::from_iter(group.partitions()), LATEST).await?;
            warnings.extend(open_transactions(&group.offsets, &stable));
        }
        let max_locks = value_of(&configs, MAX_LOCKS).and_then(|value| value.parse().ok());
        warnings.extend(max_locks.and_then(|max_locks| lock_limit(&group.offsets, max_locks)));
        warnings.extend(self.dead_letter_warning(&configs).await);
        Ok(warnings)
    }

    /// Returns a warning if these group configs name a dead-letter topic that is known to be unusable.
    pub async fn dead_letter_warning(&self, configs: &[(String, String)]) -> Option<String> {
        let topic = value_of(configs, DEAD_LETTER_TOPIC).filter(|topic| !topic.is_empty())?;
        let effect = "records that are rejected or reach the delivery limit are dropped";
        match self.configs(ConfigOwner::Topic(topic), Some(&[DEAD_LETTER_ENABLE])).await {
            Ok(found) => {
                let enable = found.iter().find(|config| &*config.name == DEAD_LETTER_ENABLE)?;
                (enable.value.as_deref() != Some("true")).then(|| {
                    format!(
                        "the dead-letter topic {topic} lacks {DEAD_LETTER_ENABLE}=true, so {effect}; set it with \
                         `chronik topic alter`"
                    )
                })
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

/// No API reports the number of locks. The lag is its upper bound, so a lower lag rules the limit out.
fn lock_limit(offsets: &[GroupOffset], max_locks: i64) -> Option<String> {
    let behind = offsets.iter().filter(|offset| offset.lag > Some(max_locks));
    let names = behind.map(|offset| format!("{}-{}", offset.topic, offset.partition));
    Some(format!(
        "the lag of {} exceeds {MAX_LOCKS} ({max_locks}). A partition delivers no new records while that many are \
         delivered but incomplete, and brokers do not report that count. If consumers get no records, acknowledge \
         records sooner or raise the limit",
        listed_if_any(&Vec::from_iter(names))?
    ))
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
        assert!(lock_limit(&offsets, 100).unwrap().contains("lag of t-1 exceeds"));
        assert_eq!(lock_limit(&offsets, 101), None);
        let stable = |first| BTreeMap::from([(key(0), first), (key(1), 105)]);
        assert!(open_transactions(&offsets, &stable(7)).unwrap().contains("of t-0 from offset 7 until"));
        assert_eq!(open_transactions(&offsets, &stable(100)), None);
    }
}

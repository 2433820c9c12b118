//! Validates the topics, groups and configs of a file.

use std::collections::BTreeMap;

use chronik_config::typed_value;
use serde_saphyr::Spanned;

use super::checker::{SpecChecker, check_length};
use super::document::{ConfigEntries, DeclaredGroup, DeclaredTopic};
use crate::configs::{ConfigLevel, ConfigValues};
use crate::spec::{TopicSpec, is_system_topic};

/// The name and the place of the topics so far, by the form in which two names collide.
pub(super) type TopicNames = BTreeMap<String, (String, String)>;

pub(super) fn topics(
    checker: &mut SpecChecker<'_>,
    entries: &[Spanned<DeclaredTopic>],
    names: &mut TopicNames,
) -> BTreeMap<String, TopicSpec> {
    let (mut topics, mut lines) = (BTreeMap::new(), BTreeMap::new());
    for entry in entries {
        topics.extend(checker.check(entry, |checker, topic| {
            let spec = TopicSpec {
                partitions: count(checker, "partitions", topic.partitions.as_ref()),
                replication_factor: count(checker, "replication_factor", topic.replication_factor.as_ref()),
                configs: configs(checker, ConfigLevel::Topic, &topic.configs),
            };
            let name = chronik_base::topic_name(&topic.name)?;
            if is_system_topic(&name) {
                return Err(format!("the cluster manages the topic {name} itself: remove the entry"));
            }
            if let Some(line) = lines.insert(name.clone(), entry.defined.line()) {
                return Err(format!("topic {name} is already declared in line {line}"));
            }
            match names.entry(name.replace('.', "_")).or_insert_with(|| (name.clone(), checker.place(entry)))
            {
                (first, place) if *first != name => {
                    Err(format!("topic {name} collides with {first} at {place}: rename one"))
                }
                _ => Ok((name, spec)),
            }
        }));
    }
    topics
}

pub(super) fn groups(
    checker: &mut SpecChecker<'_>,
    entries: &[Spanned<DeclaredGroup>],
) -> BTreeMap<String, ConfigValues> {
    let (mut groups, mut lines) = (BTreeMap::new(), BTreeMap::new());
    for entry in entries {
        groups.extend(checker.check(entry, |checker, group| {
            let (name, configs) = (&group.name, configs(checker, ConfigLevel::Group, &group.configs));
            check_length(name)?;
            if name.is_empty() {
                return Err("the group has no name: write its group id".to_owned());
            }
            match lines.insert(name.clone(), entry.defined.line()) {
                Some(line) => Err(format!("group {name} is already declared in line {line}")),
                None => Ok((name.clone(), configs)),
            }
        }));
    }
    groups
}

fn count<T: Copy + Into<i32>>(
    checker: &mut SpecChecker<'_>,
    key: &str,
    entry: Option<&Spanned<T>>,
) -> Option<T> {
    checker.check(entry?, |_, count| match (*count).into() {
        1.. => Ok(*count),
        other => Err(format!("{key} is {other}: use at least 1, or omit it for the cluster's default")),
    })
}

pub(super) fn configs(
    checker: &mut SpecChecker<'_>,
    level: ConfigLevel,
    entries: &ConfigEntries,
) -> ConfigValues {
    let mut configs = ConfigValues::new();
    let prefix = if level == ConfigLevel::Cluster { "log." } else { "" };
    let mut difference = None;
    for (name, entry) in entries {
        match name.strip_prefix(prefix) {
            Some("message.format.version" | "message.downconversion.enable") => {
                checker.warn(entry, &format!("ignored {name}, which Kafka 4 removed as well"));
                continue;
            }
            Some("message.timestamp.difference.max.ms") => {
                difference = Some((name, entry));
                continue;
            }
            _ => {}
        }
        configs.extend(checker.check(entry, |checker, text| {
            check_length(name).and(check_length(text))?;
            let typed = typed_value(name, text).map_err(|error| error.to_string())?;
            if let Some(warning) = &typed.warning {
                checker.warn(entry, warning);
            }
            Ok((name.clone(), level.canonical(name, &typed.value)?))
        }));
    }
    if let Some((old, entry)) = difference {
        // KIP-937 split it in two. As in Kafka 3, it applies to each direction that has no limit of its own.
        let names = ["before", "after"].map(|side| format!("{prefix}message.timestamp.{side}.max.ms"));
        checker.warn(entry, &format!("{old} is read as {}, which replace it", names.join(" and ")));
        for name in names {
            if configs.get(&name).is_none_or(|value| *value == i64::MAX.to_string()) {
                configs.extend(
                    checker.check(entry, |_, text| Ok((name.clone(), level.canonical(&name, text)?))),
                );
            }
        }
    }
    configs
}

//! The entries of `container.topics`, in the syntax of `KAFKA_CREATE_TOPICS`.

use std::str::FromStr;

use crate::value::{FromValue, Value};

const SYNTAX: &str =
    "expected NAME[:PARTITIONS[:REPLICAS[:compact|delete|compact+delete]]], with commas between topics";

/// A topic that the node creates at startup, unless it exists.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ContainerTopic {
    /// The topic's name.
    pub name: String,
    /// The partition count, or `None` for the default.
    pub partitions: Option<i32>,
    /// The replication factor, or `None` for the default.
    pub replication_factor: Option<i16>,
    /// `cleanup.policy`, or `None` for the default.
    pub cleanup_policy: Option<String>,
}

impl ContainerTopic {
    /// Validates the entries of the setting.
    pub(crate) fn validate(entries: &[String]) -> Result<(), String> {
        let mut pairs = entries.iter().zip(entries.iter().skip(1));
        if let Some((entry, next)) = pairs.find(|(entry, next)| continues_policy(entry, next)) {
            return Err(format!(
                "{next:?} is ambiguous: write {entry}+{next} for both policies, or {next}:1 for a topic"
            ));
        }
        entries.iter().try_for_each(|entry| Self::parse(entry).map(drop))
    }

    /// Replaces the comma of each `compact,delete` with `+`, so that only topics are separated by commas.
    pub(crate) fn join_policies(list: &str) -> String {
        let (mut joined, mut previous) = (String::new(), "");
        for part in list.split(',').map(str::trim) {
            if !joined.is_empty() {
                joined.push(if continues_policy(previous, part) { '+' } else { ',' });
            }
            joined.push_str(part);
            previous = part;
        }
        joined
    }

    /// Parses one entry.
    fn parse(text: &str) -> Result<Self, String> {
        let mut fields = text.splitn(4, ':').map(str::trim);
        let mut next = || fields.next().filter(|field| !field.is_empty());
        let invalid = |field: &str| format!("invalid {field} in {text:?}: {SYNTAX}");
        Ok(Self {
            name: chronik_base::topic_name(next().unwrap_or_default()).map_err(|_| invalid("name"))?,
            partitions: next().map(|n| positive(n).ok_or_else(|| invalid("partition count"))).transpose()?,
            replication_factor: next()
                .map(|n| positive(n).ok_or_else(|| invalid("replication factor")))
                .transpose()?,
            cleanup_policy: match next() {
                policy @ (None | Some("compact" | "delete")) => policy.map(str::to_owned),
                Some("compact+delete" | "delete+compact") => Some("compact,delete".to_owned()),
                Some(_) => return Err(invalid("cleanup policy")),
            },
        })
    }
}

fn continues_policy(entry: &str, next: &str) -> bool {
    entry.split(':').nth(3).is_some() && matches!(next, "compact" | "delete")
}

fn positive<T: FromStr + Default + Ord>(text: &str) -> Option<T> {
    text.parse().ok().filter(|number| *number > T::default())
}

impl FromValue for Vec<ContainerTopic> {
    fn from_value(value: Option<&Value>) -> Option<Self> {
        Vec::<String>::from_value(value)?.iter().map(|entry| ContainerTopic::parse(entry).ok()).collect()
    }
}

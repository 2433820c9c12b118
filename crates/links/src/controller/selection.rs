//! Which of the source's topics a link mirrors, and whether a mirror still has its source.

use chronik_base::ErrorCode;
use chronik_context::topic_names::{SCHEMAS_TOPIC, is_internal, is_reserved};
use chronik_meta::{Image, Link, MirrorStopCause, glob_matches};
use chronik_status::{LinkNotice, LinkSyncStatus};

use crate::context::MirrorTopic;
use crate::source::{SourceMetadata, SourceTopic};

/// Brokers and their tools keep their own state in such topics, without marking them as internal.
const INTERNAL_PREFIXES: [&str; 3] = ["__", "_confluent", "_redpanda"];

const EXISTS: &str = "it already exists in this cluster";

/// Returns the source's topics that need a mirror, and notes the matching ones that get none.
pub(crate) fn select_new<'a>(
    image: &Image,
    link: &Link,
    audit_topic: Option<&str>,
    metadata: &'a SourceMetadata,
    status: &mut LinkSyncStatus,
) -> Vec<&'a str> {
    let mut selected = Vec::new();
    for (name, topic) in &metadata.topics {
        let linked = image.topic(name).and_then(|topic| image.linked_topic(&topic.id));
        let is_own = linked.is_some_and(|linked| linked.link == link.id);
        let is_kafkas =
            is_internal(name) || is_reserved(name) || topic.as_ref().is_ok_and(|topic| topic.is_internal);
        let is_synced = name == SCHEMAS_TOPIC && link.settings.syncs_schemas;
        // The records of any mirror may need the schemas.
        let is_wanted = link.settings.topics.matches(name) || name == SCHEMAS_TOPIC;
        if is_own || is_kafkas || is_synced || !is_wanted {
            continue;
        }
        match obstacle(image, link, audit_topic, name) {
            Some((cause, action)) => {
                status.note(LinkNotice::new(format!("topic {name} is not mirrored, because {cause}"), action))
            }
            None => selected.push(name.as_str()),
        }
    }
    for pattern in link.settings.topics.include.iter().filter(|pattern| !has_match(metadata, pattern)) {
        status.note(LinkNotice::new(
            format!("no topic at the source matches {pattern}"),
            "check the name, in which only * is special, and that the link's principal may describe the topic",
        ));
    }
    selected
}

/// Returns the source's topics that get no mirror because an unrelated local topic has their name.
pub(super) fn select_namesakes<'a>(
    image: &Image,
    link: &Link,
    audit_topic: Option<&str>,
    metadata: &'a SourceMetadata,
) -> Vec<(&'a str, &'a SourceTopic)> {
    let topics =
        metadata.topics.iter().filter_map(|(name, topic)| Some((name.as_str(), topic.as_ref().ok()?)));
    let is_namesake = |(name, topic): &(&str, &SourceTopic)| {
        let Some(local) = image.topic(name) else { return false };
        // Another link may have copied it.
        let is_copy = image.linked_topic(&local.id).is_some_and(|linked| {
            let id = linked.source.topic_id;
            linked.link == link.id || id == topic.id || id.is_zero() || topic.id.is_zero()
        });
        !(is_copy || topic.is_internal || is_internal(name) || is_reserved(name))
            && link.settings.topics.matches(name)
            && obstacle(image, link, audit_topic, name).is_some_and(|(cause, _)| cause == EXISTS)
    };
    topics.filter(is_namesake).collect()
}

/// Returns whether a link would create a mirror if its source had an ordinary topic of this name.
pub(crate) fn would_mirror(image: &Image, link: &Link, audit_topic: Option<&str>, name: &str) -> bool {
    let is_kafkas = is_internal(name) || is_reserved(name);
    !is_kafkas && link.settings.topics.matches(name) && obstacle(image, link, audit_topic, name).is_none()
}

fn has_match(metadata: &SourceMetadata, pattern: &str) -> bool {
    match pattern.contains('*') {
        true => metadata.topics.keys().any(|name| glob_matches(pattern, name)),
        false => metadata.topics.contains_key(pattern),
    }
}

/// Returns why a topic gets no mirror, and the remedy.
fn obstacle(
    image: &Image,
    link: &Link,
    audit_topic: Option<&str>,
    name: &str,
) -> Option<(&'static str, String)> {
    let is_explicit = |pattern: &String| pattern.starts_with('_') && glob_matches(pattern, name);
    let looks_internal = INTERNAL_PREFIXES.iter().any(|prefix| name.starts_with(prefix));
    Some(if name == SCHEMAS_TOPIC {
        ("it belongs to the schema registry", "copy the schemas with --sync-schemas, or records that name one by id are read with this cluster's schema of that id".to_owned())
    } else if audit_topic == Some(name) {
        ("it is this cluster's audit.topic", String::new())
    } else if looks_internal && !link.settings.topics.include.iter().any(is_explicit) {
        ("its name is that of an internal topic", "to mirror it, name it in --topics".to_owned())
    } else if image.topic(name).is_some() {
        (EXISTS, "delete the local topic, or exclude it from the link".to_owned())
    } else if link.deleted_topics.contains_key(name) {
        (
            "it was deleted in this cluster",
            format!("to mirror it again, run `chronik link recopy {} --topics {name}`", link.name),
        )
    } else {
        return None;
    })
}

/// Returns a topic of the source, or why there is none.
pub(super) fn source_topic<'a>(metadata: &'a SourceMetadata, name: &str) -> Result<&'a SourceTopic, String> {
    let topic = metadata.topics.get(name).ok_or("the source does not list it")?;
    topic.as_ref().map_err(ToString::to_string)
}

/// Returns the topic that a mirror was copied from, or why the source does not show it.
pub(crate) fn origin_of<'a>(
    metadata: &'a SourceMetadata,
    mirror: MirrorTopic<'_>,
) -> Result<&'a SourceTopic, String> {
    match stop_cause(metadata, mirror) {
        Some(MirrorStopCause::Recreated) => Err("it was re-created at the source".to_owned()),
        _ => source_topic(metadata, &mirror.0.name),
    }
}

/// Returns whether the source denies that a topic exists. A topic that is merely absent may be hidden by an ACL.
pub(super) fn is_deleted(metadata: &SourceMetadata, name: &str) -> bool {
    matches!(metadata.topics.get(name), Some(Err(error)) if error.code() == Some(ErrorCode::UnknownTopicOrPartition))
}

/// Returns why a mirror must stop, if the metadata is current.
pub(super) fn stop_cause(
    metadata: &SourceMetadata,
    (topic, linked): MirrorTopic<'_>,
) -> Option<MirrorStopCause> {
    if is_deleted(metadata, &topic.name) {
        return Some(MirrorStopCause::SourceDeleted);
    }
    let found = source_topic(metadata, &topic.name).ok()?;
    let is_other = match found.id.is_zero() || linked.source.topic_id.is_zero() {
        true => found.partitions.len() < topic.partitions.len(),
        false => found.id != linked.source.topic_id,
    };
    is_other.then_some(MirrorStopCause::Recreated)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use chronik_base::Uuid;
    use chronik_meta::Command;

    use super::*;
    use crate::source::SourceError;
    use crate::testing::{ORDERS, SOURCE_ORDERS, linked_image, orders, source_metadata};

    fn select(image: &Image, patterns: &[&str], names: &[&str]) -> (String, Vec<String>) {
        let mut link = Link::clone(image.link("old").unwrap());
        Arc::make_mut(&mut link.settings).topics.include = patterns.iter().map(ToString::to_string).collect();
        let (metadata, mut status) = (source_metadata(names, SOURCE_ORDERS, 2), LinkSyncStatus::default());
        let selected = select_new(image, &link, Some("audit"), &metadata, &mut status).join(",");
        (selected, status.notices.into_iter().map(|notice| notice.what).collect())
    }

    #[test]
    fn local_and_internal_topics_are_reported_instead_of_mirrored() {
        let names = ["__canary", "__consumer_offsets", "_schemas", "audit", "new", "orders", "t"];
        let (selected, notices) = select(&linked_image(), &["*"], &names);
        assert_eq!((selected.as_str(), notices.len()), ("new", 4));
        assert_eq!(notices[3], "topic t is not mirrored, because it already exists in this cluster");
        let (selected, notices) = select(&linked_image(), &["__c*", ".*"], &names);
        assert_eq!(selected, "__canary");
        let schemas = "topic _schemas is not mirrored, because it belongs to the schema registry";
        assert_eq!(notices, [schemas, "no topic at the source matches .*"]);
    }

    #[test]
    fn a_deleted_mirror_does_not_return() {
        let mut image = linked_image();
        image.apply(&Command::DeleteTopic { id: ORDERS });
        let (selected, notices) = select(&image, &["*"], &["orders"]);
        assert_eq!(selected, "");
        assert!(notices[0].ends_with("it was deleted in this cluster"));
    }

    #[test]
    fn another_id_or_without_ids_fewer_partitions_mean_another_topic() {
        let cause = |id, count| stop_cause(&source_metadata(&["orders"], id, count), orders(&linked_image()));
        assert_eq!(cause(Uuid([1; 16]), 2), Some(MirrorStopCause::Recreated));
        assert_eq!(cause(Uuid::ZERO, 1), Some(MirrorStopCause::Recreated));
        assert_eq!((cause(Uuid::ZERO, 2), cause(SOURCE_ORDERS, 1)), (None, None));
    }

    #[test]
    fn a_lost_permission_is_no_deletion() {
        let (image, mut metadata) = (linked_image(), source_metadata(&[], Uuid::ZERO, 0));
        assert_eq!(stop_cause(&metadata, orders(&image)), None);
        for (code, cause) in [
            (ErrorCode::TopicAuthorizationFailed, None),
            (ErrorCode::UnknownTopicOrPartition, Some(MirrorStopCause::SourceDeleted)),
        ] {
            let error = SourceError::check(code.code(), None, "orders").unwrap_err();
            metadata.topics.insert("orders".into(), Err(error));
            assert_eq!(stop_cause(&metadata, orders(&image)), cause);
        }
    }
}

//! Validates changes to a link's settings, and decides what resuming retries.

use chronik_base::parse_servers;
use chronik_meta::{LinkCommand, LinkSettings, MirrorStopCause};
use chronik_status::LinkChanges;

use crate::context::MirrorTopic;
use crate::error::{LinkError, LinkErrorKind};
use crate::source::printable;

/// Returns the settings after `changes`, in a cluster with this many brokers.
pub(super) fn changed(
    old: &LinkSettings,
    changes: &LinkChanges,
    brokers: usize,
) -> Result<LinkSettings, LinkError> {
    let invalid = |message: String| LinkErrorKind::Invalid.error(message);
    let mut new = old.clone();
    if let Some(servers) = &changes.bootstrap_servers {
        new.bootstrap_servers =
            parse_servers(servers).map_err(|error| invalid(printable(&error.to_string())))?;
    }
    let has_new_server = new.bootstrap_servers.iter().any(|server| !old.bootstrap_servers.contains(server));
    match &changes.properties {
        Some(properties) => new.properties = properties.0.clone().into(),
        None if has_new_server && !old.properties.expose().is_empty() => {
            return Err(invalid(
                "stored credentials are not sent to a new address: \
                 give the properties again (--source-config or --source-config-on-nodes)"
                    .into(),
            ));
        }
        None => {}
    }
    for (patterns, change) in
        [(&mut new.topics.include, &changes.topics), (&mut new.topics.exclude, &changes.exclude_topics)]
    {
        if let Some(change) = change {
            *patterns = change.iter().map(|pattern| topic_pattern(pattern)).collect::<Result<_, _>>()?;
        }
    }
    new.groups.include = changes.groups.clone().unwrap_or(new.groups.include);
    new.groups.exclude = changes.exclude_groups.clone().unwrap_or(new.groups.exclude);
    new.paused = changes.paused.unwrap_or(old.paused);
    new.forwards_writes = changes.forward_writes.unwrap_or(old.forwards_writes);
    new.syncs_offsets = changes.sync_offsets.unwrap_or(old.syncs_offsets);
    new.syncs_acls = changes.sync_acls.unwrap_or(old.syncs_acls);
    new.syncs_quotas = changes.sync_quotas.unwrap_or(old.syncs_quotas);
    new.syncs_schemas = changes.sync_schemas.unwrap_or(old.syncs_schemas);
    new.sync_interval_ms = changes.sync_interval_ms.unwrap_or(old.sync_interval_ms);
    new.throttle_bytes_per_second =
        changes.throttle_bytes_per_second.or(old.throttle_bytes_per_second).filter(|rate| *rate > 0);
    new.replication_factor =
        changes.replication_factor.or(old.replication_factor).filter(|factor| *factor > 0);
    new.start_ms = changes.start_time_ms.or(old.start_ms).filter(|time_ms| *time_ms != 0);
    if let Some(factor) = changes.replication_factor.filter(|factor| usize::from(*factor) > brokers) {
        return Err(invalid(format!(
            "the replication factor {factor} exceeds the number of brokers: use at most {brokers}"
        )));
    }
    new.check()?;
    Ok(new)
}

fn topic_pattern(text: &str) -> Result<String, LinkError> {
    let pattern = text.trim();
    if pattern.chars().all(|c| c.is_ascii_alphanumeric() || "._-*".contains(c)) {
        return Ok(pattern.to_owned());
    }
    Err(LinkErrorKind::Invalid.error(format!(
        "'{}' cannot match a topic: use letters, digits, '.', '_' and '-', and * for any text",
        printable(pattern)
    )))
}

/// Resumes the partitions that are certain to stop again if their cause remains.
pub(super) fn resumption((topic, linked): MirrorTopic<'_>) -> Option<LinkCommand> {
    let retried = linked.stopped.iter().filter(|(_, stop)| match stop.cause {
        MirrorStopCause::DifferentCluster | MirrorStopCause::OldFormat | MirrorStopCause::InvalidBatch => {
            true
        }
        MirrorStopCause::SourceDeleted | MirrorStopCause::Recreated => !linked.source.topic_id.is_zero(),
        MirrorStopCause::Truncated
        | MirrorStopCause::RetentionOvertook
        | MirrorStopCause::MissedTombstones => false,
    });
    let partitions: Vec<i32> = retried.map(|(index, _)| *index).collect();
    (linked.state.follows_source() && !partitions.is_empty()).then(|| LinkCommand::ResumePartitions {
        topic: topic.id,
        version: linked.version,
        partitions,
    })
}

#[cfg(test)]
mod tests {
    use chronik_meta::Configs;
    use serde_json::{Value, json};

    use super::*;
    use crate::testing::{orders, stopped_image};

    fn old() -> LinkSettings {
        LinkSettings {
            bootstrap_servers: vec!["a:1".into(), "b:1".into()],
            properties: Configs::from([("sasl.password".into(), "secret".into())]).into(),
            throttle_bytes_per_second: Some(5),
            ..Default::default()
        }
    }

    fn change(changes: Value) -> Result<LinkSettings, LinkErrorKind> {
        changed(&old(), &serde_json::from_value(changes).unwrap(), 3).map_err(|error| error.kind)
    }

    #[test]
    fn only_the_named_settings_change() {
        assert_eq!(change(json!({"paused": true})), Ok(LinkSettings { paused: true, ..old() }));
        assert_eq!(change(json!({"throttle_bytes_per_second": 0})).unwrap().throttle_bytes_per_second, None);
        assert_eq!(change(json!({"topics": [" a.*"]})).unwrap().topics.include, ["a.*"]);
    }

    #[test]
    fn stored_credentials_never_go_to_a_new_address() {
        assert_eq!(change(json!({"bootstrap_servers": "a:1,c:1"})), Err(LinkErrorKind::Invalid));
        assert!(change(json!({"bootstrap_servers": "b:1"})).is_ok());
        assert!(
            change(json!({"bootstrap_servers": "c:1", "properties": {}}))
                .unwrap()
                .properties
                .expose()
                .is_empty()
        );
    }

    #[test]
    fn impossible_values_are_rejected() {
        for changes in
            [json!({"topics": ["a|b"]}), json!({"replication_factor": 4}), json!({"sync_interval_ms": 0})]
        {
            assert_eq!(change(changes), Err(LinkErrorKind::Invalid));
        }
    }

    #[test]
    fn resuming_never_hides_a_divergence() {
        assert!(resumption(orders(&stopped_image(MirrorStopCause::DifferentCluster))).is_some());
        for cause in [MirrorStopCause::Truncated, MirrorStopCause::MissedTombstones] {
            assert_eq!(resumption(orders(&stopped_image(cause))), None);
        }
    }
}

//! The configs of a restored topic: the operator's overrides, and a retention that keeps the restored records.

use chronik_base::Timestamp;
use chronik_config::{Settings, TopicConfig, readable_value, validate_topic, validate_topic_change};
use chronik_meta::{Configs, RemoteLog};
use chronik_status::RemoteNotice;

use crate::error::TieringError;

/// Records that would expire this soon count as deleted by the restore.
const IMMINENT_MS: i64 = 5 * 60_000;
const DAY_MS: i64 = 86_400_000;

/// Returns the `restored` configs with the operator's `overrides`.
pub(super) fn with_overrides(
    restored: &Configs,
    overrides: &Configs,
    settings: &Settings,
) -> Result<Configs, TieringError> {
    // Only `chronik topic alter` knows whether the cluster can have a table.
    let is_allowed = |name: &String, value: &String| {
        !name.starts_with("table.")
            || (name == "table.enable" && value == "false" && restored.contains_key(name))
    };
    if let Some((name, _)) = overrides.iter().find(|(name, value)| !is_allowed(name, value)) {
        return Err(TieringError::Conflict(format!(
            "remove {name:.100} from --config, and set it with `chronik topic alter` after the restore"
        )));
    }
    let mut configs = restored.clone();
    configs.extend(overrides.clone());
    if !overrides.is_empty() {
        if !TopicConfig::resolve(&configs, settings).remote_storage_enable {
            return Err(TieringError::Conflict(
                "a restored topic has its records in the object store: remove remote.storage.enable from --config".to_owned(),
            ));
        }
        let checked = validate_topic(&configs, settings)
            .and_then(|()| validate_topic_change(restored, &configs, settings));
        checked.map_err(|error| {
            TieringError::Conflict(format!("invalid --config: {:.1000}", error.to_string()))
        })?;
    }
    Ok(configs)
}

/// Raises each retention limit that would delete records of `logs` at once, unless `overrides` has it.
pub(super) fn keep_records(
    topic: &str,
    configs: &mut Configs,
    overrides: &Configs,
    logs: &[RemoteLog],
    settings: &Settings,
    wall_ms: Timestamp,
) -> Vec<RemoteNotice> {
    let config = TopicConfig::resolve(configs, settings);
    let logs = || logs.iter().filter(|log| config.cleanup_policy.delete && log.start < log.end);
    let age_ms = logs().map(|log| wall_ms.saturating_sub(log.first_timestamp)).max();
    let too_old =
        age_ms.filter(|age_ms| (0..age_ms.saturating_add(IMMINENT_MS)).contains(&config.retention_ms));
    // Whole days, of which at least one is left to read the records in.
    let retention_ms = too_old.map(|age_ms| (age_ms / DAY_MS + 2).saturating_mul(DAY_MS));
    let is_excess = |log: &&RemoteLog| {
        u64::try_from(config.retention_bytes)
            .is_ok_and(|most| log.bytes.saturating_sub(log.first_bytes) >= most)
    };
    let retention_bytes =
        logs().filter(is_excess).map(|log| i64::try_from(log.bytes).unwrap_or(i64::MAX)).max();

    let mut notices = Vec::new();
    for (name, old, new) in [
        ("retention.ms", config.retention_ms, retention_ms),
        ("retention.bytes", config.retention_bytes, retention_bytes),
    ] {
        let Some(new) = new else { continue };
        let [old_text, new_text] =
            [old, new].map(|value| readable_value(name, &value.to_string()).unwrap_or(value.to_string()));
        notices.push(if overrides.contains_key(name) {
            RemoteNotice {
                what: format!("{name} = {old_text} deletes restored records of {topic} within minutes"),
                action: format!(
                    "to keep them, restore again with --config {name}={new}, under another name or into a new cluster"
                ),
            }
        } else {
            configs.insert(name.to_owned(), new.to_string());
            RemoteNotice {
                what: format!(
                    "{name} of {topic} is raised from {old_text} to {new_text}, because it would delete restored records"
                ),
                action: format!("once they are read, run `chronik topic alter {topic} --set {name}={old}`"),
            }
        });
    }
    notices
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW_MS: i64 = 1_000 * DAY_MS;

    fn configs(text: &str) -> Configs {
        text.split(' ')
            .filter_map(|pair| pair.split_once('='))
            .map(|(name, value)| (name.into(), value.into()))
            .collect()
    }

    #[test]
    fn only_a_limit_that_deletes_restored_records_is_raised() {
        let log = RemoteLog {
            end: 9,
            bytes: 300,
            first_bytes: 100,
            first_timestamp: NOW_MS - 3_600_000,
            ..RemoteLog::default()
        };
        let logs = [RemoteLog::default(), log];
        for (restored, overrides, expected, warnings) in [
            ("retention.ms=7200000 retention.bytes=201", "", "retention.ms=7200000 retention.bytes=201", 0),
            ("retention.ms=-1", "", "retention.ms=-1", 0),
            ("retention.ms=1 cleanup.policy=compact", "", "retention.ms=1 cleanup.policy=compact", 0),
            ("retention.ms=3660000 retention.bytes=200", "", "retention.ms=172800000 retention.bytes=300", 2),
            ("retention.ms=0", "retention.ms=0", "retention.ms=0", 1),
        ] {
            let mut result = configs(restored);
            let notices =
                keep_records("t", &mut result, &configs(overrides), &logs, &Settings::defaults(), NOW_MS);
            assert_eq!((result, notices.len()), (configs(expected), warnings), "{restored}");
        }
    }
}

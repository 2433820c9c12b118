//! The configs that a file can declare, and the one form in which their values are compared.

use std::collections::BTreeMap;

use chronik_config::{
    UpdateMode, group_setting, group_settings, nearest, normalized, setting, settings, topic_setting,
    topic_settings,
};

/// Config values by name.
pub(crate) type ConfigValues = BTreeMap<String, String>;

/// What a config belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ConfigLevel {
    Topic,
    Cluster,
    Group,
}

impl ConfigLevel {
    /// Validates a config, and returns its canonical value.
    pub(crate) fn canonical(self, name: &str, value: &str) -> Result<String, String> {
        let (kind, unit) = match (self, topic_setting(name), setting(name)) {
            (Self::Topic, Some(known), _) => (known.kind, known.unit),
            (Self::Cluster, _, Some(known)) if known.change == UpdateMode::Running => {
                (known.kind, known.unit)
            }
            (Self::Cluster, _, Some(_)) => {
                return Err(format!(
                    "{name} cannot be changed at runtime: set it in each node's configuration"
                ));
            }
            (Self::Group, ..) => {
                group_setting(name).map(|known| (known.kind, known.unit)).ok_or_else(|| self.unknown(name))?
            }
            _ => return Err(self.unknown(name)),
        };
        let value =
            normalized(kind, unit, value).map_err(|problem| format!("{name} = {value:?}: {problem}"))?;
        Ok(if value == "delete,compact" { "compact,delete".to_owned() } else { value })
    }

    fn unknown(self, name: &str) -> String {
        let (level, near) = match self {
            Self::Topic => {
                let counterpart = setting(name).and_then(|known| known.topic_setting);
                ("topic", counterpart.or_else(|| nearest(name, topic_settings().iter().map(|one| one.name))))
            }
            Self::Cluster => {
                let counterpart = topic_setting(name).and_then(|known| Some(known.defaults.first()?.name));
                ("cluster", counterpart.or_else(|| nearest(name, settings().iter().map(|one| one.name))))
            }
            Self::Group => ("group", nearest(name, group_settings().iter().map(|one| one.name))),
        };
        match near {
            Some(near) => format!("unknown {level} config {name}: did you mean {near}?"),
            None => format!("unknown {level} config {name}: docs/reference/settings.md lists the names"),
        }
    }
}

/// Returns whether tools set a config for the duration of a task. It is neither exported nor pruned.
pub(crate) fn is_temporary(name: &str) -> bool {
    name.contains(".replication.throttled.")
        || ["maintenance.mode", "cordoned.log.dirs", "replica.alter.log.dirs.io.max.bytes.per.second"]
            .contains(&name)
}

//! Loads a node's settings: merges the sources by precedence, and checks the result.

use crate::container;
use crate::error::{ConfigError, ConfigErrors};
use crate::file;
use crate::file_entry;
use crate::listener_settings;
use crate::listeners;
use crate::migration;
use crate::migration::KafkaEntry;
use crate::mode_rules;
use crate::node::NodeConfig;
use crate::node::setting;
use crate::remote;
use crate::setting::{COMMAND_CONFIG_VARIABLE, CONFIG_FILE_VARIABLE, PROFILE_VARIABLE, VARIABLE_PREFIX};
use crate::settings;
use crate::settings::Settings;
use crate::sources::{IgnoredVariable, Layer, SettingSource, Sources, is_service_link};
use crate::unknown_names::variable_near;
use crate::value;
use crate::value::{Style, Value};

impl Settings {
    /// Returns the default settings.
    pub fn defaults() -> Self {
        let layers = settings()
            .iter()
            .map(|setting| {
                let default =
                    setting.default.map(|text| value::parse(setting.kind, setting.unit, text, Style::Human));
                // A test of the tables checks that every default parses.
                default
                    .into_iter()
                    .flatten()
                    .map(|value| Layer { source: SettingSource::Default, value })
                    .collect()
            })
            .collect();
        let mut defaults = Self {
            layers,
            ignored_variables: Vec::new(),
            report: Vec::new(),
            file_warnings: Vec::new(),
            value_warnings: Vec::new(),
            mode: None,
            listeners: Vec::new(),
            of_listeners: Vec::new(),
        };
        // The defaults never conflict.
        let _ = listeners::settle(&mut defaults);
        defaults
    }

    /// Merges the sources by precedence. All errors are reported at once.
    pub fn load(sources: &Sources) -> Result<Self, ConfigErrors> {
        let (loaded, errors) = Self::merge(sources);
        let errors: Vec<ConfigError> = loaded.rejections().chain(errors).collect();
        if errors.is_empty() { Ok(loaded) } else { Err(ConfigErrors(errors)) }
    }

    /// Merges the sources, and returns the errors that are not in the report of Kafka's settings.
    pub(crate) fn merge(sources: &Sources) -> (Self, Vec<ConfigError>) {
        let mut loaded = Self { mode: sources.mode, ..Self::defaults() };
        let mut errors = Vec::new();
        for (flag, text) in &sources.flags {
            let flag = flag.trim_start_matches('-').replace(['.', '_'], "-");
            match settings().iter().find(|setting| setting.has_name(|named| named.flag() == flag)) {
                Some(setting) => loaded.read(setting, text, SettingSource::Flag, &mut errors),
                None => errors.push(ConfigError::unknown_flag(&flag)),
            }
        }
        for (variable, text) in &sources.environment {
            // Compose files and scripts pass an empty variable for a value that is not set.
            let is_empty = text.trim().is_empty();
            let is_no_setting = [CONFIG_FILE_VARIABLE, COMMAND_CONFIG_VARIABLE, PROFILE_VARIABLE]
                .contains(&variable.as_str());
            if !variable.starts_with(VARIABLE_PREFIX) || is_no_setting || is_empty {
                continue;
            }
            match settings().iter().find(|setting| setting.has_name(|named| named.variable() == *variable)) {
                Some(setting) => loaded.read(setting, text, SettingSource::Environment, &mut errors),
                None if is_service_link(variable, text) => {
                    loaded.ignored_variables.push(IgnoredVariable { name: variable.clone(), near: None });
                }
                None if let Some((listener, setting)) = listener_settings::find_variable(variable) => {
                    loaded.read_own(listener, setting, text, SettingSource::Environment, &mut errors);
                }
                None => match ConfigError::misspelt_variable(variable) {
                    Some(error) => errors.push(error),
                    None => loaded
                        .ignored_variables
                        .push(IgnoredVariable { name: variable.clone(), near: variable_near(variable) }),
                },
            }
        }
        let mut kafka = match &sources.file {
            Some((path, text)) => loaded.read_file(path, text, &mut errors),
            None => Vec::new(),
        };
        if is_container(&loaded, &kafka) {
            if let Some(read_file) = sources.read_file.filter(|_| sources.file.is_none()) {
                match migration::mounted_file(&mut loaded, &sources.environment, read_file) {
                    Ok(Some((path, text))) => kafka = loaded.read_file(&path, &text, &mut errors),
                    Ok(None) => {}
                    Err(error) => errors.push(error),
                }
            }
            kafka.splice(..0, migration::variables(&sources.environment));
            container::apply_defaults(&mut loaded, &sources.mount_points);
        } else {
            kafka.extend(migration::jvm_options(&kafka, &sources.environment));
        }
        if !kafka.is_empty() {
            migration::translate(&mut loaded, kafka, sources.read_file);
        }
        loaded.file_warnings = loaded.report_warnings();
        if let Some(first) = settings::list(&loaded, "log.dirs").first() {
            let layer =
                Layer { source: loaded.source("log.dirs").clone(), value: Value::Text(first.clone()) };
            loaded.put("data.dir", layer);
        }
        errors.extend(loaded.ordering_conflict());
        errors.extend(remote::missing_url(&loaded));
        // An unparsable list counts as empty, and its error has already been reported.
        if !errors.is_empty() || loaded.rejections().next().is_some() {
            return (loaded, errors);
        }
        errors.extend(listeners::settle(&mut loaded));
        if errors.is_empty()
            && let Some(mode) = sources.mode
        {
            errors.extend(mode_rules::check(mode, &loaded));
        }
        (loaded, errors)
    }

    /// Loads settings given as flags, for tests and tools.
    pub fn from_pairs(pairs: &[(&str, &str)]) -> Result<Self, ConfigErrors> {
        let flags = pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        Self::load(&Sources { flags, ..Sources::default() })
    }

    /// Applies a TOML file. The entries of a properties file are returned instead, because they need translating.
    fn read_file(&mut self, path: &str, text: &str, errors: &mut Vec<ConfigError>) -> Vec<KafkaEntry> {
        match file::read(path, text) {
            Ok((entries, true)) => {
                return entries.into_iter().map(|entry| KafkaEntry::from_file(path, entry)).collect();
            }
            Ok((entries, false)) => self.read_toml(path, entries, errors),
            Err(problems) => errors.extend(problems),
        }
        Vec::new()
    }

    fn read_toml(&mut self, path: &str, entries: Vec<file_entry::FileEntry>, errors: &mut Vec<ConfigError>) {
        for entry in entries {
            let source = SettingSource::File { path: path.to_owned(), line: entry.line };
            match (setting(&entry.name), entry.text) {
                (None, Ok(text)) if let Some(found) = listener_settings::find(&entry.name) => match found {
                    Ok((listener, own)) => self.read_own(listener, own, &text, source, errors),
                    Err(problem) => errors.push(ConfigError::conflict(format!("{source}: {problem}"))),
                },
                (None, value) => {
                    let value = value.unwrap_or_default();
                    errors.push(ConfigError::unknown_key(&entry.name, &value, &source));
                }
                (Some(setting), Ok(text)) => match self.line_in_file(setting.name) {
                    Some(line) => errors.push(ConfigError::duplicate(setting.name, &source, line)),
                    None => self.read(setting, &text, source, errors),
                },
                (Some(setting), Err(found)) => {
                    errors.push(ConfigError::wrong_toml_type(setting, found, &source))
                }
            }
        }
    }

    /// Checks the pairs of settings in which one must not exceed the other.
    fn ordering_conflict(&self) -> Vec<ConfigError> {
        const ORDERED: [(&str, &str); 2] = [
            ("group.min.session.timeout.ms", "group.max.session.timeout.ms"),
            ("log.cleaner.min.compaction.lag.ms", "log.cleaner.max.compaction.lag.ms"),
        ];
        let mut errors = Vec::new();
        for (low, high) in ORDERED {
            if let (Some(low_value), Some(high_value)) = (self.get(low), self.get(high))
                && let (Value::Int(a), Value::Int(b)) = (low_value, high_value)
                && a > b
            {
                errors.push(ConfigError::ordering_conflict((low, low_value), (high, high_value)));
            }
        }
        // A single late or lost heartbeat must not get a node fenced.
        const BEATS: [(&str, &str); 2] = [
            ("broker.heartbeat.interval.ms", "broker.session.timeout.ms"),
            ("quorum.heartbeat.interval.ms", "quorum.election.timeout.ms"),
        ];
        for (beat, limit) in BEATS {
            if let (Some(beat_value), Some(limit_value)) = (self.get(beat), self.get(limit))
                && let (Value::Int(a), Value::Int(b)) = (beat_value, limit_value)
                && a.saturating_mul(3) > *b
            {
                errors.push(ConfigError::heartbeat_too_slow((beat, beat_value), (limit, limit_value)));
            }
        }
        errors
    }
}

/// Returns whether the node runs in a container. `properties` are the lines of a properties file.
pub(crate) fn is_container(settings: &Settings, properties: &[KafkaEntry]) -> bool {
    match settings.source("container") {
        SettingSource::Default => properties.iter().find_map(KafkaEntry::container_switch).unwrap_or(false),
        _ => settings.get("container") == Some(&Value::Bool(true)),
    }
}

impl Default for NodeConfig {
    /// Every setting at its default.
    fn default() -> Self {
        Self::from_settings(&Settings::defaults())
    }
}

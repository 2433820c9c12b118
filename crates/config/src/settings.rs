//! The effective settings: the merged values of all sources, each with its source.

use std::collections::BTreeMap;
use std::fmt;

use crate::address::{read_addresses, read_advertised, read_hosts, read_listened, read_origins, read_peers};
use crate::container;
use crate::container_topic::ContainerTopic;
use crate::error::{ConfigError, ConfigErrors, variable_near};
use crate::file;
use crate::ip_range::IpRange;
use crate::listener_settings::{self, ListenerOverride};
use crate::listener_text::{read_advertised_listeners, read_listeners, read_protocols};
use crate::listeners::{self, ListenerConfig};
use crate::migration::{self, KafkaEntry, ReportEntry};
use crate::mode::{self, Mode};
use crate::node::{index_of, setting, settings};
use crate::remote;
use crate::security::Principals;
use crate::setting::{
    COMMAND_CONFIG_VARIABLE, CONFIG_FILE_VARIABLE, PROFILE_VARIABLE, Setting, UpdateMode, VARIABLE_PREFIX,
};
use crate::typed_value::check_minutes;
use crate::users::ConfiguredUsers;
use crate::value::{self, Style, Value};

/// The source of a value, in order of precedence: an earlier variant wins.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SettingSource {
    /// A dynamic setting of this node.
    DynamicNode,
    /// A dynamic cluster-wide default.
    DynamicCluster,
    /// A command line flag.
    Flag,
    /// An environment variable.
    Environment,
    /// A variable of Kafka's images, such as `KAFKA_LISTENERS`, by name.
    KafkaVariable(String),
    /// The configuration file.
    File {
        /// The path, as given.
        path: String,
        /// The line number, starting at 1.
        line: usize,
    },
    /// A default that is lowered to fit the process's memory limit, in bytes.
    MemoryLimit(u64),
    /// The default.
    Default,
}

impl fmt::Display for SettingSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SettingSource::DynamicNode => f.write_str("dynamic, for this node"),
            SettingSource::DynamicCluster => f.write_str("dynamic, for the cluster"),
            SettingSource::Flag => f.write_str("flag"),
            SettingSource::Environment => f.write_str("environment"),
            SettingSource::KafkaVariable(name) => f.write_str(name),
            SettingSource::File { path, line } => write!(f, "{path}:{line}"),
            SettingSource::MemoryLimit(bytes) => write!(f, "memory limit of {} MiB", bytes >> 20),
            SettingSource::Default => f.write_str("default"),
        }
    }
}

/// Reads a text file.
pub type ReadFile = fn(&str) -> std::io::Result<String>;

/// The sources of settings. The caller collects them; this crate reads nothing from the system.
#[derive(Clone, Debug, Default)]
pub struct Sources {
    /// The node's mode. `None` if the settings are only displayed, in which case settings of every mode are accepted.
    pub mode: Option<Mode>,
    /// Flags as (name, value). The name has no leading dashes, as in `message-max-bytes`; dots are treated as dashes.
    pub flags: Vec<(String, String)>,
    /// The environment. You may pass all variables: those that don't begin with `CHRONIK_` are ignored, except
    /// for Kafka's in a container.
    pub environment: Vec<(String, String)>,
    /// The configuration file, if there is one: its path for messages, and its text.
    pub file: Option<(String, String)>,
    /// The paths at which file systems are mounted. In a container, they show which volume is meant for the data.
    pub mount_points: Vec<String>,
    /// Reads the files that Kafka's images read: a mounted `server.properties`, passwords and JAAS files.
    pub read_file: Option<ReadFile>,
}

/// A value and its source.
#[derive(Clone, Debug, PartialEq)]
pub struct Layer {
    /// The source.
    pub source: SettingSource,
    /// The value.
    pub value: Value,
}

/// An environment variable that has the settings prefix but is not a setting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IgnoredVariable {
    /// The variable's name.
    pub name: String,
    /// The most similar setting variable, if any.
    pub near: Option<String>,
}

impl fmt::Display for IgnoredVariable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.near {
            Some(near) => write!(f, "{} (the closest setting is {near})", self.name),
            None => f.write_str(&self.name),
        }
    }
}

/// Every setting with its values from all sources.
#[derive(Clone, Debug, PartialEq)]
pub struct Settings {
    /// Indexed like [`settings`]; each setting's layers are in order of precedence.
    layers: Vec<Vec<Layer>>,
    ignored_variables: Vec<IgnoredVariable>,
    /// What became of Kafka's settings, if any were given.
    pub(crate) report: Vec<ReportEntry>,
    /// The startup warnings of `report`.
    pub(crate) file_warnings: Vec<String>,
    /// The startup warnings about ambiguous units.
    pub(crate) value_warnings: Vec<String>,
    pub(crate) mode: Option<Mode>,
    pub(crate) listeners: Vec<ListenerConfig>,
    pub(crate) of_listeners: Vec<ListenerOverride>,
}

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
        if container::is_container(&loaded, &kafka) {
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
        if let Some(first) = listeners::list(&loaded, "log.dirs").first() {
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
            errors.extend(mode::check(mode, &loaded));
        }
        (loaded, errors)
    }

    /// Returns the environment variables that have the settings prefix but resemble no setting. They are not errors,
    /// because other programs use such names too: Kubernetes does for a service named chronik.
    pub fn ignored_variables(&self) -> &[IgnoredVariable] {
        &self.ignored_variables
    }

    /// Returns the log directories: `log.dirs`, unless it is empty or a different `data.dir` takes precedence.
    pub fn log_dirs(&self) -> Vec<String> {
        let first = self.get("data.dir").map(ToString::to_string).unwrap_or_default();
        let listed = listeners::list(self, "log.dirs");
        if listed.first() == Some(&first) { listed.to_vec() } else { vec![first] }
    }

    /// Replaces the value of each setting that names a file or a directory with what `rewrite` returns for it.
    ///
    /// # Errors
    /// The errors of `rewrite`, each with its setting.
    pub fn rewrite_paths(
        &mut self,
        rewrite: impl Fn(&str) -> Result<String, String>,
    ) -> Result<(), ConfigErrors> {
        let of_node = settings().iter().zip(&mut self.layers);
        let of_node = of_node.filter_map(|(setting, layers)| Some((setting, layers.first_mut()?)));
        let of_listeners = self.of_listeners.iter_mut().map(|own| (own.setting, &mut own.layer));
        let mut errors = Vec::new();
        for (setting, layer) in of_node.chain(of_listeners).filter(|(setting, _)| is_path(setting)) {
            let paths = match &mut layer.value {
                Value::Text(path) => std::slice::from_mut(path),
                Value::List(paths) => paths.as_mut_slice(),
                _ => continue,
            };
            for path in paths {
                match rewrite(path) {
                    Ok(rewritten) => *path = rewritten,
                    Err(problem) => {
                        errors.push(ConfigError::bad_value(setting, path, &layer.source, &problem))
                    }
                }
            }
        }
        if errors.is_empty() { Ok(()) } else { Err(ConfigErrors(errors)) }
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

    fn read_toml(&mut self, path: &str, entries: Vec<file::FileEntry>, errors: &mut Vec<ConfigError>) {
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

    /// Returns the line of the file that already sets the setting. TOML does not detect a duplicate that is spelled in
    /// two ways.
    pub(crate) fn line_in_file(&self, name: &str) -> Option<usize> {
        self.layers(name).iter().find_map(|layer| match layer.source {
            SettingSource::File { line, .. } => Some(line),
            _ => None,
        })
    }

    pub(crate) fn read(
        &mut self,
        setting: &Setting,
        text: &str,
        source: SettingSource,
        errors: &mut Vec<ConfigError>,
    ) {
        if text.trim().is_empty() && setting.default.is_none() {
            // For an optional setting, an empty value means unset, so that scripts can pass on an empty variable.
            return;
        }
        match self.read_typed(setting, text) {
            Ok(value) => self.put(setting.name, Layer { source, value }),
            Err(problem) => errors.push(ConfigError::bad_value(setting, text, &source, &problem)),
        }
    }

    /// Parses a per-listener override.
    pub(crate) fn read_own(
        &mut self,
        listener: String,
        setting: &'static Setting,
        text: &str,
        source: SettingSource,
        errors: &mut Vec<ConfigError>,
    ) {
        match self.read_typed(setting, text) {
            Ok(value) => {
                let layer = Layer { source, value };
                self.of_listeners.push(ListenerOverride { listener, setting, layer });
            }
            Err(problem) => errors.push(ConfigError::bad_value(setting, text, &source, &problem)),
        }
    }

    /// Parses a value that may have a unit, and keeps its warning.
    fn read_typed(&mut self, setting: &Setting, text: &str) -> Result<Value, String> {
        self.value_warnings.extend(check_minutes(setting.name, setting.unit, text)?);
        read_value(setting, text, Style::Human)
    }

    /// Removes all values of a setting.
    pub(crate) fn forget(&mut self, name: &str) {
        if let Some(layers) = index_of(name).and_then(|index| self.layers.get_mut(index)) {
            layers.retain(|layer| layer.source == SettingSource::Default);
        }
    }

    /// Replaces the effective value, and keeps its source.
    pub(crate) fn replace_text(&mut self, name: &str, text: &str) {
        self.put_first(
            name,
            Layer { source: self.source(name).clone(), value: Value::Text(text.to_owned()) },
        );
    }

    /// Makes this the effective value, regardless of its source.
    pub(crate) fn put_first(&mut self, name: &str, layer: Layer) {
        if let Some(layers) = index_of(name).and_then(|index| self.layers.get_mut(index)) {
            layers.insert(0, layer);
        }
    }

    pub(crate) fn put(&mut self, name: &str, layer: Layer) {
        if let Some(layers) = index_of(name).and_then(|index| self.layers.get_mut(index)) {
            let at = layers.partition_point(|other| other.source < layer.source);
            layers.insert(at, layer);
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

    /// Returns the effective value, or `None` if the setting is unset or unknown.
    pub fn get(&self, name: &str) -> Option<&Value> {
        self.layers(name).first().map(|layer| &layer.value)
    }

    /// Returns the source of the effective value.
    pub fn source(&self, name: &str) -> &SettingSource {
        self.layers(name).first().map_or(&SettingSource::Default, |layer| &layer.source)
    }

    /// Returns a setting's values from all sources, the effective one first.
    pub fn layers(&self, name: &str) -> &[Layer] {
        index_of(name).and_then(|index| self.layers.get(index)).map_or(&[], Vec::as_slice)
    }

    /// Returns each setting with its effective value (`None` if unset) and source, in documentation order.
    pub fn effective(&self) -> impl Iterator<Item = (&'static Setting, Option<&Value>, &SettingSource)> {
        settings().iter().map(|setting| (setting, self.get(setting.name), self.source(setting.name)))
    }

    /// Returns these settings with the dynamic cluster-wide and per-node values applied. An unparsable entry is
    /// ignored: [`validate_dynamic`] checked it when it was set.
    pub fn with_dynamic(&self, cluster: &BTreeMap<String, String>, node: &BTreeMap<String, String>) -> Self {
        let mut result = self.clone();
        for layers in &mut result.layers {
            layers.retain(|layer| layer.source > SettingSource::DynamicCluster);
        }
        for (source, entries) in
            [(SettingSource::DynamicCluster, cluster), (SettingSource::DynamicNode, node)]
        {
            for (name, text) in entries {
                if let Some(setting) = setting(name)
                    && let Ok(value) = read_value(setting, text, Style::Kafka)
                {
                    result.put(name, Layer { source: source.clone(), value });
                }
            }
        }
        result
    }
}

/// Whether a setting names a file or a directory.
fn is_path(setting: &Setting) -> bool {
    matches!(setting.name, "tls.certificate" | "tls.key" | "log.dirs")
        || [".dir", ".file", ".location"].iter().any(|suffix| setting.name.ends_with(suffix))
}

/// Whether Kubernetes injects this variable for a Service: `NAME_SERVICE_HOST`, `NAME_SERVICE_PORT[_PORTNAME]`,
/// `NAME_PORT=tcp://…` or `NAME_PORT_9092_TCP[_…]`.
pub(crate) fn is_service_link(variable: &str, value: &str) -> bool {
    let is_protocol =
        |word: &str| ["tcp", "udp", "sctp"].iter().any(|known| word.eq_ignore_ascii_case(known));
    let words: Vec<&str> = variable.split('_').collect();
    let is_port = |three: &[&str]| matches!(three, ["PORT", number, protocol] if number.parse::<u16>().is_ok() && is_protocol(protocol));
    words.ends_with(&["SERVICE", "HOST"])
        || words.windows(2).any(|two| two == ["SERVICE", "PORT"])
        || words.ends_with(&["PORT"])
            && value.split_once("://").is_some_and(|(scheme, _)| is_protocol(scheme))
        || words.windows(3).any(is_port)
}

/// Parses a value, and applies the checks that its type does not express.
fn read_value(setting: &Setting, text: &str, style: Style) -> Result<Value, String> {
    let value = value::parse(setting.kind, setting.unit, text, style)?;
    match (setting.name, &value) {
        ("advertise", Value::Text(address)) => return read_advertised(address).map(Value::Text),
        ("listen", Value::Text(address)) => return read_listened(address).map(Value::Text),
        ("peers", Value::List(parts)) => return read_peers(parts).map(Value::List),
        ("listeners", Value::List(parts)) => return read_listeners(parts).map(Value::List),
        ("advertised.listeners", Value::List(parts)) => {
            return read_advertised_listeners(parts).map(Value::List);
        }
        ("listener.security.protocol.map", Value::List(parts)) => {
            return read_protocols(parts).map(Value::List);
        }
        ("join" | "replication.followers", Value::List(parts)) => {
            return read_addresses(parts).map(Value::List);
        }
        ("proxy.protocol.trusted.addresses", Value::List(parts)) => {
            parts.iter().try_for_each(|part| IpRange::parse(part).map(drop))?;
        }
        ("container.topics", Value::List(parts)) => ContainerTopic::validate(parts)?,
        ("sasl.users", Value::Secret(text)) => return ConfiguredUsers::parse(text.expose()).map(|_| value),
        ("broker.rack", Value::Text(rack)) if rack.len() > i16::MAX as usize => {
            return Err(format!("Kafka's protocol allows at most {} bytes", i16::MAX));
        }
        ("audit.topic", Value::Text(name)) => return read_topic(name).map(Value::Text),
        ("super.users" | "cluster.principals", Value::Text(text)) => {
            return Principals::parse(text).map(|_| value);
        }
        ("http.hosts", Value::List(parts)) => return Ok(Value::List(read_hosts(parts))),
        ("http.cors.origins", Value::List(parts)) => return Ok(Value::List(read_origins(parts))),
        (remote::URL, Value::Text(url)) => remote::check_url(url)?,
        (remote::ENDPOINT, Value::Text(url)) => remote::check_endpoint(url)?,
        (remote::PROXY, Value::Text(url)) => remote::check_proxy(url)?,
        (remote::FOLLOW, Value::Text(source)) => remote::check_follow(source)?,
        (
            "default.replication.factor"
            | "offsets.topic.replication.factor"
            | "transaction.state.log.replication.factor",
            Value::Int(0),
        ) => {
            return Err("Value must be at least 1, or -1 to derive it from the number of nodes".to_owned());
        }
        _ => {}
    }
    Ok(value)
}

/// Validates the name of a topic that clients may write to.
fn read_topic(name: &str) -> Result<String, String> {
    if name.starts_with("__") {
        return Err("names that begin with __ are reserved for internal topics".to_owned());
    }
    chronik_base::topic_name(name)
}

/// Validates dynamic node settings: each name must be known, each setting dynamic, and each value in range.
pub fn validate_dynamic(entries: &BTreeMap<String, String>) -> Result<(), ConfigError> {
    for (name, text) in entries {
        let setting = setting(name).ok_or_else(|| ConfigError::unknown_node_setting(name))?;
        if setting.change == UpdateMode::AtStart {
            return Err(ConfigError::not_dynamic(name));
        }
        read_value(setting, text, Style::Kafka)
            .map_err(|problem| ConfigError::topic(name, text, &problem))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::NodeConfig;

    fn sources(flags: &[(&str, &str)], environment: &[(&str, &str)], file: &str) -> Sources {
        let own =
            |pairs: &[(&str, &str)]| pairs.iter().map(|(a, b)| ((*a).to_owned(), (*b).to_owned())).collect();
        Sources {
            flags: own(flags),
            environment: own(environment),
            file: Some(("chronik.toml".to_owned(), file.to_owned())),
            ..Sources::default()
        }
    }

    fn errors(flags: &[(&str, &str)], environment: &[(&str, &str)], file: &str) -> String {
        Settings::load(&sources(flags, environment, file)).unwrap_err().to_string()
    }

    #[test]
    fn a_deprecated_name_sets_the_renamed_setting() {
        for sources in [
            sources(&[("search-answer-max-bytes", "2097152")], &[], ""),
            sources(&[], &[("CHRONIK_SEARCH_ANSWER_MAX_BYTES", "2097152")], ""),
            sources(&[], &[], "search.answer.max.bytes = 2097152"),
        ] {
            let settings = Settings::load(&sources).unwrap();
            assert_eq!(crate::NodeConfig::from_settings(&settings).search_response_max_bytes, 2 << 20);
            let described = crate::describe_node(&settings);
            let old = described.iter().find(|entry| entry.name == "search.answer.max.bytes").unwrap();
            assert_eq!(old.value.as_deref(), Some("2097152"));
        }
    }

    #[test]
    fn flag_over_environment_over_file_over_default() {
        let file = "num.partitions = 2\nmax.connections = 10\nmax.connections.per.ip = 5\n[log]\nretention.ms = \"1h\"\n";
        let loaded = Settings::load(&sources(
            &[("num-partitions", "4")],
            &[
                ("CHRONIK_NUM_PARTITIONS", "3"),
                ("CHRONIK_MAX_CONNECTIONS", "20"),
                ("HOME", "/"),
                ("CHRONIK_CONFIG", "x"),
            ],
            file,
        ))
        .unwrap();
        let node = NodeConfig::from_settings(&loaded);
        assert_eq!((node.num_partitions, node.max_connections, node.max_connections_per_ip), (4, 20, 5));
        assert_eq!(loaded.get("log.retention.ms"), Some(&Value::Int(3_600_000)));
        assert_eq!(loaded.source("num.partitions"), &SettingSource::Flag);
        assert_eq!(loaded.source("max.connections"), &SettingSource::Environment);
        assert_eq!(loaded.source("log.retention.ms").to_string(), "chronik.toml:5");
        assert_eq!(loaded.source("flush"), &SettingSource::Default);
        assert_eq!(loaded.layers("num.partitions").len(), 4);
        let listed = sources(&[], &[], "[replication]\nfollowers = [\"a:1\", \"b:2\"]\n");
        let followers = NodeConfig::from_settings(&Settings::load(&listed).unwrap()).replication_followers;
        assert_eq!(followers.iter().map(ToString::to_string).collect::<Vec<_>>(), ["a:1", "b:2"]);
    }

    #[test]
    fn no_kubernetes_service_stops_the_start() {
        // Services that are named after the first word of a setting, such as chronik-http.
        let prefix = |setting: &Setting| setting.variable().split('_').take(2).collect::<Vec<_>>().join("_");
        let prefixes: std::collections::BTreeSet<String> = settings().iter().map(prefix).collect();
        let injected = [
            ("SERVICE_HOST", "10.0.0.1"),
            ("SERVICE_PORT", "9092"),
            ("SERVICE_PORT_KAFKA", "9092"),
            ("PORT", "tcp://10.0.0.1:9092"),
            ("PORT_9092_TCP", "tcp://10.0.0.1:9092"),
            ("PORT_9092_TCP_PROTO", "tcp"),
            ("PORT_9092_TCP_PORT", "9092"),
            ("PORT_9092_TCP_ADDR", "10.0.0.1"),
        ];
        let variables =
            |prefix: String| injected.map(|(name, value)| (format!("{prefix}_{name}"), value.to_owned()));
        let environment = prefixes.into_iter().flat_map(variables).collect();
        let loaded = Settings::load(&Sources { environment, ..Sources::default() }).unwrap();
        assert!(loaded.effective().all(|(_, _, source)| *source == SettingSource::Default));
        assert!(errors(&[], &[("CHRONIK_HTTP_PORT", "8080")], "").contains("is not a setting"));
    }

    #[test]
    fn paths_are_rewritten_and_other_texts_are_not() {
        let file = "data.dir = \"a\"\nbroker.rack = \"b\"\nlisteners = \"SSL://h:1\"\n\
                    listener.name.ssl.tls.certificate = \"c\"";
        let mut loaded = Settings::load(&sources(&[], &[], file)).unwrap();
        loaded.rewrite_paths(|path| Ok(format!("/home/{path}"))).unwrap();
        let config = loaded.config_of(&loaded.listeners()[0]);
        assert_eq!((&*config.data_dir, config.tls_certificate.as_deref()), ("/home/a", Some("/home/c")));
        assert_eq!(loaded.get("broker.rack").unwrap().to_string(), "b");
        let error = loaded.rewrite_paths(|_| Err("no".to_owned())).unwrap_err().to_string();
        assert!(error.starts_with("data.dir = \"/home/a\" (chronik.toml:1): no"), "{error}");
    }

    #[test]
    fn an_empty_variable_is_none() {
        for setting in settings() {
            let loaded = Settings::load(&sources(&[], &[(&setting.variable(), " ")], "")).unwrap();
            assert_eq!(loaded.source(setting.name), &SettingSource::Default, "{}", setting.name);
        }
        let loaded =
            Settings::load(&sources(&[], &[("CHRONIK_JOIN", ""), ("CHRONIK_NO_SUCH", "")], "join = \"a:1\""))
                .unwrap();
        assert_eq!(loaded.get("join").map(ToString::to_string).as_deref(), Some("a:1"));
        assert_eq!(loaded.ignored_variables(), []);
    }

    #[test]
    fn unknown_names_suggest_the_nearest() {
        assert_eq!(
            errors(&[], &[], "\nmessage.max.byte = 5\n"),
            "chronik.toml:2: unknown setting message.max.byte (did you mean message.max.bytes?)"
        );
        assert_eq!(errors(&[("lisen", "x")], &[], ""), "unknown flag --lisen (did you mean --listen?)");
        assert!(errors(&[], &[("CHRONIK_DATADIR", "x")], "").contains("did you mean CHRONIK_DATA_DIR?"));
        let loaded = Settings::load(&sources(&[], &[("CHRONIK_LOG_DIR", "x")], "")).unwrap();
        assert_eq!(loaded.ignored_variables()[0].near.as_deref(), Some("CHRONIK_DATA_DIR"));
        let others =
            [("CHRONIK_SERVICE_HOST", "10.0.0.1"), ("CHRONIK_BIN", "x"), ("CHRONIK_CLIENTS_DIR", "x")];
        let loaded = Settings::load(&sources(&[], &others, "")).unwrap();
        let ignored: Vec<_> = loaded.ignored_variables().iter().map(|variable| &*variable.name).collect();
        assert_eq!(ignored, others.map(|(name, _)| name));
        let loaded = Settings::load(&sources(&[], &[("CHRONIK_COMMAND_CONFIG", "x")], "")).unwrap();
        assert_eq!(loaded.warnings(), Vec::<String>::new());
        let loaded = Settings::load(&sources(&[], &[("CHRONIK_PARTITIONS", "3")], "")).unwrap();
        assert_eq!(
            loaded.warnings(),
            [
                "ignoring environment variables that are not settings: CHRONIK_PARTITIONS (the closest setting is CHRONIK_NUM_PARTITIONS)"
            ]
        );
        assert!(errors(&[], &[], "retention.ms = 5").contains("its node-level default is log.retention.ms"));
    }

    #[test]
    fn bad_values_name_key_value_range_and_source() {
        assert_eq!(
            errors(&[("socket-request-max-bytes", "12")], &[], ""),
            "socket.request.max.bytes = \"12\" (flag): value must be at least 1024; allowed: at least 1024 bytes"
        );
        assert_eq!(
            errors(&[], &[("CHRONIK_FLUSH", "never")], ""),
            "flush = \"never\" (environment): string must be one of: disk, os; allowed: one of disk, os"
        );
        assert_eq!(
            errors(&[], &[], "[node]\nid = [1]"),
            "node.id (chronik.toml:2): a list is not valid for this setting of type INT"
        );
        assert!(errors(&[], &[], "a = = 1").starts_with("chronik.toml:1: invalid TOML"));
        assert_eq!(
            errors(&[], &[], "num.partitions = 1\n[num]\npartitions = 2"),
            "num.partitions (f:3): already set on line 1".replace("f:", "chronik.toml:")
        );
        assert_eq!(
            errors(&[("broker-heartbeat-interval-ms", "501ms")], &[], ""),
            "broker.heartbeat.interval.ms = 501 exceeds a third of broker.session.timeout.ms = 1500: lower the first or raise the second"
        );
        assert_eq!(
            errors(&[], &[("CHRONIK_REPLICATION_FOLLOWERS", "a:9092,b")], ""),
            "replication.followers = \"a:9092,b\" (environment): \"b\" is not HOST:PORT: the port is missing: use b:9092"
        );
        assert!(errors(&[("group-min-session-timeout-ms", "2h")], &[], "").contains("lower the first"));
    }

    #[test]
    fn dynamic_entries_override_and_can_be_removed() {
        let entry = |value: &str| BTreeMap::from([("num.partitions".to_owned(), value.to_owned())]);
        let base = Settings::from_pairs(&[("num.partitions", "2")]).unwrap();
        let altered = base.with_dynamic(&entry("3"), &entry("4"));
        assert_eq!(altered.get("num.partitions"), Some(&Value::Int(4)));
        assert_eq!(
            altered.with_dynamic(&entry("3"), &BTreeMap::new()).get("num.partitions"),
            Some(&Value::Int(3))
        );
        assert_eq!(altered.with_dynamic(&BTreeMap::new(), &BTreeMap::new()), base);
        assert!(validate_dynamic(&entry("3")).is_ok());
        let fixed = BTreeMap::from([("listen".to_owned(), "x".to_owned())]);
        assert!(validate_dynamic(&fixed).unwrap_err().to_string().contains("Cannot update"));
    }
}

//! The effective settings: the merged values of all sources, each with its source.

use crate::error::{ConfigError, ConfigErrors};
use crate::listener_config::{ListenerConfig, ListenerOverride};
use crate::mode::Mode;
use crate::node::{NodeConfig, index_of, settings};
use crate::report_entry::ReportEntry;
use crate::setting::Setting;
use crate::sources::{IgnoredVariable, Layer, SettingSource};
use crate::value::Value;

/// Every setting with its values from all sources.
#[derive(Clone, Debug, PartialEq)]
pub struct Settings {
    /// Indexed like [`settings`]; each setting's layers are in order of precedence.
    pub(crate) layers: Vec<Vec<Layer>>,
    pub(crate) ignored_variables: Vec<IgnoredVariable>,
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
    /// Returns the environment variables that have the settings prefix but resemble no setting. They are not errors,
    /// because other programs use such names too: Kubernetes does for a service named chronik.
    pub fn ignored_variables(&self) -> &[IgnoredVariable] {
        &self.ignored_variables
    }

    /// Returns the log directories: `log.dirs`, unless it is empty or a different `data.dir` takes precedence.
    pub fn log_dirs(&self) -> Vec<String> {
        let first = self.get("data.dir").map(ToString::to_string).unwrap_or_default();
        let listed = list(self, "log.dirs");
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

    /// Returns the line of the file that already sets the setting. TOML does not detect a duplicate that is spelled in
    /// two ways.
    pub(crate) fn line_in_file(&self, name: &str) -> Option<usize> {
        self.layers(name).iter().find_map(|layer| match layer.source {
            SettingSource::File { line, .. } => Some(line),
            _ => None,
        })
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
}

impl NodeConfig {
    /// Builds the config from `settings`.
    pub fn from_settings(settings: &Settings) -> Self {
        Self::from_lookup(|name| settings.get(name))
    }
}

/// Whether a setting names a file or a directory.
fn is_path(setting: &Setting) -> bool {
    matches!(setting.name, "tls.certificate" | "tls.key" | "log.dirs")
        || [".dir", ".file", ".location"].iter().any(|suffix| setting.name.ends_with(suffix))
}

/// Returns the value of a list setting.
pub(crate) fn list<'a>(settings: &'a Settings, name: &str) -> &'a [String] {
    match settings.get(name) {
        Some(Value::List(parts)) => parts,
        _ => &[],
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Sources;
    use crate::validate_dynamic;
    use std::collections::BTreeMap;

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

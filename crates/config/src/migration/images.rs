//! How the images of Apache Kafka, Confluent and Bitnami receive their configuration.

use std::collections::BTreeSet;

use super::entry::KafkaEntry;
use super::translation::Translation;
use crate::container;
use crate::container_topic::ContainerTopic;
use crate::error::ConfigError;
use crate::properties;
use crate::report_entry::{ReportEntry, ReportOutcome};
use crate::settings::Settings;
use crate::sources::{ReadFile, SettingSource, is_service_link};

const PREFIX: &str = "KAFKA_";
const BITNAMI_PREFIX: &str = "KAFKA_CFG_";

/// The directory from which Bitnami's image reads its configuration.
pub(super) const BITNAMI_CONFIG: &str = "/opt/bitnami/kafka/config";

/// The directory that Bitnami's image copies over [`BITNAMI_CONFIG`].
pub(super) const BITNAMI_MOUNTED_CONFIG: &str = "/bitnami/kafka/config";

/// The directory in which Apache's image looks for a `server.properties`.
const APACHE_MOUNTED_CONFIG: &str = "/mnt/shared/config";

/// The directories of the `server.properties` in Kafka's installation. Only the compatible image reads them.
const INSTALLED_CONFIG: [&str; 2] = ["/opt/kafka/config", "/opt/kafka/config/kraft"];

const COMPAT_IMAGE: &str = concat!("the image chronik:", env!("CARGO_PKG_VERSION"), "-compat");

/// Variables whose values are not in the syntax of a properties file.
const VERBATIM: [&str; 4] = [
    "KAFKA_CREATE_TOPICS",
    "KAFKA_CLIENT_PASSWORDS",
    "KAFKA_INTER_BROKER_PASSWORD",
    "KAFKA_CERTIFICATE_PASSWORD",
];

pub(super) fn is_bitnami(entry: &KafkaEntry) -> bool {
    entry.is_variable() && entry.title().starts_with(BITNAMI_PREFIX)
}

/// Returns the entries that the environment defines, Bitnami's `KAFKA_CFG_*` first.
pub(crate) fn variables(environment: &[(String, String)]) -> Vec<KafkaEntry> {
    let entry = |(variable, value): &(String, String)| {
        let rest = match variable.as_str() {
            "CLUSTER_ID" | "JMX_PORT" | "BROKER_ID_COMMAND" => variable,
            _ => variable.strip_prefix(BITNAMI_PREFIX).or_else(|| variable.strip_prefix(PREFIX))?,
        };
        if value.trim().is_empty() || is_service_link(variable, value) {
            return None;
        }
        let name = rest.to_lowercase().replace('_', ".").replace("...", "-").replace("..", "_");
        // The images write the value into a properties file.
        let value =
            if VERBATIM.contains(&variable.as_str()) { value.clone() } else { properties::value(value) };
        Some(KafkaEntry { name, value, source: SettingSource::KafkaVariable(variable.clone()) })
    };
    let mut entries: Vec<KafkaEntry> = environment.iter().filter_map(entry).collect();
    entries.sort_by_cached_key(|entry| (!is_bitnami(entry), entry.source.clone()));
    entries
}

/// Returns the path and the text of the first `server.properties` that is mounted where the image reads it, and reports
/// the other mounted ones.
pub(crate) fn mounted_file(
    settings: &mut Settings,
    environment: &[(String, String)],
    read_file: ReadFile,
) -> Result<Option<(String, String)>, ConfigError> {
    let own = environment.iter().find(|(name, value)| name == "KAFKA_MOUNTED_CONF_DIR" && !value.is_empty());
    let bitnami = own.map_or(BITNAMI_MOUNTED_CONFIG, |(_, directory)| directory);
    let in_both = [APACHE_MOUNTED_CONFIG, bitnami, BITNAMI_CONFIG].map(|directory| (directory, true));
    let in_compat = INSTALLED_CONFIG.map(|directory| (directory, container::is_compat(settings)));
    let mut found: Option<(String, String)> = None;
    for (directory, is_read) in in_both.into_iter().chain(in_compat) {
        let path = format!("{directory}/server.properties");
        let why = match (read_file(&path), &found) {
            (Err(error), _) if error.kind() == std::io::ErrorKind::NotFound => continue,
            (_, Some((first, _))) if *first == path => continue,
            (_, Some((first, _))) => format!("{first} takes precedence, so remove one of them"),
            _ if !is_read => format!("set CHRONIK_CONFIG={path}, or use {COMPAT_IMAGE}"),
            (Ok(text), None) => {
                found = Some((path, text));
                continue;
            }
            (Err(error), None) => {
                let message = format!("failed to read the configuration file {path}: {error}");
                return Err(ConfigError::conflict(message));
            }
        };
        settings
            .report
            .push(ReportEntry::general(ReportOutcome::Review, format!("{path} is ignored: {why}")));
    }
    Ok(found)
}

impl Translation<'_> {
    /// Translates `KAFKA_CREATE_TOPICS`, which wurstmeister's image introduced.
    pub(super) fn translate_topics(&mut self) {
        let Some(entry) = self.take("create.topics") else { return };
        let separator = self.take("create.topics.separator");
        if !container::is_compat(self.settings) && !self.is_set("container.topics") {
            self.pending.extend(separator);
            let decision = format!(
                "the topics are not created: list them in CHRONIK_CONTAINER_TOPICS instead, or use {COMPAT_IMAGE}"
            );
            return self.review(&entry, &decision);
        }
        if let Some(separator) = &separator {
            self.report(separator, ReportOutcome::Applied, None, "Separates the topics.");
        }
        let separators: BTreeSet<char> = separator.iter().flat_map(|own| own.value.chars()).collect();
        let is_separator = |c: char| c == '\n' || c != ',' && separators.contains(&c);
        let lists: Vec<_> = entry.value.split(is_separator).map(ContainerTopic::join_policies).collect();
        self.apply(&entry, "container.topics", &lists.join(","));
    }
}

//! How the images of Apache Kafka, Confluent and Bitnami receive their configuration.

use super::KafkaEntry;
use crate::error::ConfigError;
use crate::properties;
use crate::settings::{ReadFile, SettingSource, is_service_link};

const PREFIX: &str = "KAFKA_";
const BITNAMI_PREFIX: &str = "KAFKA_CFG_";

/// The directory from which Bitnami's image reads its configuration.
pub(super) const BITNAMI_CONFIG: &str = "/opt/bitnami/kafka/config";

/// The directory that Bitnami's image copies over [`BITNAMI_CONFIG`].
pub(super) const BITNAMI_MOUNTED_CONFIG: &str = "/bitnami/kafka/config";

/// The directory in which Apache's image looks for a `server.properties`.
const APACHE_MOUNTED_CONFIG: &str = "/mnt/shared/config";

/// Variables whose values are not in the syntax of a properties file.
const VERBATIM: [&str; 3] =
    ["KAFKA_CLIENT_PASSWORDS", "KAFKA_INTER_BROKER_PASSWORD", "KAFKA_CERTIFICATE_PASSWORD"];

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

/// Returns the path and the text of a `server.properties` that is mounted where one of the images reads it.
pub(crate) fn mounted_file(
    environment: &[(String, String)],
    read_file: ReadFile,
) -> Result<Option<(String, String)>, ConfigError> {
    let own = environment.iter().find(|(name, value)| name == "KAFKA_MOUNTED_CONF_DIR" && !value.is_empty());
    let bitnami = own.map_or(BITNAMI_MOUNTED_CONFIG, |(_, directory)| directory);
    for directory in [APACHE_MOUNTED_CONFIG, bitnami, BITNAMI_CONFIG] {
        let path = format!("{directory}/server.properties");
        match read_file(&path) {
            Ok(text) => return Ok(Some((path, text))),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
            Err(error) => {
                return Err(ConfigError::conflict(format!(
                    "failed to read the configuration file {path}: {error}"
                )));
            }
        }
    }
    Ok(None)
}

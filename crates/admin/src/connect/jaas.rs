//! The credentials that Kafka's scripts read from the JAAS file in `KAFKA_OPTS`.

use anyhow::anyhow;
use chronik_client::ClientProperties;
use chronik_config::{client_jaas_config, jaas_path};

use crate::settings_file::read_file;

/// Adds the file's `KafkaClient` section, if the properties enable SASL and have no credentials.
pub fn with_jaas_file(properties: ClientProperties) -> anyhow::Result<ClientProperties> {
    let protocol = properties.get("security.protocol").unwrap_or_default().to_ascii_uppercase();
    let needs_login = protocol.starts_with("SASL_")
        && ["sasl.jaas.config", "sasl.username"].iter().all(|name| properties.get(name).is_none());
    let options = std::env::var("KAFKA_OPTS").unwrap_or_default();
    let Some(path) = jaas_path(&options).filter(|_| needs_login) else { return Ok(properties) };
    let unusable = |problem: &str| {
        anyhow!(
            "cannot use the JAAS file {path} (KAFKA_OPTS): {problem}; correct it, or set sasl.jaas.config in \
             --command-config"
        )
    };
    let text = read_file(path).map_err(|error| unusable(&error.to_string()))?;
    let login = client_jaas_config(&text).map_err(unusable)?;
    let pairs = properties.pairs().chain([("sasl.jaas.config", login.as_str())]);
    Ok(ClientProperties::from_pairs(pairs.map(|(name, value)| (name.to_owned(), value.to_owned()))))
}

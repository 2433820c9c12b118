//! Probes the broker before the load: whether it is reachable, and which APIs it supports.
//!
//! librdkafka does not expose the ApiVersions response, and retries forever when it is rejected. The probe
//! uses its own connection, so that a failure is reported immediately and with its reason.

use crate::result::Server;
use anyhow::{Context, Result, bail};
use chronik_client::{ClientOptions, Security, greet};
use std::time::Duration;

/// Key of the Fetch API.
pub const FETCH: i16 = 1;
/// Key of the DescribeConfigs API.
pub const DESCRIBE_CONFIGS: i16 = 32;
/// Keys of the APIs that transactions need: InitProducerId, AddPartitionsToTxn, EndTxn.
const TRANSACTIONS: [i16; 3] = [22, 24, 26];

/// Rejects a load that needs an API that the broker does not support.
pub fn require(server: &Server, reads: bool, transactions: bool) -> Result<()> {
    let served = |key: &i16| server.api_versions.contains_key(key);
    if reads && !served(&FETCH) {
        bail!("the broker does not support Fetch, so nothing can be read back (--verify) or consumed");
    }
    if transactions && !TRANSACTIONS.iter().all(served) {
        bail!(
            "--transactional: the broker does not support transactions (InitProducerId, \
             AddPartitionsToTxn and EndTxn)"
        );
    }
    Ok(())
}

/// Probes the first address that responds. The error lists the failure of each address.
pub fn probe(bootstrap: &str, security: &Security) -> Result<Server> {
    let addresses = chronik_base::parse_servers(bootstrap).context("--bootstrap-server")?;
    let options = options(security);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let mut reasons = Vec::new();
    for address in addresses {
        match runtime.block_on(greet(&address, &options)) {
            Ok(served) => {
                let versions =
                    served.api_keys.iter().map(|api| (api.api_key, (api.min_version, api.max_version)));
                let features = served.finalized_features.iter();
                return Ok(Server {
                    bootstrap: bootstrap.to_owned(),
                    api_versions: versions.collect(),
                    features: features
                        .map(|feature| (feature.name.to_string(), feature.max_version_level))
                        .collect(),
                    ..Server::default()
                });
            }
            Err(error) => reasons.push(format!("{address}: {error}")),
        }
    }
    bail!(
        "cannot reach a Kafka broker ({}); check --bootstrap-server and any credentials",
        reasons.join("; ")
    )
}

/// Returns the options for connections that do not use librdkafka.
pub fn options(security: &Security) -> ClientOptions {
    ClientOptions {
        client_id: "chronik-bench".to_owned(),
        // The first TLS handshake of a JVM on a busy machine can take longer than the default 5 s.
        connect_timeout: Duration::from_secs(15),
        security: security.clone(),
        ..ClientOptions::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_load_needs_what_the_broker_serves() {
        let serving = |keys: &[i16]| {
            let api_versions = keys.iter().map(|key| (*key, (0, 1))).collect();
            Server { api_versions, ..Server::default() }
        };
        assert!(require(&serving(&[]), false, false).is_ok());
        assert!(require(&serving(&[]), true, false).unwrap_err().to_string().contains("Fetch"));
        assert!(require(&serving(&[FETCH, 22]), true, true).unwrap_err().to_string().contains("EndTxn"));
        assert!(require(&serving(&[FETCH, 22, 24, 26]), true, true).is_ok());
    }

    #[test]
    fn a_closed_port_is_named_in_the_error() {
        let free = chronik_node_launcher::free_address().unwrap();
        let error = format!("{:#}", probe(&free, &Security::default()).unwrap_err());
        assert!(error.contains(&free) && error.contains("refused"), "{error}");
        for wrong in ["", " , "] {
            assert!(probe(wrong, &Security::default()).is_err(), "{wrong}");
        }
    }
}

//! What the broker says of itself before the load begins: is it there, what does it serve.
//!
//! librdkafka keeps the broker's answer to ApiVersions to itself, and tries for ever where it is refused. So
//! this asks over a connection of its own, on which a refusal shows at once and with its reason.

use crate::result::Server;
use anyhow::{Context, Result, bail};
use chronik_client::{Options, Security, greet};
use std::time::Duration;

/// Key of the Fetch API.
pub const FETCH: i16 = 1;
/// Key of the DescribeConfigs API.
pub const DESCRIBE_CONFIGS: i16 = 32;
/// Keys of the APIs that transactions need: InitProducerId, AddPartitionsToTxn, EndTxn.
const TRANSACTIONS: [i16; 3] = [22, 24, 26];

/// Refuses a load that needs what the broker does not serve.
pub fn require(server: &Server, reads: bool, transactions: bool) -> Result<()> {
    let served = |key: &i16| server.api_versions.contains_key(key);
    if reads && !served(&FETCH) {
        bail!("the broker does not serve Fetch, so nothing can be read back (--verify) or consumed");
    }
    if transactions && !TRANSACTIONS.iter().all(served) {
        bail!(
            "--transactional: the broker does not serve transactions (InitProducerId, AddPartitionsToTxn and EndTxn)"
        );
    }
    Ok(())
}

/// Asks the first of the addresses that answers; the error says why each of them did not.
pub fn ask(bootstrap: &str, security: &Security) -> Result<Server> {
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
    bail!("no Kafka broker answers ({}); --bootstrap-server says where to look", reasons.join("; "))
}

/// For connections that are not librdkafka's.
pub fn options(security: &Security) -> Options {
    Options {
        client_id: "chronik-bench".to_owned(),
        // The first TLS handshake of a JVM on a busy machine takes longer than the 5 s that are usual.
        connect_timeout: Duration::from_secs(15),
        security: security.clone(),
        ..Options::default()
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
    fn a_port_where_nobody_listens_is_named() {
        let free = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
        let error = format!("{:#}", ask(&free.to_string(), &Security::default()).unwrap_err());
        assert!(error.contains(&free.to_string()) && error.contains("refused"), "{error}");
        for wrong in ["", " , "] {
            assert!(ask(wrong, &Security::default()).is_err(), "{wrong}");
        }
    }
}

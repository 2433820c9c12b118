//! The shared secret for inter-broker authentication (`cluster.secret.file`), and inter-broker encryption.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use chronik_access::Principal;
use chronik_auth::{LinkTls, LinkTlsSettings, ReloadableTls, Secret};
use chronik_base::Clock;
use chronik_config::{
    ClusterEncryption, ListenerConfig, NodeConfig, Protocol, SecurityMode, SettingSource, Settings,
};
use chronik_peer::{ClusterSecret, Peers};

use crate::clock::SystemClock;
use crate::secrets;
use crate::start_error::StartError;

const SETTING: &str = "cluster.secret.file";

/// How often the file is reloaded: 2 s.
const INTERVAL: Duration = Duration::from_secs(2);

/// Builds the inter-broker authentication requirements from the settings. `certificates` is the inter-broker mTLS
/// configuration.
pub(crate) fn of(
    settings: &Settings,
    config: &NodeConfig,
    certificates: Option<&ReloadableTls<LinkTlsSettings>>,
) -> Result<ClusterSecret, StartError> {
    let setting = match (&config.cluster_secret_file, certificates) {
        (Some(_), _) => SETTING,
        (None, Some(_)) => "cluster.principals",
        (None, None) => return without(settings, config),
    };
    if config.cluster_encryption == ClusterEncryption::Required && !config.cluster_secret_required {
        return Err(StartError::Config(
            "cluster.encryption = required conflicts with cluster.secret.required = false, which \
             accepts nodes that cannot encrypt: remove one of the two"
                .to_owned(),
        ));
    }
    if certificates.is_some() && config.cluster_secret_required {
        check_trust_store(settings, config)?;
    }
    let secret = made_of(config, &read(config)?, certificates)?;
    if !config.cluster_secret_required {
        tracing::warn!(
            remedy = format!("remove cluster.secret.required once every node has {setting}"),
            "inter-broker authentication is optional (cluster.secret.required = false): any client that reaches the inter-broker listener can connect as a node, and bypass TLS, authentication and ACLs"
        );
    }
    Ok(secret)
}

fn without(settings: &Settings, config: &NodeConfig) -> Result<ClusterSecret, StartError> {
    let requirements = [
        ("cluster.secret.required = true", config.cluster_secret_required),
        ("cluster.encryption = required", config.cluster_encryption == ClusterEncryption::Required),
    ];
    for (setting, is_required) in requirements {
        let source = settings.source(setting.split(' ').next().unwrap_or(setting));
        if is_required && *source != SettingSource::Default {
            return Err(StartError::Config(format!(
                "{setting} ({source}), but no secret is configured: set cluster.secret.file"
            )));
        }
    }
    let Some(listener) = settings.listener_of_nodes() else { return Ok(ClusterSecret::none(true)) };
    let Some(restriction) = client_restriction(settings, listener) else {
        return Ok(ClusterSecret::default());
    };
    let is_alone =
        config.peers.is_empty() && config.join.is_empty() && config.replication_followers.is_empty();
    if is_alone { Ok(ClusterSecret::none(true)) } else { Err(missing_because(&restriction)) }
}

/// Describes what restricts an anonymous plaintext client of `listener`, for use in an error.
///
/// A node is allowed every operation, and starts its connections in plaintext. So whenever the inter-broker listener
/// has such a restriction, nodes must authenticate, or the peer protocol would bypass it.
fn client_restriction(settings: &Settings, listener: &ListenerConfig) -> Option<String> {
    let config = settings.config_of(listener);
    let protocol = listener.protocol.filter(|protocol| *protocol != Protocol::Plaintext);
    let is_anonymous_super_user = config.super_users.0.contains(&Principal::anonymous());
    if config.security == SecurityMode::Required {
        Some("security = required".to_owned())
    } else if let Some(protocol) = protocol {
        Some(format!("the protocol of {} is {}", listener.title(), protocol.name()))
    } else if config.tls_required && listener.protocol.is_none() {
        Some("tls.required = true".to_owned())
    } else if config.authorizer_class_name.is_some() && !is_anonymous_super_user {
        Some("authorizer.class.name is set".to_owned())
    } else {
        None
    }
}

/// The certificates of nodes are verified with the node's trust store. If the inter-broker listener requires
/// client certificates and has another trust store, one that it rejects could still be accepted as a node's.
fn check_trust_store(settings: &Settings, config: &NodeConfig) -> Result<(), StartError> {
    let Some(listener) = settings.listener_of_nodes() else { return Ok(()) };
    let own = settings.config_of(listener);
    let is_same = own.ssl_truststore_location == config.ssl_truststore_location
        && own.ssl_truststore_certificates == config.ssl_truststore_certificates;
    if is_same || own.ssl_client_auth != "required" {
        return Ok(());
    }
    Err(StartError::Config(format!(
        "the inter-broker listener {} requires client certificates and has its own trust store, but cluster.principals \
         is verified with the node's, which could accept a certificate that the listener rejects: set \
         ssl.truststore.location to the listener's trust store, or replace cluster.principals with cluster.secret.file",
        listener.title()
    )))
}

/// The error of a member of a cluster that requires inter-broker authentication and has no credentials for it.
pub(crate) fn missing() -> StartError {
    missing_because("TLS, authentication or ACLs")
}

fn missing_because(restriction: &str) -> StartError {
    StartError::Config(format!(
        "the inter-broker listener restricts clients ({restriction}), so nodes must authenticate too: \
         write the same random secret into a file on each node and set cluster.secret.file to it, or \
         list the nodes' certificates in cluster.principals. In a running cluster, also set \
         cluster.secret.required = false until every node has the secret \
         (docs/guides/inter-broker-authentication.md)"
    ))
}

/// Reads the secrets. Returns none if no file is configured.
fn read(config: &NodeConfig) -> Result<Vec<Secret>, StartError> {
    let Some(path) = &config.cluster_secret_file else { return Ok(Vec::new()) };
    let (first, second) = secrets::first_lines(SETTING, path)?;
    // Leading and trailing spaces are invisible, and the secret must be identical on every node.
    let trimmed = |secret: Secret| Secret::from(secret.expose().trim());
    let second = second.map(trimmed).filter(|secret| !secret.expose().is_empty());
    Ok([trimmed(first)].into_iter().chain(second).collect())
}

fn made_of(
    config: &NodeConfig,
    secrets: &[Secret],
    certificates: Option<&ReloadableTls<LinkTlsSettings>>,
) -> Result<ClusterSecret, StartError> {
    let is_required = config.cluster_secret_required;
    let secret = match &config.cluster_secret_file {
        Some(path) => ClusterSecret::new(secrets, is_required)
            .map_err(|problem| StartError::Config(format!("{SETTING} = {path}: {problem}")))?,
        None => ClusterSecret::none(is_required),
    };
    if config.cluster_encryption == ClusterEncryption::Off {
        return Ok(secret);
    }
    let tls = match certificates {
        Some(certificates) => certificates.current().config.clone(),
        None => Arc::new(LinkTls::unnamed().map_err(|problem| StartError::Config(problem.to_string()))?),
    };
    let secret = secret.encrypted(tls, config.cluster_encryption == ClusterEncryption::Required);
    Ok(secret.known_as(config.cluster_principals.0.clone()))
}

/// Reloads the files periodically, and applies any content that differs from `taken`.
pub(crate) async fn keep_current(
    config: NodeConfig,
    certificates: Option<ReloadableTls<LinkTlsSettings>>,
    mut taken: ClusterSecret,
    peers: Peers,
) -> Infallible {
    if config.cluster_secret_file.is_none() && certificates.is_none() {
        std::future::pending::<()>().await;
    }
    let (config, certificates) = (Arc::new(config), certificates.map(Arc::new));
    let mut last = Ok(Vec::new());
    let mut times = 0_u64;
    let mut is_renewed = false;
    loop {
        tokio::time::sleep(INTERVAL).await;
        if let Some(certificates) = certificates.clone() {
            let clock = SystemClock::new();
            // File errors are logged by the client listeners, which use the same certificate.
            let look = move || Ok(certificates.refresh(clock.wall_ms()).unwrap_or(false));
            is_renewed |= in_background(look).await.unwrap_or(false);
        }
        let now = in_background({
            let config = config.clone();
            move || read(&config)
        });
        let now = now.await;
        times = if now == last { times + 1 } else { 1 };
        last = now;
        // A file that is being written may hold a partial secret, so apply it only after two identical reads.
        if times < 2 || times > 2 && !is_renewed {
            continue;
        }
        let changed = match &last {
            Ok(secrets) if taken.is_made_of(secrets) && !is_renewed => continue,
            Ok(secrets) => {
                let (config, secrets, certificates) = (config.clone(), secrets.clone(), certificates.clone());
                in_background(move || made_of(&config, &secrets, certificates.as_deref())).await
            }
            Err(_) if times > 2 => continue,
            Err(problem) => Err(problem.clone()),
        };
        match changed {
            Ok(secret) => {
                is_renewed = false;
                if let (Some(path), Ok(secrets)) = (&config.cluster_secret_file, &last)
                    && !taken.is_made_of(secrets)
                {
                    tracing::info!(%path, "reloaded cluster.secret.file");
                }
                taken = secret.clone();
                peers.set_secret(secret);
            }
            Err(problem) => {
                tracing::warn!(error = %problem, "failed to reload the inter-broker credentials; keeping the previous ones")
            }
        }
    }
}

/// Runs slow work on a blocking thread.
async fn in_background<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, StartError> + Send + 'static,
) -> Result<T, String> {
    let done = chronik_tasks::spawn_blocking(work).await.map_err(|error| error.to_string())?;
    done.map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn secret(values: &[(&str, &str)]) -> Result<ClusterSecret, String> {
        let settings = Settings::from_pairs(values).unwrap();
        of(&settings, &NodeConfig::from_settings(&settings), None).map_err(|error| error.to_string())
    }

    #[test]
    fn a_node_that_requires_authentication_without_credentials_stays_alone() {
        let needed = ("security", "required");
        assert!(!secret(&[]).unwrap().rejects_all_peers());
        assert!(secret(&[needed]).unwrap().rejects_all_peers());
        for several in [
            ("peers", "1@127.0.0.1:9092,2@127.0.0.1:9093"),
            ("join", "127.0.0.1:9093"),
            ("replication.followers", "127.0.0.1:9093"),
        ] {
            assert!(secret(&[several]).is_ok());
            let refused = secret(&[needed, several]).err().unwrap();
            assert!(refused.contains("set cluster.secret.file"), "{refused}");
        }
        for requirements in [("cluster.secret.required", "true"), ("cluster.encryption", "required")] {
            let refused = secret(&[requirements]).err().unwrap();
            assert!(refused.contains("set cluster.secret.file"), "{refused}");
        }
    }

    #[test]
    fn a_cluster_with_a_restricted_listener_does_not_start_without_credentials() {
        let peers = ("peers", "1@127.0.0.1:9092,2@127.0.0.1:9093");
        let both = ("listeners", "PLAINTEXT://127.0.0.1:9092,SSL://127.0.0.1:9094");
        let cases: [(&[(&str, &str)], &str); 5] = [
            (&[("listeners", "SSL://127.0.0.1:9092")], "(the protocol of SSL is SSL)"),
            (&[both, ("inter.broker.listener.name", "SSL")], "(the protocol of SSL is SSL)"),
            (&[("tls.required", "true")], "(tls.required = true)"),
            (&[("authorizer.class.name", "acl")], "(authorizer.class.name is set)"),
            (&[("security", "required"), ("super.users", "User:ANONYMOUS")], "(security = required)"),
        ];
        for (values, cause) in cases {
            let error = secret(&[values, &[peers]].concat()).err().unwrap();
            assert!(error.contains(cause) && error.contains("set cluster.secret.file"), "{error}");
            // The rolling restart setting does not allow running without a secret.
            assert!(secret(&[values, &[peers, ("cluster.secret.required", "false")]].concat()).is_err());
        }
        assert!(!secret(&[both, peers]).unwrap().rejects_all_peers());
    }

    #[test]
    fn nodes_are_not_verified_with_another_trust_store_than_the_listeners_clients() {
        let check = |client_auth: &str, trust_store: &str| {
            let file = format!(
                "listeners = \"SSL://:9092\"\nssl.truststore.location = \"node.pem\"\n\
                 [listener.name.ssl]\nssl.client.auth = {client_auth:?}\nssl.truststore.location = {trust_store:?}"
            );
            let sources =
                chronik_config::Sources { file: Some(("f".to_owned(), file)), ..Default::default() };
            let settings = Settings::load(&sources).unwrap();
            check_trust_store(&settings, &NodeConfig::from_settings(&settings))
                .map_err(|error| error.to_string())
        };
        assert_eq!((check("required", "node.pem"), check("requested", "other.pem")), (Ok(()), Ok(())));
        assert!(check("required", "other.pem").unwrap_err().contains("has its own trust store"));
    }

    #[test]
    fn the_file_has_one_secret_or_two() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("secret");
        let file = ("cluster.secret.file", path.to_str().unwrap());
        assert!(secret(&[file]).err().unwrap().contains("failed to read the file"));
        fs::write(&path, "one \r\n\n").unwrap();
        assert!(secret(&[file]).unwrap().is_made_of(&["one".into()]));
        fs::write(&path, "one\ntwo\n").unwrap();
        assert!(secret(&[file, ("security", "required")]).unwrap().is_made_of(&["one".into(), "two".into()]));
        let encrypted = ("cluster.encryption", "required");
        assert!(secret(&[file, encrypted]).is_ok());
        let refused = secret(&[file, encrypted, ("cluster.secret.required", "false")]).err().unwrap();
        assert!(refused.contains("remove one of the two"), "{refused}");
    }
}

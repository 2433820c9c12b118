//! Certificates for inter-broker mTLS (`cluster.principals`).

use chronik_auth::{LinkTlsSettings, PrincipalRules, ReloadableTls};
use chronik_base::Clock;
use chronik_config::{ClusterEncryption, NodeConfig};

use crate::clock::SystemClock;
use crate::start_error::StartError;
use crate::tls;

/// Loads this node's certificate and the certificates that it accepts. Returns `None` if inter-broker mTLS is not
/// configured.
pub(crate) fn of(
    config: &NodeConfig,
    clock: SystemClock,
) -> Result<Option<ReloadableTls<LinkTlsSettings>>, StartError> {
    if config.cluster_principals.0.is_empty() {
        return Ok(None);
    }
    let missing =
        |what: &str| StartError::Config(format!("cluster.principals enables inter-broker mTLS, {what}"));
    if config.cluster_encryption == ClusterEncryption::Off {
        return Err(missing("which requires encrypted connections: remove cluster.encryption = off"));
    }
    let identity = tls::identity(config)?
        .ok_or_else(|| missing("but this node has no certificate: set tls.certificate and tls.key"))?;
    let trust =
        tls::trust(config)?.ok_or_else(|| missing("but no CA is trusted: set ssl.truststore.location"))?;
    let problem = |problem| StartError::Config(format!("ssl.principal.mapping.rules: {problem}"));
    let rules: PrincipalRules = config.ssl_principal_mapping_rules.parse().map_err(problem)?;
    let live = ReloadableTls::new(LinkTlsSettings { identity, trust, rules }, clock.wall_ms())
        .map_err(|problem| StartError::Config(problem.to_string()))?;
    if let Some(problem) = &live.current().invalid {
        tracing::error!(error = %problem, "invalid node certificate: other nodes reject this node until the file is replaced");
    }
    Ok(Some(live))
}

#[cfg(test)]
mod tests {
    use chronik_config::Settings;

    use super::*;

    #[test]
    fn errors_name_the_missing_setting() {
        let folder = tempfile::tempdir().unwrap();
        let clock = SystemClock::new();
        let files = chronik_auth::make_dev_certificates(folder.path(), &[], clock.wall_ms()).unwrap();
        let [certificate, key, trust] =
            [files.node, files.node_key, files.authority].map(|path| path.display().to_string());
        let known = |values: &[(&str, &str)]| {
            let settings = Settings::from_pairs(values).unwrap();
            of(&NodeConfig::from_settings(&settings), clock).map_err(|error| error.to_string())
        };
        let nodes = ("cluster.principals", "User:CN=node");
        let (certificate, key) = (("tls.certificate", &*certificate), ("tls.key", &*key));
        let trust = ("ssl.truststore.location", &*trust);
        assert!(known(&[certificate, key, trust]).unwrap().is_none());
        assert!(known(&[nodes, certificate, key, trust]).unwrap().is_some());
        let refused = [
            (vec![nodes, trust], "set tls.certificate"),
            (vec![nodes, certificate, key], "set ssl.truststore.location"),
            (
                vec![nodes, certificate, key, trust, ("cluster.encryption", "off")],
                "remove cluster.encryption",
            ),
        ];
        for (values, remedy) in refused {
            let message = known(&values).err().unwrap();
            assert!(message.contains(remedy), "{message}");
        }
    }
}

//! Compares the security settings that all nodes must share, for the status.
//!
//! They change only with a restart, so a node requests another's digests once per broker epoch. Nothing is stored, and
//! no secret enters a digest.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use chronik_auth::Secret;
use chronik_base::{NodeId, Transport};
use chronik_broker::{BESIDE_BROKER, Broker};
use chronik_config::{NodeConfig, SecurityMode, Settings};
use chronik_meta::Image;
use chronik_status::{NodeRun, SettingComparison, SettingDigests};
use serde_json::{Value, json};
use tokio::task::{JoinHandle, JoinSet};

/// The only byte of a [`BESIDE_BROKER`] call for a node's [`SettingDigests`], which the response has as JSON.
pub(crate) const DIGESTS_CALL: u8 = 0xFD;

/// The compared settings that a listener can override.
const OF_LISTENERS: [&str; 3] =
    ["ssl.principal.mapping.rules", "sasl.kerberos.principal.to.local.rules", "sasl.kerberos.default.realm"];

const RETRY_INTERVAL: Duration = Duration::from_millis(50);
const CALL_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns the settings that decide a client's principal, groups and permissions. Paths and the URLs of keys may differ.
/// Other versions compare these values, so their form must not change.
fn compared(config: &NodeConfig) -> Vec<(&'static str, Value)> {
    let set = |list: &[String]| json!(list.iter().collect::<BTreeSet<_>>());
    let super_users: Vec<String> = config.super_users.0.iter().map(ToString::to_string).collect();
    let is_required = config.security == SecurityMode::Required;
    let groups_claim = config.sasl_oauthbearer_groups_claim_name.as_deref().unwrap_or_default();
    let mut values = vec![
        ("security", json!([config.security == SecurityMode::Open, is_required])),
        ("super.users", set(&super_users)),
        ("admin.password.file", json!(config.admin_password_file.is_some())),
        ("allow.everyone.if.no.acl.found", json!(config.allow_everyone_if_no_acl_found)),
        ("ssl.principal.mapping.rules", json!(config.ssl_principal_mapping_rules)),
        ("sasl.kerberos.principal.to.local.rules", json!(config.sasl_kerberos_principal_to_local_rules)),
        ("sasl.kerberos.default.realm", json!(config.sasl_kerberos_default_realm)),
        ("sasl.oauthbearer.expected.issuer", json!(config.sasl_oauthbearer_expected_issuer)),
        ("sasl.oauthbearer.expected.audience", set(&config.sasl_oauthbearer_expected_audience)),
        ("sasl.oauthbearer.expected.scope", set(&config.sasl_oauthbearer_expected_scope)),
        (
            "sasl.oauthbearer.allow.unverified.audience",
            json!(config.sasl_oauthbearer_allow_unverified_audience),
        ),
        ("sasl.oauthbearer.allow.missing.groups", json!(config.sasl_oauthbearer_allow_missing_groups)),
        ("sasl.oauthbearer.sub.claim.name", json!(config.sasl_oauthbearer_sub_claim_name)),
        ("sasl.oauthbearer.scope.claim.name", json!(config.sasl_oauthbearer_scope_claim_name)),
        ("sasl.oauthbearer.groups.claim.name", json!(groups_claim)),
        ("sso.issuer.url", json!(config.sso_issuer_url)),
        ("sso.client.id", json!(config.sso_client_id)),
        ("sso.cli.client.id", json!(config.sso_cli_client_id)),
        ("sso.trusted.audiences", set(&config.sso_trusted_audiences)),
        ("sso.scopes", set(&config.sso_scopes)),
        ("sso.user.claim", json!(config.sso_user_claim)),
        ("sso.groups.claim", json!(config.sso_groups_claim)),
        ("sso.allow.missing.groups", json!(config.sso_allow_missing_groups)),
        ("sso.session.lifetime.ms", json!(config.sso_session_lifetime_ms)),
    ];
    // `security = required` implies it.
    values.extend(
        (!is_required).then(|| ("authorizer.class.name", json!(config.authorizer_class_name.is_some()))),
    );
    values
}

fn digests(settings: &Settings) -> SettingDigests {
    let digest = |name: String, value: &Value| {
        let digest = BASE64_STANDARD.encode(Secret::from(value.to_string()).key_for(&name));
        (name, digest)
    };
    let of_node = compared(&NodeConfig::from_settings(settings));
    let mut digests: SettingDigests =
        of_node.iter().map(|(name, value)| digest((*name).to_owned(), value)).collect();
    for listener in settings.listeners() {
        let Some(title) = listener.name.as_deref().map(str::to_lowercase) else { continue };
        let uses_sasl = json!(listener.protocol.map(|protocol| protocol.uses_sasl()));
        digests
            .extend([digest(format!("listener.security.protocol.map ({})", listener.title()), &uses_sasl)]);
        let values = compared(&settings.config_of(listener));
        for own @ (name, value) in values.iter().filter(|(name, _)| OF_LISTENERS.contains(name)) {
            // An inherited value that differs is reported once, for the node.
            let value = if of_node.contains(own) { &Value::Null } else { value };
            digests.extend([digest(format!("listener.name.{title}.{name}"), value)]);
        }
    }
    digests
}

/// Responds to another node's [`DIGESTS_CALL`].
pub(crate) fn response(broker: &Broker) -> Bytes {
    json!(digests(&broker.settings())).to_string().into()
}

/// Keeps the comparison in the status current, until the task is aborted.
pub(crate) fn spawn(broker: Arc<Broker>) -> JoinHandle<()> {
    let (own_id, own, mut known) = (broker.node_id(), digests(&broker.settings()), BTreeMap::new());
    broker.set_setting_comparison(SettingComparison::new((own_id, &own), &known));
    tokio::spawn(async move {
        let mut logged = Vec::new();
        loop {
            let serving = other_brokers(&broker.quorum().image(), own_id);
            known.retain(|run, _| serving.contains(run));
            let missing = serving.iter().filter(|run| !known.contains_key(*run));
            let requests: JoinSet<_> = missing.map(|run| request(broker.clone(), *run)).collect();
            known.extend(requests.join_all().await.into_iter().flatten());
            let comparison = SettingComparison::new((own_id, &own), &known);
            let differences = Vec::from_iter(comparison.differences().map(str::to_owned));
            broker.set_setting_comparison(comparison);
            for problem in differences.iter().filter(|problem| !logged.contains(*problem)) {
                tracing::warn!(%problem, "nodes have different security settings; give all the same values");
            }
            logged = differences;
            if known.len() < serving.len() {
                tokio::time::sleep(RETRY_INTERVAL).await;
            } else {
                broker.quorum().wait_for(move |image| other_brokers(image, own_id) != serving).await;
            }
        }
    })
}

/// Returns the other unfenced brokers.
fn other_brokers(image: &Image, own_id: NodeId) -> BTreeSet<NodeRun> {
    image.brokers().filter(|one| !one.fenced && one.id != own_id).map(|one| (one.id, one.epoch)).collect()
}

/// Fails while the node is unreachable or starting. A version without this call has no digests.
async fn request(broker: Arc<Broker>, run @ (node, _): NodeRun) -> Option<(NodeRun, SettingDigests)> {
    match broker.peers().call(node, BESIDE_BROKER, Bytes::from_static(&[DIGESTS_CALL]), CALL_TIMEOUT).await {
        Ok(response) => Some((run, serde_json::from_slice(&response).ok()?)),
        Err(error) if error.is_unknown_call() => Some((run, SettingDigests::new())),
        Err(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_listeners_protocol_and_own_rules_are_compared() {
        const RULES: &str = "listener.name.inner.ssl.principal.mapping.rules";
        let of = |more: &str| {
            let file = Some(("node.toml".to_owned(), format!("listeners = 'INNER://:9092'\n{more}")));
            digests(&Settings::load(&chronik_config::Sources { file, ..Default::default() }).unwrap())
        };
        let (inherited, mut own) = (of(""), of(&format!("'{RULES}' = 'RULE:^CN=(.*)$/$1/'")));
        own.retain(|name, digest| inherited[name] != *digest);
        assert_eq!(Vec::from_iter(own.keys()), [RULES]);
        let with = |protocol| {
            of(&format!("'listener.security.protocol.map' = 'INNER:{protocol}'\n'super.users' = 'User:a'"))
        };
        let name = "listener.security.protocol.map (INNER)";
        assert_ne!(with("PLAINTEXT")[name], with("SASL_PLAINTEXT")[name]);
    }

    #[test]
    fn secrets_and_the_order_of_lists_do_not_enter_a_digest() {
        let of = |users, secret| {
            let pairs = [
                ("super.users", users),
                ("sso.client.secret", secret),
                ("delegation.token.secret.key", secret),
            ];
            digests(&Settings::from_pairs(&pairs).unwrap())
        };
        let first = of("User:a;User:b", "one");
        assert_eq!(first, of("User:b; User:a", "other"));
        assert_ne!(first, of("User:a", "one"));
        assert!(first.keys().all(|name| chronik_config::setting(name).is_some()));
    }
}

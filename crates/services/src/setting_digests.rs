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
use chronik_config::{NodeConfig, SecurityMode};
use chronik_status::{SettingDigests, differing_settings};
use serde_json::{Value, json};
use tokio::task::JoinHandle;

/// The only byte of a [`BESIDE_BROKER`] call for a node's [`SettingDigests`], which the response has as JSON.
pub(crate) const DIGESTS_CALL: u8 = 0xFD;

const POLL_INTERVAL: Duration = Duration::from_millis(200);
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

fn digests(config: &NodeConfig) -> SettingDigests {
    let digest = |(name, value): (&str, Value)| {
        (name.to_owned(), BASE64_STANDARD.encode(Secret::from(value.to_string()).key_for(name)))
    };
    compared(config).into_iter().map(digest).collect()
}

/// Responds to another node's [`DIGESTS_CALL`].
pub(crate) fn response(broker: &Broker) -> Bytes {
    json!(digests(broker.startup_config())).to_string().into()
}

/// Keeps the comparison in the status current, until the task is aborted.
pub(crate) fn spawn(broker: Arc<Broker>) -> JoinHandle<()> {
    tokio::spawn(async move {
        let (own_id, own) = (broker.node_id(), digests(broker.startup_config()));
        let mut known: BTreeMap<(NodeId, i64), SettingDigests> = BTreeMap::new();
        loop {
            let active = other_brokers(&broker);
            let mut has_changed = known.keys().any(|key| !active.contains(key));
            known.retain(|key, _| active.contains(key));
            for (node, epoch) in active {
                if !known.contains_key(&(node, epoch))
                    && let Some(digests) = request(&broker, node).await
                {
                    known.insert((node, epoch), digests);
                    has_changed = true;
                }
            }
            if has_changed {
                let all = known.iter().map(|((node, _), digests)| (*node, digests)).chain([(own_id, &own)]);
                broker.set_differing_settings(differing_settings(&all.collect()));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    })
}

/// Returns the other unfenced brokers, with their epochs.
fn other_brokers(broker: &Broker) -> BTreeSet<(NodeId, i64)> {
    let image = broker.quorum().image();
    image
        .brokers()
        .filter(|one| !one.fenced && one.id != broker.node_id())
        .map(|one| (one.id, one.epoch))
        .collect()
}

/// Fails while the node is unreachable, or has a version without this call.
async fn request(broker: &Broker, node: NodeId) -> Option<SettingDigests> {
    let call = broker.peers().call(node, BESIDE_BROKER, Bytes::from_static(&[DIGESTS_CALL]), CALL_TIMEOUT);
    serde_json::from_slice(&call.await.ok()?).ok()
}

#[cfg(test)]
mod tests {
    use chronik_config::Settings;

    use super::*;

    #[test]
    fn secrets_and_the_order_of_lists_do_not_enter_a_digest() {
        let of = |users, secret| {
            let pairs = [
                ("super.users", users),
                ("sso.client.secret", secret),
                ("delegation.token.secret.key", secret),
            ];
            digests(&NodeConfig::from_settings(&Settings::from_pairs(&pairs).unwrap()))
        };
        let first = of("User:a;User:b", "one");
        assert_eq!(first, of("User:b; User:a", "other"));
        assert_ne!(first, of("User:a", "one"));
        assert!(first.keys().all(|name| chronik_config::setting(name).is_some()));
    }
}

//! Per-listener settings: `listener.name.NAME.SETTING`, as in Kafka.

use crate::kafka_names;
use crate::listener_config::{ListenerConfig, ListenerOverride, PREFIX, key_of};
use crate::node::{NodeConfig, setting};
use crate::setting::{Setting, VARIABLE_PREFIX};
use crate::settings::Settings;
use crate::sources::Layer;

/// The settings that can be overridden per listener.
pub(crate) const SETTINGS: [&str; 23] = [
    "connections.max.reauth.ms",
    "proxy.protocol.trusted.addresses",
    "sasl.enabled.mechanisms",
    "sasl.kerberos.default.realm",
    "sasl.kerberos.keytab",
    "sasl.kerberos.principal",
    "sasl.kerberos.principal.to.local.rules",
    "sasl.kerberos.service.name",
    "sasl.users",
    "ssl.cipher.suites",
    "ssl.client.auth",
    "ssl.enabled.protocols",
    "ssl.key.password",
    "ssl.keystore.certificate.chain",
    "ssl.keystore.key",
    "ssl.keystore.location",
    "ssl.keystore.password",
    "ssl.principal.mapping.rules",
    "ssl.truststore.certificates",
    "ssl.truststore.location",
    "ssl.truststore.password",
    "tls.certificate",
    "tls.key",
];

/// Groups of alternative settings for the same thing. A listener that overrides one of a group inherits none of that
/// group from the node.
const ALTERNATIVES: [&[&str]; 2] = [
    &[
        "tls.certificate",
        "ssl.keystore.location",
        "ssl.keystore.certificate.chain",
        "tls.key",
        "ssl.keystore.key",
    ],
    &["ssl.truststore.location", "ssl.truststore.certificates"],
];

/// Resolves a name in the file to a listener and a setting. Returns `None` if it is not a per-listener name.
///
/// # Errors
/// The setting cannot be overridden per listener.
pub(crate) fn find(name: &str) -> Option<Result<(String, &'static Setting), String>> {
    let rest = name.strip_prefix(PREFIX)?;
    let own = SETTINGS.iter().find_map(|own| Some((rest.strip_suffix(own)?.strip_suffix('.')?, *own)));
    if let Some((listener, own)) = own.filter(|(listener, _)| !listener.is_empty()) {
        let without_mechanism =
            listener.strip_suffix(".gssapi").filter(|_| own.starts_with("sasl.kerberos."));
        let listener = without_mechanism.unwrap_or(listener);
        return Some(setting(own).map(|own| (key_of(listener), own)).ok_or_else(|| not_taken(name, "")));
    }
    // A SASL mechanism may appear between the listener and the setting.
    let mut behind = rest.match_indices('.').filter_map(|(at, _)| rest.get(at + 1..));
    let why = behind.clone().find_map(kafka_names::why_refused);
    let why = why.or_else(|| {
        behind.find_map(setting).map(|known| match known.inert {
            true => known.doc,
            false => "it applies to the whole node",
        })
    });
    Some(Err(not_taken(name, why.unwrap_or_default())))
}

fn not_taken(name: &str, why: &str) -> String {
    let why = if why.is_empty() { "unknown setting" } else { why };
    format!("remove {name}: {why}. These can be set per listener: {}", SETTINGS.join(", "))
}

/// Resolves an environment variable to a listener and a setting.
pub(crate) fn find_variable(variable: &str) -> Option<(String, &'static Setting)> {
    let rest = variable.strip_prefix(VARIABLE_PREFIX)?.strip_prefix("LISTENER_NAME_")?;
    SETTINGS.iter().find_map(|own| {
        let own = setting(own)?;
        let ending = own.variable();
        let listener = rest.strip_suffix(ending.strip_prefix(VARIABLE_PREFIX)?)?.strip_suffix('_')?;
        (!listener.is_empty()).then(|| (listener.to_owned(), own))
    })
}

impl Settings {
    /// Returns the node's settings with one listener's overrides applied.
    pub fn config_of(&self, listener: &ListenerConfig) -> NodeConfig {
        let Some(key) = listener.name.as_deref().map(key_of) else { return NodeConfig::from_settings(self) };
        let own = || self.of_listeners.iter().filter(|own| own.listener == key);
        let mut settings = self.clone();
        for group in ALTERNATIVES {
            if own().any(|own| group.contains(&own.setting.name)) {
                group.iter().for_each(|name| settings.forget(name));
            }
        }
        // The effective one comes last.
        let mut by_precedence: Vec<&ListenerOverride> = own().collect();
        by_precedence.sort_by(|a, b| b.layer.source.cmp(&a.layer.source));
        for own in by_precedence {
            settings.put_first(own.setting.name, own.layer.clone());
        }
        NodeConfig::from_settings(&settings)
    }

    /// Returns whether a listener has overrides.
    pub fn has_own(&self, listener: &ListenerConfig) -> bool {
        let key = listener.name.as_deref().map(key_of);
        self.of_listeners.iter().any(|own| Some(&own.listener) == key.as_ref())
    }

    /// Returns the per-listener overrides, by full name.
    pub fn of_listeners(&self) -> impl Iterator<Item = (String, &Layer)> {
        self.of_listeners.iter().map(|own| (own.title(), &own.layer))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Sources;

    const LISTENERS: &str = "listeners = \"INNER://:9092,SASL_SSL://:9094\"\n";

    fn load(variables: &[(&str, &str)], file: &str) -> Result<Settings, String> {
        let sources = Sources {
            environment: variables
                .iter()
                .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
                .collect(),
            file: Some(("f".to_owned(), format!("{LISTENERS}{file}"))),
            ..Sources::default()
        };
        Settings::load(&sources).map_err(|errors| errors.to_string())
    }

    #[test]
    fn a_listener_has_settings_of_its_own() {
        let settings = load(
            &[("CHRONIK_LISTENER_NAME_SASL_SSL_SSL_CLIENT_AUTH", "required"), ("CHRONIK_SSL_CLIENT_AUTH", "requested")],
            "tls.certificate = \"a.pem\"\nlistener.name.sasl_ssl.ssl.keystore.location = \"b.p12\"\n\
             listener.name.sasl_ssl.ssl.client.auth = \"none\"\n[listener.name.Inner]\nsasl.enabled.mechanisms = \"PLAIN\"",
        )
        .unwrap();
        let [inner, outer] = settings.listeners() else { panic!() };
        let (inner, outer) = (settings.config_of(inner), settings.config_of(outer));
        assert_eq!((&*inner.ssl_client_auth, &*outer.ssl_client_auth), ("requested", "required"));
        assert_eq!(inner.sasl_enabled_mechanisms, ["PLAIN"]);
        assert_eq!(outer.sasl_enabled_mechanisms.len(), 2);
        // The listener's key store replaces the node's certificate.
        assert_eq!(
            (inner.tls_certificate.as_deref(), outer.tls_certificate.as_deref()),
            (Some("a.pem"), None)
        );
        assert_eq!(outer.ssl_keystore_location.as_deref(), Some("b.p12"));
        assert_eq!(settings.of_listeners().count(), 4);
    }

    #[test]
    fn invalid_listener_overrides_are_rejected_by_name() {
        for (line, what) in [
            ("inner.num.partitions = 1", "it applies to the whole node"),
            ("inner.scram-sha-512.sasl.jaas.config = \"x\"", "`chronik user`"),
            ("inner.no.such = 1", "unknown setting. These can be set per listener: connections."),
            (
                "other.ssl.client.auth = \"none\"",
                "(f:2) refers to an unknown listener: `listeners` has INNER, SASL_SSL",
            ),
            ("inner.ssl.client.auth = \"maybe\"", "none, requested, required"),
        ] {
            let error = load(&[], &format!("listener.name.{line}")).unwrap_err();
            assert!(error.contains(what), "{line}: {error}");
        }
    }
}

//! A listener's SASL mechanisms, and the Kerberos service behind GSSAPI.

use std::sync::Arc;

use chronik_auth::{KerberosError, KerberosService, KerberosSettings, Mechanism};
use chronik_config::NodeConfig;

/// Returns the Kerberos service of a listener with these settings, or `None` if it does not enable GSSAPI.
///
/// # Errors
/// The library is missing, or a setting is missing or invalid.
pub fn kerberos_service(config: &NodeConfig) -> Result<Option<KerberosService>, KerberosError> {
    let is_enabled = config.sasl_enabled_mechanisms.iter().any(|name| name == Mechanism::Gssapi.name());
    let settings = KerberosSettings {
        keytab: config.sasl_kerberos_keytab.as_deref(),
        principal: config.sasl_kerberos_principal.as_deref(),
        service_name: config.sasl_kerberos_service_name.as_deref(),
        default_realm: config.sasl_kerberos_default_realm.as_deref(),
        rules: &config.sasl_kerberos_principal_to_local_rules,
    };
    is_enabled.then(|| KerberosService::new(settings)).transpose()
}

/// Returns the mechanisms that a listener serves. A node checks the Kerberos settings of its SASL listeners at startup.
/// Another listener may inherit GSSAPI without a keytab, and then does not offer it.
pub(super) fn served_mechanisms(config: &NodeConfig) -> (Vec<Mechanism>, Option<Arc<KerberosService>>) {
    let kerberos = kerberos_service(config).ok().flatten().map(Arc::new);
    let enabled = config.sasl_enabled_mechanisms.iter().filter_map(|name| name.parse().ok());
    (enabled.filter(|mechanism| *mechanism != Mechanism::Gssapi || kerberos.is_some()).collect(), kerberos)
}

//! Checks how the listeners authenticate their clients.

use chronik_config::{ListenerConfig, NodeConfig, Protocol, SecurityMode, Settings};
use chronik_node::StartError;

/// Returns whether a listener ignores credentials.
pub(crate) fn is_open(config: &NodeConfig, listener: &ListenerConfig) -> bool {
    let uses_sasl = listener.protocol.is_some_and(Protocol::uses_sasl);
    config.security == SecurityMode::Open && config.authorizer_class_name.is_none() && !uses_sasl
}

/// Warns if the library's default replay cache is unusable. It is not an error, because `krb5.conf` can name another.
fn check_replay_cache() {
    let directory = ["KRB5RCACHEDIR", "TMPDIR"].into_iter().find_map(std::env::var_os);
    let directory = std::path::PathBuf::from(directory.unwrap_or_else(|| "/var/tmp".into()));
    if let Err(error) = tempfile::tempfile_in(&directory) {
        tracing::warn!(
            directory = %directory.display(),
            %error,
            "Kerberos clients will be rejected without a replay cache: set KRB5RCACHEDIR to a writable directory"
        );
    }
}

/// Checks that each listener that offers GSSAPI has the Kerberos library, valid rules, and a key in its keytab.
pub(crate) fn check_kerberos(settings: &Settings) -> Result<(), StartError> {
    for listener in
        settings.listeners().iter().filter(|listener| listener.protocol.is_none_or(Protocol::uses_sasl))
    {
        let service = chronik_broker::kerberos_service(&settings.config_of(listener));
        if matches!(service, Ok(Some(_))) {
            check_replay_cache();
        }
        service.and_then(|service| service.map_or(Ok(()), |service| service.check_keytab())).map_err(
            |error| {
                let place =
                    listener.name.as_ref().map(|name| format!("listener {name}: ")).unwrap_or_default();
                StartError::Config(format!("{place}{error}"))
            },
        )?;
    }
    Ok(())
}

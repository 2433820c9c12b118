//! A named listener as clients see it: its authentication settings and advertised addresses.

use std::sync::Arc;

use chronik_auth::{KerberosService, Mechanism};
use chronik_config::{ListenerConfig as ListenerSettings, NodeConfig, Protocol};
use chronik_context::{KAFKA_LISTENER, NAMED_LISTENER, endpoint_name};
use chronik_meta::{Broker as RegisteredBroker, Endpoint};

use super::kerberos::served_mechanisms;

/// The settings shared by the connections of a named listener. Connections to `listen` have no such state and use the
/// node's settings.
#[derive(Debug)]
pub struct ClientListener {
    pub(super) name: String,
    /// The endpoint name in broker registrations.
    endpoint: String,
    is_main: bool,
    /// The advertised host and port, if different from the address that the client connected to.
    pub advertised: Option<(String, u16)>,
    /// Whether clients must authenticate, if the listener overrides the node's setting.
    pub(super) uses_sasl: Option<bool>,
    pub(super) mechanisms: Vec<Mechanism>,
    pub(super) kerberos: Option<Arc<KerberosService>>,
    pub(super) session_max_ms: u64,
}

impl ClientListener {
    /// Creates a listener. `config` is the node's configuration with the listener's overrides applied. Clients of the
    /// main listener are directed to the main endpoint of nodes without named listeners.
    pub fn new(
        listener: &ListenerSettings,
        config: &NodeConfig,
        advertised: Option<(String, u16)>,
        is_main: bool,
    ) -> Self {
        let name = listener.title().to_owned();
        let (mechanisms, kerberos) = served_mechanisms(config);
        Self {
            endpoint: endpoint_name(&name),
            name,
            is_main,
            advertised,
            uses_sasl: listener.protocol.map(Protocol::uses_sasl),
            mechanisms,
            kerberos,
            session_max_ms: config.connections_max_reauth_ms,
        }
    }

    /// Returns a broker's endpoint for this listener, if it has one.
    fn endpoint_of<'a>(&self, broker: &'a RegisteredBroker) -> Option<&'a Endpoint> {
        let has_names = || broker.endpoints.iter().any(|one| one.listener.starts_with(NAMED_LISTENER));
        let named = broker.endpoint(&self.endpoint);
        named.or_else(|| if self.is_main && !has_names() { main_endpoint(broker) } else { None })
    }
}

/// Returns a broker's endpoint for clients without a named listener.
fn main_endpoint(broker: &RegisteredBroker) -> Option<&Endpoint> {
    broker.endpoint(KAFKA_LISTENER).or(broker.endpoints.first())
}

/// Returns a broker's endpoint for clients of `listener`.
pub fn endpoint_by<'a>(
    listener: Option<&ClientListener>,
    broker: &'a RegisteredBroker,
) -> Option<&'a Endpoint> {
    match listener {
        Some(listener) => listener.endpoint_of(broker),
        None => main_endpoint(broker),
    }
}

/// Returns whether clients of `listener` can reach a broker. Brokers without that listener are hidden from them.
/// A dedicated controller is shown only to the clients of its own named listeners.
pub fn is_reached_by(listener: Option<&ClientListener>, broker: &RegisteredBroker) -> bool {
    match listener {
        Some(listener) if broker.is_controller_only() => broker.endpoint(&listener.endpoint).is_some(),
        Some(listener) => listener.endpoint_of(broker).is_some(),
        None => !broker.is_controller_only(),
    }
}

#[cfg(test)]
mod tests {
    use chronik_base::Uuid;
    use chronik_config::Settings;

    use super::*;

    fn broker(endpoints: &[(&str, &str)]) -> RegisteredBroker {
        let endpoint = |(listener, host): &(&str, &str)| Endpoint {
            listener: (*listener).to_owned(),
            host: (*host).to_owned(),
            port: 1,
        };
        RegisteredBroker {
            id: 2,
            rack: None,
            endpoints: endpoints.iter().map(endpoint).collect(),
            incarnation: Uuid([1; 16]),
            epoch: 0,
            directory: Uuid([1; 16]),
            fenced: false,
            in_shutdown: false,
            offline_replicas: Default::default(),
            unhealthy_replicas: Default::default(),
        }
    }

    #[test]
    fn clients_are_sent_to_the_same_listener_of_other_nodes() {
        let settings = Settings::from_pairs(&[("listeners", "INTERNAL://a:1,OUTER://a:2")]).unwrap();
        let config = NodeConfig::from_settings(&settings);
        let [main, outer] = settings.listeners() else { panic!() };
        let (main, outer) = (
            ClientListener::new(main, &config, None, true),
            ClientListener::new(outer, &config, None, false),
        );
        let host = |listener: Option<&ClientListener>, broker: &RegisteredBroker| {
            assert_eq!(is_reached_by(listener, broker), endpoint_by(listener, broker).is_some());
            endpoint_by(listener, broker).map(|endpoint| endpoint.host.clone()).unwrap_or_default()
        };
        let all = |broker: &RegisteredBroker| [Some(&main), Some(&outer), None].map(|by| host(by, broker));
        // Every node has the first two endpoints, and this "INTERNAL" is not a configured listener's name.
        let same =
            broker(&[("kafka", "k"), ("INTERNAL", "n"), ("listener:INTERNAL", "i"), ("listener:OUTER", "o")]);
        assert_eq!(all(&same), ["i", "o", "k"]);
        let without_names = broker(&[("kafka", "k"), ("INTERNAL", "n")]);
        assert_eq!(all(&without_names), ["k", "", "k"]);
        let others = broker(&[("kafka", "k"), ("INTERNAL", "n"), ("listener:OUTER", "o")]);
        assert_eq!(all(&others), ["", "o", "k"]);
    }
}

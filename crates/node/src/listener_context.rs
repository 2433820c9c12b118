//! The listener context: the state shared by the connections of one listener, including its protocols and security
//! requirements.

use std::sync::{Arc, LazyLock};

use chronik_broker::ClientListener;
use chronik_config::{IpRange, NodeConfig, Protocol, Settings};

use crate::clock::SystemClock;
use crate::listener_state::SharedListenerState;
use crate::listeners::OpenListener;
use crate::node_services::{MakeRoutes, RunningServices};
use crate::start_error::StartError;
use crate::tls::Tls;

/// The state shared by the connections of one listener.
pub(crate) struct ListenerContext {
    pub(crate) shared: Arc<SharedListenerState>,
    /// Built lazily on the first HTTP request: there are many routes, and a node that serves only Kafka clients never
    /// needs them.
    pub(crate) routes: LazyLock<chronik_http::Router, MakeRoutes>,
    /// The advertised address and authentication settings of a named listener.
    pub(crate) listener: Option<Arc<ClientListener>>,
    /// The TLS configuration, if the listener accepts TLS.
    pub(crate) tls: Option<Arc<Tls>>,
    /// Whether clients must use TLS.
    pub(crate) tls_required: bool,
    /// Why inter-broker connections are rejected, if they are.
    pub(crate) nodes_refused: Option<String>,
    /// The addresses whose connections begin with a PROXY protocol header.
    pub(crate) trusted_proxies: Vec<IpRange>,
}

/// The certificates of the node and of its listeners.
pub(crate) struct Certificates {
    /// In the order of the listeners.
    of_listeners: Vec<Option<Arc<Tls>>>,
    /// Without duplicates.
    pub(crate) all: Vec<Arc<Tls>>,
}

impl Certificates {
    /// Reads the configured certificate files.
    pub(crate) fn from_settings(settings: &Settings, clock: SystemClock) -> Result<Self, StartError> {
        let of_node = Tls::from_settings(&NodeConfig::from_settings(settings), clock)?.map(Arc::new);
        let mut all: Vec<Arc<Tls>> = of_node.iter().cloned().collect();
        let mut of_listeners = Vec::new();
        for listener in settings.listeners() {
            let over_tls = listener.protocol.map(Protocol::is_over_tls);
            let tls = match over_tls {
                Some(false) => None,
                _ if settings.has_own(listener) => {
                    let own = Tls::from_settings(&settings.config_of(listener), clock)?.map(Arc::new);
                    all.extend(own.clone());
                    own
                }
                _ => of_node.clone(),
            };
            if tls.is_none() && over_tls == Some(true) {
                return Err(StartError::Config(format!(
                    "the listener {} uses TLS ({}), but no certificate is configured: set \
                     tls.certificate, or listener.name.{}.tls.certificate for this listener only",
                    listener.title(),
                    listener.protocol.map_or("", Protocol::name),
                    listener.title().to_lowercase()
                )));
            }
            of_listeners.push(tls);
        }
        Ok(Self { of_listeners, all })
    }

    /// Returns the TLS configuration of the listener at `index`, if it accepts TLS.
    pub(crate) fn of_listener(&self, index: usize) -> Option<Arc<Tls>> {
        self.of_listeners.get(index).cloned().flatten()
    }
}

/// Builds the contexts of all listeners, in order.
pub(crate) fn listener_contexts(
    open: &[OpenListener],
    settings: &Settings,
    certificates: &Certificates,
    shared: &Arc<SharedListenerState>,
    services: &Arc<dyn RunningServices>,
) -> Vec<Arc<ListenerContext>> {
    let of_nodes =
        settings.listener_of_nodes().map(chronik_config::ListenerConfig::title).unwrap_or_default();
    let listener_context = |(at, open): (usize, &OpenListener)| {
        let (own, config) = (&open.settings, settings.config_of(&open.settings));
        let listener = own
            .name
            .is_some()
            .then(|| Arc::new(ClientListener::new(own, &config, open.advertised.clone(), at == 0)));
        let routes = services.clone().routes(settings, own, &config, listener.clone(), shared.status.clone());
        let refused = || {
            format!(
                "nodes must connect to the listener {of_nodes} (inter.broker.listener.name), not to {}",
                own.title()
            )
        };
        Arc::new(ListenerContext {
            routes: LazyLock::new(routes),
            shared: shared.clone(),
            listener,
            tls: certificates.of_listener(at),
            tls_required: own.protocol.map_or(config.tls_required, Protocol::is_over_tls),
            nodes_refused: (!own.is_for_nodes).then(refused),
            trusted_proxies: config.proxy_protocol_trusted_addresses,
        })
    };
    open.iter().enumerate().map(listener_context).collect()
}

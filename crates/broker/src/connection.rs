//! A client's connection to the broker.

use std::sync::{Arc, OnceLock};

use chronik_partitions::TrafficCounters;
use chronik_protocol::Str;
use chronik_security::access::ConnectionContext;

use crate::parts::Parts;
use crate::traffic::ConnectionTraffic;

/// The broker as one connection uses it. A response that waits holds this instead of the handles of components, whose
/// reference counts all connections would contend on.
pub struct KafkaConnection {
    pub(crate) parts: Arc<Parts>,
    pub(crate) context: Arc<ConnectionContext>,
    /// Before and after authentication, which `security=mixed` allows at any time.
    traffic: [OnceLock<Arc<ConnectionTraffic>>; 2],
}

impl KafkaConnection {
    pub(crate) fn new(parts: Arc<Parts>, context: Arc<ConnectionContext>) -> Arc<Self> {
        Arc::new(Self { parts, context, traffic: Default::default() })
    }

    /// Returns the counters of this client. They keep the first `client_id`, so that no request has to compare it.
    #[inline]
    pub(crate) fn traffic(&self, client_id: Option<&Str>) -> &Arc<ConnectionTraffic> {
        self.traffic_slot()
            .get_or_init(|| self.parts.traffic.open(&self.context.principal(), client_id.map_or("", |id| id)))
    }

    /// Returns the counters, once [`KafkaConnection::traffic`] has created them.
    #[inline]
    pub(crate) fn known_traffic(&self) -> Option<&TrafficCounters> {
        self.traffic_slot().get().map(|traffic| &traffic.counters)
    }

    #[inline]
    fn traffic_slot(&self) -> &OnceLock<Arc<ConnectionTraffic>> {
        let [anonymous, authenticated] = &self.traffic;
        if self.context.is_known() { authenticated } else { anonymous }
    }
}

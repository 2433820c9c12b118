//! A client's connection to the broker.

use std::sync::Arc;

use chronik_security::access::ConnectionContext;

use crate::parts::Parts;

/// The broker as one connection uses it. A response that waits holds this instead of the handles of components, whose
/// reference counts all connections would contend on.
pub struct KafkaConnection {
    pub(crate) parts: Arc<Parts>,
    pub(crate) context: Arc<ConnectionContext>,
}

impl KafkaConnection {
    pub(crate) fn new(parts: Arc<Parts>, context: Arc<ConnectionContext>) -> Arc<Self> {
        Arc::new(Self { parts, context })
    }
}

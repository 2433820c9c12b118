//! Client metrics (KIP-714): clients push the metrics that subscriptions request, and the node exports the latest
//! values with its own.
//!
//! The node keeps state only for clients that push requested metrics.

mod instances;
mod payload;
mod subscription;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use chronik_base::sync::{Mutex, RwLock};
use chronik_base::{ErrorCode, Uuid};
use chronik_config::NodeConfig;
use chronik_context::Node;
use chronik_context::metric_families::{
    CLIENT_COUNTER, CLIENT_DROPPED, CLIENT_GAUGE, CLIENT_INSTANCES, CLIENT_PUSHES,
};
use chronik_meta::{ConfigResourceKind, Image};
use chronik_metrics::MetricsPage;
use chronik_protocol::messages::push_telemetry::PushTelemetryRequest;
use chronik_records::{Compression, CompressionError, decompress};

use crate::call::Call;
use instances::{ClientInstances, InstanceKey, PushDetails};
use subscription::{ClientIdentity, RequestedMetrics};

pub(crate) use subscription::Subscription;

/// The maximum number of data points that are read from one push, so that one client cannot fill `metrics.clients.max`.
const POINTS_PER_PUSH_MAX: usize = 2000;

/// The client id is truncated to this many bytes in labels.
const CLIENT_ID_BYTES_MAX: usize = 255;

type SubscriptionsByName = BTreeMap<Arc<str>, Arc<Subscription>>;

/// What a client must push.
pub(crate) struct PushInstructions {
    pub(crate) subscription_id: i32,
    pub(crate) prefixes: Vec<String>,
    pub(crate) interval_ms: u32,
    pub(crate) max_bytes: usize,
}

/// The subscriptions, and the metrics that clients have pushed to this node.
pub(crate) struct ClientMetrics {
    node: Arc<Node>,
    /// `telemetry.max.bytes`.
    max_bytes: usize,
    subscriptions: RwLock<Arc<SubscriptionsByName>>,
    instances: Mutex<ClientInstances>,
    /// The number of pushes by the name of their error code.
    pushes: Mutex<BTreeMap<&'static str, u64>>,
    dropped: AtomicU64,
}

impl ClientMetrics {
    pub(crate) fn new(node: Arc<Node>, config: &NodeConfig) -> Arc<Self> {
        Arc::new(Self {
            node,
            max_bytes: config.telemetry_max_bytes,
            subscriptions: RwLock::default(),
            instances: Mutex::new(ClientInstances::new(config.metrics_clients_max)),
            pushes: Mutex::default(),
            dropped: AtomicU64::new(0),
        })
    }

    /// Applies a metadata change. Only changed subscriptions are compiled.
    pub(crate) fn follow(&self, before: &Image, after: &Image) {
        const KIND: ConfigResourceKind = ConfigResourceKind::ClientMetrics;
        if !before.resource_configs_differ(after, KIND) {
            return;
        }
        let (earlier, mut current) = (self.subscriptions.read().clone(), SubscriptionsByName::new());
        for (name, configs) in after.configured_resources(KIND) {
            let unchanged =
                earlier.get(name).filter(|_| before.resource_configs(KIND, name) == Some(configs));
            match unchanged.cloned().map_or_else(|| Subscription::parse(configs).map(Arc::new), Ok) {
                Ok(subscription) => drop(current.insert(name.clone(), subscription)),
                Err(error) => {
                    tracing::warn!(subscription = %name, error = error.message, "ignoring invalid client metrics subscription")
                }
            }
        }
        *self.subscriptions.write() = Arc::new(current);
    }

    /// Returns what the subscriptions request from a client.
    pub(crate) fn subscribe(&self, call: &Call<'_>, instance_id: Uuid) -> PushInstructions {
        let subscriptions = self.subscriptions.read().clone();
        let requested = requested_from(call, instance_id, &subscriptions);
        if !requested.prefixes.is_empty() {
            self.instances.lock().resubscribe(&instance_key(call, instance_id));
        }
        PushInstructions {
            subscription_id: requested.id(),
            prefixes: requested.prefixes.iter().map(|prefix| (*prefix).to_owned()).collect(),
            interval_ms: requested.interval_ms,
            max_bytes: self.max_bytes,
        }
    }

    /// Stores the metrics of a push, and returns the error code for the client.
    pub(crate) fn push(&self, call: &Call<'_>, request: &PushTelemetryRequest) -> ErrorCode {
        let error = self.store(call, request).err().unwrap_or(ErrorCode::None);
        *self.pushes.lock().entry(error.name()).or_default() += 1;
        if error != ErrorCode::None {
            tracing::debug!(client = %call.requester.connection().peer, error = error.name(), bytes = request.metrics.len(), "rejected client metrics");
        }
        error
    }

    fn store(&self, call: &Call<'_>, request: &PushTelemetryRequest) -> Result<(), ErrorCode> {
        let (instance_id, now_ms) = (request.client_instance_id, self.node.now_ms());
        if instance_id.is_zero() || instance_id == Uuid::METADATA_TOPIC {
            return Err(ErrorCode::InvalidRequest);
        }
        let key = instance_key(call, instance_id);
        self.check_timing(now_ms, &key, request.terminating)?;
        let subscriptions = self.subscriptions.read().clone();
        let requested = requested_from(call, instance_id, &subscriptions);
        if request.subscription_id != requested.id() {
            return Err(ErrorCode::UnknownSubscriptionId);
        }
        let compression = Compression::from_id(request.compression_type.cast_unsigned())
            .ok_or(ErrorCode::UnsupportedCompressionType)?;
        if request.metrics.len() > self.max_bytes {
            return Err(ErrorCode::TelemetryTooLarge);
        }
        if requested.prefixes.is_empty() {
            return Ok(());
        }
        // Clients name a codec even if they have nothing to send.
        let compression = if request.metrics.is_empty() { Compression::None } else { compression };
        let payload =
            decompress(compression, &request.metrics, self.max_bytes).map_err(|error| match error {
                // Clients retry after this error, but stop pushing until they restart after `INVALID_RECORD`.
                CompressionError::Limit { .. } => ErrorCode::TelemetryTooLarge,
                CompressionError::Corrupt { .. } | CompressionError::Failed(_) => ErrorCode::InvalidRecord,
            })?;
        let values = payload::read(&payload, &|metric| requested.includes(metric), POINTS_PER_PUSH_MAX)
            .map_err(|_| ErrorCode::InvalidRecord)?;
        let client_id = call.client_id.as_deref().unwrap_or_default();
        let client_id =
            client_id.get(..client_id.floor_char_boundary(CLIENT_ID_BYTES_MAX)).unwrap_or_default();
        let details = PushDetails {
            client_id: client_id.into(),
            interval_ms: requested.interval_ms.into(),
            is_terminating: request.terminating,
        };
        let dropped = values.dropped + self.instances.lock().store(now_ms, key, details, values);
        self.dropped.fetch_add(dropped, Ordering::Relaxed);
        Ok(())
    }

    /// Rejects a push that follows the final one, or comes before its interval has passed.
    fn check_timing(&self, now_ms: u64, key: &InstanceKey, is_terminating: bool) -> Result<(), ErrorCode> {
        let mut instances = self.instances.lock();
        instances.expire(now_ms);
        match instances.get(key) {
            Some(instance) if instance.is_terminated() => Err(ErrorCode::InvalidRequest),
            Some(instance) if !instance.is_due(now_ms) && !is_terminating => {
                Err(ErrorCode::ThrottlingQuotaExceeded)
            }
            _ => Ok(()),
        }
    }

    pub(crate) fn write_metrics(&self, page: &mut MetricsPage) {
        let clients: Vec<_> = {
            let mut instances = self.instances.lock();
            instances.expire(self.node.now_ms());
            let each = instances.iter().map(|((id, principal), instance)| {
                (instance.client_id.clone(), id.to_string(), principal.clone(), instance.series.clone())
            });
            each.collect()
        };
        page.value(&CLIENT_INSTANCES, clients.len());
        page.lines(&CLIENT_PUSHES, self.pushes.lock().iter().map(|(error, count)| ([*error], *count as f64)));
        page.value(&CLIENT_DROPPED, self.dropped.load(Ordering::Relaxed));
        for (family, is_counter) in [(&CLIENT_GAUGE, false), (&CLIENT_COUNTER, true)] {
            let lines = clients.iter().flat_map(|(client_id, id, principal, series)| {
                series.iter().filter(move |(series, _)| series.is_counter == is_counter).map(
                    move |(series, value)| {
                        ([&*series.metric, &**client_id, &**id, &**principal], &*series.attributes, *value)
                    },
                )
            });
            page.lines_with_attributes(family, lines);
        }
    }
}

fn instance_key(call: &Call<'_>, instance_id: Uuid) -> InstanceKey {
    (instance_id, call.requester.connection().principal().to_string().into())
}

fn requested_from<'a>(
    call: &Call<'_>,
    instance_id: Uuid,
    subscriptions: &'a SubscriptionsByName,
) -> RequestedMetrics<'a> {
    let connection = call.requester.connection();
    let client = ClientIdentity {
        instance_id,
        client_id: call.client_id.as_deref(),
        software: connection.software(),
        address: connection.peer,
    };
    RequestedMetrics::of(&client, subscriptions.values().map(|subscription| &**subscription))
}

//! GetTelemetrySubscriptions (71), version 0: returns the metrics that a client must push, and how often (KIP-714).
//!
//! - A client without an instance id gets a new one.
//! - The response is the union of all matching subscriptions, with the shortest interval, at most five minutes.
//! - Unlike in Kafka, the request creates no state and is never rejected as too early.
//! - Unlike Kafka, the node requests cumulative sums instead of deltas, so that a lost push loses no counts.

use std::sync::Arc;

use chronik_protocol::Str;
use chronik_protocol::messages::get_telemetry_subscriptions::{
    GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse,
};
use chronik_records::Compression;

use crate::call::Call;
use crate::client_metrics::ClientMetrics;
use crate::outcome::Outcome;
use chronik_base::random;

/// The accepted codecs, in order of preference.
const CODECS: [Compression; 4] =
    [Compression::Zstd, Compression::Lz4, Compression::Gzip, Compression::Snappy];

pub(crate) fn handle(
    call: &Call<'_>,
    request: GetTelemetrySubscriptionsRequest,
    client_metrics: &Arc<ClientMetrics>,
) -> Outcome {
    let client_instance_id =
        if request.client_instance_id.is_zero() { random::uuid() } else { request.client_instance_id };
    let instructions = client_metrics.subscribe(call, client_instance_id);
    call.ready(&GetTelemetrySubscriptionsResponse {
        client_instance_id,
        subscription_id: instructions.subscription_id,
        accepted_compression_types: CODECS.iter().map(|codec| codec.id().cast_signed()).collect(),
        push_interval_ms: i32::try_from(instructions.interval_ms).unwrap_or(i32::MAX),
        telemetry_max_bytes: i32::try_from(instructions.max_bytes).unwrap_or(i32::MAX),
        delta_temporality: false,
        requested_metrics: instructions.prefixes.into_iter().map(Str::from).collect(),
        ..GetTelemetrySubscriptionsResponse::default()
    })
}

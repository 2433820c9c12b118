//! PushTelemetry (72), version 0: stores a client's metrics, which the node exports with its own (KIP-714).
//!
//! - A push under an outdated subscription gets `UNKNOWN_SUBSCRIPTION_ID`, and an early one
//!   `THROTTLING_QUOTA_EXCEEDED`.
//! - Metrics that exceed `telemetry.max.bytes`, as sent or decompressed, get `TELEMETRY_TOO_LARGE`. Corrupt ones get
//!   `INVALID_RECORD`.
//! - A push after the terminating one, or with a reserved instance id, gets `INVALID_REQUEST`.
//! - Series beyond the cardinality limits are dropped without an error.
//!
//! Gaps: histograms and summaries are skipped.

use std::sync::Arc;

use chronik_protocol::messages::push_telemetry::{PushTelemetryRequest, PushTelemetryResponse};

use crate::call::Call;
use crate::client_metrics::ClientMetrics;
use crate::outcome::Outcome;

pub(crate) fn handle(
    call: &Call<'_>,
    request: PushTelemetryRequest,
    client_metrics: &Arc<ClientMetrics>,
) -> Outcome {
    let error_code = client_metrics.push(call, &request).code();
    call.ready(&PushTelemetryResponse { error_code, ..PushTelemetryResponse::default() })
}

//! Throttles clients that exceed their quotas (KIP-13, KIP-124, KIP-219, KIP-599, KIP-612).
//!
//! - A client first gets its response, with the throttle time. The connection then reads no requests until that has
//!   elapsed.
//! - Producers pipeline requests, so a producer over its quota gets its response before its next request is processed.
//! - Only topic mutations and new connections over quota are rejected.
//!
//! `limiter.rs` computes throttle times, and `limits.rs` resolves the quota that applies.

mod limiter;
mod limits;

use std::future::poll_fn;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use chronik_access::{Principal, QuotaKey};
use chronik_base::ErrorCode;
use chronik_base::sync::Mutex;
use chronik_config::NodeConfig;
use chronik_context::refusal::RequestError;
use chronik_context::{Node, metric_families as families};
use chronik_meta::Image;
use chronik_metrics::MetricsPage;
use chronik_protocol::{ApiKey, Str, set_throttle_time};
use prometheus_client::metrics::counter::Counter;
use tokio::time::Instant;

use crate::call::{Call, Responder};
use crate::outcome::{Outcome, Response};
use limiter::{Limiter, Windows};
use limits::QuotaClient;

/// The node's quota manager.
pub(crate) struct QuotaManager {
    node: Arc<Node>,
    /// Whether the metadata has any quotas. If not, all other state is bypassed.
    are_any: AtomicBool,
    limiter: Mutex<Limiter>,
    /// The maximum throttle time for `request_percentage`, as in Kafka, so that group members can keep sending
    /// heartbeats.
    request_wait_ms_max: u64,
    throttled: Counter,
    throttled_ms: Counter,
}

impl QuotaManager {
    pub(crate) fn new(node: Arc<Node>, config: &NodeConfig) -> Self {
        let window_s = |size_s: u32, number: u32| f64::from(size_s) * f64::from(number);
        let windows = Windows {
            mutations_s: window_s(
                config.controller_quota_window_size_seconds,
                config.controller_quota_window_num,
            ),
            // The latest sample window is never complete.
            others_s: window_s(config.quota_window_size_seconds, (config.quota_window_num - 1).max(1)),
        };
        Self {
            node,
            are_any: AtomicBool::new(false),
            limiter: Mutex::new(Limiter::new(windows)),
            request_wait_ms_max: u64::from(config.quota_window_size_seconds) * 1_000,
            throttled: Counter::default(),
            throttled_ms: Counter::default(),
        }
    }

    /// Returns whether any quotas are configured.
    pub(crate) fn are_any(&self) -> bool {
        self.are_any.load(Ordering::Relaxed)
    }

    /// Applies the quotas in the metadata.
    pub(crate) fn follow(&self, before: &Image, after: &Image) {
        let (before, after) = (before.security(), after.security());
        if !Arc::ptr_eq(before, after) && before.quotas() != after.quotas() {
            let are_any = self.limiter.lock().set(after.quotas());
            self.are_any.store(are_any, Ordering::Relaxed);
        }
    }

    /// Charges the creation or deletion of `partitions` partitions. A client over its quota is rejected if it knows the
    /// error, and throttled otherwise.
    pub(crate) fn change_partitions(&self, call: &Call<'_>, partitions: usize) -> Result<(), RequestError> {
        if !call.is_limited {
            return Ok(());
        }
        let (requester, key) = (OwnedQuotaClient::of(call), QuotaKey::ControllerMutationRate);
        let (now_ms, amount) = (self.node.now_ms(), partitions as f64);
        if !knows_quota_error(call) {
            let wait_ms = self.limiter.lock().charge(now_ms, key, requester.client(), amount);
            call.wait_ms.set(call.wait_ms.get().max(wait_ms));
            return Ok(());
        }
        self.limiter.lock().take(now_ms, key, requester.client(), amount).map_err(|wait_ms| {
            // Producers and consumers send Metadata on their data connections, which must not be throttled for this.
            if call.responder.key != ApiKey::Metadata {
                call.wait_ms.set(call.wait_ms.get().max(wait_ms));
            }
            let message = "The throttling quota has been exceeded.";
            RequestError::new(ErrorCode::ThrottlingQuotaExceeded, message)
        })
    }

    /// Returns the maximum size of one fetch response.
    pub(crate) fn fetch_bytes_max(&self, call: &Call<'_>) -> usize {
        if !call.is_limited {
            return usize::MAX;
        }
        let most = self.limiter.lock().most(QuotaKey::ConsumerByteRate, OwnedQuotaClient::of(call).client());
        most.map_or(usize::MAX, |most| most as usize)
    }

    /// Returns the maximum size of a read without a Fetch request.
    pub(crate) fn read_bytes_max(&self, principal: &Principal, client_id: &str) -> usize {
        let client = QuotaClient { user: principal.name(), client_id };
        self.limiter.lock().most(QuotaKey::ConsumerByteRate, client).map_or(usize::MAX, |most| most as usize)
    }

    /// Charges bytes that were read without a Fetch request, and returns the throttle time.
    pub(crate) fn charge_read(&self, principal: &Principal, client_id: &str, bytes: u64) -> Duration {
        let (now_ms, client) = (self.node.now_ms(), QuotaClient { user: principal.name(), client_id });
        let wait_ms = self.limiter.lock().charge(now_ms, QuotaKey::ConsumerByteRate, client, bytes as f64);
        // Without bytes, the caller only looks up a throttle time that was counted before.
        if wait_ms > 0 && bytes > 0 {
            self.throttled.inc();
            self.throttled_ms.inc_by(wait_ms);
        }
        Duration::from_millis(wait_ms)
    }

    /// Admits a connection from an address, or returns the delay before closing it.
    pub(crate) fn admit_connection(&self, from: IpAddr) -> Result<(), Duration> {
        if !self.are_any() {
            return Ok(());
        }
        let from = from.to_canonical().to_string();
        let client = QuotaClient { user: &from, client_id: "" };
        let taken =
            self.limiter.lock().take(self.node.now_ms(), QuotaKey::ConnectionCreationRate, client, 1.0);
        taken.map_err(Duration::from_millis)
    }

    /// Charges a request of `request_bytes`, and adds the throttle time to its outcome.
    pub(crate) fn throttle(
        self: &Arc<Self>,
        call: &Call<'_>,
        request_bytes: usize,
        outcome: Outcome,
    ) -> Outcome {
        let requester = OwnedQuotaClient::of(call);
        let owes = call.responder.key == ApiKey::Produce && {
            let (now_ms, bytes) = (self.node.now_ms(), request_bytes as f64);
            self.limiter.lock().charge(now_ms, QuotaKey::ProducerByteRate, requester.client(), bytes) > 0
        };
        let served = RequestUsage {
            quotas: self.clone(),
            requester,
            responder: call.responder,
            owes,
            spent: call.began.elapsed(),
            wait_ms: call.wait_ms.get(),
        };
        served.throttle(outcome)
    }

    /// Writes the throttle count and time.
    pub(crate) fn write_metrics(&self, page: &mut MetricsPage) {
        page.value(&families::THROTTLED, self.throttled.get());
        page.value(&families::THROTTLE_TIME, self.throttled_ms.get() as f64 / 1e3);
    }
}

/// Returns whether the client knows the quota error (KIP-599). Topics that would be auto-created are then reported as
/// missing.
fn knows_quota_error(call: &Call<'_>) -> bool {
    match call.responder.key {
        ApiKey::CreateTopics => call.version >= 6,
        ApiKey::DeleteTopics => call.version >= 5,
        ApiKey::CreatePartitions => call.version >= 3,
        _ => true,
    }
}

/// An owned copy of a request's quota identity.
struct OwnedQuotaClient {
    principal: Arc<Principal>,
    client_id: Option<Str>,
}

impl OwnedQuotaClient {
    fn of(call: &Call<'_>) -> Self {
        Self { principal: call.requester.connection().principal(), client_id: call.client_id.clone() }
    }

    fn client(&self) -> QuotaClient<'_> {
        QuotaClient { user: self.principal.name(), client_id: self.client_id.as_deref().unwrap_or_default() }
    }
}

/// A request's usage, to be charged with its response. Produced bytes are charged earlier.
struct RequestUsage {
    quotas: Arc<QuotaManager>,
    requester: OwnedQuotaClient,
    responder: Responder,
    /// Whether the request exceeded the client's produce quota.
    owes: bool,
    /// CPU time.
    spent: Duration,
    /// The minimum throttle time.
    wait_ms: u64,
}

impl RequestUsage {
    fn throttle(self, outcome: Outcome) -> Outcome {
        match outcome {
            // A client that gets no response (`acks=0`) is still throttled.
            Outcome::NoResponse => match self.charge_response(Response::default()) {
                response if response.throttle_ms == 0 => Outcome::NoResponse,
                response => Outcome::Ready(response),
            },
            Outcome::Ready(response) => Outcome::Ready(self.charge_response(response)),
            Outcome::Pending(mut work) => {
                let owes = self.owes;
                let charged = async move {
                    let mut served = self;
                    let response = poll_fn(|cx| {
                        let began = Instant::now();
                        let polled = work.as_mut().poll(cx);
                        served.spent += began.elapsed();
                        polled
                    });
                    let response = response.await;
                    served.charge_response(response)
                };
                match owes {
                    true => Outcome::Deferred(Box::pin(async { Outcome::Ready(charged.await) })),
                    false => Outcome::Pending(Box::pin(charged)),
                }
            }
            Outcome::Deferred(work) => Outcome::Deferred(Box::pin(async move { self.throttle(work.await) })),
            Outcome::Close(_) => outcome,
        }
    }

    fn charge_response(self, mut response: Response) -> Response {
        let (now_ms, client, key) = (self.quotas.node.now_ms(), self.requester.client(), self.responder.key);
        let mut limiter = self.quotas.limiter.lock();
        let percent = self.spent.as_secs_f64() * 100.0;
        let request_ms = limiter.charge(now_ms, QuotaKey::RequestPercentage, client, percent);
        let bytes_ms = match key {
            ApiKey::Produce => limiter.charge(now_ms, QuotaKey::ProducerByteRate, client, 0.0),
            ApiKey::Fetch | ApiKey::ShareFetch => {
                limiter.charge(now_ms, QuotaKey::ConsumerByteRate, client, response.len() as f64)
            }
            _ => 0,
        };
        drop(limiter);
        let wait_ms = self.wait_ms.max(bytes_ms).max(request_ms.min(self.quotas.request_wait_ms_max));
        if wait_ms > 0 {
            let wait_ms = i32::try_from(wait_ms).unwrap_or(i32::MAX);
            set_throttle_time(&mut response.chunks, key, self.responder.version, wait_ms);
            response.throttle_ms = wait_ms.unsigned_abs();
            self.quotas.throttled.inc();
            self.quotas.throttled_ms.inc_by(u64::from(response.throttle_ms));
        }
        response
    }
}

//! Throttles clients that exceed their quotas (KIP-13, KIP-124, KIP-219, KIP-599, KIP-612).
//!
//! Only topic mutations and new connections over quota are rejected.
//!
//! `limiter.rs` computes throttle times, and `limits.rs` resolves the quota that applies.

mod limiter;
mod limits;

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use chronik_access::{Principal, QuotaKey};
use chronik_base::sync::Mutex;
use chronik_config::NodeConfig;
use chronik_context::{Node, metric_families as families};
use chronik_meta::Image;
use chronik_metrics::MetricsPage;
use chronik_protocol::ApiKey;
use prometheus_client::metrics::counter::Counter;

use limiter::{Limiter, Windows};
pub use limits::QuotaClient;

/// The node's quota manager.
pub struct QuotaManager {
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
    /// Creates a manager without quotas. They come from [`Self::follow`].
    pub fn new(node: Arc<Node>, config: &NodeConfig) -> Self {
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
    #[inline]
    pub fn are_any(&self) -> bool {
        self.are_any.load(Ordering::Relaxed)
    }

    /// Applies the quotas in the metadata.
    pub fn follow(&self, before: &Image, after: &Image) {
        let (before, after) = (before.security(), after.security());
        if !Arc::ptr_eq(before, after) {
            let are_any = self.limiter.lock().set(after.quotas());
            self.are_any.store(are_any, Ordering::Relaxed);
        }
    }

    /// Charges `amount`, in the unit of `key`. Returns the throttle time in milliseconds.
    #[inline]
    pub fn charge(&self, key: QuotaKey, client: QuotaClient<'_>, amount: f64) -> u64 {
        let now_ms = self.node.now_ms();
        self.limiter.lock().charge(now_ms, key, client, amount)
    }

    /// Charges `amount` only if the client is within its quota.
    ///
    /// # Errors
    /// The client is over its quota, and may retry after this many milliseconds.
    pub fn take(&self, key: QuotaKey, client: QuotaClient<'_>, amount: f64) -> Result<(), u64> {
        let now_ms = self.node.now_ms();
        self.limiter.lock().take(now_ms, key, client, amount)
    }

    /// Charges the CPU time of a request and, for a fetch, the `bytes` of its response. Returns the throttle time in
    /// milliseconds.
    pub fn charge_response(
        &self,
        client: QuotaClient<'_>,
        key: ApiKey,
        spent: Duration,
        bytes: usize,
    ) -> u64 {
        let now_ms = self.node.now_ms();
        let mut limiter = self.limiter.lock();
        let percent = spent.as_secs_f64() * 100.0;
        let request_ms = limiter.charge(now_ms, QuotaKey::RequestPercentage, client, percent);
        let bytes_ms = match key {
            ApiKey::Produce => limiter.charge(now_ms, QuotaKey::ProducerByteRate, client, 0.0),
            ApiKey::Fetch | ApiKey::ShareFetch => {
                limiter.charge(now_ms, QuotaKey::ConsumerByteRate, client, bytes as f64)
            }
            _ => 0,
        };
        bytes_ms.max(request_ms.min(self.request_wait_ms_max))
    }

    /// Counts a throttled response in the metrics.
    pub fn count_throttled(&self, wait_ms: u64) {
        self.throttled.inc();
        self.throttled_ms.inc_by(wait_ms);
    }

    /// Returns the maximum size of one read.
    pub fn read_bytes_max(&self, principal: &Principal, client_id: &str) -> usize {
        let client = QuotaClient { user: principal.name(), client_id };
        self.limiter.lock().most(QuotaKey::ConsumerByteRate, client).map_or(usize::MAX, |most| most as usize)
    }

    /// Charges bytes that were read without a Fetch request, and returns the throttle time.
    pub fn charge_read(&self, principal: &Principal, client_id: &str, bytes: u64) -> Duration {
        let (now_ms, client) = (self.node.now_ms(), QuotaClient { user: principal.name(), client_id });
        let wait_ms = self.limiter.lock().charge(now_ms, QuotaKey::ConsumerByteRate, client, bytes as f64);
        // Without bytes, the caller only looks up a throttle time that was counted before.
        if wait_ms > 0 && bytes > 0 {
            self.count_throttled(wait_ms);
        }
        Duration::from_millis(wait_ms)
    }

    /// Admits a connection from an address, or returns the delay before closing it.
    pub fn admit_connection(&self, from: IpAddr) -> Result<(), Duration> {
        if !self.are_any() {
            return Ok(());
        }
        let from = from.to_canonical().to_string();
        let client = QuotaClient { user: &from, client_id: "" };
        let taken =
            self.limiter.lock().take(self.node.now_ms(), QuotaKey::ConnectionCreationRate, client, 1.0);
        taken.map_err(Duration::from_millis)
    }

    /// Writes the throttle count and time.
    pub fn write_metrics(&self, page: &mut MetricsPage) {
        page.value(&families::THROTTLED, self.throttled.get());
        page.value(&families::THROTTLE_TIME, self.throttled_ms.get() as f64 / 1e3);
    }
}

//! Request counts and latencies, and the slow request log.
//!
//! A produce request's stages are timed only while `slow.request.ms` is set, or if it is sampled for tracing. Otherwise
//! no clock is read and nothing is stored.

use std::fmt;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime};

use chronik_base::LogLimiter;
use chronik_context::{Node, metric_families as families};
use chronik_metrics::{BusyCounter, Histogram, MetricsPage};
use chronik_partitions::{STAGES, Stages};
use chronik_protocol::ApiKey;
use chronik_security::access::ConnectionContext;
use prometheus_client::metrics::counter::Counter;
use tokio::time::Instant;

use crate::call::Responder;

/// Receives traces of produce requests.
pub trait TraceSink: Send + Sync + 'static {
    /// Receives the trace of a completed request. Must not block.
    fn produced(&self, trace: ProduceTrace);
}

/// The trace of a completed produce request.
#[derive(Clone, Debug)]
pub struct ProduceTrace {
    /// When the frame arrived.
    pub began: SystemTime,
    /// The client's address.
    pub peer: SocketAddr,
    /// When each of [`STAGES`] ended, in microseconds since arrival. A skipped stage ends with the previous one.
    pub ends_us: [u64; STAGES.len()],
}

/// This node's request metrics, by API.
pub(crate) struct Requests {
    node: Arc<Node>,
    by_key: Vec<Option<ApiMetrics>>,
    /// The slow request threshold in microseconds. 0 disables logging.
    slow_us: u64,
    log_line: LogLimiter,
    traces: OnceLock<TraceSampler>,
}

/// The metrics of one API.
struct ApiMetrics {
    api: &'static str,
    received: BusyCounter,
    slow: Counter,
    time: Histogram,
}

struct TraceSampler {
    sink: Arc<dyn TraceSink>,
    every: u64,
    requests: AtomicU64,
}

impl Requests {
    /// Creates metrics for the `served` APIs. Requests that take longer than `slow_ms` are logged, unless that is 0.
    pub(crate) fn new(node: Arc<Node>, served: impl Iterator<Item = ApiKey>, slow_ms: u64) -> Self {
        let mut by_key = Vec::new();
        for key in served {
            let at = usize::try_from(key as i16).unwrap_or(0);
            if by_key.len() <= at {
                by_key.resize_with(at + 1, || None);
            }
            by_key[at] = Some(ApiMetrics {
                api: key.name(),
                received: BusyCounter::default(),
                slow: Counter::default(),
                time: Histogram::default(),
            });
        }
        let slow_us = slow_ms.saturating_mul(1_000);
        Self { node, by_key, slow_us, log_line: LogLimiter::default(), traces: OnceLock::new() }
    }

    /// Starts tracing one in `every` produce requests. Only the first call has an effect.
    pub(crate) fn set_traces(&self, sink: Arc<dyn TraceSink>, every: u64) {
        let _ = self.traces.set(TraceSampler { sink, every: every.max(1), requests: AtomicU64::new(0) });
    }

    /// Starts stage timing for a produce request that has just been decoded. Returns `None` if it is not timed.
    pub(crate) fn stages(&self, began: Instant) -> Option<Stages> {
        let traced = self.traces.get().is_some_and(|traces| {
            traces.requests.fetch_add(1, Ordering::Relaxed).is_multiple_of(traces.every)
        });
        (traced || self.slow_us > 0).then(|| Stages::new(began, traced))
    }

    fn of(&self, key: ApiKey) -> Option<&ApiMetrics> {
        self.by_key.get(usize::try_from(key as i16).ok()?)?.as_ref()
    }

    /// Counts a request.
    pub(crate) fn received(&self, key: ApiKey) {
        if let Some(counted) = self.of(key) {
            counted.received.inc();
        }
    }

    /// Records a response, and logs the request if it was slow.
    pub(crate) fn record_response(
        &self,
        responder: Responder,
        began: Instant,
        connection: &ConnectionContext,
    ) {
        let took_us = self.count(responder.key, began);
        if self.is_slow(took_us) {
            self.log_slow(responder, took_us, connection, None);
        }
    }

    /// Records the response to a long-poll request, such as a fetch, which never counts as slow.
    pub(crate) fn record_long_poll(&self, responder: Responder, began: Instant) {
        self.count(responder.key, began);
    }

    /// Records the response to an acknowledged produce request.
    pub(crate) fn produced(
        &self,
        responder: Responder,
        began: Instant,
        connection: &ConnectionContext,
        stages: Option<&Stages>,
    ) {
        let took_us = self.count(responder.key, began);
        let Some(stages) = stages else { return };
        if self.is_slow(took_us) {
            self.log_slow(responder, took_us, connection, Some(&Spent(stages.ends_us())));
        }
        if let (true, Some(traces)) = (stages.is_traced(), self.traces.get()) {
            let began = SystemTime::now() - Duration::from_micros(took_us);
            traces.sink.produced(ProduceTrace { began, peer: connection.peer, ends_us: stages.ends_us() });
        }
    }

    /// Records and returns the latency, in microseconds, of a request that arrived at `began`.
    fn count(&self, key: ApiKey, began: Instant) -> u64 {
        let took_us = u64::try_from(began.elapsed().as_micros()).unwrap_or(u64::MAX);
        if let Some(counted) = self.of(key) {
            counted.time.observe_us(took_us);
        }
        took_us
    }

    fn is_slow(&self, took_us: u64) -> bool {
        self.slow_us > 0 && took_us > self.slow_us
    }

    fn log_slow(
        &self,
        responder: Responder,
        took_us: u64,
        connection: &ConnectionContext,
        spent: Option<&Spent>,
    ) {
        if let Some(counted) = self.of(responder.key) {
            counted.slow.inc();
        }
        if let Some(suppressed) = self.log_line.allow(self.node.now_ms()) {
            let software = connection.software().map(|client| format!("{} {}", client.name, client.version));
            tracing::warn!(
                suppressed,
                api = responder.key.name(),
                version = responder.version,
                client = %connection.peer,
                software,
                duration = format!("{}{}", Millis(took_us), spent.map(ToString::to_string).unwrap_or_default()),
                limit_ms = self.slow_us / 1_000,
                "slow request: it took longer than slow.request.ms"
            );
        }
    }

    /// Writes the request metrics.
    pub(crate) fn write_metrics(&self, page: &mut MetricsPage) {
        let served = || self.by_key.iter().flatten();
        let each = |value: fn(&ApiMetrics) -> u64| served().map(move |one| ([one.api], value(one) as f64));
        page.lines(&families::REQUESTS, each(|one| one.received.get()));
        let timed = served().filter(|one| one.time.count() > 0);
        page.histograms(&families::REQUEST_TIME, timed.map(|one| ([one.api], &one.time)));
        page.lines(&families::SLOW_REQUESTS, each(|one| one.slow.get()));
    }
}

/// Returns whether requests of this API wait for as long as the client allows.
pub(crate) fn waits_by_design(key: ApiKey) -> bool {
    matches!(key, ApiKey::Fetch | ApiKey::ShareFetch | ApiKey::JoinGroup | ApiKey::SyncGroup)
}

/// Formats the duration of each stage.
struct Spent([u64; STAGES.len()]);

impl fmt::Display for Spent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut before = 0;
        for (at, (stage, end)) in STAGES.iter().zip(self.0).enumerate() {
            let sign = if at == 0 { ": " } else { ", " };
            write!(f, "{sign}{stage} {}", Millis(end.saturating_sub(before)))?;
            before = end;
        }
        Ok(())
    }
}

struct Millis(u64);

impl fmt::Display for Millis {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:.1} ms", self.0 as f64 / 1e3)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_is_timed_without_slow_logging_or_tracing() {
        let requests =
            |slow_ms| Requests::new(chronik_context::testing::node(), [ApiKey::Produce].into_iter(), slow_ms);
        assert!(requests(0).stages(Instant::now()).is_none());
        assert!(requests(5).stages(Instant::now()).is_some_and(|stages| !stages.is_traced()));
    }

    #[test]
    fn the_time_of_each_stage_is_reported() {
        let text = Spent([100, 1_100, 1_100, 21_100, 21_100, 21_200]).to_string();
        assert_eq!(
            text,
            ": decode 0.1 ms, queue 1.0 ms, append 0.0 ms, flush 20.0 ms, replicate 0.0 ms, answer 0.1 ms"
        );
    }
}

//! Logs and counts members that leave their groups.

use chronik_base::LogLimiter;
use chronik_context::metric_families as families;
use chronik_coordinator::{DepartureReason, MemberDeparture};
use chronik_metrics::MetricsPage;
use prometheus_client::metrics::counter::Counter;

/// Burst limit for log lines. A node shutdown removes many members, and clients can join and leave indefinitely.
const LINES: u64 = 100;

/// Counts of departed members, by reason.
pub(super) struct Departures {
    counts: [Counter; DepartureReason::KINDS.len()],
    lines: LogLimiter,
}

impl Default for Departures {
    fn default() -> Self {
        Self { counts: Default::default(), lines: LogLimiter::with_burst(LINES) }
    }
}

impl Departures {
    /// Logs and counts one departure.
    pub(super) fn record(&self, gone: &MemberDeparture, now_ms: u64) {
        if let Some(count) = self.counts.get(gone.why.kind()) {
            count.inc();
        }
        if let Some(suppressed) = self.lines.allow(now_ms) {
            // Clients control the ids. Quote them to prevent log injection.
            tracing::info!(suppressed, group = ?gone.group, generation = gone.generation, member = ?gone.member, client = ?gone.client_id, host = %gone.client_host, reason = gone.why.to_string(), "removed member from group");
        }
    }

    pub(super) fn write_metrics(&self, page: &mut MetricsPage) {
        let counts = DepartureReason::KINDS.iter().zip(&self.counts);
        page.lines(&families::GROUP_MEMBERS_LEFT, counts.map(|(kind, count)| ([*kind], count.get() as f64)));
    }
}

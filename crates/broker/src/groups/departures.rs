//! Members that are gone from their groups are told of in the log, and counted.

use chronik_coordinator::{Departure, DepartureReason};
use chronik_metrics::Page;
use prometheus_client::metrics::counter::Counter;

use super::Groups;
use crate::metric_families as families;
use crate::util::rate_limit::BurstLimit;

/// The most log lines at a time. A node that ends takes many members along, and clients can join and leave
/// without end.
const LINES: u64 = 100;

/// How many members are gone, by reason.
pub(super) struct Departures {
    counts: [Counter; DepartureReason::KINDS.len()],
    lines: BurstLimit,
}

impl Default for Departures {
    fn default() -> Self {
        Self { counts: Default::default(), lines: BurstLimit::new(LINES) }
    }
}

impl Departures {
    /// Tells of one.
    pub(super) fn tell(&self, groups: &Groups, gone: &Departure) {
        if let Some(count) = self.counts.get(gone.why.kind()) {
            count.inc();
        }
        if let Some(suppressed) = self.lines.allow(groups.node.now_ms()) {
            // Ids are the clients' own texts: as literals, so that they can't look like a line of the log.
            tracing::info!(
                suppressed,
                group = ?gone.group,
                generation = gone.generation,
                member = ?gone.member,
                client = ?gone.client_id,
                host = %gone.client_host,
                "a member is gone from its group: {}",
                gone.why
            );
        }
    }

    pub(super) fn write_metrics(&self, page: &mut Page) {
        let counts = DepartureReason::KINDS.iter().zip(&self.counts);
        page.lines(&families::GROUP_MEMBERS_LEFT, counts.map(|(kind, count)| ([*kind], count.get() as f64)));
    }
}

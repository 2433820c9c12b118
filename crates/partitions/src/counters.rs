//! Replica metrics. The handles are typed, so the hot path never looks anything up by name.

use chronik_base::NodeId;
use chronik_context::metric_families as families;
use chronik_log::{LogDir, LogDirs, LogStats, StorageState};
use chronik_meta::TopicChange;
use chronik_metrics::{BusyCounter, Histogram, MetricsPage};
use chronik_replica::WaitCause;
use prometheus_client::metrics::counter::Counter;

/// The causes of acknowledgement timeouts, as metric labels.
const CAUSES: [&str; 8] = [
    "own_flush",
    "slow",
    "disconnected",
    "refused",
    "disk_takes_no_writes",
    "never_subscribed",
    "too_few_in_sync",
    "unknown",
];

/// Counters for appends, reads, acknowledgements, elections and ISR changes.
#[derive(Default)]
pub struct ReplicaCounters {
    /// Appended record batches.
    pub(crate) appended_batches: BusyCounter,
    /// Appended records.
    pub(crate) appended_records: BusyCounter,
    /// Appended bytes.
    pub(crate) appended_bytes: BusyCounter,
    /// Batches rejected before being appended.
    pub rejected_batches: Counter,
    /// Record bytes fetched by consumers.
    pub fetched_bytes: BusyCounter,
    /// Acknowledgement timeouts, in the order of [`CAUSES`].
    ack_timeouts: [Counter; CAUSES.len()],
    /// How long produce requests with `acks=all` waited for their acknowledgements.
    pub ack_wait: Histogram,
    /// ISR shrinks of partitions led by this node.
    pub(crate) isr_shrinks: Counter,
    /// ISR expansions of partitions led by this node.
    pub(crate) isr_expands: Counter,
    /// Committed ISR changes that this node proposed.
    pub(crate) isr_changes: Counter,
    /// Partition leader elections won by this node.
    pub(crate) leader_elections: Counter,
}

/// A node's produce and fetch traffic since startup.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Traffic {
    /// Records appended.
    pub records_in: u64,
    /// Bytes of record batches appended.
    pub bytes_in: u64,
    /// Bytes of record batches fetched by consumers.
    pub bytes_out: u64,
    /// Produce requests with `acks=all` that were acknowledged.
    pub acknowledged: u64,
    /// The total wait of those requests, in microseconds.
    pub acknowledged_us: u64,
}

impl ReplicaCounters {
    /// Returns the traffic totals.
    pub(crate) fn traffic(&self) -> Traffic {
        Traffic {
            records_in: self.appended_records.get(),
            bytes_in: self.appended_bytes.get(),
            bytes_out: self.fetched_bytes.get(),
            acknowledged: self.ack_wait.count(),
            acknowledged_us: self.ack_wait.sum_us(),
        }
    }

    /// Counts an acknowledgement timeout.
    pub(crate) fn ack_timeout(&self, cause: Option<WaitCause>) {
        let at = match cause {
            Some(WaitCause::OwnFlush) => 0,
            Some(WaitCause::Slow) => 1,
            Some(WaitCause::Disconnected) => 2,
            Some(WaitCause::Refused) => 3,
            Some(WaitCause::Unable) => 4,
            Some(WaitCause::NeverSubscribed) => 5,
            Some(WaitCause::TooFewInSync) => 6,
            None => 7,
        };
        if let Some(counter) = self.ack_timeouts.get(at) {
            counter.inc();
        }
    }

    /// Counts the ISR shrinks and expansions of partitions that `node` leads.
    pub(crate) fn isr_changed(&self, node: NodeId, change: &TopicChange) {
        let (shrinks, expands) = isr_changes(node, change);
        self.isr_shrinks.inc_by(shrinks);
        self.isr_expands.inc_by(expands);
    }

    /// Writes these counters and the log's current statistics.
    pub(crate) fn write(&self, log: &LogStats, storage: &StorageState, page: &mut MetricsPage) {
        for (family, counter) in [
            (&families::APPENDED_BATCHES, &self.appended_batches),
            (&families::APPENDED_RECORDS, &self.appended_records),
            (&families::APPENDED_BYTES, &self.appended_bytes),
            (&families::FETCHED_BYTES, &self.fetched_bytes),
        ] {
            page.value(family, counter.get());
        }
        for (family, counter) in [
            (&families::REJECTED_BATCHES, &self.rejected_batches),
            (&families::ISR_SHRINKS, &self.isr_shrinks),
            (&families::ISR_EXPANDS, &self.isr_expands),
            (&families::ISR_CHANGES, &self.isr_changes),
            (&families::LEADER_ELECTIONS, &self.leader_elections),
        ] {
            page.metric(family, counter.clone());
        }
        let no_labels: [&str; 0] = [];
        page.histograms(&families::ACK_WAIT, [(no_labels, &self.ack_wait)]);
        let timeouts = CAUSES.iter().zip(&self.ack_timeouts);
        page.lines(&families::ACK_TIMEOUTS, timeouts.map(|(cause, count)| ([*cause], count.get() as f64)));
        write_log(log, storage, page);
    }
}

fn write_log(log: &LogStats, storage: &StorageState, page: &mut MetricsPage) {
    let seconds = |us: u64| us as f64 / 1e6;
    page.value(&families::LOG_JOURNAL, log.journal_bytes);
    page.value(&families::LOG_SEGMENTS, log.segment_bytes);
    page.value(&families::LOG_DIRECT_IO, 0_u64);
    page.value(&families::LOG_CHECKPOINT_BYTES, log.checkpoint_bytes);
    page.value(&families::LOG_GROUP_COMMITS, log.groups);
    page.value(&families::LOG_FLUSHES, log.flushes);
    page.value(&families::LOG_FLUSH_TIME, seconds(log.flush_us));
    page.value(&families::LOG_FLUSH_MAX, seconds(log.flush_us_max));
    page.value(&families::LOG_QUEUED, log.queued_bytes);
    page.value(&families::LOG_MEMORY, log.memory_bytes);
    page.value(&families::LOG_CHECKPOINTS, log.checkpoints);
    page.value(&families::LOG_PRODUCER_IDS, log.producer_ids);
    page.value(&families::LOG_PRODUCER_ID_REJECTIONS, log.producer_id_rejections);
    page.value(&families::LOG_UNCLEANABLE, log.uncleanable);
    page.value(&families::LOG_SCRUBBED, log.scrubbed_bytes);
    page.value(&families::LOG_SCRUB_PASSES, log.scrub_passes);
    page.value(&families::LOG_SCRUB_DAMAGE, log.scrub_damaged_ranges);
    page.lines(&families::STORAGE_STATE, states(storage).map(|(state, value)| ([state], value)));
}

fn states(storage: &StorageState) -> [(&'static str, f64); 4] {
    let now = match storage {
        StorageState::Writable => "writable",
        StorageState::Full => "full",
        StorageState::Stalled => "stalled",
        StorageState::Poisoned(_) => "failed",
    };
    ["writable", "full", "stalled", "failed"].map(|state| (state, f64::from(u8::from(state == now))))
}

/// Writes the series of `journal.dir`, and those of each log directory if there are several.
pub(crate) fn write_dirs(log: &LogDirs, page: &mut MetricsPage) {
    let journal = log.all().iter().find_map(|dir| {
        let path = dir.journal_dir()?;
        Some(([path.display().to_string()], dir.manager()?.disk().space(path)?))
    });
    page.lines(&families::JOURNAL_DIR_SIZE, journal.clone().map(|(dir, (_, size, _))| (dir, size as f64)));
    page.lines(&families::JOURNAL_DIR_FREE, journal.map(|(dir, (.., free))| (dir, free as f64)));
    let dirs = if log.all().len() > 1 { log.all() } else { &[] };
    let name = |dir: &LogDir| dir.path().display().to_string();
    let of_dir =
        |dir| states(&LogDir::state(dir)).map(|(state, value)| ([name(dir), state.to_owned()], value));
    page.lines(&families::LOG_DIR_STATE, dirs.iter().flat_map(of_dir));
    let mut each = |family, value: fn(&LogDir, &LogStats) -> Option<f64>| {
        page.lines(
            family,
            dirs.iter().filter_map(|dir| Some(([name(dir)], value(dir, &dir.manager()?.stats())?))),
        );
    };
    each(&families::LOG_DIR_SIZE, |dir, _| dir.space().map(|(_, size, _)| size as f64));
    each(&families::LOG_DIR_FREE, |dir, _| dir.space().map(|(.., free)| free as f64));
    each(&families::LOG_DIR_LOGS, |_, stats| Some(stats.partitions as f64));
    each(&families::LOG_DIR_APPENDED, |_, stats| Some(stats.appended_bytes as f64));
    each(&families::LOG_DIR_FLUSHES, |_, stats| Some(stats.flushes as f64));
    each(&families::LOG_DIR_FLUSH_TIME, |_, stats| Some(stats.flush_us as f64 / 1e6));
    page.value(&families::LOG_DIR_MOVES, log.moves().len());
}

/// Returns how many partitions led by `node` had their ISR shrink, and how many had it expand.
fn isr_changes(node: NodeId, change: &TopicChange) -> (u64, u64) {
    let (Some(before), Some(after)) = (&change.before, &change.after) else { return (0, 0) };
    let (mut shrinks, mut expands) = (0, 0);
    for index in &change.partitions {
        let (Some(before), Some(after)) = (before.partitions.get(*index), after.partitions.get(*index))
        else {
            continue;
        };
        if after.leader == node {
            shrinks += u64::from(before.isr.iter().any(|id| !after.isr.contains(id)));
            expands += u64::from(after.isr.iter().any(|id| !before.isr.contains(id)));
        }
    }
    (shrinks, expands)
}

#[cfg(test)]
mod tests {
    use super::*;
    use chronik_context::testing::image;
    use chronik_meta::Image;

    #[test]
    fn isr_changes_are_counted_only_on_the_leader() {
        let (before, after) = (image(3, &[]), image(3, &[3]));
        let changes = Image::changed_partitions(&before, &after);
        assert_eq!(changes.iter().map(|change| isr_changes(1, change)).collect::<Vec<_>>(), [(1, 0)]);
        assert_eq!(changes.iter().map(|change| isr_changes(2, change)).collect::<Vec<_>>(), [(0, 0)]);
        let back = Image::changed_partitions(&after, &before);
        assert_eq!(back.iter().map(|change| isr_changes(1, change)).collect::<Vec<_>>(), [(0, 1)]);
    }
}

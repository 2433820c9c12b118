//! The metrics of share groups.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_context::metric_families as families;
use chronik_metrics::MetricsPage;
use chronik_protocol::Str;
use chronik_protocol::messages::describe_share_group_offsets::QueueReport;

use super::ShareGroups;
use super::report::{DROP_REASONS, LEADER_WAIT, QueueReports};

impl ShareGroups {
    /// Blocks while it waits for the partition leaders, so do not call it from an async task.
    pub fn write_metrics(self: &Arc<Self>, page: &mut MetricsPage) {
        let counters = &self.counters;
        page.value(&families::SHARE_SESSIONS, self.sessions.lock().len());
        page.value(&families::SHARE_PARTITIONS, self.partitions.lock().len());
        page.value(&families::SHARE_RECORDS_ACQUIRED, counters.acquired.get());
        let types = ["accept", "release", "reject", "renew"].into_iter().zip(&counters.acknowledged);
        page.lines(
            &families::SHARE_RECORDS_ACKNOWLEDGED,
            types.map(|(name, count)| ([name], count.get() as f64)),
        );
        let outcomes = [("written", &counters.dead_letters), ("dropped", &counters.dead_letters_dropped)];
        page.lines(&families::SHARE_DEAD_LETTERS, outcomes.map(|(name, count)| ([name], count.get() as f64)));
        write_queues(page, &self.coordinated_reports());
    }

    fn coordinated_reports(self: &Arc<Self>) -> QueueReports {
        let (most, mut partitions) = (self.groups.settings.now().config.metrics_groups_max, Vec::new());
        for shard in self.groups.shards() {
            shard.inspect(|coordinator| {
                let some = coordinator.share_progress().take(most - partitions.len());
                partitions.extend(some.map(|(group, progress)| (group.clone(), progress)));
            });
        }
        if partitions.is_empty() {
            return QueueReports::new();
        }
        let ((sender, receiver), reports) = (chronik_base::sync::channel(), self.clone().reports(partitions));
        self.groups.runtime.spawn(async move { drop(sender.send(reports.await)) });
        receiver.recv_timeout(2 * LEADER_WAIT).unwrap_or_default()
    }
}

fn write_queues(page: &mut MetricsPage, reports: &QueueReports) {
    let mut queues: BTreeMap<(&Str, &Str), Vec<&QueueReport>> = BTreeMap::new();
    reports
        .iter()
        .for_each(|(group, report)| queues.entry((group, &report.topic_name)).or_default().push(report));
    let (mut states, mut dropped) = (Vec::new(), Vec::new());
    for ((group, topic), all) in &queues {
        let line = |label, part: &dyn Fn(&QueueReport) -> i64| {
            ([group.as_str(), topic.as_str(), label], all.iter().map(|one| part(one) as f64).sum())
        };
        states.extend([
            line("ready", &|one| one.ready),
            line("in_flight", &|one| one.in_flight),
            line("delayed", &|one| one.delayed),
            line("archiving", &|one| one.archiving),
        ]);
        dropped.extend(
            (0..)
                .zip(DROP_REASONS)
                .map(|(at, reason)| line(reason, &|one| one.dropped.get(at).copied().unwrap_or(0))),
        );
    }
    page.lines(&families::SHARE_RECORDS, states);
    page.lines(&families::SHARE_RECORDS_DROPPED, dropped);
    let folded = |add: fn(f64, &&QueueReport) -> f64| {
        queues
            .iter()
            .map(move |((group, topic), all)| ([group.as_str(), topic.as_str()], all.iter().fold(0.0, add)))
    };
    page.lines(&families::SHARE_RECORDS_DEAD, folded(|sum, one| sum + one.dead_lettered as f64));
    page.lines(&families::SHARE_INVALID_DUE_TIMES, folded(|sum, one| sum + one.invalid_due as f64));
    page.lines(&families::SHARE_OLDEST_AGE, folded(|most, one| most.max(one.oldest_age_ms as f64 / 1e3)));
    page.lines(
        &families::SHARE_RETENTION_USED,
        folded(|most, one| most.max(f64::from(one.retention_percent) / 1e2)),
    );
    page.lines(&families::SHARE_PARTITIONS_UNREPORTED, folded(|sum, one| sum + f64::from(!one.is_current)));
}

//! Cluster metrics: unhealthy partitions, follower lag, peer connections and the metadata quorum.
//!
//! Partition counts are reported by each partition's leader, so that the sum over all nodes counts each once.
//! Per-partition and per-follower series are limited by `metrics.partitions.max`. Beyond that, the followers with the
//! most lag are reported, and the rest are counted.

use std::sync::Arc;

use chronik_base::NodeId;
use chronik_context::metric_families as families;
use chronik_log::QuarantineReason;
use chronik_meta::Image;
use chronik_metrics::{Family, MetricsPage};
use chronik_partitions::Partition;
use chronik_peer::DialState;
use chronik_status::FollowerLag;

use super::StatusReporter;
use super::cluster::followers;
use super::topic_metrics::write_topics;

impl StatusReporter {
    /// Writes the cluster metrics.
    pub(crate) fn write_metrics(&self, page: &mut MetricsPage) {
        let image = self.metadata.image();
        write_partitions(self.node.id, &image, page);
        let most = self.settings.now().config.metrics_partitions_max;
        let mut topics = self.replicas.topics().all();
        topics.sort_by(|a, b| a.name.cmp(&b.name));
        let led: Vec<&Arc<Partition>> = topics
            .iter()
            .flat_map(|topic| topic.partitions())
            .filter(|partition| partition.is_leader())
            .collect();
        let hosted = topics.iter().flat_map(|topic| topic.partitions());
        page.value(
            &families::LOG_DAMAGED,
            hosted.filter(|partition| partition.local_log().is_damaged()).count(),
        );
        let quarantined = self.replicas.quarantined();
        let entries = QuarantineReason::PERMANENT.map(|reason| {
            let of_reason = quarantined.iter().filter(|logs| logs.reason == reason);
            ([reason.name()], of_reason.map(|logs| logs.entries).sum::<u64>() as f64)
        });
        page.lines(&families::LOG_QUARANTINED, entries);
        write_topics(&topics, self.settings.now().config.metrics_topics_max, page);
        write_series(&led, &image, most, page);
        write_followers(self, &led, most, page);
        write_peers(self, page);
        write_quorum(self, page);
    }
}

fn write_partitions(node: NodeId, image: &Image, page: &mut MetricsPage) {
    let (mut offline, mut under_replicated, mut under_min, mut moving) = (0u64, 0u64, 0u64, 0u64);
    let (mut leads, mut holds) = (0u64, 0u64);
    for topic in image.topics() {
        let min_in_sync = image.enforced_min_in_sync(topic, node);
        for (_, partition) in topic.partitions.iter() {
            offline += u64::from(partition.leader < 0);
            holds += u64::from(partition.replicas.contains(&node));
            if partition.leader != node {
                continue;
            }
            leads += 1;
            let is_missing = |id: &NodeId| !partition.isr.contains(id) && !partition.adding.contains(id);
            under_replicated += u64::from(partition.replicas.iter().any(is_missing));
            under_min += u64::from(partition.isr.len() < partition.needed_in_sync(min_in_sync));
            moving += u64::from(partition.is_reassigned());
        }
    }
    page.value(&families::TOPICS, image.topic_count());
    page.value(&families::PARTITIONS, image.partition_count());
    page.value(&families::LEADERS, leads);
    page.value(&families::REPLICAS, holds);
    page.value(&families::OFFLINE, offline);
    page.value(&families::UNDER_REPLICATED, under_replicated);
    page.value(&families::UNDER_MIN_ISR, under_min);
    page.value(&families::REASSIGNING, moving);
    let fenced = image.brokers().filter(|broker| broker.fenced).count();
    let live = image.brokers().count() - fenced;
    page.lines(
        &families::BROKERS,
        [("live", live), ("fenced", fenced)].map(|(state, n)| ([state], n as f64)),
    );
    let tally = image.tally();
    page.value(&families::CLUSTER_ELECTIONS, tally.elections);
    page.value(&families::UNCLEAN_ELECTIONS, tally.unclean);
}

/// Writes the per-partition series of the partitions that this node leads.
fn write_series(led: &[&Arc<Partition>], image: &Image, most: usize, page: &mut MetricsPage) {
    let shown = || led.iter().take(most).map(|partition| (partition, partition.index.to_string()));
    let mut each = |family: &Family, value: &dyn Fn(&Partition) -> Option<f64>| {
        page.lines(
            family,
            shown().filter_map(|(partition, index)| {
                Some(([partition.topic.to_string(), index], value(partition)?))
            }),
        );
    };
    each(&families::PARTITION_START, &|partition| Some(partition.log_start() as f64));
    each(&families::PARTITION_END, &|partition| Some(partition.log_end() as f64));
    each(&families::PARTITION_MARK, &|partition| Some(partition.high_watermark() as f64));
    each(&families::PARTITION_SIZE, &|partition| Some(partition.local_log().size() as f64));
    each(&families::PARTITION_ISR, &|partition| {
        let state = image.partition(&partition.topic, partition.index)?;
        (state.replicas.len() > 1).then_some(state.isr.len() as f64)
    });
    page.value(&families::PARTITION_OMITTED, led.len().saturating_sub(most));
}

fn write_followers(status: &StatusReporter, led: &[&Arc<Partition>], most: usize, page: &mut MetricsPage) {
    let report = status.lag(None, false, 0);
    let of_all = |value: fn(&chronik_status::FollowerTotal) -> f64| {
        report.followers.iter().map(move |total| ([total.id.to_string()], value(total)))
    };
    page.lines(&families::FOLLOWER_PARTITIONS, of_all(|total| total.partitions as f64));
    page.lines(&families::FOLLOWER_IN_SYNC, of_all(|total| total.in_sync as f64));
    page.lines(&families::FOLLOWER_ALL_LAG, of_all(|total| total.lag_records as f64));
    page.lines(&families::FOLLOWER_MAX_LAG, of_all(|total| total.lag_ms_max as f64 / 1000.0));
    let now_ms = status.node.now_ms();
    let mut all: Vec<(&Partition, FollowerLag)> = Vec::new();
    for partition in led {
        all.extend(followers(partition, now_ms).into_iter().map(|lag| (&***partition, lag)));
    }
    let omitted = all.len().saturating_sub(most);
    if omitted > 0 {
        all.sort_by_key(|(_, lag)| std::cmp::Reverse((lag.lag_ms, lag.lag_records)));
        all.truncate(most);
    }
    let of_each = |value: fn(&FollowerLag) -> f64| {
        all.iter().map(move |(partition, lag)| {
            let labels = [partition.topic.to_string(), partition.index.to_string(), lag.id.to_string()];
            (labels, value(lag))
        })
    };
    page.lines(&families::LAG_RECORDS, of_each(|lag| lag.lag_records as f64));
    page.lines(&families::LAG_BYTES, of_each(|lag| lag.lag_bytes as f64));
    page.lines(&families::LAG_SECONDS, of_each(|lag| lag.lag_ms as f64 / 1000.0));
    page.value(&families::LAG_OMITTED, omitted);
}

fn write_peers(status: &StatusReporter, page: &mut MetricsPage) {
    let peers = status.peers.status();
    let connected = peers.iter().map(|peer| {
        let is_up = peer.state == DialState::Connected;
        ([peer.node.to_string()], f64::from(u8::from(is_up)))
    });
    page.lines(&families::PEER_CONNECTED, connected);
    let mut received = Vec::new();
    let mut sent = Vec::new();
    for peer in &peers {
        let mut add = |link: &str, bytes_received: u64, bytes_sent: u64| {
            let labels = [peer.node.to_string(), link.to_owned()];
            received.push((labels.clone(), bytes_received as f64));
            sent.push((labels, bytes_sent as f64));
        };
        // A node follows over its outbound connection, and leads over the inbound one.
        add("following", peer.received_bytes, peer.sent_bytes);
        if let Some(inbound) = &peer.inbound {
            add("leading", inbound.received_bytes, inbound.sent_bytes);
        }
    }
    page.lines(&families::REPLICATION_RECEIVED, received);
    page.lines(&families::REPLICATION_SENT, sent);
}

fn write_quorum(status: &StatusReporter, page: &mut MetricsPage) {
    let quorum = status.metadata.quorum();
    let (state, counters) = (quorum.status(), quorum.counters());
    let (last, committed, applied) = match &state.raft {
        Some(raft) => (raft.last_log, raft.committed, raft.applied),
        None => (state.offset, state.offset, state.offset),
    };
    page.value(&families::METADATA_TERM, state.term);
    page.value(&families::METADATA_LEADER, state.leader.unwrap_or(-1));
    page.value(&families::METADATA_IS_LEADER, u8::from(state.leader == Some(state.node)));
    page.value(&families::METADATA_LAST, last);
    page.value(&families::METADATA_COMMIT, committed);
    page.value(&families::METADATA_APPLIED, applied);
    page.value(&families::METADATA_OFFSET, state.offset);
    page.value(&families::METADATA_ELECTED, state.raft.as_ref().map_or(0, |raft| raft.elected));
    let voters = state.voters.iter().filter_map(|voter| Some((voter.node, voter.lag?)));
    page.lines(&families::VOTER_LAG, voters.map(|(node, lag)| ([node.to_string()], lag as f64)));
    let observers = state.observers.iter();
    page.lines(&families::OBSERVER_LAG, observers.map(|seen| ([seen.node.to_string()], seen.lag as f64)));
    page.value(&families::METADATA_COMMANDS, counters.submitted);
    page.value(&families::METADATA_FORWARDED, counters.forwarded);
    page.value(&families::METADATA_NO_QUORUM, counters.no_quorum);
    page.value(&families::METADATA_TIMED_OUT, counters.timed_out);
    page.value(&families::METADATA_FENCED, counters.fenced);
}

#[cfg(test)]
mod tests {
    use super::*;
    use chronik_context::testing::image;

    #[test]
    fn partitions_are_counted_by_their_leader() {
        let image = image(3, &[3]);
        let text = |node| {
            let mut page = MetricsPage::new();
            write_partitions(node, &image, &mut page);
            page.finish()
        };
        assert!(text(1).contains("\nchronik_under_replicated_partitions 1\n"), "{}", text(1));
        assert!(text(2).contains("\nchronik_under_replicated_partitions 0\n"));
        for node in [1, 2] {
            assert!(text(node).contains("\nchronik_offline_partitions 0\n"));
            assert!(text(node).contains("\nchronik_brokers{state=\"fenced\"} 1\n"));
            assert!(text(node).contains("# TYPE chronik_cluster_leader_elections counter\n"));
        }
    }
}

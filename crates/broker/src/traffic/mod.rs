//! The node's recent traffic by topic, partition, client and principal.
//!
//! Requests only add to counters. Samples and reports move the new counts into the current interval, and a report is
//! the sum of the last intervals.

mod clients;
mod table;

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use chronik_access::Principal;
use chronik_base::TopicId;
use chronik_base::sync::Mutex;
use chronik_context::Node;
use chronik_partitions::{Replicas, Topic, TrafficCounts};
use chronik_status::{
    NodeTraffic, TrafficOrder, TrafficRates, TrafficReport, TrafficRow, TrafficSource, TrafficTable,
};

pub(crate) use self::clients::ConnectionTraffic;
use self::clients::{ClientTables, CountedConnections};

/// How often [`TrafficMeter::sample`] must be called. Rates then cover the last 10 to 15 seconds.
pub const TRAFFIC_INTERVAL: Duration = Duration::from_secs(5);
/// The number of intervals in a report, including the current one.
const INTERVALS: usize = 3;
/// The least time by which counts are divided, so that the first request after startup is no peak.
const WINDOW_MS_MIN: u64 = 1_000;

/// The traffic from one sample to the next. Idle topics and partitions have no entry.
#[derive(Default)]
struct Interval {
    began_ms: u64,
    topics: HashMap<TopicId, PartitionCounts>,
    clients: ClientTables,
}

/// By index, with `None` for the partitions without a local replica.
type PartitionCounts = HashMap<Option<i32>, TrafficCounts>;

/// Measures the node's recent traffic. Samples and reports visit every replica and connection, so they belong on a
/// blocking thread.
pub struct TrafficMeter {
    node: Arc<Node>,
    replicas: Arc<Replicas>,
    connections: Arc<CountedConnections>,
    /// Oldest first.
    intervals: Mutex<VecDeque<Interval>>,
}

impl TrafficMeter {
    pub(crate) fn new(node: Arc<Node>, replicas: Arc<Replicas>) -> Self {
        let first = Interval { began_ms: node.now_ms(), ..Interval::default() };
        Self { node, replicas, connections: Arc::default(), intervals: Mutex::new([first].into()) }
    }

    /// Returns the counters for a connection. Its traffic is still reported after they are dropped.
    pub(crate) fn open(&self, principal: &Principal, client_id: &str) -> Arc<ConnectionTraffic> {
        self.connections.open(principal, client_id)
    }

    /// Counts records that a client has read without a Fetch request.
    pub fn count_read(
        &self,
        principal: &Principal,
        client_id: &str,
        topic: &str,
        partition: i32,
        bytes: u64,
        records: u64,
    ) {
        self.open(principal, client_id).counters.add_out(bytes, records);
        if let Some(topic) = self.replicas.topics().by_name(topic) {
            topic.traffic.of(partition).add_out(bytes, records);
        }
    }

    /// Starts a new interval, and forgets the oldest.
    pub fn sample(&self) {
        let mut intervals = self.intervals.lock();
        self.read(&mut intervals, &self.replicas.topics().all());
        intervals.push_back(Interval { began_ms: self.node.now_ms(), ..Interval::default() });
        if intervals.len() > INTERVALS {
            intervals.pop_front();
        }
    }

    /// Moves the new counts of `topics` and of all connections into the current interval.
    fn read(&self, intervals: &mut VecDeque<Interval>, topics: &[Arc<Topic>]) {
        let Some(current) = intervals.back_mut() else { return };
        for topic in topics {
            for (index, counters) in topic.traffic.counters() {
                let new = counters.take_new();
                if !new.is_zero() {
                    *current.topics.entry(topic.id).or_default().entry(index).or_default() += new;
                }
            }
        }
        current.clients.add_all(&self.connections.take_new());
    }

    /// Returns the first `limit` rows of each table. Topics and their partitions are listed if `is_shown`.
    pub fn report(
        &self,
        order: TrafficOrder,
        limit: usize,
        is_shown: &dyn Fn(&str) -> bool,
    ) -> TrafficReport {
        let recent = self.recent(self.replicas.topics().all());
        let mut report = recent.of_topics(is_shown);
        let ClientTables { clients, principals } = &recent.clients;
        let source = |client_id: Option<&str>, principal: &str| TrafficSource {
            client_id: client_id.map(str::to_owned),
            principal: Some(principal.to_owned()),
            ..TrafficSource::default()
        };
        let table = |rows, is_approximate| TrafficTable { rows, has_more: is_approximate, is_approximate };
        let rows = clients
            .iter()
            .map(|(key, counts)| recent.row(source(Some(&key.client_id), &key.principal), counts));
        report.clients = table(rows.collect(), clients.has_dropped());
        let rows = principals.iter().map(|(principal, counts)| recent.row(source(None, principal), counts));
        report.principals = table(rows.collect(), principals.has_dropped());
        report.rank(order, limit);
        report
    }

    /// Returns the traffic of one topic and its first `limit` partitions, as if the node had no other.
    pub fn report_topic(&self, name: &str, order: TrafficOrder, limit: usize) -> TrafficReport {
        let mut report =
            self.recent(Vec::from_iter(self.replicas.topics().by_name(name))).of_topics(&|_| true);
        report.rank(order, limit);
        report
    }

    fn recent(&self, topics: Vec<Arc<Topic>>) -> RecentTraffic {
        let mut intervals = self.intervals.lock();
        self.read(&mut intervals, &topics);
        let mut clients = ClientTables::default();
        intervals.iter().for_each(|interval| clients.add_all(&interval.clients));
        let topics = topics.into_iter().filter_map(|topic| {
            let mut sums = PartitionCounts::new();
            for (index, counts) in
                intervals.iter().filter_map(|interval| interval.topics.get(&topic.id)).flatten()
            {
                *sums.entry(*index).or_default() += *counts;
            }
            (!sums.is_empty()).then_some((topic, sums))
        });
        let elapsed_ms =
            intervals.front().map_or(0, |oldest| self.node.now_ms().saturating_sub(oldest.began_ms));
        RecentTraffic {
            id: self.node.id,
            window_ms: elapsed_ms.max(WINDOW_MS_MIN),
            topics: topics.collect(),
            clients,
        }
    }
}

/// The sum of a node's intervals.
struct RecentTraffic {
    id: chronik_base::NodeId,
    window_ms: u64,
    topics: Vec<(Arc<Topic>, PartitionCounts)>,
    clients: ClientTables,
}

impl RecentTraffic {
    /// Returns a report with the node's total, and the topics and partitions that are shown.
    fn of_topics(&self, is_shown: &dyn Fn(&str) -> bool) -> TrafficReport {
        let (mut report, mut of_node) = (TrafficReport::default(), TrafficCounts::default());
        for (topic, partitions) in &self.topics {
            let mut of_topic = TrafficCounts::default();
            partitions.values().for_each(|counts| of_topic += *counts);
            of_node += of_topic;
            if !is_shown(&topic.name) {
                continue;
            }
            let row = |partition, counts| {
                let source = TrafficSource {
                    topic: Some(topic.name.to_string()),
                    partition,
                    ..TrafficSource::default()
                };
                self.row(source, counts)
            };
            report.topics.rows.push(row(None, &of_topic));
            let hosted = partitions.iter().filter(|(index, _)| index.is_some());
            report.partitions.rows.extend(hosted.map(|(index, counts)| row(*index, counts)));
        }
        report.nodes.push(NodeTraffic {
            id: self.id,
            window_ms: self.window_ms,
            per_second: self.rates(&of_node),
        });
        report
    }

    fn row(&self, source: TrafficSource, counts: &TrafficCounts) -> TrafficRow {
        TrafficRow { source, per_second: self.rates(counts) }
    }

    fn rates(&self, counts: &TrafficCounts) -> TrafficRates {
        let rate = |count: u64| count as f64 * 1_000.0 / self.window_ms as f64;
        TrafficRates {
            bytes_in: rate(counts.bytes_in),
            records_in: rate(counts.records_in),
            bytes_out: rate(counts.bytes_out),
            records_out: rate(counts.records_out),
            produce_errors: rate(counts.produce_errors),
            fetch_errors: rate(counts.fetch_errors),
        }
    }
}

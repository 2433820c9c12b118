//! The busiest topics, partitions, clients and principals.

use std::collections::BTreeMap;
use std::ops::AddAssign;
use std::str::FromStr;

use chronik_base::NodeId;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The most rows in each table of a node's report.
pub const TRAFFIC_ROWS_MAX: usize = 1_000;

/// Traffic per second.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct TrafficRates {
    /// Bytes of record batches produced.
    pub bytes_in: f64,
    /// Records produced.
    pub records_in: f64,
    /// Bytes of record batches fetched.
    pub bytes_out: f64,
    /// Offsets fetched, including those of transaction markers and compacted records.
    pub records_out: f64,
    /// Partitions with an error in a Produce response.
    pub produce_errors: f64,
    /// Partitions with an error in a Fetch or ShareFetch response.
    pub fetch_errors: f64,
}

impl TrafficRates {
    /// Returns the produce and fetch errors.
    pub fn errors(&self) -> f64 {
        self.produce_errors + self.fetch_errors
    }

    /// Formats the bytes and records in, the bytes and records out, and the errors.
    pub fn texts(&self) -> [String; 5] {
        let bytes = |rate: f64| crate::text::bytes(rate.ceil() as u64);
        let count = |rate: f64| match rate > 0.0 && rate < 9.95 {
            true => format!("{:.1}", rate.max(0.1)),
            false => crate::text::grouped(rate.round() as u64),
        };
        [
            bytes(self.bytes_in),
            count(self.records_in),
            bytes(self.bytes_out),
            count(self.records_out),
            count(self.errors()),
        ]
    }
}

impl AddAssign for TrafficRates {
    fn add_assign(&mut self, other: Self) {
        self.bytes_in += other.bytes_in;
        self.records_in += other.records_in;
        self.bytes_out += other.bytes_out;
        self.records_out += other.records_out;
        self.produce_errors += other.produce_errors;
        self.fetch_errors += other.fetch_errors;
    }
}

/// The figure by which rows are ranked.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum TrafficOrder {
    /// Bytes in and out.
    #[default]
    Bytes,
    /// Bytes in.
    BytesIn,
    /// Records in.
    RecordsIn,
    /// Bytes out.
    BytesOut,
    /// Records out.
    RecordsOut,
    /// Produce and fetch errors.
    Errors,
}

impl TrafficOrder {
    /// The default, and then the figures in the order of [`TrafficRates::texts`].
    pub const ALL: [Self; 6] =
        [Self::Bytes, Self::BytesIn, Self::RecordsIn, Self::BytesOut, Self::RecordsOut, Self::Errors];

    /// Returns the name in flags and query parameters.
    pub fn name(self) -> &'static str {
        match self {
            Self::Bytes => "bytes",
            Self::BytesIn => "bytes-in",
            Self::RecordsIn => "records-in",
            Self::BytesOut => "bytes-out",
            Self::RecordsOut => "records-out",
            Self::Errors => "errors",
        }
    }

    fn figure(self, rates: &TrafficRates) -> f64 {
        match self {
            Self::Bytes => rates.bytes_in + rates.bytes_out,
            Self::BytesIn => rates.bytes_in,
            Self::RecordsIn => rates.records_in,
            Self::BytesOut => rates.bytes_out,
            Self::RecordsOut => rates.records_out,
            Self::Errors => rates.errors(),
        }
    }
}

impl FromStr for TrafficOrder {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        let found = Self::ALL.into_iter().find(|order| order.name() == name);
        found.ok_or_else(|| format!("expected one of {}", Self::ALL.map(Self::name).join(", ")))
    }
}

/// What a row counts. Each table has only its own fields.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct TrafficSource {
    /// The topic's name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub topic: Option<String>,
    /// The partition's index.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub partition: Option<i32>,
    /// The client id. One that is too long is truncated, and ends in `…`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client_id: Option<String>,
    /// The principal, truncated likewise.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub principal: Option<String>,
}

/// The traffic of one topic, partition, client or principal.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct TrafficRow {
    /// What the row counts.
    #[serde(flatten)]
    pub source: TrafficSource,
    /// Its traffic.
    pub per_second: TrafficRates,
}

/// The busiest sources of one kind. Those without traffic are not listed.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct TrafficTable {
    /// The busiest first.
    pub rows: Vec<TrafficRow>,
    /// Whether further sources had traffic.
    pub has_more: bool,
    /// Whether a node had too many sources to count or report each, so that a row may lack some of its traffic.
    pub is_approximate: bool,
}

impl TrafficTable {
    /// Ranks the rows, and keeps the first `limit`.
    pub fn rank(&mut self, order: TrafficOrder, limit: usize) {
        self.rows.sort_by(|one, other| {
            let by = |order: TrafficOrder| {
                order.figure(&other.per_second).total_cmp(&order.figure(&one.per_second))
            };
            by(order).then_with(|| by(TrafficOrder::Bytes)).then_with(|| one.source.cmp(&other.source))
        });
        self.has_more |= self.rows.len() > limit;
        self.rows.truncate(limit);
    }

    /// Sums the tables of several nodes.
    fn sum<'a>(tables: impl ExactSizeIterator<Item = &'a Self>) -> Self {
        let (mut sum, is_several) = (Self::default(), tables.len() > 1);
        let mut rates: BTreeMap<&TrafficSource, TrafficRates> = BTreeMap::new();
        for table in tables {
            sum.has_more |= table.has_more;
            sum.is_approximate |= table.is_approximate || (table.has_more && is_several);
            table.rows.iter().for_each(|row| *rates.entry(&row.source).or_default() += row.per_second);
        }
        sum.rows.extend(
            rates.into_iter().map(|(source, per_second)| TrafficRow { source: source.clone(), per_second }),
        );
        sum
    }
}

/// Recent traffic: the response to `GET /v1/cluster/traffic`, or the sum of those of several nodes.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct TrafficReport {
    /// The nodes whose traffic is included.
    pub nodes: Vec<NodeTraffic>,
    /// By topic.
    pub topics: TrafficTable,
    /// By partition.
    pub partitions: TrafficTable,
    /// By client id and principal.
    pub clients: TrafficTable,
    /// By principal.
    pub principals: TrafficTable,
}

/// One node's traffic, over all topics.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct NodeTraffic {
    /// The node's id.
    pub id: NodeId,
    /// The time over which the node's rates are averaged. It ends with the request.
    pub window_ms: u64,
    /// Its traffic.
    pub per_second: TrafficRates,
}

impl TrafficReport {
    /// Sums the reports of several nodes. The result is not ranked.
    pub fn sum(reports: &[Self]) -> Self {
        let sum = |table: fn(&Self) -> &TrafficTable| TrafficTable::sum(reports.iter().map(table));
        Self {
            nodes: reports.iter().flat_map(|report| report.nodes.clone()).collect(),
            topics: sum(|report| &report.topics),
            partitions: sum(|report| &report.partitions),
            clients: sum(|report| &report.clients),
            principals: sum(|report| &report.principals),
        }
    }

    /// Ranks each table, and keeps its first `limit` rows.
    pub fn rank(&mut self, order: TrafficOrder, limit: usize) {
        for table in [&mut self.topics, &mut self.partitions, &mut self.clients, &mut self.principals] {
            table.rank(order, limit);
        }
    }

    /// Returns the traffic of all nodes.
    pub fn total(&self) -> TrafficRates {
        let mut total = TrafficRates::default();
        self.nodes.iter().for_each(|node| total += node.per_second);
        total
    }

    /// Returns the longest time over which a node's rates are averaged.
    pub fn window_ms(&self) -> u64 {
        self.nodes.iter().map(|node| node.window_ms).max().unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(clients: &[(&str, f64, f64)]) -> TrafficReport {
        let rows = clients.iter().map(|&(id, bytes_in, fetch_errors)| TrafficRow {
            source: TrafficSource { client_id: Some(id.to_owned()), ..TrafficSource::default() },
            per_second: TrafficRates { bytes_in, fetch_errors, ..TrafficRates::default() },
        });
        let clients = TrafficTable { rows: rows.collect(), ..TrafficTable::default() };
        TrafficReport { clients, ..TrafficReport::default() }
    }

    #[test]
    fn a_client_is_ranked_by_its_sum_over_all_nodes() {
        let nodes =
            [report(&[("a", 5.0, 0.0), ("b", 3.0, 0.0)]), report(&[("c", 4.0, 1.0), ("b", 3.0, 0.0)])];
        let ranked = |order, limit| {
            let mut sum = TrafficReport::sum(&nodes);
            sum.rank(order, limit);
            sum.clients
        };
        let busiest = ranked(TrafficOrder::Bytes, 2);
        assert_eq!(busiest.rows, report(&[("b", 6.0, 0.0), ("a", 5.0, 0.0)]).clients.rows);
        assert!(busiest.has_more && !busiest.is_approximate);
        assert_eq!(
            ranked(TrafficOrder::Errors, 3),
            report(&[("c", 4.0, 1.0), ("b", 6.0, 0.0), ("a", 5.0, 0.0)]).clients
        );
    }

    #[test]
    fn a_sum_of_truncated_tables_is_approximate() {
        let mut truncated = report(&[("a", 5.0, 0.0), ("b", 3.0, 0.0)]);
        truncated.rank(TrafficOrder::Bytes, 1);
        assert!(!TrafficReport::sum(std::slice::from_ref(&truncated)).clients.is_approximate);
        assert!(TrafficReport::sum(&[truncated, report(&[("b", 3.0, 0.0)])]).clients.is_approximate);
    }

    #[test]
    fn a_report_survives_json() {
        let report = report(&[("a", 0.25, 1e-3)]);
        let text = serde_json::to_string(&report).unwrap();
        assert!(text.contains(r#"{"client_id":"a","per_second":{"bytes_in":0.25,"#), "{text}");
        assert_eq!(serde_json::from_str::<TrafficReport>(&text).unwrap(), report);
        for order in TrafficOrder::ALL {
            assert_eq!((order.name().parse(), serde_json::json!(order)), (Ok(order), order.name().into()));
        }
    }

    #[test]
    fn a_small_rate_is_not_shown_as_zero() {
        let rates =
            TrafficRates { bytes_in: 0.2, records_in: 0.01, records_out: 1234.5, ..TrafficRates::default() };
        assert_eq!(rates.texts(), ["1 B", "0.1", "0 B", "1,235", "0"]);
    }
}

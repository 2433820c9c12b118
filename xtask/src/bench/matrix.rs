//! The benchmark matrix: the sections of the report and their rows.

use super::measures::{FAILOVER_PARTITIONS, STEADY_RATE};
use super::{growth, security, transactions};
use std::fmt::Display;

/// The deployment that a row runs on.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Setup {
    /// One node of each server.
    Standalone,
    /// Two `chronik raft-cluster` nodes.
    TwoNodes,
    /// Three nodes of each server.
    ThreeNodes,
    /// `chronik standalone` with two followers.
    Followers,
    /// One node of each server, with TLS enabled.
    Secured,
}

impl Setup {
    /// Returns the number of nodes, which is also the replication factor.
    pub fn nodes(self) -> u16 {
        match self {
            Self::Standalone | Self::Secured => 1,
            Self::TwoNodes => 2,
            Self::ThreeNodes | Self::Followers => 3,
        }
    }
}

/// The order of execution, as pairs of setup and whether the rows are sweeps. The main comparisons come
/// first, so that an interrupted benchmark has them.
pub const RUN_ORDER: [(Setup, bool); 6] = [
    (Setup::Standalone, false),
    (Setup::ThreeNodes, false),
    (Setup::Secured, false),
    (Setup::TwoNodes, false),
    (Setup::Followers, false),
    (Setup::Standalone, true),
];

/// How a row is measured.
#[derive(Clone, PartialEq, Debug)]
pub enum RowKind {
    /// One run of chronik-bench.
    Load,
    /// A load during which a node is killed with `kill -9`. Leaders are spread over all nodes.
    Killed,
    /// A load at a fraction of the rate that a saturation row found.
    PartOf {
        /// The name of the saturation row.
        saturation: &'static str,
        /// The fraction, in percent.
        percent: u32,
    },
    /// A load on a new server that also has `partitions` other partitions with one message each, and
    /// `connections` idle connections.
    Beside { partitions: u32, connections: u32 },
    /// Time from process start to the first acknowledged write.
    Start,
    /// Time to the first write after `kill -9`, with 1,000 partitions that hold 5 GB.
    Restart,
    /// Resident memory of an idle server.
    Idle,
    /// The highest latency while a node is killed, on a cluster with `beside` additional large topics.
    Failover { beside: u32 },
    /// Creation time and memory of `topics` large topics.
    Growth { topics: u32 },
    /// Recovery of a follower that lost its data.
    CatchUp,
    /// The effect of new connections on a connected client.
    Handshakes,
    /// The effect of a greedy client on another client, with and without a quota.
    Greedy,
}

/// One workload of the matrix.
#[derive(Clone, Debug)]
pub struct Row {
    pub name: String,
    pub title: String,
    pub setup: Setup,
    pub kind: RowKind,
    /// Command and options of chronik-bench.
    pub arguments: Vec<String>,
    /// The servers that the row runs on, named as in result files.
    pub sides: &'static [&'static str],
    /// Whether `--quick` includes the row.
    pub quick: bool,
    /// Whether the row is part of a parameter sweep.
    pub sweep: bool,
    /// The position on the section's x axis.
    pub x: Option<f64>,
    /// Clients use TLS.
    pub tls: bool,
    /// The name of the equivalent plaintext row.
    pub without_tls: Option<String>,
    /// Whether the row is charted second by second.
    pub over_time: bool,
}

/// A group of related rows.
#[derive(Clone)]
pub struct Section {
    pub title: &'static str,
    pub text: &'static [&'static str],
    pub x_title: Option<&'static str>,
    pub rows: Vec<Row>,
}

const BOTH: &[&str] = &["chronik", "kafka"];
const OURS: &[&str] = &["chronik"];
const WITH_BASELINE: &[&str] = &["chronik", "kafka", "floor"];
/// Includes Chronik with the same durability as Kafka.
const WITH_EQUAL: &[&str] = &["chronik", "kafka", "chronik-os"];
const WITH_FSYNC_BASELINE: &[&str] = &["chronik", "kafka", "floor-flush"];
const WITH_EQUAL_AND_FSYNC_BASELINE: &[&str] = &["chronik", "kafka", "chronik-os", "floor-flush"];

/// Returns all sections in report order.
pub fn sections() -> Vec<Section> {
    let mut sections = vec![closed_standalone(), closed_two(), closed_three(), closed_followers(), mixed()];
    sections.extend([
        single(),
        clients(),
        bulk(),
        thousand(),
        consumers(),
        consumers_cluster(),
        saturation(),
    ]);
    sections.extend([transactions::transactions(), security::tls(), security::interference()]);
    sections.extend([end_to_end(), steady(), sizes(), compressions(), partitions(), connections()]);
    sections.extend([beside_partitions(), beside_connections(), faults(), growth::growth()]);
    sections.extend([starts(), restart()]);
    sections
}

/// Returns a load on Chronik and Kafka, or on Chronik only if Kafka is not run in this setup.
pub fn row(setup: Setup, name: impl Display, title: impl Display, arguments: &str) -> Row {
    Row {
        name: name.to_string(),
        title: title.to_string(),
        setup,
        kind: RowKind::Load,
        arguments: arguments.split_ascii_whitespace().map(str::to_owned).collect(),
        sides: if matches!(setup, Setup::TwoNodes | Setup::Followers) { OURS } else { BOTH },
        quick: true,
        sweep: false,
        x: None,
        tls: false,
        without_tls: None,
        over_time: false,
    }
}

/// Returns closed-loop rows for each `acks` value, with linger 0 and 1 ms.
fn closed(setup: Setup, prefix: &str, acks: &[&str]) -> Vec<Row> {
    let mut rows = Vec::new();
    for acks in acks {
        for linger in [0, 1] {
            let arguments = format!("produce --acks {acks} --linger {linger}ms --verify");
            let name = format!("{prefix}-acks-{acks}-linger-{linger}");
            rows.push(row(setup, name, format!("acks={acks}, linger {linger} ms"), &arguments));
        }
    }
    rows
}

fn closed_standalone() -> Section {
    let acks = ["1", "all"];
    let mut rows = closed(Setup::Standalone, "standalone", &acks);
    for row in &mut rows {
        row.sides = with_baseline(if row.name.contains("acks-all") { "all" } else { "1" });
    }
    Section {
        title: "Standalone, closed loop",
        text: &["One client keeps 128 messages of 256 bytes in flight across six partitions. `acks=-1` is \
             the same as `acks=all`."],
        x_title: None,
        rows,
    }
}

fn closed_two() -> Section {
    Section {
        title: "Two nodes, closed loop",
        text: &[
            "The same workload with replication factor 2. Apache Kafka is measured only with one or three nodes.",
        ],
        x_title: None,
        rows: closed(Setup::TwoNodes, "two", &["1", "all"]),
    }
}

fn closed_three() -> Section {
    let mut rows = closed(Setup::ThreeNodes, "three", &["1", "all"]);
    for row in rows.iter_mut().filter(|row| row.name.contains("acks-all")) {
        row.sides = WITH_FSYNC_BASELINE;
    }
    Section {
        title: "Three nodes, closed loop",
        text: &["The same workload with replication factor 3 and `min.insync.replicas=2`. The baseline is \
             three servers that verify and append each write, send it to the others, fsync, and respond \
             once all three have done so."],
        x_title: None,
        rows,
    }
}

fn closed_followers() -> Section {
    Section {
        title: "Standalone with two followers, closed loop",
        text: &["The same workload with replication factor 3, where a single node controls the metadata."],
        x_title: None,
        rows: closed(Setup::Followers, "followers", &["all"]),
    }
}

fn mixed() -> Section {
    let arguments = "mixed --share 1=50 --share all=50 --no-consumers --linger 1ms --verify";
    let mixed = |setup, name, title| row(setup, format!("mixed-{name}"), title, arguments);
    Section {
        title: "Mixed acks=1 and acks=all",
        text: &[
            "Of 128 messages in flight to one topic, half use `acks=1` and half `acks=all`. Linger is 1 ms.",
        ],
        x_title: None,
        rows: vec![
            mixed(Setup::Standalone, "standalone", "standalone"),
            mixed(Setup::ThreeNodes, "three", "three nodes"),
        ],
    }
}

/// Returns the sides of a row, including the baseline server with the same durability as Chronik.
fn with_baseline(acks: &str) -> &'static [&'static str] {
    if acks == "all" { WITH_EQUAL_AND_FSYNC_BASELINE } else { WITH_BASELINE }
}

fn single() -> Section {
    let arguments = "produce --acks all --verify -X batch.num.messages=1";
    Section {
        title: "One message per request",
        text: &["The closed loop with `acks=all` and linger 0, with batching disabled \
             (`batch.num.messages=1`). At linger 0 a client otherwise still batches the messages that are \
             ready, and these batches grow when responses arrive together."],
        x_title: None,
        rows: vec![
            row(Setup::Standalone, "single-standalone", "standalone", arguments),
            row(Setup::ThreeNodes, "single-three", "three nodes", arguments),
        ],
    }
}

fn clients() -> Section {
    let rows = ["1", "all"].map(|acks| {
        let arguments = format!("produce --acks {acks} --clients 16 --verify");
        let made =
            row(Setup::Standalone, format!("clients-16-acks-{acks}"), format!("acks={acks}"), &arguments);
        Row { sides: with_baseline(acks), ..made }
    });
    Section {
        title: "16 clients, closed loop",
        text: &[
            "Standalone, linger 0. The 128 messages in flight are spread over 16 clients, each with its \
             own connections.",
        ],
        x_title: None,
        rows: rows.into(),
    }
}

fn bulk() -> Section {
    let bulk = |setup, name: &str, title: &str, acks: &str, sides| {
        let arguments = format!("produce --acks {acks} --linger 5ms --queue");
        Row { sides, ..row(setup, name, title, &arguments) }
    };
    let (one, three) = (Setup::Standalone, Setup::ThreeNodes);
    Section {
        title: "Bulk",
        text: &["The client sends 256-byte messages as fast as its queue accepts them, with linger 5 ms. \
             With `acks=all`, these are librdkafka's default settings. The client and the disk limit all \
             servers, so the difference is in resource usage (see the end of this page). The baseline \
             with fsync shows what the disk can sustain. Latency reflects the length of the client's \
             queue."],
        x_title: None,
        rows: vec![
            bulk(one, "bulk-acks-1", "standalone, acks=1", "1", with_baseline("1")),
            bulk(one, "bulk-acks-all", "standalone, acks=all", "all", with_baseline("all")),
            bulk(three, "bulk-three-acks-all", "three nodes, acks=all", "all", WITH_EQUAL),
        ],
    }
}

fn thousand() -> Section {
    let rows = [("first", "from the first second", "0s", true), ("warm", "after 30 s", "30s", false)];
    let rows = rows.map(|(name, title, warmup, quick)| {
        let arguments = format!(
            "produce --acks all --partitions 1000 --clients 200 --concurrency 1000 --warmup {warmup} --verify"
        );
        let made = row(Setup::Standalone, format!("thousand-{name}"), title, &arguments);
        Row { quick, sides: WITH_EQUAL_AND_FSYNC_BASELINE, ..made }
    });
    Section {
        title: "1,000 partitions, 200 clients",
        text: &["Standalone, closed loop with 1,000 messages in flight, `acks=all`, linger 0."],
        x_title: None,
        rows: rows.into(),
    }
}

fn many(consumers: u32) -> String {
    format!("{consumers} consumer{}", if consumers == 1 { "" } else { "s" })
}

fn consumers() -> Section {
    let mut rows = Vec::new();
    for count in [1, 3, 8] {
        let arguments = format!("consume --partitions 8 --consumers {count} --cache both");
        let name = format!("consume-{count}");
        let made = row(Setup::Standalone, name, format!("{}, from the start", many(count)), &arguments);
        rows.push(Row { quick: count != 3, ..made });
    }
    for count in [1, 3, 8] {
        let arguments =
            format!("mixed --share 1=100 --partitions 8 --consumers {count} --linger 1ms --verify");
        let name = format!("consume-while-producing-{count}");
        let made = row(Setup::Standalone, name, format!("{}, while producing", many(count)), &arguments);
        rows.push(Row { quick: count == 3, ..made });
    }
    Section {
        title: "Consumers, standalone",
        text: &["One consumer group reads eight partitions from the earliest offset, first after the page \
             cache is dropped (cold) and then again (warm). In the \"while producing\" rows, consumers \
             follow a closed-loop producer with `acks=1`, and the two rates are reported separately."],
        x_title: None,
        rows,
    }
}

fn consumers_cluster() -> Section {
    let reading = "consume --partitions 8 --consumers 3 --cache warm";
    let killed = "mixed --share all=100 --rate 2000 --partitions 8 --consumers 3 \
                  -X retry.backoff.max.ms=100 -X topic.metadata.refresh.fast.interval.ms=50";
    Section {
        title: "Consumers, three nodes",
        text: &["Replication factor 3. In the second workload, a node is killed with `kill -9` during a \
             steady load of 2,000 msg/s with `acks=all` and three consumers. The figures include the \
             client library's recovery."],
        x_title: None,
        rows: vec![
            row(Setup::ThreeNodes, "consume-three", "3 consumers, from the start", reading),
            Row {
                kind: RowKind::Killed,
                over_time: true,
                ..row(Setup::ThreeNodes, "consume-leader-killed", "leader killed", killed)
            },
        ],
    }
}

/// The rows from which the end-to-end rows derive their rates.
const SATURATION_STANDALONE: &str = "saturation-standalone";
const SATURATION_THREE: &str = "saturation-three";

fn saturation() -> Section {
    let arguments = "saturate --acks all --linger 1ms --p99-limit 10ms --clients 2";
    let search = |setup, name: &str, title| Row { ..row(setup, name, title, arguments) };
    Section {
        title: "Saturation",
        text: &["The rate increases until p99 latency exceeds 10 ms, with `acks=all` and linger 1 ms. The \
             figures are taken at the knee: the highest rate that stayed within the limit."],
        x_title: None,
        rows: vec![
            search(Setup::Standalone, SATURATION_STANDALONE, "standalone"),
            search(Setup::ThreeNodes, SATURATION_THREE, "three nodes"),
        ],
    }
}

fn end_to_end() -> Section {
    let mut rows = Vec::new();
    let places = [
        (Setup::Standalone, "standalone", SATURATION_STANDALONE),
        (Setup::ThreeNodes, "three", SATURATION_THREE),
    ];
    for (setup, name, saturation) in places {
        for percent in [10, 50, 80] {
            let title = if name == "three" { "three nodes" } else { name };
            let arguments = "e2e --acks all --linger 1ms --clients 2 --verify";
            let made = row(setup, format!("e2e-{name}-{percent}"), format!("{title}, {percent}%"), arguments);
            rows.push(Row { kind: RowKind::PartOf { saturation, percent }, quick: percent == 50, ..made });
        }
    }
    Section {
        title: "End-to-end latency",
        text: &["Time from a message's scheduled send time to its receipt by a tailing consumer, with \
             `acks=all`. Each server runs at a percentage of its own saturation rate, so the rates differ \
             between servers."],
        x_title: None,
        rows,
    }
}

fn steady() -> Section {
    let arguments = "e2e --acks all --rate 2000 --verify";
    Section {
        title: "End-to-end latency at 2,000 msg/s",
        text: &[
            "The same measurement with linger 0 and one low rate for all servers. Most requests contain a \
         single message.",
        ],
        x_title: None,
        rows: vec![
            row(Setup::Standalone, "steady-standalone", "standalone", arguments),
            row(Setup::ThreeNodes, "steady-three", "three nodes", arguments),
        ],
    }
}

fn sizes() -> Section {
    let sizes = [("64", 64.0), ("256", 256.0), ("1KiB", 1024.0), ("16KiB", 16_384.0), ("1MiB", 1_048_576.0)];
    let rows = sizes.map(|(size, bytes)| {
        // With its framing, a 1 MiB message exceeds the default limits of both broker and client.
        let limits = match size {
            "1MiB" => "--topic-config max.message.bytes=4194304 -X message.max.bytes=4194304",
            _ => "",
        };
        let arguments = format!("produce --acks all --linger 1ms --message-size {size} --verify {limits}");
        let made = row(Setup::Standalone, format!("size-{size}"), format!("message size {size}"), &arguments);
        Row { quick: matches!(size, "256" | "16KiB"), sides: WITH_EQUAL, sweep: true, x: Some(bytes), ..made }
    });
    Section {
        title: "Message sizes",
        text: &["Standalone, closed loop with 128 messages in flight, `acks=all`, linger 1 ms."],
        x_title: Some("bytes per message"),
        rows: rows.into(),
    }
}

fn compressions() -> Section {
    let rows = ["none", "gzip", "snappy", "lz4", "zstd"].map(|codec| {
        let arguments = format!(
            "produce --acks all --linger 1ms --queue --message-size 1KiB --payload ratio:4 --compression {codec} --verify"
        );
        let made = row(Setup::Standalone, format!("compression-{codec}"), codec, &arguments);
        Row { quick: matches!(codec, "none" | "lz4"), sides: WITH_EQUAL, sweep: true, ..made }
    });
    Section {
        title: "Compression",
        text: &["Standalone, `acks=all`, linger 1 ms. The client sends 1 KiB messages with a compression \
             ratio of 4 as fast as its queue accepts them. The queue is always full, so latency reflects \
             its length."],
        x_title: None,
        rows: rows.into(),
    }
}

fn partitions() -> Section {
    let rows = [1, 6, 100, 1_000, 10_000].map(|count| {
        let arguments = format!("produce --acks all --linger 1ms --partitions {count} --verify");
        let name = format!("partitions-{count}");
        let made = row(
            Setup::Standalone,
            name,
            format!("{count} partition{}", if count == 1 { "" } else { "s" }),
            &arguments,
        );
        Row {
            quick: matches!(count, 6 | 100),
            sides: WITH_EQUAL,
            sweep: true,
            x: Some(f64::from(count)),
            ..made
        }
    });
    Section {
        title: "Partitions",
        text: &[
            "Standalone, closed loop with 128 messages in flight, `acks=all`, linger 1 ms, by number of partitions.",
        ],
        x_title: Some("partitions"),
        rows: rows.into(),
    }
}

fn connections() -> Section {
    let rows = [1, 100, 1_000].map(|count| {
        let waiting = count.max(128);
        let arguments = format!("produce --acks all --clients {count} --concurrency {waiting} --verify");
        let name = format!("connections-{count}");
        let made = row(
            Setup::Standalone,
            name,
            format!("{count} client{}", if count == 1 { "" } else { "s" }),
            &arguments,
        );
        Row { quick: count != 1_000, sweep: true, x: Some(f64::from(count)), ..made }
    });
    Section {
        title: "Connections",
        text: &["Standalone, closed loop, `acks=all`, linger 0, by number of clients. Each client has its \
             own connections. There are 128 messages in flight, or one per client if that is more."],
        x_title: Some("clients"),
        rows: rows.into(),
    }
}

fn beside(name: &str, size: u32, partitions: u32, connections: u32) -> Row {
    let kind = RowKind::Beside { partitions, connections };
    let made = row(Setup::Standalone, format!("beside-{name}-{size}"), size, "produce --acks all");
    Row { kind, quick: size == 100, sides: OURS, sweep: true, x: Some(f64::from(size)), ..made }
}

fn beside_partitions() -> Section {
    Section {
        title: "Idle partitions",
        text: &[
            "Chronik only, on a new node for each row. A closed loop of 128 messages with `acks=all` and \
             linger 0 writes to six partitions. The node also has the given number of idle partitions, \
             each with one message.",
        ],
        x_title: Some("idle partitions"),
        rows: [10, 100, 1_000, 10_000].map(|size| beside("partitions", size, size, 0)).into(),
    }
}

fn beside_connections() -> Section {
    Section {
        title: "Idle connections",
        text: &["The same workload, with the given number of idle connections open."],
        x_title: Some("idle connections"),
        rows: [1, 10, 100, 1_000, 2_000].map(|size| beside("connections", size, 0, size)).into(),
    }
}

fn faults() -> Section {
    let fault = |kind, name: &str, title| Row { kind, ..row(Setup::ThreeNodes, name, title, "") };
    Section {
        title: "Failover and recovery",
        text: &[
            "Failover: a producer sends 2,000 msg/s with `acks=all` to 100 partitions, and each round \
             kills a different node with `kill -9`. The gap is the highest latency of any message, \
             including the client's discovery of the new leader.",
            "Recovery: a node is killed, drops out of the ISR, loses its data directory and restarts. \
             The time until it is in sync for every partition is given from the first byte in its log and \
             from the start of its process.",
        ],
        x_title: None,
        rows: vec![
            fault(RowKind::Failover { beside: 0 }, "failover", "leader killed"),
            fault(RowKind::CatchUp, "catch-up", "empty follower catches up"),
        ],
    }
}

fn starts() -> Section {
    let of = |setup, kind, name: &str, title| Row { kind, ..row(setup, name, title, "") };
    Section {
        title: "Startup and idle memory",
        text: &["Startup is the time from starting the (first) process on an empty directory to the first \
             acknowledged write, by a client that is already polling the port. Kafka's storage is \
             formatted beforehand. Idle memory is the resident memory of all nodes two seconds after they \
             are ready, before any load."],
        x_title: None,
        rows: vec![
            of(Setup::Standalone, RowKind::Start, "start-standalone", "standalone"),
            of(Setup::ThreeNodes, RowKind::Start, "start-three", "three nodes"),
            of(Setup::Standalone, RowKind::Idle, "idle-standalone", "standalone"),
            of(Setup::ThreeNodes, RowKind::Idle, "idle-three", "three nodes"),
        ],
    }
}

fn restart() -> Section {
    let made = row(Setup::Standalone, "restart", "standalone", "");
    Section {
        title: "Restart after a crash",
        text: &[
            "Time to the first acknowledged write after `kill -9`, on a node with 1,000 partitions that hold 5 GB.",
        ],
        x_title: None,
        rows: vec![Row { kind: RowKind::Restart, ..made }],
    }
}

impl Row {
    /// Returns the row whose runs warm up Apache Kafka for this one: its own load, without a fault. Returns `None`
    /// if the row measures a new process.
    pub fn warmup_load(&self) -> Option<Row> {
        let load = |arguments: &str| Some(row(self.setup, &self.name, &self.title, arguments));
        match self.kind {
            RowKind::Start | RowKind::Restart | RowKind::Idle | RowKind::Growth { .. } => None,
            RowKind::Failover { .. } => {
                load(&format!("produce --acks all --rate {STEADY_RATE} --partitions {FAILOVER_PARTITIONS}"))
            }
            RowKind::CatchUp => load("produce --acks all --queue --linger 20ms --message-size 4096"),
            RowKind::Killed | RowKind::Beside { .. } => Some(Row { kind: RowKind::Load, ..self.clone() }),
            RowKind::Load | RowKind::PartOf { .. } | RowKind::Handshakes | RowKind::Greedy => {
                Some(self.clone())
            }
        }
    }

    /// Returns the keys and column titles of the row's figures; empty for plain chronik-bench loads.
    pub fn figures(&self) -> &'static [(&'static str, &'static str)] {
        match self.kind {
            RowKind::Load | RowKind::Killed | RowKind::Beside { .. } | RowKind::PartOf { .. } => &[],
            RowKind::Start | RowKind::Restart => &[("start_ms", "time to first write, ms")],
            RowKind::Idle => &[("resident_mib", "resident memory, MiB")],
            RowKind::Growth { .. } => {
                &[("made_ms", "creation time, ms"), ("resident_mib", "resident memory, MiB")]
            }
            RowKind::Failover { .. } => &[("gap_ms", "gap, ms"), ("failed", "failed messages")],
            RowKind::CatchUp => &[
                ("megabytes_per_second", "MB/s"),
                ("lag_seconds", "s from first byte"),
                ("seconds_from_start", "s from process start"),
            ],
            RowKind::Handshakes => &[
                ("most_per_second", "max handshakes/s"),
                ("alone_ms", "p99 alone, ms"),
                ("beside_ms", "p99 during handshakes, ms"),
                ("times", "slowdown"),
                ("handshakes_per_second", "handshakes/s achieved"),
                ("handshake_ms", "handshake p99, ms"),
            ],
            RowKind::Greedy => &[
                ("alone_ms", "p99 alone, ms"),
                ("held_ms", "p99 with quota, ms"),
                ("held_times", "slowdown with quota"),
                ("held_megabytes", "greedy MB/s with quota"),
                ("free_ms", "p99 without quota, ms"),
                ("free_times", "slowdown without quota"),
                ("free_megabytes", "greedy MB/s without quota"),
            ],
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn row_names_are_unique_and_valid_file_names() {
        let mut names = BTreeSet::new();
        for row in sections().into_iter().flat_map(|section| section.rows) {
            assert!(row.name.chars().all(|c| c.is_ascii_alphanumeric() || c == '-'), "{}", row.name);
            assert!(names.insert(row.name.clone()), "{} is there twice", row.name);
            assert_eq!(row.arguments.is_empty(), !row.figures().is_empty(), "{}", row.name);
        }
    }

    #[test]
    fn parts_of_saturation_name_rows_that_search_for_it() {
        let rows: Vec<Row> = sections().into_iter().flat_map(|section| section.rows).collect();
        for row in &rows {
            if let RowKind::PartOf { saturation, .. } = row.kind {
                let found = rows.iter().find(|known| known.name == saturation).unwrap();
                assert_eq!((found.setup, found.arguments[0].as_str()), (row.setup, "saturate"));
            }
        }
    }

    #[test]
    fn every_row_is_in_the_run_order() {
        for row in sections().into_iter().flat_map(|section| section.rows) {
            assert_eq!(
                RUN_ORDER.iter().filter(|turn| **turn == (row.setup, row.sweep)).count(),
                1,
                "{}",
                row.name
            );
        }
    }

    #[test]
    fn kafka_is_warmed_up_for_every_row_that_does_not_measure_a_new_process() {
        let rows = sections().into_iter().flat_map(|section| section.rows);
        let cold = rows.filter(|row| row.sides.contains(&"kafka") && row.warmup_load().is_none());
        let mut names: Vec<String> = cold.map(|row| row.name).collect();
        names.sort();
        assert_eq!(names, ["idle-standalone", "idle-three", "restart", "start-standalone", "start-three"]);
    }

    #[test]
    fn a_quick_run_has_something_of_every_section() {
        for section in sections() {
            assert!(section.rows.iter().any(|row| row.quick), "{}", section.title);
        }
    }
}

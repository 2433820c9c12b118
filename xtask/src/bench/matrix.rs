//! What is measured: the sections of the report and their rows.

use super::{growth, security, transactions};
use std::fmt::Display;

/// What is started for a row.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Setup {
    /// One node of each server.
    Standalone,
    /// Two `chronik raft-cluster`.
    TwoNodes,
    /// Three nodes of each server.
    ThreeNodes,
    /// `chronik standalone` with two followers.
    Followers,
    /// One node of each server that takes TLS as well.
    Secured,
}

impl Setup {
    /// How many nodes that are, and so how many replicas topics have.
    pub fn nodes(self) -> u16 {
        match self {
            Self::Standalone | Self::Secured => 1,
            Self::TwoNodes => 2,
            Self::ThreeNodes | Self::Followers => 3,
        }
    }
}

/// In the order in which they are measured, with or without the sweeps: what is compared first comes first,
/// so that a run that is cut short has it.
pub const TURNS: [(Setup, bool); 6] = [
    (Setup::Standalone, false),
    (Setup::ThreeNodes, false),
    (Setup::Secured, false),
    (Setup::TwoNodes, false),
    (Setup::Followers, false),
    (Setup::Standalone, true),
];

/// How a row is measured.
#[derive(Clone, PartialEq, Debug)]
pub enum Kind {
    /// One run of chronik-bench.
    Load,
    /// The same, while a node is killed with `kill -9`; leaders are spread over all of them.
    Killed,
    /// The same at a part of the rate that a saturation row found.
    PartOf {
        /// That row.
        saturation: &'static str,
        /// The part, in percent.
        percent: u32,
    },
    /// One run of chronik-bench on a new server that has much else to keep: so many partitions with a message
    /// each, so many connections that are silent.
    Beside { partitions: u32, connections: u32 },
    /// From the start of the process to the first acknowledged write.
    Start,
    /// The same after `kill -9`, on 1,000 partitions that hold 5 GB.
    Restart,
    /// Resident memory of a server that has nothing to do.
    Idle,
    /// The longest wait of a message while a node is killed, beside so many large topics.
    Failover { beside: u32 },
    /// Time and memory for so many large topics.
    Growth { topics: u32 },
    /// A follower that lost its data comes back.
    CatchUp,
    /// What new connections do to a client that has one.
    Handshakes,
    /// What a greedy client does to another one, with a quota and without.
    Greedy,
}

/// One row.
#[derive(Clone, Debug)]
pub struct Row {
    pub name: String,
    pub title: String,
    pub setup: Setup,
    pub kind: Kind,
    /// Command and options of chronik-bench.
    pub arguments: Vec<String>,
    /// Which sides take part.
    pub sides: &'static [&'static str],
    /// True for what `--quick` measures too.
    pub quick: bool,
    /// One of many sizes of the same thing.
    pub sweep: bool,
    /// Its place on the section's x axis.
    pub x: Option<f64>,
    /// Clients use TLS.
    pub tls: bool,
    /// The same row in plain text, to compare it with.
    pub without_tls: Option<String>,
    /// Drawn second by second.
    pub over_time: bool,
    /// Figures of the first report, if it had this row.
    pub reference: Option<Reference>,
}

/// What the first report said.
#[derive(Clone, Copy, Debug)]
pub struct Reference {
    pub messages_per_second: &'static str,
    pub latency_ms: &'static [f64],
    pub remark: &'static str,
}

/// Rows that belong together.
#[derive(Clone)]
pub struct Section {
    pub title: &'static str,
    pub text: &'static [&'static str],
    pub x_title: Option<&'static str>,
    pub rows: Vec<Row>,
}

const BOTH: &[&str] = &["chronik", "kafka"];
const OURS: &[&str] = &["chronik"];
const WITH_FLOOR: &[&str] = &["chronik", "kafka", "floor"];
/// With one that promises what Kafka does.
const WITH_EQUAL: &[&str] = &["chronik", "kafka", "chronik-os"];
const WITH_FLUSHED_FLOOR: &[&str] = &["chronik", "kafka", "floor-flush"];
const WITH_EQUAL_AND_FLUSHED_FLOOR: &[&str] = &["chronik", "kafka", "chronik-os", "floor-flush"];

const FIRST_STANDALONE_1: Reference = Reference {
    messages_per_second: "53,227",
    latency_ms: &[1.95, 5.34, 10.49, 19.15],
    remark: "another machine",
};
const FIRST_STANDALONE_ALL: Reference = Reference {
    messages_per_second: "46,130",
    latency_ms: &[1.97, 15.51, 28.51, 87.87],
    remark: "another machine",
};
const FIRST_TWO_1: Reference = Reference {
    messages_per_second: "53,411",
    latency_ms: &[1.94, 5.32, 11.78, 25.18],
    remark: "another machine",
};
const FIRST_TWO_ALL: Reference =
    Reference { messages_per_second: "about 10", latency_ms: &[], remark: "another machine; failed" };
const FIRST_NEVER: Reference =
    Reference { messages_per_second: "never run", latency_ms: &[], remark: "another machine" };

/// Everything, in the order of the report.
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
    sections.extend([transactions::transactions(), security::tls(), security::neighbours()]);
    sections.extend([end_to_end(), steady(), sizes(), compressions(), partitions(), connections()]);
    sections.extend([beside_partitions(), beside_connections(), faults(), growth::growth()]);
    sections.extend([starts(), restart()]);
    sections
}

/// A load of chronik-bench on both servers, or on Chronik alone where only that has the setup.
pub fn row(setup: Setup, name: impl Display, title: impl Display, arguments: &str) -> Row {
    Row {
        name: name.to_string(),
        title: title.to_string(),
        setup,
        kind: Kind::Load,
        arguments: arguments.split_ascii_whitespace().map(str::to_owned).collect(),
        sides: if matches!(setup, Setup::TwoNodes | Setup::Followers) { OURS } else { BOTH },
        quick: true,
        sweep: false,
        x: None,
        tls: false,
        without_tls: None,
        over_time: false,
        reference: None,
    }
}

/// A closed loop with each kind of answer, linger 0 and 1 ms.
fn closed(setup: Setup, prefix: &str, acks: &[(&str, Option<Reference>)]) -> Vec<Row> {
    let mut rows = Vec::new();
    for (acks, reference) in acks {
        for linger in [0, 1] {
            let arguments = format!("produce --acks {acks} --linger {linger}ms --verify");
            let name = format!("{prefix}-acks-{acks}-linger-{linger}");
            let made = row(setup, name, format!("acks={acks}, linger {linger} ms"), &arguments);
            rows.push(Row { reference: *reference, ..made });
        }
    }
    rows
}

fn closed_standalone() -> Section {
    let acks = [("1", Some(FIRST_STANDALONE_1)), ("all", Some(FIRST_STANDALONE_ALL))];
    let mut rows = closed(Setup::Standalone, "standalone", &acks);
    for row in &mut rows {
        row.sides = with_floor(if row.name.contains("acks-all") { "all" } else { "1" });
    }
    Section {
        title: "Standalone, closed loop",
        text: &[
            "128 messages of 256 bytes wait for their answer at any time; six partitions, one client. `acks=-1` is `acks=all`. The floor is the least that a \
             server can do for a produce: frame, checksum, append, (flush,) answer.",
        ],
        x_title: None,
        rows,
    }
}

fn closed_two() -> Section {
    Section {
        title: "Two nodes, closed loop",
        text: &[
            "The same with replication factor 2. Apache Kafka is not in it: the scripts that start it here start one node or three.",
        ],
        x_title: None,
        rows: closed(Setup::TwoNodes, "two", &[("1", Some(FIRST_TWO_1)), ("all", Some(FIRST_TWO_ALL))]),
    }
}

fn closed_three() -> Section {
    let mut rows =
        closed(Setup::ThreeNodes, "three", &[("1", Some(FIRST_NEVER)), ("all", Some(FIRST_NEVER))]);
    for row in rows.iter_mut().filter(|row| row.name.contains("acks-all")) {
        row.sides = WITH_FLUSHED_FLOOR;
    }
    Section {
        title: "Three nodes, closed loop",
        text: &[
            "The same with replication factor 3 and `min.insync.replicas=2` on both. Here the floor is three servers that do nothing but this: they check, append, send each \
             write to the others, flush, and answer once all have flushed.",
        ],
        x_title: None,
        rows,
    }
}

fn closed_followers() -> Section {
    Section {
        title: "Standalone with two followers, closed loop",
        text: &["The same with replication factor 3, where one node alone decides on the metadata."],
        x_title: None,
        rows: closed(Setup::Followers, "followers", &[("all", Some(FIRST_NEVER))]),
    }
}

fn mixed() -> Section {
    let arguments = "mixed --share 1=50 --share all=50 --no-consumers --linger 1ms --verify";
    let mixed = |setup, name, title| Row {
        reference: Some(FIRST_NEVER),
        ..row(setup, format!("mixed-{name}"), title, arguments)
    };
    Section {
        title: "Mixed acks=1 and acks=all",
        text: &[
            "Half of 128 messages wait for `acks=1`, half for `acks=all`, at the same time on the same topic, linger 1 ms.",
        ],
        x_title: None,
        rows: vec![
            mixed(Setup::Standalone, "standalone", "standalone"),
            mixed(Setup::ThreeNodes, "three", "three nodes"),
        ],
    }
}

/// The floor that promises what Chronik does.
fn with_floor(acks: &str) -> &'static [&'static str] {
    if acks == "all" { WITH_EQUAL_AND_FLUSHED_FLOOR } else { WITH_FLOOR }
}

fn single() -> Section {
    let arguments = "produce --acks all --verify -X batch.num.messages=1";
    Section {
        title: "One message a request",
        text: &[
            "The closed loop with `acks=all` and linger 0 again. There the client still puts what it has at the moment into one request, and that is more \
             where answers come together. Here it may not (`batch.num.messages=1`).",
        ],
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
        Row { sides: with_floor(acks), ..made }
    });
    Section {
        title: "16 clients, closed loop",
        text: &[
            "Standalone, linger 0: the same 128 messages, through 16 clients with connections of their own.",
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
        text: &[
            "256-byte messages as fast as the client's queue takes them, linger 5 ms. Client and disk are the limit for everybody; what differs is what a message \
             costs (at the end). What the flushing floor reaches is what the disk takes. Latency says how long the queue is.",
        ],
        x_title: None,
        rows: vec![
            bulk(one, "bulk-acks-1", "standalone, acks=1", "1", with_floor("1")),
            bulk(one, "bulk-acks-all", "standalone, acks=all", "all", with_floor("all")),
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
        Row { quick, sides: WITH_EQUAL_AND_FLUSHED_FLOOR, ..made }
    });
    Section {
        title: "1,000 partitions, 200 clients",
        text: &["Standalone, closed loop of 1,000 messages, `acks=all`, linger 0."],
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
        text: &[
            "One group over eight partitions, from the earliest message: once with the machine's page cache dropped before (cold), once warm. \
             While producing: consumers at the tail of a closed loop of `acks=1`; the rate of each is reported apart.",
        ],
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
        text: &[
            "Replication factor 3. In the second row one of the nodes is killed with `kill -9` in the middle of a steady load of 2,000 messages a \
             second with `acks=all` and three consumers; what the client library makes of it is part of it.",
        ],
        x_title: None,
        rows: vec![
            row(Setup::ThreeNodes, "consume-three", "3 consumers, from the start", reading),
            Row {
                kind: Kind::Killed,
                over_time: true,
                ..row(Setup::ThreeNodes, "consume-leader-killed", "a leader is killed", killed)
            },
        ],
    }
}

/// The rows that the end-to-end rows take their rates from.
const SATURATION_STANDALONE: &str = "saturation-standalone";
const SATURATION_THREE: &str = "saturation-three";

fn saturation() -> Section {
    let arguments = "saturate --acks all --linger 1ms --p99-limit 10ms --clients 2";
    let search = |setup, name: &str, title| Row { ..row(setup, name, title, arguments) };
    Section {
        title: "Saturation",
        text: &[
            "The rate rises until p99, counted from when each message was due, passes 10 ms; `acks=all`, linger 1 ms. The figures are those at the knee: \
             the highest rate that kept the limit.",
        ],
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
            let made =
                row(setup, format!("e2e-{name}-{percent}"), format!("{title}, {percent} %"), arguments);
            rows.push(Row { kind: Kind::PartOf { saturation, percent }, quick: percent == 50, ..made });
        }
    }
    Section {
        title: "End-to-end latency",
        text: &[
            "From when a message was due to its receipt by a consumer at the tail, `acks=all`, at a part of each server's own knee of the section \
             before: the rates differ from server to server.",
        ],
        x_title: None,
        rows,
    }
}

fn steady() -> Section {
    let arguments = "e2e --acks all --rate 2000 --verify";
    Section {
        title: "End-to-end latency at 2,000 a second",
        text: &["The same with linger 0, at one low rate for all: most messages travel alone."],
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
        // What is around a message of 1 MiB does not fit into the default limits of either side.
        let limits = match size {
            "1MiB" => "--topic-config max.message.bytes=4194304 -X message.max.bytes=4194304",
            _ => "",
        };
        let arguments = format!("produce --acks all --linger 1ms --message-size {size} --verify {limits}");
        let made = row(Setup::Standalone, format!("size-{size}"), format!("{size} a message"), &arguments);
        Row { quick: matches!(size, "256" | "16KiB"), sides: WITH_EQUAL, sweep: true, x: Some(bytes), ..made }
    });
    Section {
        title: "Message sizes",
        text: &["Standalone, closed loop of 128, `acks=all`, linger 1 ms."],
        x_title: Some("bytes a message"),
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
        text: &[
            "Standalone, 1 KiB messages that compress by 4, as fast as the client's queue takes them, `acks=all`, linger 1 ms. Latency counts from the \
             hand-over to a queue that is always full, so it says how long that queue is.",
        ],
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
        text: &["Standalone, closed loop of 128, `acks=all`, linger 1 ms, spread over so many partitions."],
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
        text: &[
            "Standalone, closed loop, `acks=all`, linger 0: so many clients with connections of their own, 128 messages under way or as many as there \
             are clients.",
        ],
        x_title: Some("clients"),
        rows: rows.into(),
    }
}

fn beside(name: &str, size: u32, partitions: u32, connections: u32) -> Row {
    let kind = Kind::Beside { partitions, connections };
    let made = row(Setup::Standalone, format!("beside-{name}-{size}"), size, "produce --acks all");
    Row { kind, quick: size == 100, sides: OURS, sweep: true, x: Some(f64::from(size)), ..made }
}

fn beside_partitions() -> Section {
    Section {
        title: "Beside other partitions",
        text: &[
            "Chronik alone, a new node for each size: a closed loop of 128 with `acks=all` and linger 0 over six partitions, beside so many others that hold a message each.",
        ],
        x_title: Some("other partitions"),
        rows: [10, 100, 1_000, 10_000].map(|size| beside("partitions", size, size, 0)).into(),
    }
}

fn beside_connections() -> Section {
    Section {
        title: "Beside idle connections",
        text: &["The same beside so many other connections that are open and silent."],
        x_title: Some("idle connections"),
        rows: [1, 10, 100, 1_000, 2_000].map(|size| beside("connections", size, 0, size)).into(),
    }
}

fn faults() -> Section {
    let fault = |kind, name: &str, title| Row { kind, ..row(Setup::ThreeNodes, name, title, "") };
    Section {
        title: "Failover and recovery",
        text: &[
            "Failover: 2,000 messages a second with `acks=all` over 100 partitions; one node after the other is killed with `kill -9`. The gap is the \
             longest that any message waited from when it was due, the client's search for the new leader included.",
            "Recovery: a node is killed, leaves the in-sync replicas, loses its directory, and starts again. How long it lags is counted from the first byte in \
             its log, and from the start of its process, to its being in sync in every partition.",
        ],
        x_title: None,
        rows: vec![
            fault(Kind::Failover { beside: 0 }, "failover", "a leader is killed"),
            fault(Kind::CatchUp, "catch-up", "an empty follower comes back"),
        ],
    }
}

fn starts() -> Section {
    let of = |setup, kind, name: &str, title| Row { kind, ..row(setup, name, title, "") };
    Section {
        title: "Start and idle memory",
        text: &[
            "Start: from the start of the process (of the first of three) on an empty directory to the acknowledgement of a first write, by a client that \
             waits for the port. Kafka's directories are formatted before that time begins. Idle: resident memory of all nodes two seconds after they serve, before any load.",
        ],
        x_title: None,
        rows: vec![
            of(Setup::Standalone, Kind::Start, "start-standalone", "standalone"),
            of(Setup::ThreeNodes, Kind::Start, "start-three", "three nodes"),
            of(Setup::Standalone, Kind::Idle, "idle-standalone", "standalone"),
            of(Setup::ThreeNodes, Kind::Idle, "idle-three", "three nodes"),
        ],
    }
}

fn restart() -> Section {
    let made = row(Setup::Standalone, "restart", "standalone", "");
    Section {
        title: "Start after a kill",
        text: &["The same after `kill -9`, on 1,000 partitions that hold 5 GB, to a write to one of them."],
        x_title: None,
        rows: vec![Row { kind: Kind::Restart, ..made }],
    }
}

impl Row {
    /// Names and titles of what a measure of this kind says; empty for runs of chronik-bench.
    pub fn figures(&self) -> &'static [(&'static str, &'static str)] {
        match self.kind {
            Kind::Load | Kind::Killed | Kind::Beside { .. } | Kind::PartOf { .. } => &[],
            Kind::Start | Kind::Restart => &[("start_ms", "first write after, ms")],
            Kind::Idle => &[("resident_mib", "resident memory, MiB")],
            Kind::Growth { .. } => &[("made_ms", "made in, ms"), ("resident_mib", "resident memory, MiB")],
            Kind::Failover { .. } => &[("gap_ms", "gap, ms"), ("failed", "failed messages")],
            Kind::CatchUp => &[
                ("megabytes_per_second", "MB/s"),
                ("lag_seconds", "lag, s from the first byte"),
                ("seconds_from_start", "s from the start of the process"),
            ],
            Kind::Handshakes => &[
                ("most_per_second", "handshakes/s at most"),
                ("alone_ms", "p99 alone, ms"),
                ("beside_ms", "p99 beside handshakes, ms"),
                ("times", "times as long"),
                ("handshakes_per_second", "handshakes/s beside it"),
                ("handshake_ms", "p99 of these, ms"),
            ],
            Kind::Greedy => &[
                ("alone_ms", "p99 alone, ms"),
                ("held_ms", "p99 with a quota, ms"),
                ("held_times", "times as long with it"),
                ("held_megabytes", "greedy MB/s with it"),
                ("free_ms", "p99 without a quota, ms"),
                ("free_times", "times as long without"),
                ("free_megabytes", "greedy MB/s without"),
            ],
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn every_row_has_a_name_of_its_own_that_files_can_carry() {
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
            if let Kind::PartOf { saturation, .. } = row.kind {
                let found = rows.iter().find(|known| known.name == saturation).unwrap();
                assert_eq!((found.setup, found.arguments[0].as_str()), (row.setup, "saturate"));
            }
        }
    }

    #[test]
    fn every_row_has_its_turn() {
        for row in sections().into_iter().flat_map(|section| section.rows) {
            assert_eq!(
                TURNS.iter().filter(|turn| **turn == (row.setup, row.sweep)).count(),
                1,
                "{}",
                row.name
            );
        }
    }

    #[test]
    fn a_quick_run_has_something_of_every_section() {
        for section in sections() {
            assert!(section.rows.iter().any(|row| row.quick), "{}", section.title);
        }
    }
}

//! The table of rows, grouped into the sections of the report.

use super::figures::Figure;
use super::results::{Plan, Subject};
use super::volume;

const SMALL: &str = "--message-size 256 --concurrency 128";
const MANY_CONNECTIONS: &str = "replay --connections 50 --max-in-flight 5";
const KEYED: &str = "--batch-size 1KiB --partitions-per-request 16";
/// `--quick` divides amounts of data, and the length of the long row, by this.
const QUICK_DIVISOR: u32 = 40;

/// How a row is measured.
#[derive(Clone, Copy, PartialEq)]
pub enum Procedure {
    /// The command runs for a time.
    Timed,
    /// The same, but once, and only on Chronik.
    Long,
    /// The command runs until its data is exhausted.
    ToCompletion,
    /// A node is killed while the command runs.
    Failover,
    /// The command fills a topic, which is then indexed and queried.
    Search,
}

/// A load, and the deployment that it runs on.
pub struct Row {
    pub name: &'static str,
    pub title: &'static str,
    /// Arguments of chronik-bench, in which `{size}` stands for `size`.
    command: String,
    size: u32,
    seconds: u32,
    warmup_seconds: u32,
    pub procedure: Procedure,
    /// Also the replication factor.
    pub nodes: u16,
    pub on_volume: bool,
    /// Kafka takes longer to create and delete the topic than to run the load, so all such rows share one topic.
    pub shares_topic: bool,
    /// The disk alone is measured in the same rounds.
    beside_disk: bool,
    /// The figure in the report's summary.
    pub headline: Figure,
}

/// Related rows, with the figures that are plotted for them.
pub struct Section {
    pub title: &'static str,
    pub text: String,
    pub plotted: &'static [Figure],
    pub rows: Vec<Row>,
}

impl Row {
    fn new(name: &'static str, title: &'static str, headline: Figure, command: &str) -> Self {
        Self {
            name,
            title,
            command: command.to_owned(),
            size: 0,
            seconds: 5,
            warmup_seconds: 1,
            procedure: Procedure::Timed,
            nodes: 1,
            on_volume: false,
            shares_topic: false,
            beside_disk: false,
            headline,
        }
    }

    pub fn is_long(&self) -> bool {
        self.procedure == Procedure::Long
    }

    /// Returns whether the row measures prebuilt requests, with each broker on one core.
    pub fn is_replay(&self) -> bool {
        self.command.starts_with("replay") && self.procedure != Procedure::Search
    }

    pub fn drops_caches(&self) -> bool {
        self.command.contains("--drop-caches")
    }

    pub fn runs_on(&self, subject: Subject) -> bool {
        match subject {
            Subject::Chronik | Subject::Other => true,
            Subject::Kafka => !matches!(self.procedure, Procedure::Long | Procedure::Search),
            // Only where Chronik waits for an fsync too.
            Subject::KafkaFsync => {
                self.procedure == Procedure::Timed && (self.is_replay() || self.command.contains(" all"))
            }
            Subject::Disk => self.beside_disk,
        }
    }

    /// Returns whether more rounds would take too long. Kafka fsyncs every batch of a keyed request separately.
    pub fn runs_once(&self, subject: Subject) -> bool {
        self.is_long() || (subject == Subject::KafkaFsync && self.command.contains(KEYED))
    }

    /// Returns the measured time.
    pub fn seconds(&self, plan: Plan) -> u32 {
        match self.procedure {
            Procedure::Timed => plan.seconds.unwrap_or(self.seconds),
            Procedure::Long if plan.quick => self.seconds / QUICK_DIVISOR,
            _ => self.seconds,
        }
    }

    /// Returns the arguments of chronik-bench, without those that name the brokers and the topic.
    pub fn arguments(&self, plan: Plan) -> String {
        let size = if plan.quick { self.size / QUICK_DIVISOR } else { self.size };
        let command = self.command.replace("{size}", &size.to_string());
        let warmup = match self.procedure {
            Procedure::ToCompletion | Procedure::Search => return command,
            Procedure::Failover => self.warmup_seconds,
            Procedure::Timed | Procedure::Long => plan.warmup_seconds.unwrap_or(self.warmup_seconds),
        };
        format!("{command} --warmup {warmup}s --duration {}s", self.seconds(plan))
    }
}

/// Returns all rows.
pub fn all() -> Vec<Row> {
    sections().into_iter().flat_map(|section| section.rows).collect()
}

/// Returns all sections.
pub fn sections() -> Vec<Section> {
    vec![small_messages(), keyed_load(), cloud_volume(), large_batches(), retention(), failover(), search()]
}

fn small_messages() -> Section {
    let lingering = |name, title, nodes, command: &str, linger_ms: u32| Row {
        nodes,
        seconds: 2,
        ..Row::new(
            name,
            title,
            Figure::MessagesPerSecond,
            &format!("{command} {SMALL} --linger {linger_ms}ms"),
        )
    };
    let row = |name, title, nodes, command| lingering(name, title, nodes, command, 0);
    let consume = "consume --consumers 3 --messages {size}";
    Section {
        title: "Small messages",
        text: "librdkafka keeps 128 messages of 256 bytes in flight to six partitions, with `linger.ms=0` unless a row says 1 ms. Every node \
            has a replica, and the client and all nodes share the CPUs. A tailing consumer's latency is from send to \
            receipt. The mixed row shows the higher latency of its two producers."
            .to_owned(),
        plotted: &[Figure::MessagesPerSecond, Figure::P99Ms, Figure::CpuUsPerMessage],
        rows: vec![
            row("one-acks-1", "one node, acks=1", 1, "produce --acks 1"),
            row("one-acks-all", "one node, acks=all", 1, "produce --acks all"),
            row("two-acks-1", "two nodes, acks=1", 2, "produce --acks 1"),
            row("two-acks-all", "two nodes, acks=all", 2, "produce --acks all"),
            row("three-acks-1", "three nodes, acks=1", 3, "produce --acks 1"),
            row("three-acks-all", "three nodes, acks=all", 3, "produce --acks all"),
            lingering("one-linger", "one node, acks=all, 1 ms", 1, "produce --acks all", 1),
            lingering("three-linger", "three nodes, acks=all, 1 ms", 3, "produce --acks all", 1),
            row("mixed", "mixed acks=1 and all", 1, "mixed --share 1=50 --share all=50 --no-consumers"),
            row("tail", "tailing consumer, acks=1", 1, "mixed --share 1=100 --no-group"),
            Row {
                procedure: Procedure::ToCompletion,
                size: 1_000_000,
                ..Row::new("consume", "three consumers, from the start", Figure::MessagesPerSecond, consume)
            },
        ],
    }
}

fn keyed(name: &'static str, title: &'static str, options: &str) -> Row {
    Row::new(name, title, Figure::P99Ms, &format!("{MANY_CONNECTIONS} {KEYED} --partitions 100 {options}"))
}

fn many_partitions(name: &'static str, title: &'static str) -> Row {
    let command = format!("{MANY_CONNECTIONS} {KEYED} --partitions 2000 --rate 30MB");
    // Chronik's first checkpoint must fall into the measurement.
    Row { shares_topic: true, warmup_seconds: 17, ..Row::new(name, title, Figure::P99Ms, &command) }
}

fn keyed_load() -> Section {
    let backlog = "--rate 30MB --backlog {size} --backlog-batch-size 64KiB --consumers 4 --drop-caches";
    // Connections count per broker.
    let replicas = format!("replay --connections 17 --max-in-flight 5 {KEYED} --partitions 100 --rate 10MB");
    Section {
        title: "Keyed load",
        text: "50 connections offer 30 MB/s with `acks=all`, each with up to five requests in \
            flight. A request has batches of up to 1 KiB for 16 random partitions, of 100 unless stated. Each tailing \
            group has two consumers, which commit every second. Four consumers read the backlog of 1 GB, in 64 KiB \
            batches, after the page cache is emptied. Latencies are the producers'."
            .to_owned(),
        plotted: &[Figure::P99Ms, Figure::CpuMsPerMegabyte, Figure::DeviceBytesPerByte],
        rows: vec![
            keyed("keyed-100", "keyed, 100 partitions", "--rate 30MB"),
            many_partitions("keyed-2000", "keyed, 2,000 partitions"),
            keyed("keyed-groups", "keyed, two tailing groups", "--rate 30MB --groups 2 --consumers 2"),
            Row { nodes: 3, ..Row::new("keyed-replicas", "keyed, three replicas, 10 MB/s", Figure::P99Ms, &replicas) },
            Row {
                size: 1_000_000_000,
                headline: Figure::BacklogMegabytesPerSecond,
                ..keyed("keyed-backlog", "keyed, beside a backlog", backlog)
            },
        ],
    }
}

fn cloud_volume() -> Section {
    let headline = Figure::MegabytesPerSecond;
    let batches = format!("{MANY_CONNECTIONS} --batch-size 16KiB --partitions 100 --rate 90MB");
    let rows = [
        keyed("volume-100", "volume, 100 partitions", "--rate 30MB"),
        many_partitions("volume-2000", "volume, 2,000 partitions"),
        Row { headline, ..keyed("volume-90-keyed", "volume, 90 MB/s keyed", "--rate 90MB") },
        Row::new("volume-90-16k", "volume, 90 MB/s in 16 KiB", headline, &batches),
        Row::new(
            "volume-90-wide",
            "volume, 90 MB/s in 16 × 16 KiB",
            headline,
            &format!("{batches} --partitions-per-request 16"),
        ),
    ];
    Section {
        title: "Cloud volume",
        text: format!(
            "The keyed load, while a cgroup limits the broker to {} MB/s and {} writes/s, like a default gp3 volume. \
             **Kafka without fsync escapes this limit**: cgroup v1 does not throttle background writeback, and under \
             v2 a short run fits into the page cache.",
            volume::BYTES_PER_SECOND / 1_000_000,
            super::figures::number(volume::WRITES_PER_SECOND.into())
        ),
        plotted: &[Figure::MegabytesPerSecond, Figure::P99Ms, Figure::DeviceBytesPerByte],
        rows: rows.map(|row| Row { on_volume: true, ..row }).into(),
    }
}

fn large_batches() -> Section {
    let row = |name, title, command| Row {
        seconds: 3,
        ..Row::new(name, title, Figure::MegabytesPerSecond, command)
    };
    Section {
        title: "Large batches",
        text: "One connection keeps 16 requests in flight to six partitions, with `acks=all`. The disk alone gets \
            4 MiB writes with an fsync every 64 MiB, buffered or direct, whichever is faster."
            .to_owned(),
        plotted: &[Figure::MegabytesPerSecond, Figure::CpuMsPerMegabyte, Figure::DeviceBytesPerByte],
        rows: vec![
            row("bulk-16k", "16 KiB batches", "replay --batch-size 16KiB"),
            Row { beside_disk: true, ..row("bulk-256k", "256 KiB batches", "replay --batch-size 256KiB") },
        ],
    }
}

fn retention() -> Section {
    let options =
        "--rate 30MB --series 5s --topic-config segment.bytes={size} --topic-config retention.bytes={size}";
    let row = keyed("retention", "keyed, retention deleting", options);
    Section {
        title: "Sustained load",
        text: "One long run of the keyed load, with `segment.bytes` and `retention.bytes` of 16 MiB."
            .to_owned(),
        plotted: &[],
        rows: vec![Row { procedure: Procedure::Long, seconds: 600, size: 16 << 20, ..row }],
    }
}

fn failover() -> Section {
    // The backoffs are librdkafka's defaults, which chronik-bench otherwise shortens. The rate is low, so that
    // the gap includes no queueing.
    let command = "produce --acks all --rate 200 --partitions 100 -X reconnect.backoff.ms=100 \
        -X reconnect.backoff.max.ms=10000";
    let row = Row::new("failover", "one of three nodes killed", Figure::GapMs, command);
    Section {
        title: "Failover",
        text: "librdkafka sends 200 msg/s with `acks=all` to 100 partitions, and each round kills another node with \
            `kill -9`. The gap is the highest latency of any message. Brokers and client have their default timeouts."
            .to_owned(),
        plotted: &[],
        rows: vec![Row { procedure: Procedure::Failover, nodes: 3, seconds: 3, ..row }],
    }
}

fn search() -> Section {
    let row = Row::new("search", "search", Figure::IndexedPerSecond, "replay --fetch {size} --once");
    Section {
        title: "Search",
        text: "A node indexes a topic of 64 MB, which repeats 2 MiB of distinct JSON events, and is then queried over \
            HTTP. A selective query matches one event in 2,000, and a broad one every fifth. Kafka has no search."
            .to_owned(),
        plotted: &[],
        rows: vec![Row { procedure: Procedure::Search, size: 64_000_000, ..row }],
    }
}

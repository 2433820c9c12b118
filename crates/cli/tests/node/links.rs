//! Cluster links, with Chronik as the source.

mod authentication;
mod cutover;
mod first_copy;
mod forwarding;
mod groups;
mod mirroring;
mod monitoring;
mod producers;
mod requests;
mod safeguards;
mod security;
mod stops;
#[cfg(feature = "tables")]
mod tables;

use std::time::Duration;

use chronik_status::{LinkStatus, MirrorTopicStatus};
use rdkafka::ClientConfig;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::common::stdout;
use crate::fleet::{Fleet, wait_until};

const TIMEOUT: Duration = Duration::from_secs(60);

/// Two clusters. The link between them is named `old`.
struct Clusters {
    target: Fleet,
    source: Fleet,
}

impl Clusters {
    /// Two standalone nodes, without a link. The source's topic `orders` has one partition with `a`, `b` and `c`.
    fn new() -> Self {
        Self::with_target(standalone(&[]))
    }

    fn with_target(target: Fleet) -> Self {
        let source = standalone(&[]);
        source.ok("topic create orders -p 1");
        source.produce("orders", "a\nb\nc\n");
        Self { target, source }
    }

    /// Links all topics, and waits for `orders`.
    fn linked(self) -> Self {
        self.target.ok(&format!(
            "link create old --from {} --topics * --sync-interval 200ms",
            self.source.address(1)
        ));
        self.wait_mirrored("orders");
        self
    }

    /// Waits until both clusters have the same records at the same offsets, with both isolation levels.
    fn wait_mirrored(&self, topic: &str) {
        for flags in ["--json --uncommitted", "--json"] {
            let records = |fleet: &Fleet| {
                let output = fleet.attempt(&format!("consume {topic} {flags}"));
                let mut lines: Vec<String> = stdout(&output).lines().map(str::to_owned).collect();
                lines.sort();
                output.status.success().then_some(lines)
            };
            wait_until(&format!("{topic} is mirrored"), || {
                records(&self.source).is_some_and(|expected| records(&self.target) == Some(expected))
            });
        }
    }

    fn status(&self) -> LinkStatus {
        json(&self.target, "link status old --partitions")
    }

    fn orders(&self) -> MirrorTopicStatus {
        self.status().topics.into_iter().find(|topic| topic.topic == "orders").unwrap()
    }
}

fn standalone(flags: &[&str]) -> Fleet {
    let mut fleet = Fleet::new(1);
    start(&mut fleet, flags);
    fleet
}

/// Starts a standalone node, after killing the running one.
fn start(fleet: &mut Fleet, flags: &[&str]) {
    let small = ["--offsets-topic-num-partitions=1", "--transaction-state-log-num-partitions=1"];
    fleet.nodes.clear();
    fleet.launch("standalone", 1, &[&small[..], flags].concat());
}

fn json<T: DeserializeOwned>(fleet: &Fleet, words: &str) -> T {
    serde_json::from_str(&fleet.ok(&format!("{words} --json"))).unwrap()
}

/// Returns the committed records of `orders`, each as `OFFSET:VALUE,`.
fn orders_by_offset(fleet: &Fleet) -> String {
    fleet.ok("consume orders --format %o:%v,")
}

fn commit(fleet: &Fleet, group: &str, offset: i64) {
    fleet.ok(&format!("group reset-offsets {group} --topic orders --to-offset {offset} --execute"));
}

fn committed(fleet: &Fleet, group: &str) -> Option<i64> {
    let output = fleet.attempt(&format!("group describe {group} --json"));
    serde_json::from_slice::<Value>(&output.stdout).ok()?[0]["offsets"][0]["committed"].as_i64()
}

/// Writes a record to `orders`, and leaves its transaction open.
fn open_transaction(fleet: &Fleet, value: &str) -> BaseProducer {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", fleet.servers()).set("transactional.id", value);
    config.set("transaction.timeout.ms", "600000");
    let producer: BaseProducer = config.create().unwrap();
    producer.init_transactions(TIMEOUT).unwrap();
    producer.begin_transaction().unwrap();
    producer.send(BaseRecord::<str, str>::to("orders").payload(value)).unwrap();
    producer.flush(TIMEOUT).unwrap();
    producer
}

#[track_caller]
fn assert_contains(text: &str, expected: &str) {
    assert!(text.contains(expected), "{expected:?} is not in: {text}");
}

//! Writes to mirror topics, and to those that are about to be mirrored.

use std::time::Duration;

use chronik_node_launcher::Signal;
use rdkafka::ClientConfig;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};

use super::{Clusters, TIMEOUT, assert_contains, orders_by_offset};
use crate::fleet::wait_until;

#[test]
fn pipelined_writes_keep_their_order_with_any_acks() {
    let Clusters { source, target } = &Clusters::new().linked();
    target.ok("link alter old --forward-writes");
    let (mut expected, mut offsets) = (orders_by_offset(source), 3_i64..);
    for (setting, value) in [("acks", "0"), ("acks", "1"), ("enable.idempotence", "true")] {
        let mut config = ClientConfig::new();
        config.set("bootstrap.servers", target.servers()).set("batch.num.messages", "1").set(setting, value);
        let producer: BaseProducer = config.create().unwrap();
        // Enough requests for backpressure.
        for offset in offsets.by_ref().take(40) {
            producer.send(BaseRecord::<str, str>::to("orders").payload(offset.to_string().as_str())).unwrap();
            expected += &format!("{offset}:{offset},");
        }
        producer.flush(TIMEOUT).unwrap();
        wait_until(&format!("the writes with {setting}={value} are mirrored"), || {
            orders_by_offset(target) == expected
        });
    }
    assert_eq!(orders_by_offset(source), expected);

    let trim = target.attempt("topic trim orders --to-offset 1 --dry-run");
    assert_contains(&String::from_utf8_lossy(&trim.stderr), "cannot be trimmed: it is a read-only copy");
}

#[test]
fn a_throttle_slows_a_producer_down_without_duplicates() {
    let Clusters { source, target } = &Clusters::new().linked();
    target.ok("link alter old --forward-writes --throttle 100KiB");
    assert_contains(&target.ok("link status old"), "the throttle also slows down the producers");
    let mut config = ClientConfig::new();
    // With this timeout, the throttle outlasts several attempts.
    config
        .set("bootstrap.servers", target.servers())
        .set("request.timeout.ms", "4000")
        .set("batch.size", "200000");
    let producer: BaseProducer = config.create().unwrap();
    for number in 0..800 {
        producer.send(BaseRecord::<str, str>::to("orders").payload(&format!("{number:1000}"))).unwrap();
    }
    producer.flush(TIMEOUT).unwrap();
    assert_eq!([source, target].map(|fleet| fleet.ok("consume orders").lines().count()), [803; 2]);
}

#[test]
fn a_source_that_stalls_for_longer_than_other_requests_wait_gets_no_duplicate() {
    let Clusters { source, target } = &Clusters::new().linked();
    target.ok("link alter old --forward-writes");
    let producer: BaseProducer =
        ClientConfig::new().set("bootstrap.servers", target.servers()).create().unwrap();
    producer.send(BaseRecord::<str, str>::to("orders").payload("d")).unwrap();
    producer.flush(TIMEOUT).unwrap();
    source.nodes[&1].signal(Signal::STOP);
    producer.send(BaseRecord::<str, str>::to("orders").payload("e")).unwrap();
    assert!(producer.flush(Duration::from_secs(17)).is_err());
    source.nodes[&1].signal(Signal::CONT);
    producer.flush(TIMEOUT).unwrap();
    assert_eq!(source.ok("consume orders"), "a\nb\nc\nd\ne\n");
}

#[test]
fn auto_creation_leaves_the_names_of_the_source_free() {
    let clusters = Clusters::new().linked();
    let Clusters { source, target } = &clusters;
    // A client that stayed would repeat its request, perhaps while the link is paused and the source lacks the topic.
    let request_topic = || {
        let producer: BaseProducer =
            ClientConfig::new().set("bootstrap.servers", target.servers()).create().unwrap();
        producer.client().fetch_metadata(Some("late"), TIMEOUT).unwrap();
    };
    request_topic();
    target.ok("link pause old");
    source.produce("late", "theirs\n");
    request_topic();
    target.produce("local", "ours\n");
    target.ok("link resume old");
    clusters.wait_mirrored("late");
}

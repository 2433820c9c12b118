//! Forwarding, promotion, failover and failback.

use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use chronik_client::{Client, ClientError, ClientOptions, timestamp};
use chronik_records::{BatchBuilder, BatchOptions};
use chronik_status::{CutoverResponse, MirrorTopicState};
use rdkafka::ClientConfig;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::producer::Producer;
use serde_json::Value;

use super::{
    Clusters, TIMEOUT, assert_contains, commit, committed, json, open_transaction, orders_by_offset, start,
};
use crate::common::stderr;
use crate::fleet::{Fleet, wait_until};

fn with_client<T>(fleet: &Fleet, work: impl AsyncFnOnce(Client) -> T) -> T {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(async {
        let options = ClientOptions { bootstrap: fleet.servers(), ..ClientOptions::default() };
        work(Client::connect(options).await.unwrap()).await
    })
}

fn new_producer_id(fleet: &Fleet) -> i64 {
    with_client(fleet, async |client: Client| client.producer_id().await).unwrap().0
}

/// Writes a record to `orders` as an idempotent producer, and returns its offset.
fn send(fleet: &Fleet, producer_id: i64, base_sequence: i32, value: &str) -> Result<i64, ClientError> {
    let options = BatchOptions { producer_id, producer_epoch: 0, base_sequence, ..BatchOptions::default() };
    let mut batch = BatchBuilder::new(options);
    batch.append(timestamp::now_ms(), None, Some(value.as_bytes()), &[]).unwrap();
    let batch = batch.finish().unwrap();
    let ack = with_client(fleet, async move |client: Client| {
        client.produce("orders", 0, batch, -1, TIMEOUT).await
    })?;
    Ok(ack.base_offset.unwrap())
}

#[test]
fn a_migration_takes_three_commands() {
    let Clusters { source, target } = &Clusters::new();
    source.produce("taken", "remote\n");
    target.produce("taken", "local\n");
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "security.protocol=PLAINTEXT\r\nacks=all\r\n").unwrap();
    let create = format!(
        "link create old --from {} --source-config {} --topics *",
        source.address(1),
        file.path().display()
    );
    let preview = target.ok(&format!("{create} --dry-run"));
    assert_contains(&preview, "link old would mirror 1 topic");
    assert_contains(&preview, "topic taken is not mirrored");
    assert_eq!(target.ok("link list --json"), "[]\n");

    assert_contains(&target.ok(&create), "created link old, which mirrors 1 topic");
    assert_contains(&target.ok("link status --topics orders --wait"), "; safe to promote");
    commit(source, "billing", 2);
    assert_contains(&target.ok("link promote old --topics orders"), "promoted orders");
    assert_eq!(target.ok("link delete old"), "deleted link old\n");
    target.produce("orders", "d\n");
    assert_eq!(target.ok("consume orders --group billing"), "c\nd\n");
    assert_eq!(target.ok("consume taken"), "local\n");
    assert_eq!(orders_by_offset(source), "0:a,1:b,2:c,");
}

#[test]
fn an_idempotent_producer_moves_without_duplicates() {
    let clusters = Clusters::new();
    let id = new_producer_id(&clusters.source);
    assert_eq!(send(&clusters.source, id, 0, "direct").unwrap(), 3);
    let Clusters { source, target } = &clusters.linked();
    target.ok("link alter old --forward-writes");
    assert_eq!(send(target, id, 0, "direct").unwrap(), 3);
    assert_eq!(send(target, id, 1, "forwarded").unwrap(), 4);
    // An acknowledged record is already mirrored.
    assert_eq!(orders_by_offset(target), "0:a,1:b,2:c,3:direct,4:forwarded,");

    target.ok("link promote old --topics orders");
    assert_eq!(send(target, id, 1, "forwarded").unwrap(), 4);
    assert_eq!(send(target, id, 2, "local").unwrap(), 5);
    assert_eq!(orders_by_offset(target), orders_by_offset(source) + "5:local,");
}

#[test]
fn a_colliding_producer_id_loses_no_write() {
    let clusters = Clusters::new();
    // The source has given its first id to `chronik produce`.
    new_producer_id(&clusters.target);
    let id = new_producer_id(&clusters.target);
    send(&clusters.source, id, 0, "theirs").unwrap();
    let mut clusters = clusters.linked();
    clusters.target.ok("link alter old --forward-writes");
    // The source would acknowledge this as a duplicate.
    assert_contains(&send(&clusters.target, id, 0, "ours").unwrap_err().to_string(), "producer id");
    assert!(new_producer_id(&clusters.target) > 1 << 40);

    clusters.target.ok("link failover old --topics orders --execute");
    assert_eq!(send(&clusters.target, id, 0, "ours").unwrap(), 4);
    start(&mut clusters.target, &[]);
    assert_eq!(send(&clusters.target, id, 0, "ours").unwrap(), 4);
    assert_eq!(orders_by_offset(&clusters.target), "0:a,1:b,2:c,3:theirs,4:ours,");
}

#[test]
fn a_promotion_rolls_back_while_a_transaction_is_open() {
    let clusters = Clusters::new();
    let producer = open_transaction(&clusters.source, "pending");
    let clusters = clusters.linked();
    let Clusters { source, target } = &clusters;
    let mut rejection = String::new();
    // On a busy machine, the checks before the drain can use up the timeout.
    wait_until("the drain starts", || {
        rejection = target.fails("link promote old --topics orders --timeout 1s");
        !rejection.contains("the source did not respond within")
    });
    assert_contains(&rejection, "rolled back");
    assert_eq!(clusters.orders().state, MirrorTopicState::Mirroring);
    wait_until("the status shows the transaction", || target.ok("link status old").contains("transaction"));

    producer.commit_transaction(TIMEOUT).unwrap();
    let promoted: CutoverResponse = json(target, "link promote old --topics orders");
    let end = &promoted.topics[0].partitions[0];
    assert_eq!((end.end_offset, end.missing_records), (5, Some(0)));
    assert_eq!(json::<CutoverResponse>(target, "link promote old --topics orders").topics, promoted.topics);

    source.produce("orders", "forgotten\n");
    let report = "1 offset is only at the source: orders-0 from offset 5";
    wait_until(report, || target.ok("link status old").contains(report));
    assert_eq!(orders_by_offset(target), "0:a,1:b,2:c,3:pending,");
}

#[test]
fn late_writes_name_their_producers() {
    let clusters = Clusters::new();
    let [moved, forgotten] = [(); 2].map(|()| new_producer_id(&clusters.source));
    send(&clusters.source, moved, 0, "in time").unwrap();
    let clusters = clusters.linked();
    clusters.target.ok("link promote old --topics orders");
    send(&clusters.source, forgotten, 0, "late").unwrap();
    let status = clusters.target.ok("link sync old") + &clusters.target.ok("link status old");
    assert_contains(&status, &format!("orders-0 from offset 4 (producer ids: {forgotten})"));
    assert_eq!(clusters.orders().late_writes.unwrap().producer_ids, [forgotten]);
}

#[test]
fn a_group_at_the_source_blocks_the_promotion() {
    let clusters = Clusters::new().linked();
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", clusters.source.servers()).set("group.id", "billing");
    let consumer: BaseConsumer = config.create().unwrap();
    consumer.subscribe(&["orders"]).unwrap();
    wait_until("the status shows the group", || {
        consumer.poll(Duration::from_millis(50));
        clusters.status().source_groups.iter().any(|group| group.group == "billing")
    });
    assert_contains(&clusters.target.fails("link promote old --topics orders"), "--allow-active-groups");
    clusters.target.ok("link promote old --topics orders --allow-active-groups");
}

#[test]
fn a_standby_fails_over_and_back() {
    let clusters = Clusters::new();
    drop(open_transaction(&clusters.source, "pending"));
    let mut clusters = clusters.linked();
    clusters.source.nodes.clear();
    let standby = &clusters.target;
    let (security, address) = (chronik_client::Security::default(), standby.servers());
    let (body, timeout) = (serde_json::json!({"topics": ["orders"]}), std::time::Duration::from_secs(60));
    let promotion = with_client(standby, async |_| {
        chronik_client::post_json::<CutoverResponse>(
            &security,
            &address,
            "/v1/links/old/promote",
            &body,
            timeout,
        )
        .await
    });
    assert!(
        matches!(promotion, Err(chronik_client::HttpError::Refused { status: 502, .. })),
        "{promotion:?}"
    );
    assert_contains(&standby.ok("link failover old --topics *"), "would fail over 1 topic");
    assert_eq!(clusters.orders().state, MirrorTopicState::Mirroring);
    let result: CutoverResponse = json(standby, "link failover old --topics * --execute");
    let end = &result.topics[0].partitions[0];
    assert_eq!((end.end_offset, end.aborted_transactions[0].first_offset), (4, 3));
    standby.produce("orders", "d\n");
    commit(standby, "billing", 5);
    assert_contains(&stderr(&standby.attempt("link delete old")), "later writes at the source are unknown");

    start(&mut clusters.source, &[]);
    let primary = &clusters.source;
    primary.ok("topic delete orders");
    primary
        .ok(&format!("link create back --from {} --topics orders --sync-interval 200ms", standby.address(1)));
    primary.ok("link promote back --topics orders");
    primary.ok("link delete back");
    assert_eq!(orders_by_offset(primary), "0:a,1:b,2:c,5:d,");
    assert_eq!(committed(primary, "billing"), Some(5));
    primary.produce("orders", "e\n");
}

#[test]
fn a_new_leader_continues_the_mirror_and_any_node_promotes_it() {
    let mut clusters = Clusters::with_target(Fleet::running(3, 3)).linked();
    clusters.target.wait_healthy();
    let described: Value = json(&clusters.target, "topic describe orders");
    let leader = described[0]["partitions"][0]["leader"].as_u64().unwrap() as u16;
    clusters.target.stop(leader);
    clusters.source.produce("orders", "d\n");
    clusters.wait_mirrored("orders");
    let target = &clusters.target;
    for id in target.nodes.keys() {
        let mode = || target.data_dir(*id).join("raft").metadata().unwrap().permissions().mode();
        wait_until("the Raft log is private", || mode() & 0o777 == 0o700);
        let servers = format!("{},{}", target.address(leader), target.address(*id));
        let promoted = target.ok(&format!("link promote old --topics orders --bootstrap-server {servers}"));
        assert_contains(&promoted, "promoted orders");
    }
    target.produce("orders", "e\n");
    assert_eq!(orders_by_offset(target), "0:a,1:b,2:c,3:d,4:e,");
}

//! Tiered storage in a cluster. `tests/clients/python-confluent` covers one node with a real client.

mod isolation;

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use chronik_client::{Client, ClientOptions, HttpError, Security, To, post_json};
use chronik_node_launcher::Signal;
use chronik_protocol::Str;
use chronik_protocol::messages::list_offsets::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic};
use serde_json::{Value, json};

use crate::fleet::{Fleet, wait_until};

const EARLIEST: i64 = -2;
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;
const EARLIEST_PENDING_UPLOAD: i64 = -6;

/// Returns an offset of partition 0 from `leader`, or `None` if that node does not lead it.
fn offset(fleet: &Fleet, leader: u16, timestamp: i64) -> Option<i64> {
    let partitions = vec![ListOffsetsPartition { timestamp, ..ListOffsetsPartition::default() }];
    let topics = vec![ListOffsetsTopic { name: Str::from("events"), partitions }];
    let request = ListOffsetsRequest { topics, ..ListOffsetsRequest::default() };
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(async {
        let options = ClientOptions { bootstrap: fleet.address(leader), ..ClientOptions::default() };
        let client = Client::connect(options).await.ok()?;
        let response = client.send(To::Broker(leader.into()), &request).await.ok()?;
        Some(&response.topics[0].partitions[0])
            .filter(|found| found.error_code == 0)
            .map(|found| found.offset)
    })
}

fn lines(numbers: std::ops::Range<i64>) -> String {
    numbers.map(|number| format!("{number}\n")).collect()
}

#[test]
fn history_survives_a_move_a_crash_and_the_loss_of_the_only_replica() {
    let bucket = tempfile::tempdir().unwrap();
    let url = format!("--remote-storage-url=file://{}", bucket.path().display());
    let flags = [&*url, "--remote-upload-interval-ms=50", "--log-retention-check-interval-ms=100"];
    let mut fleet = Fleet::new(3);
    (1..=3).for_each(|id| fleet.start_with(id, &flags));
    fleet.wait_healthy();
    fleet.topic_on("events", "1");
    fleet.ok("topic alter events --set remote.storage.enable=true");
    fleet.produce("events", &lines(0..100));
    wait_until("the records are uploaded", || offset(&fleet, 1, LATEST_TIERED) == Some(99));
    assert_eq!(offset(&fleet, 1, EARLIEST_LOCAL), Some(0));

    // The new replica copies none of the uploaded records.
    fleet.ok("topic reassign events --replicas 0=2 --watch");
    wait_until("node 2 leads", || offset(&fleet, 2, EARLIEST).is_some());
    let offsets = [EARLIEST, EARLIEST_LOCAL, EARLIEST_PENDING_UPLOAD].map(|which| offset(&fleet, 2, which));
    assert_eq!(offsets, [Some(0), Some(100), Some(100)]);
    fleet.produce("events", &lines(100..200));
    wait_until("the new records are uploaded", || offset(&fleet, 2, LATEST_TIERED) == Some(199));

    // An empty log continues after the remote one, instead of reusing its offsets.
    fleet.crash(2);
    fleet.wipe(2);
    fleet.start_with(2, &flags);
    wait_until("node 2 leads again", || {
        fleet.attempt("topic elect events --unclean");
        offset(&fleet, 2, EARLIEST_LOCAL) == Some(200)
    });
    fleet.produce("events", &lines(200..210));
    assert_eq!(fleet.ok("consume events"), lines(0..210));
}

#[test]
fn volumes_at_new_addresses_do_not_take_the_bucket_until_they_claim_it() {
    let bucket = tempfile::tempdir().unwrap();
    let url = format!("--remote-storage-url=file://{}", bucket.path().display());
    let mut original = Fleet::new(2);
    (1..=2).for_each(|id| original.start_with(id, &[&url]));
    original.wait_healthy();
    original.ok("topic create events --config remote.storage.enable=true");
    original.produce("events", &lines(0..10));
    original.ok("storage sync");
    crate::restore::power_off(&mut original);
    // Like a clone of a volume, a renamed directory keeps its creation time.
    let mut clone = Fleet::new(2);
    (1..=2).for_each(|id| std::fs::rename(original.data_dir(id), clone.data_dir(id)).unwrap());
    for _ in 0..2 {
        crate::restore::power_off(&mut clone);
        (1..=2).for_each(|id| clone.start_with(id, &[&url]));
        wait_until("the status names the copy", || {
            clone.status().to_string().contains("chronik storage claim")
        });
    }
    clone.ok("storage claim");
    wait_until("it uploads", || clone.attempt("storage sync").status.success());
}

#[test]
fn every_node_responds_with_409_to_a_mistake_and_with_503_to_an_outage() {
    let parent = tempfile::tempdir().unwrap();
    let bucket = parent.path().join("bucket");
    std::fs::create_dir(&bucket).unwrap();
    let url = format!("--remote-storage-url=file://{}", bucket.display());
    let mut fleet = Fleet::new(2);
    (1..=2).for_each(|id| fleet.start_with(id, &[&url]));
    fleet.wait_healthy();
    fleet.ok("topic create events --config remote.storage.enable=true");
    fleet.produce("events", &lines(0..10));
    fleet.ok("storage sync");
    // This waits for the checks of both nodes, which would create the directory again.
    fleet.ok("storage claim");
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    // One of the nodes forwards the request to the metadata leader.
    let statuses = |path: &str, body: Value| {
        [1, 2].map(|id| {
            let (security, address) = (Security::default(), fleet.address(id));
            match runtime.block_on(post_json::<Value>(
                &security,
                &address,
                path,
                &body,
                Duration::from_secs(90),
            )) {
                Err(HttpError::Refused { status, .. }) => status,
                other => panic!("{other:?}"),
            }
        })
    };
    assert_eq!(statuses("/v1/storage/restore-topic", json!({"topic": "events"})), [409, 409]);

    std::fs::rename(&bucket, parent.path().join("moved")).unwrap();
    std::fs::write(&bucket, "not a directory").unwrap();
    assert_eq!(statuses("/v1/storage/sync", json!({})), [503, 503]);
}

#[test]
fn a_node_that_has_not_joined_its_cluster_reports_no_success() {
    let bucket = tempfile::tempdir().unwrap();
    let mut fleet = Fleet::new(3);
    fleet.start_with(1, &[&format!("--remote-storage-url=file://{}", bucket.path().display())]);
    std::thread::scope(|scope| {
        let (fleet, commands) = (&fleet, ["storage status", "storage verify", "storage claim"]);
        for printed in commands.map(|command| scope.spawn(move || fleet.fails(command))) {
            let printed = printed.join().unwrap();
            assert!(printed.contains("node 1 has not joined its cluster"), "{printed}");
        }
    });
}

#[test]
fn a_node_that_starts_without_its_buckets_volume_uploads_only_after_the_mount() {
    let parent = tempfile::tempdir().unwrap();
    let [bucket, volume, hidden] = ["bucket", "volume", "hidden"].map(|name| parent.path().join(name));
    let url = format!("--remote-storage-url=file://{}", bucket.display());
    let flags = [&*url, "--remote-upload-interval-ms=50"];
    let mut fleet = Fleet::new(1);
    fleet.start_with(1, &flags);
    fleet.wait_healthy();
    fleet.ok("topic create events --partitions 1 --config remote.storage.enable=true");
    fleet.ok("storage sync");
    crate::restore::power_off(&mut fleet);

    // Neither leftovers in the mount point nor a start with a mistyped URL make it the bucket.
    std::fs::rename(&bucket, &volume).unwrap();
    std::fs::create_dir_all(bucket.join("recovery-points")).unwrap();
    fleet.start_with(1, &[&format!("{url}s")]);
    fleet.ok("storage sync");
    fleet.stop(1);
    fleet.start_with(1, &flags);
    wait_until("the status names the directory", || fleet.status().to_string().contains("unmount"));
    fleet.fails("cluster status --check");
    fleet.produce("events", &lines(0..10));
    assert_eq!((offset(&fleet, 1, LATEST_TIERED), bucket.read_dir().unwrap().count()), (Some(-1), 1));

    std::fs::rename(&bucket, &hidden).unwrap();
    std::fs::rename(&volume, &bucket).unwrap();
    wait_until("the records are uploaded", || offset(&fleet, 1, LATEST_TIERED) == Some(9));
    fleet.ok("storage verify");
}

#[test]
fn the_remedies_for_a_lost_directory_work() {
    let parent = tempfile::tempdir().unwrap();
    let bucket = parent.path().join("bucket");
    let url = format!("--remote-storage-url=file://{}", bucket.display());
    let mut fleet = Fleet::new(2);
    (1..=2).for_each(|id| fleet.start_with(id, &[&url]));
    fleet.wait_healthy();
    fleet.ok("topic create events --partitions 1 --config remote.storage.enable=true");
    fleet.ok("storage claim");
    fleet.ok("storage sync");
    let lose_directory = |name| {
        std::fs::rename(&bucket, parent.path().join(name)).unwrap();
        assert!(fleet.fails("storage verify").contains("run `chronik storage claim`"));
    };
    lose_directory("first");
    fleet.ok("storage claim");
    fleet.produce("events", &lines(0..10));
    fleet.ok("topic create keys -p 1 --config remote.storage.enable=true --config cleanup.policy=compact");
    fleet.produce("keys --key k", "v\n");
    fleet.ok("consume events --group g --max 10");
    fleet.ok("storage sync");

    // The first directory has a recovery point, but not these records. A claim that fails changes nothing.
    lose_directory("second");
    std::fs::rename(parent.path().join("first"), &bucket).unwrap();
    let printed = fleet.fails("storage claim");
    let off = "--set remote.storage.enable=false --set remote.log.delete.on.disable=true";
    assert!(printed.contains(off) && printed.contains("__consumer_offsets, events, keys"), "{printed}");
    assert!(fleet.fails("storage verify").contains("run `chronik storage claim`"));

    let topics = ["__consumer_offsets", "events", "keys"];
    topics.iter().for_each(|topic| drop(fleet.ok(&format!("topic alter {topic} {off}"))));
    wait_until("the claim succeeds", || fleet.attempt("storage claim").status.success());
    topics
        .iter()
        .for_each(|topic| drop(fleet.ok(&format!("topic alter {topic} --set remote.storage.enable=true"))));
    wait_until("it uploads again", || fleet.attempt("storage sync").status.success());
    assert!(fleet.ok("storage verify").contains("3 segments"));
    assert_eq!(fleet.ok("consume events"), lines(0..10));
    fleet.wait_healthy();
}

/// Starts a node whose topic has ten uploaded records that are local too. `older` is its bucket before the last five.
fn with_uploads(parent: &Path) -> Fleet {
    let url = format!("--remote-storage-url=file://{}/bucket", parent.display());
    let mut fleet = Fleet::new(1);
    fleet.start_with(1, &[&url, "--log-retention-check-interval-ms=100", "--checkpoint-interval-ms=100"]);
    fleet.wait_healthy();
    fleet.ok("topic create events --partitions 1 --config remote.storage.enable=true");
    fleet.produce("events", &lines(0..5));
    fleet.ok("storage sync");
    fleet.nodes[&1].signal(Signal::STOP);
    assert!(
        Command::new("cp").current_dir(parent).args(["-a", "bucket", "older"]).status().unwrap().success()
    );
    fleet.nodes[&1].signal(Signal::CONT);
    fleet.produce("events", &lines(5..10));
    fleet.ok("storage sync");
    fleet
}

fn swap_directories(parent: &Path) {
    for (from, to) in [("bucket", "away"), ("older", "bucket"), ("away", "older")] {
        std::fs::rename(parent.join(from), parent.join(to)).unwrap();
    }
}

fn with_outdated_directory(parent: &Path) -> Fleet {
    let fleet = with_uploads(parent);
    swap_directories(parent);
    fleet
}

/// Shortens the local retention. The records stay until `repair` has brought their uploads back.
fn assert_local_retention_waits(fleet: &Fleet, repair: impl FnOnce()) {
    fleet.ok("topic alter events --set local.retention.ms=1");
    wait_until("the loss is reported", || fleet.status().to_string().contains("tiered storage is failing"));
    std::thread::sleep(Duration::from_secs(2));
    assert_eq!(offset(fleet, 1, EARLIEST_LOCAL), Some(0));
    repair();
    wait_until("local retention resumes", || offset(fleet, 1, EARLIEST_LOCAL) == Some(10));
    assert_eq!(fleet.ok("consume events"), lines(0..10));
}

#[test]
fn a_missing_directory_fails_a_claim_and_holds_local_retention_back() {
    let parent = tempfile::tempdir().unwrap();
    let (fleet, bucket, away) =
        (with_uploads(parent.path()), parent.path().join("bucket"), parent.path().join("away"));
    std::fs::rename(&bucket, &away).unwrap();
    let printed = fleet.fails("storage claim");
    let is_reported = fleet.status().to_string().contains("tiered storage is failing");
    assert_local_retention_waits(&fleet, || {
        assert!(printed.contains("keep only the local records of events"), "{printed}");
        assert_eq!((is_reported, bucket.exists()), (true, false));
        std::fs::rename(&away, &bucket).unwrap();
    });
}

#[test]
fn an_outdated_directory_fails_a_claim() {
    let parent = tempfile::tempdir().unwrap();
    let fleet = with_outdated_directory(parent.path());
    let printed = fleet.fails("storage claim");
    assert!(printed.contains("keep only the local records of events"), "{printed}");
}

#[test]
fn local_retention_finds_a_loss_that_nothing_has_reported() {
    let parent = tempfile::tempdir().unwrap();
    let fleet = with_outdated_directory(parent.path());
    assert_local_retention_waits(&fleet, || swap_directories(parent.path()));
}

#[test]
fn neither_a_stopped_leader_nor_a_mistyped_url_is_reported_as_missing_data() {
    let parent = tempfile::tempdir().unwrap();
    let url = format!("--remote-storage-url=file://{}/bucket", parent.path().display());
    let mut fleet = Fleet::new(3);
    (1..=3).for_each(|id| fleet.start_with(id, &[&url]));
    fleet.wait_healthy();
    fleet.topic_on("events", "3");
    fleet.ok("topic alter events --set remote.storage.enable=true");
    fleet.produce("events", &lines(0..10));
    fleet.ok("storage sync");
    fleet.crash(3);
    let printed = fleet.ok("storage status");
    assert!(printed.contains("or their leaders are unavailable"), "{printed}");

    fleet.start_with(3, &[&format!("{url}s")]);
    let verify = format!("storage verify --bootstrap-server {}", fleet.address(3));
    wait_until("node 3 has joined", || fleet.broker(3)["fenced"] == false);
    let printed = fleet.fails(&verify);
    assert!(printed.contains("missing or corrupt: check that remote.storage.url"), "{printed}");
}

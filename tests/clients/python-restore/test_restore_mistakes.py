"""No single mistake of an operator destroys tiered records."""

import os
import shutil
import socket
import struct
import subprocess
import time
import urllib.error

import pytest
from chronik_pytest import paused, until
from confluent_kafka import ConsumerGroupTopicPartitions, KafkaError, TopicPartition
from conftest import done
from fault_proxy import Fault
from restored_cluster import ONLY_ON_SYNC, TIERED, WITH_ACLS, numbered, objects
from tiered_cluster import HOUR_MS, eventually, now_ms

pytest_plugins = ["restored_cluster", "tiered_fixtures"]

EVERY_SECOND = "--remote-upload-interval-ms=1s"
FOLLOW = ["--remote-storage-follow=auto", "--remote-upload-interval-ms=250"]


def is_stored(bucket_path, text):
    return any(text in content for content in objects(bucket_path).values())


def create_on(cluster, topic, nodes, *settings):
    cluster.run("cluster", "status", "--wait")
    cluster.run("topic", "create", topic, *(f"--config={one}" for one in ["remote.storage.enable=true", *settings]))
    move(cluster, topic, nodes)


def move(cluster, topic, nodes):
    assert cluster.attempt("topic", "reassign", topic, "--replicas", f"0={nodes}", "--watch").returncode == 0
    cluster.attempt("topic", "elect", topic)


def test_a_deleted_topic_and_an_earlier_state_come_back_until_a_purge(start, bucket_path):
    cluster = start("cluster", ONLY_ON_SYNC)
    cluster.produce(cluster.create("events", **TIERED), [b"secret"])
    earlier = str(cluster.run("storage", "sync")["time_ms"])
    cluster.produce("events", numbered(1, 30))
    cluster.run("topic", "delete", "events")
    cluster.create("events")
    cluster.run("storage", "sync")
    status = cluster.run("storage", "status")
    assert ([one["topic"] for one in status["deleted_topics"]], status["deletion_delay_ms"]) == (["events"], 24 * HOUR_MS)
    assert "--as" in cluster.fails("topic", "restore", "events")
    assert "that old" in cluster.fails("topic", "restore", "events", "--at", "1h")

    cluster.run("topic", "delete", "events")
    assert cluster.run("topic", "restore", "events")["was_deleted"]
    cluster.run("topic", "restore", "events", "--at", earlier, "--as", "before")
    assert cluster.values("before") == [b"secret"]
    drill = start("drill", ONLY_ON_SYNC)
    drill.restore("--at", earlier)
    assert drill.values("events") == [b"secret"]

    cluster.produce("events", numbered(31, 1))
    cluster.run("topic", "delete", "before")
    done(cluster.admin.delete_records([TopicPartition("events", 0, 1)]))
    with pytest.raises(urllib.error.HTTPError, match="400"):
        cluster.http("/v1/storage/purge", {"dry_run": True})
    assert cluster.run("storage", "purge")["recovery_points"] >= 3
    assert not is_stored(bucket_path, b"secret")
    assert cluster.values("events") == numbered(1, 31)
    assert "no topic before" in cluster.fails("topic", "restore", "before")


def test_a_restore_keeps_expired_records_and_takes_configs(start):
    cluster = start("cluster", ONLY_ON_SYNC, "--log-retention-check-interval-ms=100")
    cluster.create("events", **{**TIERED, "retention_ms": 24 * HOUR_MS})
    # The records expire in two minutes, which is as good as at once.
    cluster.produce("events", [b"old"], timestamp=now_ms() - 24 * HOUR_MS + 120_000)
    cluster.run("topic", "delete", "events")
    for config, error in [("remote.storage.enable=false", "object store"), ("retention.sm=1", "retention.ms")]:
        assert error in cluster.fails("topic", "restore", "events", "--config", config)

    def retention(topic):
        exported = cluster.run("export", "--only=topics")["topics"]
        return next(one["configs"]["retention.ms"] for one in exported if one["name"] == topic)

    assert cluster.run("topic", "restore", "events", "--as=kept", "--config=retention.ms=1y")["warnings"] == []
    [warning] = cluster.run("topic", "restore", "events")["warnings"]
    assert "raised from 1 day to 2 days" in warning["what"]
    assert [retention("kept"), retention("events")] == ["365 days", "2 days"]
    assert cluster.values("events") == [b"old"]


def test_a_running_producer_writes_to_restored_topics_without_loss_or_delay(start):
    cluster = start("cluster", ONLY_ON_SYNC)
    cluster.create("table", cleanup_policy="compact", **TIERED)
    producer = cluster.producer(enable_idempotence=True)
    for topic in ["table", cluster.create("events", **TIERED)]:
        cluster.produce(topic, [b"old"], producer, key=b"a")
    cluster.run("storage", "sync")
    cluster.run("topic", "restore", "table", "--as", "copy")
    cluster.run("topic", "delete", "events")
    cluster.run("topic", "restore", "events")
    for topic in ["copy", "events"]:
        cluster.produce(topic, [b"new"], producer, key=b"b")
        assert cluster.values(topic) == [b"old", b"new"]


def test_objects_go_after_the_grace_period_and_a_purge_rewrites_a_partly_deleted_segment(start, bucket_path):
    cluster = start("cluster", EVERY_SECOND, "--remote-deletion-delay-ms=3s")
    cluster.produce(cluster.create("deleted", **TIERED), [b"expired"])
    cluster.produce(cluster.create("kept", **TIERED), [b"erased", b"kept"], cluster.producer(batch_num_messages=1))
    cluster.run("storage", "sync")
    segment = next(path for path in bucket_path.rglob("*.segment") if b"expired" in path.read_bytes())
    deleted_at = time.monotonic()
    cluster.run("topic", "delete", "deleted")
    eventually("the objects are gone", lambda: not segment.exists())
    assert time.monotonic() - deleted_at >= 3
    done(cluster.admin.delete_records([TopicPartition("kept", 0, 1)]))
    cluster.run("storage", "purge")
    cluster.run("storage", "verify", "--read-records")
    cluster.kill()
    assert not is_stored(bucket_path, b"erased")


def test_a_restore_undoes_later_deletions_keeps_retention_and_warns_of_unenforced_acls(start):
    source = start("source", ONLY_ON_SYNC, "--log-retention-ms=-1", *WITH_ACLS)
    for topic in ["input", "empty", "deleted"]:
        source.create(topic, remote_storage_enable="true")
    for topic in ["input", "deleted"]:
        source.produce(topic, numbered(0, 60), timestamp=now_ms() - 720 * HOUR_MS)
    source.run("acl", "allow", "User:alice", "read", "--topic", "input")
    source.run("storage", "sync")
    source.run("topic", "empty", "input")
    source.run("topic", "delete", "deleted")
    source.produce("empty", [bytes(3000)])
    until("a trim and an upload", lambda: [source.usage(topic)["segments"] for topic in ["input", "empty"]] == [0, 1])
    source.kill()

    restored = start("restored", ONLY_ON_SYNC)
    report = restored.restore()
    assert {one["records"] for one in report["partitions"]} == {"complete"}
    restored.run("storage", "sync")
    assert [restored.values(topic) for topic in ["input", "deleted", "empty"]] == [numbered(0, 60)] * 2 + [[bytes(3000)]]
    assert "authorization is off" in report["warnings"][0]["what"] and "authorization is off" in restored.problems()


def offset_fetch_error(address, group):
    """Sends OffsetFetch v2 once. A client would retry, and hide the error code."""
    request = struct.pack(">hhihh", 9, 2, 0, -1, len(group)) + group + struct.pack(">i", -1)
    with socket.create_connection(tuple(address.rsplit(":", 1)), 60) as connection, connection.makefile("rb") as responses:
        connection.sendall(struct.pack(">i", len(request)) + request)
        return int.from_bytes(responses.read(int.from_bytes(responses.read(4)))[-2:])


def test_a_coordinator_is_loading_until_its_restored_log_is_downloaded(start, bucket, proxy):
    url, *flags = bucket.flags()
    url = url.partition("=")[2]
    source = start("source", ONLY_ON_SYNC, *flags, url=url)
    source.produce(source.create("events", **TIERED), numbered(0, 5))
    offsets = ConsumerGroupTopicPartitions("billing", [TopicPartition("events", 0, 3)])
    done(source.admin.alter_consumer_group_offsets([offsets]))
    source.run("storage", "sync")
    source.kill()
    # The restore reads the segment once, and the download after it is held up.
    keys = bucket.keys()
    segment = next(key for key in keys if key.endswith(".segment") and b"billing" in bucket.read(key))
    proxy.inject(None, f"^GET .*{segment}", once_per_request=True)
    proxy.inject(Fault.SLOW_DOWN, f"^GET .*{segment}")

    restored = start("restored", ONLY_ON_SYNC, *flags, url=url)
    restored.run("cluster", "status", "--wait")
    restored.run("cluster", "restore", "--from", restored.url)
    assert offset_fetch_error(restored.bootstrap, b"billing") == KafkaError.COORDINATOR_LOAD_IN_PROGRESS
    proxy.heal()
    until("a loaded coordinator", lambda: offset_fetch_error(restored.bootstrap, b"billing") == 0)
    assert restored.committed("billing") == {("events", 0): 3}


def test_a_restored_cluster_reports_its_dependence_until_it_is_detached(start):
    source = start("source", ONLY_ON_SYNC)
    source.produce(source.create("events", **TIERED), numbered(0, 60))
    source_id = source.run("storage", "sync")["cluster_id"]
    drill, detached = start("drill", ONLY_ON_SYNC), start("detached", ONLY_ON_SYNC)
    for cluster in [drill, detached]:
        cluster.restore(f"--cluster-id={source_id}")
        assert "storage detach" in cluster.problems()
    detached.run("storage", "detach")
    source.run("topic", "delete", "events")
    source.run("storage", "purge")
    assert detached.values("events") == numbered(0, 60) and "storage detach" not in detached.problems()
    assert "KAFKA_STORAGE_ERROR" in drill.fails("consume", "events", "--timeout", "3")
    eventually("the loss is reported", lambda: "events-0 is unreadable" in drill.problems())
    assert "does not exist" in drill.fails("storage", "detach")


def test_a_copy_that_starts_first_neither_harms_nor_fences_the_original(start, bucket_path, tmp_path):
    flags = [EVERY_SECOND, "--remote-deletion-delay-ms=0"]
    original = start("original", *flags)
    original.produce(original.create("events", local_retention_ms=1, **TIERED), numbered(0, 30))
    original.run("storage", "sync")
    eventually("only remote records", lambda: original.usage("events")["local_bytes"] == 0)
    original.stop(1)
    shutil.copytree(tmp_path / "original", tmp_path / "copy")
    before = objects(bucket_path)
    copy = start("copy", *flags)
    copy.run("topic", "delete", "events")
    assert "storage claim" in copy.fails("storage", "purge") and "storage claim" in copy.problems()
    assert objects(bucket_path) == before
    original = start("original", *flags)
    original.run("storage", "sync")
    assert original.values("events") == numbered(0, 30)
    assert "later state" in copy.fails("storage", "claim")


@pytest.mark.parametrize("uploaded", [30, 0])
def test_uploads_that_restored_metadata_has_lost_are_reported_and_never_skipped(start, tmp_path, uploaded):
    cluster, data = start("cluster", ONLY_ON_SYNC), tmp_path / "cluster" / "1"
    cluster.create("events", local_retention_ms=1, **TIERED)

    if uploaded:
        upload(cluster, numbered(0, uploaded), [1])
    cluster.stop(1)
    shutil.copytree(data / "meta", tmp_path / "meta")
    cluster = start("cluster", ONLY_ON_SYNC)
    upload(cluster, numbered(uploaded, 30), [1])
    cluster.stop(1)
    shutil.rmtree(data / "meta")
    shutil.copytree(tmp_path / "meta", data / "meta")

    cluster = start("cluster", ONLY_ON_SYNC)
    lost = f"cannot read offsets {uploaded} to {uploaded + 29} of events-0"
    eventually("the lost uploads are reported", lambda: lost in cluster.problems())
    if uploaded:
        assert "KAFKA_STORAGE_ERROR" in cluster.fails("consume", "events", "--timeout", "3")
    cluster.stop(1)
    if uploaded:
        subprocess.run([os.environ["BROKER"], "cluster", "new-id", "--data-dir", data], check=True)
        cluster = start("cluster", ONLY_ON_SYNC)
    else:
        cluster = start("restored", ONLY_ON_SYNC)
        cluster.restore()
    assert cluster.values("events") == numbered(0, uploaded + 30)
    assert "cannot read" not in cluster.problems()


def snapshot_two_of_three(start):
    """Returns a cluster with 30 uploaded records, and snapshots of nodes 1 and 2."""
    cluster = start("cluster", ONLY_ON_SYNC, "--broker-session-timeout-ms=4000", nodes=3)
    create_on(cluster, "events", "1,2,3", "local.retention.ms=1", "retention.ms=-1")
    upload(cluster, numbered(0, 30), [1, 2, 3])
    for id in (1, 2):
        with paused(cluster.nodes[id].process):
            shutil.copytree(cluster.nodes[id].data, cluster.folder / f"snapshot-{id}")
    return cluster


def upload(cluster, values, nodes):
    """Produces and uploads `values`, and waits until `nodes` have deleted them."""
    cluster.produce("events", values)
    cluster.run("storage", "sync")

    def size(id):
        dirs = cluster.run("cluster", "log-dirs", f"--node={id}", "--topic=events")
        return dirs[0]["replicas"][0]["size_bytes"]

    eventually("only remote records", lambda: not any(map(size, nodes)))


def commit_on_node_3(cluster, value):
    commit_on(cluster, 3, [value])


def commit_on(cluster, id, values):
    end = max(message.offset() for message in cluster.produce("events", values)) + 1
    checkpoint = cluster.nodes[id].data / "high-watermarks.txt"
    eventually(f"node {id} knows of the commit", lambda: checkpoint.exists() and f" 0 {end} " in checkpoint.read_text())


def recover_from(cluster, id):
    """Kills all nodes, and starts this one as the only voter."""
    cluster.kill()
    data = cluster.nodes[id].data
    subprocess.run([os.environ["BROKER"], "cluster", "recover", "--data-dir", data, "--voters-are-gone"], check=True)
    cluster.launch(id)


def restore_two_of_three(cluster):
    cluster.kill()
    for id in (1, 2):
        data = cluster.nodes[id].data
        # A volume snapshot keeps the creation time of `journal`.
        subprocess.run(["find", data, "-mindepth", "1", "-depth", "!", "-path", data / "journal", "-delete"], check=True)
        shutil.copytree(cluster.folder / f"snapshot-{id}", data, dirs_exist_ok=True)
        cluster.launch(id)
    eventually("the restored nodes serve", lambda: cluster.values("events") == numbered(0, 30))


@pytest.mark.parametrize(("has_local_record", "has_new_record"), [(False, False), (False, True), (True, True)])
def test_a_replica_without_a_batch_in_common_with_restored_ones_loses_nothing_silently(start, has_local_record, has_new_record):
    cluster = snapshot_two_of_three(start)
    upload(cluster, numbered(30, 60), [3])
    if has_local_record:
        commit_on_node_3(cluster, b"old")
    restore_two_of_three(cluster)
    if has_new_record:
        cluster.produce("events", [b"new"])
    cluster.launch(3)
    if has_new_record:
        eventually("the loss is reported", lambda: "committed records of events" in cluster.problems())
        assert cluster.values("events") == [*numbered(0, 30), b"new"]
    else:
        eventually("node 3 takes over", lambda: "cannot read offsets 30 to 89 of events-0" in cluster.problems())


@pytest.mark.parametrize(("segments", "has_new_record"), [(1, False), (3, False), (1, True)])
def test_lost_uploads_without_a_later_recovery_point_are_reported_and_adopted(start, segments, has_new_record):
    cluster = snapshot_two_of_three(start)
    values = [f"full segment {number}".encode().ljust(3000) for number in range(segments)]
    for value in values:
        before = cluster.usage("events")["remote_bytes"]
        cluster.produce("events", [value])
        eventually("the upload", lambda before=before: cluster.usage("events")["remote_bytes"] > before)
    restore_two_of_three(cluster)
    if has_new_record:
        cluster.produce("events", [b"new".ljust(3000)])
    lost = f"cannot read offsets 30 to {29 + segments} of events-0"
    eventually("the lost uploads are reported", lambda: lost in cluster.problems())
    recover_from(cluster, 1)

    def is_adopted():
        cluster.attempt("topic", "elect", "events", "--unclean")
        return cluster.values("events") == numbered(0, 30) + values

    eventually("the uploads are adopted", is_adopted)
    assert "cannot read" not in cluster.problems()


@pytest.mark.parametrize("has_later_metadata", [False, True])
def test_records_that_differ_from_the_uploads_of_restored_nodes_are_quarantined(start, has_later_metadata):
    cluster = snapshot_two_of_three(start)
    if has_later_metadata:
        cluster.create("later")
    commit_on_node_3(cluster, b"only on node 3")
    restore_two_of_three(cluster)
    upload(cluster, [b"new", b"newer"], [1, 2])
    cluster.launch(3)
    eventually("the loss is reported", lambda: "committed records of events" in cluster.problems())
    assert is_stored(cluster.nodes[3].data / "quarantine", b"only on node 3")


def test_records_in_place_of_which_the_metadata_has_lost_uploads_are_quarantined(start):
    cluster = snapshot_two_of_three(start)
    with paused(cluster.nodes[3].process):
        shutil.copytree(cluster.nodes[3].data / "raft", cluster.folder / "snapshot-3" / "raft")
    commit_on_node_3(cluster, b"only on node 3")
    restore_two_of_three(cluster)
    upload(cluster, [b"new", b"newer"], [1, 2])
    cluster.kill()
    for id, node in cluster.nodes.items():
        shutil.rmtree(node.data / "raft")
        shutil.copytree(cluster.folder / f"snapshot-{id}" / "raft", node.data / "raft")
    for id in (1, 2):
        cluster.launch(id)
    eventually("a leader", lambda: "cannot read offsets 30 to 31" in cluster.problems())
    cluster.launch(3)
    eventually("the loss is reported", lambda: "committed records of events" in cluster.problems())
    assert is_stored(cluster.nodes[3].data / "quarantine", b"only on node 3")


def test_a_replica_that_cannot_read_the_uploads_does_not_continue_them(start, bucket_path):
    cluster = snapshot_two_of_three(start)
    for value in (b"first on node 3", b"second on node 3"):
        commit_on_node_3(cluster, value)
    restore_two_of_three(cluster)
    upload(cluster, [b"new"], [1, 2])
    segments = {path: path.read_bytes() for path in bucket_path.rglob("*.segment")}
    for path in segments:
        path.write_bytes(b"")
    cluster.launch(3)
    eventually("the loss is reported", lambda: "committed records of events" in cluster.problems())
    for path, content in segments.items():
        path.write_bytes(content)
    assert cluster.values("events") == [*numbered(0, 30), b"new"]
    assert is_stored(cluster.nodes[3].data / "quarantine", b"first on node 3")


@pytest.mark.parametrize("written", [1, 40])
def test_a_recovery_quarantines_the_records_that_adopted_uploads_replace(start, written):
    cluster = snapshot_two_of_three(start)
    upload(cluster, numbered(30, 30), [1, 2, 3])
    restore_two_of_three(cluster)
    commit_on(cluster, 1, [b"after the restore"] * written)
    recover_from(cluster, 1)

    def is_reported():
        cluster.attempt("topic", "elect", "events", "--unclean")
        return "committed records of events" in cluster.problems()

    eventually("the loss is reported", is_reported)
    assert is_stored(cluster.nodes[1].data / "quarantine", b"after the restore")


def test_a_moved_cluster_uploads_again_after_it_claims_the_bucket(start, tmp_path):
    original = start("original", ONLY_ON_SYNC)
    original.produce(original.create("events", **TIERED), numbered(0, 30))
    original.run("storage", "sync")
    original.stop(1)
    shutil.copytree(tmp_path / "original", tmp_path / "moved")
    moved = start("moved", ONLY_ON_SYNC)
    moved.produce("events", numbered(30, 30))
    assert "storage claim" in moved.fails("storage", "sync")
    moved.run("storage", "claim")
    moved.run("topic", "delete", "events")
    moved.run("topic", "restore", "events")
    assert moved.values("events") == numbered(0, 60)


def test_a_node_with_another_store_is_reported_and_deletes_nothing(start, tmp_path):
    cluster = start("cluster", EVERY_SECOND, nodes=3)
    cluster.stop(3)
    cluster.launch(3, f"file://{tmp_path}/other")
    eventually("the report", lambda: "same remote.storage.url" in cluster.problems())
    cluster.run("topic", "create", "events", "--config=remote.storage.enable=true", "--config=local.retention.ms=1")
    move(cluster, "events", "3,1,2")
    cluster.produce("events", numbered(0, 30), cluster.producer(enable_idempotence=True))
    time.sleep(2)
    cluster.stop(3)
    assert cluster.values("events") == numbered(0, 30) and not list((tmp_path / "other").rglob("*.segment"))


def test_a_recovered_survivor_finds_the_uploads_that_it_missed(start):
    cluster = start("cluster", ONLY_ON_SYNC, "--remote-deletion-delay-ms=0", nodes=3)
    create_on(cluster, "events", "1,2,3", "local.retention.ms=1")
    for first in range(0, 40, 10):
        cluster.produce("events", numbered(first, 10), cluster.producer(enable_idempotence=True))
        cluster.run("storage", "sync")
        if first == 0:
            cluster.stop(3)
            cluster.run("topic", "create", "unknown", "-r", "1", "--config=remote.storage.enable=true")
            cluster.produce("unknown", [b"kept"])
    recover_from(cluster, 3)
    eventually("an election", lambda: cluster.attempt("topic", "elect", "events", "--unclean").returncode == 0)
    assert cluster.values("events") == numbered(0, 40)
    cluster.run("storage", "sync")
    assert "`chronik cluster recover` has lost" in cluster.problems()
    assert cluster.run("topic", "restore", "unknown", "--dry-run")["partitions"][0]["end_offset"] == 1


def test_turning_tiering_off_keeps_what_a_new_replica_lacks_and_an_offline_partition_delays_no_other(start):
    cluster = start("cluster", ONLY_ON_SYNC, nodes=3)
    for topic, nodes in [("events", "1"), ("offline", "3")]:
        create_on(cluster, topic, nodes)
        cluster.produce(topic, numbered(0, 30), cluster.producer(enable_idempotence=True))
    cluster.stop(3)
    assert "offline-0" in cluster.fails("storage", "sync")
    report = start("drill", ONLY_ON_SYNC).restore("--dry-run")["partitions"]
    assert {one["topic"]: one["records"] for one in report} == {"events": "complete", "offline": "partial"}

    move(cluster, "events", "2,1")
    cluster.run("topic", "alter", "events", "--set=remote.storage.enable=false", "--set=remote.log.delete.on.disable=true")
    eventually("the notice", lambda: "node 2 lacks the records below offset 30" in cluster.problems())
    assert cluster.values("events") == numbered(0, 30)
    move(cluster, "events", "1")
    eventually("the remote log is gone", lambda: "remote records stay" not in cluster.problems())
    assert cluster.values("events") == numbered(0, 30)


def test_a_read_replica_serves_schemas_of_two_uploads_and_replaces_an_automatically_created_topic(start):
    source, schemas = start("source", ONLY_ON_SYNC), ['"string"', '"int"']
    replica = start("replica", *FOLLOW)
    replica.producer().list_topics("events", 30)
    replica.produce("own", [b"kept"])
    for topic in ["events", "own"]:
        source.produce(source.create(topic, **TIERED), numbered(0, 5))
    for number, schema in enumerate(schemas):
        source.http(f"/subjects/subject-{number}/versions", {"schema": schema})
        source.run("storage", "sync")
    assert "its own topic own" in replica.fails("storage", "sync")
    assert [replica.http(f"/schemas/ids/{id}")["schema"] for id in [1, 2]] == schemas
    assert (replica.values("events"), replica.values("own")) == (numbered(0, 5), [b"kept"])


def test_slow_partitions_share_bundles_that_are_restored_and_followed(start, bucket_path):
    source = start("source", "--remote-upload-interval-ms=3s", "--remote-segment-bytes=32MiB")
    topic, producer = source.create("events", 40, **TIERED), source.producer()
    values = numbered(0, 3)

    def point_time():
        return (source.http("/v1/storage/status")["recovery_point"] or {}).get("time_ms", 0)

    for value in values:
        for partition in range(40):
            producer.produce(topic, value, partition=partition)
        assert producer.flush(30) == 0
        since = now_ms()
        eventually("a later recovery point", lambda since=since: point_time() > since)
    source.kill()
    assert list(bucket_path.rglob("*.bundle")) and len(list(bucket_path.rglob("*.segment"))) < 3 * 40
    replica, restored = start("replica", *FOLLOW), start("restored", ONLY_ON_SYNC)
    replica.run("storage", "sync")
    assert {one["records"] for one in restored.restore()["partitions"]} == {"complete"}
    for cluster in [replica, restored]:
        assert sorted(cluster.attempt("consume", topic).stdout.encode().splitlines()) == sorted(values * 40)


@pytest.mark.parametrize("kind", ["another URL", "no recorded place", "no recorded place, and a later point"])
def test_a_copy_is_detected_with(kind, start, bucket_path, tmp_path):
    original = start("original", ONLY_ON_SYNC)
    original.produce(original.create("events", **TIERED), numbered(0, 30))
    original.produce(original.create("local"), [b"before"])
    original.run("storage", "sync")
    if kind != "another URL":
        # As after version 0.2.0.
        (tmp_path / "original/1/storage-owner.json").unlink()
    with paused(original.nodes[1].process):
        shutil.copytree(tmp_path / "original", tmp_path / "copy")
    if "later point" in kind:
        original.produce("local", [b"after"])
        original.run("storage", "sync")
    original.stop(1)
    (tmp_path / "alias").symlink_to(bucket_path)
    before = objects(bucket_path)
    copy = start("copy", ONLY_ON_SYNC, url=f"file://{tmp_path}/alias")
    copy.run("topic", "delete", "events")
    assert "storage claim" in copy.fails("storage", "purge")
    assert objects(bucket_path) == before
    start("original", ONLY_ON_SYNC).run("storage", "sync")


@pytest.mark.parametrize("has_place", [True, False])
def test_only_the_first_copy_owns_a_copied_bucket(has_place, start, bucket_path, tmp_path):
    original = start("original", ONLY_ON_SYNC)
    original.produce(original.create("events", **TIERED), numbered(0, 30))
    original.run("storage", "sync")
    original.stop(1)
    if not has_place:
        (tmp_path / "original/1/storage-owner.json").unlink()
    shutil.copytree(tmp_path / "original", tmp_path / "copy")
    time.sleep(0.05)  # creation times are coarse
    url = f"file://{shutil.copytree(bucket_path, tmp_path / 'copied-bucket')}"
    copy = start("copy", ONLY_ON_SYNC, url=url)
    copy.run("storage", "sync")
    assert copy.values("events") == numbered(0, 30)
    with paused(copy.nodes[1].process):
        shutil.copytree(tmp_path / "copy", tmp_path / "second")
    assert "storage claim" in start("second", ONLY_ON_SYNC, url=url).fails("storage", "sync")


def test_an_original_keeps_its_records_after_a_clone_has_taken_its_place(start, tmp_path):
    original = start("original", ONLY_ON_SYNC)
    original.produce(original.create("events", local_retention_ms=1, **TIERED), numbered(0, 30))
    original.run("storage", "sync")
    eventually("only remote records", lambda: original.usage("events")["local_bytes"] == 0)
    original.stop(1)
    shutil.copytree(tmp_path / "original", tmp_path / "clone")
    clone = start("clone", ONLY_ON_SYNC)
    clone.run("storage", "claim")
    clone.run("topic", "delete", "events")
    clone.run("storage", "sync")
    original = start("original", ONLY_ON_SYNC)
    eventually("the advice", lambda: "storage detach" in original.problems())
    original.stop(1)
    subprocess.run([os.environ["BROKER"], "cluster", "new-id", f"--data-dir={tmp_path}/original/1"], check=True)
    original = start("original", ONLY_ON_SYNC)
    original.run("storage", "detach")
    clone.run("storage", "purge")
    assert original.values("events") == numbered(0, 30)


def test_a_deleted_topic_is_complete_only_if_its_last_upload_was_confirmed(start, tmp_path):
    cluster = start("cluster", ONLY_ON_SYNC)
    topics = [cluster.create(topic, **TIERED) for topic in ["idle", "written", "unsaved"]]
    for topic in topics:
        cluster.produce(topic, [b"first"])
    cluster.run("storage", "sync")
    cluster.run("topic", "delete", "idle")
    cluster.produce("written", [b"second"])
    cluster.run("topic", "delete", "written")
    cluster.stop(1)
    cluster = start("cluster", ONLY_ON_SYNC, url=f"file://{tmp_path}/other")
    cluster.produce("unsaved", [b"second"])
    cluster.run("topic", "delete", "unsaved")
    cluster.stop(1)
    cluster = start("cluster", ONLY_ON_SYNC)
    reports = [cluster.run("topic", "restore", topic)["partitions"][0] for topic in topics]
    assert [(one["records"], one["end_offset"]) for one in reports] == [("complete", 1), ("complete", 2), ("partial", 1)]

"""Recovery points: restoring a cluster from its bucket, following a bucket, and verifying it."""

import json
import os
import shutil
import subprocess
import threading
import time
import urllib.error

import pytest
from chronik_pytest import until
from confluent_kafka import KafkaError, KafkaException, TopicPartition
from conftest import done
from restored_cluster import ONLY_ON_SYNC, TIERED, WITH_ACLS, numbered, objects

pytest_plugins = ["restored_cluster"]


def test_a_restore_after_killing_all_nodes_has_only_whole_transactions(start):
    source = start("source", "--remote-upload-interval-ms=1s", nodes=3)
    source.run("cluster", "status", "--wait")
    source.run("topic", "create", "ledger", "-p", "3", "-r", "3", "--config", "remote.storage.enable=true")
    source.create("progress", **TIERED)
    places = [("ledger", 0), ("ledger", 1), ("ledger", 2), ("progress", 0)]
    sent, stops = {place: {} for place in places}, threading.Event()

    def remember(error, message):
        if error is None:
            sent[message.topic(), message.partition()][message.offset()] = message.value()

    def transact(name):
        """Writes each number to every partition, and commits it as an offset. Every fifth is aborted."""
        producer, consumer = source.producer(transactional_id=name), source.consumer(name)
        group, number = consumer.consumer_group_metadata(), 0
        try:
            producer.init_transactions(20)
            while not stops.is_set():
                number += 1
                producer.begin_transaction()
                for topic, partition in places:
                    producer.produce(topic, b"%s %d" % (name.encode(), number), None, partition, on_delivery=remember)
                producer.send_offsets_to_transaction([TopicPartition("progress", 0, number)], group, 5)
                producer.flush(5)
                (producer.commit_transaction if number % 5 else producer.abort_transaction)(5)
        except KafkaException:
            assert stops.is_set()
        producer.purge()

    names = ["a", "b", "c", "d"]
    threads = [threading.Thread(target=transact, args=[name], daemon=True) for name in names]
    for thread in threads:
        thread.start()
    try:
        until("transactions", lambda: len(sent["progress", 0]) > 40, 60)
        first = source.run("storage", "sync")["number"]
        until("later points", lambda: source.run("storage", "status")["recovery_point"]["number"] > first + 1, 60)
    finally:
        stops.set()
        source.kill()
    # The producers are not joined: librdkafka may wait for the dead cluster beyond any timeout.
    restored = start("restored", nodes=3)
    report = restored.restore()
    assert report["cluster_id"] != report["recovery_point"]["cluster_id"]
    assert {one["records"] for one in report["partitions"]} == {"complete"}
    records = {place: restored.records(*place) for place in places}
    for place, found in records.items():
        assert all(sent[place].get(offset) == value for offset, _, value in found)
    for name in names:
        seen = [[int(one[2][2:]) for one in found if one[2][:1] == name.encode()] for found in records.values()]
        last = restored.committed(name).get(("progress", 0), 0)
        assert seen == [[number for number in range(1, last + 1) if number % 5]] * len(places)
    assert len(records["progress", 0]) > 20

    # The same transactional id goes on at the next offset, with three replicas.
    producer = restored.producer(transactional_id="a")
    producer.init_transactions(30)
    producer.begin_transaction()
    [message] = restored.produce("ledger", [b"new"], producer, partition=0)
    producer.commit_transaction(30)
    assert restored.records("ledger") == [*records["ledger", 0], (message.offset(), None, b"new")]
    assert len(restored.admin.list_topics("ledger", 30).topics["ledger"].partitions[0].replicas) == 3


def test_a_restore_has_settings_users_schemas_and_offsets_and_never_changes_the_source(start, bucket_path, tmp_path):
    source = start("source", ONLY_ON_SYNC, *WITH_ACLS)
    source.create("events", local_retention_ms=1, max_message_bytes=654321, **TIERED)
    source.create("plain")
    (tmp_path / "password").write_text("secret-secret\n")
    source.run("user", "create", "alice", "--password-file", str(tmp_path / "password"))
    source.run("acl", "allow", "User:alice", "read", "--topic", "events")
    schema = source.http("/subjects/events-value/versions", {"schema": '"string"'})["id"]
    for topic in ["events", "plain"]:
        source.produce(topic, numbered(0, 50))
    source.run("group", "reset-offsets", "readers", "--topic", "events", "--to-offset", "50", "--execute")
    source.run("storage", "sync")
    # Full segments are uploaded without a recovery point, but offsets that point beyond them are not restored.
    source.produce("events", numbered(50, 100))
    until("an upload after the recovery point", lambda: source.usage("events")["remote_bytes"] > 12_000)
    source.run("group", "reset-offsets", "readers", "--topic", "events", "--to-offset", "150", "--execute")
    source.create("later")
    expected = [source.run(kind, "list") for kind in ["user", "acl"]]
    assert "empty cluster" in source.fails("cluster", "restore", "--from", source.url)
    source.kill()
    before = objects(bucket_path)

    restored = start("restored", ONLY_ON_SYNC, *WITH_ACLS)
    assert restored.url in restored.fails("cluster", "restore", "--from", "s3://elsewhere")
    assert not restored.restore("--dry-run")["done"] and objects(bucket_path) == before
    report = {one["topic"]: one for one in restored.restore()["partitions"]}
    assert (report["plain"]["records"], report["plain"]["next_offset"]) == ("not_tiered", 50)
    end = report["events"]["end_offset"]
    assert end > 50 and "later" not in report
    assert [restored.run(kind, "list") for kind in ["user", "acl"]] == expected
    assert restored.http(f"/schemas/ids/{schema}")["schema"] == '"string"'
    assert restored.committed("readers") == {("events", 0): 50}
    assert "654321" in json.dumps(restored.run("topic", "describe", "events"))
    assert "restored already" in restored.fails("cluster", "restore", "--from", restored.url)
    assert restored.produce("plain", [b"new"])[0].offset() == 50
    restored.produce("events", numbered(end, 10))
    assert restored.values("events") == numbered(0, end + 10)
    restored_id = restored.run("storage", "sync")["cluster_id"]
    restored.kill()

    # The bucket now has two clusters, and the third reads objects of both.
    third = start("third", ONLY_ON_SYNC)
    assert restored_id in third.fails("cluster", "restore", "--from", third.url)
    third.restore("--cluster-id", restored_id)
    assert third.values("events") == numbered(0, end + 10)
    sources = {path.name for path in bucket_path.glob("recovery-points/*")}
    assert len(sources) == 2 and set(third.run("storage", "verify")["other_clusters"]) == sources
    assert third.committed("readers") == {("events", 0): 50}
    done(third.admin.delete_records([TopicPartition("events", 0, end + 10)]))
    third.run("storage", "purge")
    assert third.usage("events")["segments"] == 0
    assert objects(bucket_path).items() >= before.items()


def test_consumers_reach_the_end_of_a_partly_restored_partition(start):
    source = start("source", ONLY_ON_SYNC)
    source.produce(source.create("events", **TIERED), numbered(0, 30))
    source.run("storage", "sync")
    source.run("topic", "alter", "events", "--set", "remote.log.copy.disable=true")
    source.produce("events", numbered(30, 10))
    source.run("storage", "sync")
    source.kill()

    restored = start("restored", ONLY_ON_SYNC)
    [report] = restored.restore()["partitions"]
    assert (report["records"], report["end_offset"], report["next_offset"]) == ("partial", 30, 40)
    assert restored.values("events") == numbered(0, 30)
    assert restored.attempt("consume", "events").stdout.encode().splitlines() == numbered(0, 30)
    restored.produce("events", [b"new"])
    assert restored.records("events")[30:] == [(40, None, b"new")]


def test_a_compacted_topic_is_restored_as_of_the_recovery_point(start):
    source = start("source", ONLY_ON_SYNC)
    compacted = {"cleanup_policy": "compact", "segment_ms": 1, "min_cleanable_dirty_ratio": 0, "delete_retention_ms": 0}
    source.create("table", **compacted, **TIERED)
    source.create("events", **TIERED)
    plain, transactional = source.producer(), source.producer(transactional_id="t")
    transactional.init_transactions(30)

    def write(producer, value, keys):
        for key in keys:
            source.produce("table", [value], producer, key=b"%d" % key)

    for version in range(5):
        write(plain, b"%d %s" % (version, b"x" * 100), range(10))
    write(plain, None, [9])
    write(plain, b"last", [8])
    source.run("storage", "sync")
    until("a smaller snapshot", lambda: 0 < source.usage("table")["remote_bytes"] < 3_000)

    # A transaction is open at the recovery point, and is committed while that waits for its upload.
    transactional.begin_transaction()
    write(transactional, b"open", range(5))
    source.produce("events", [b"open"], transactional)
    source.produce("events", [b"plain"], plain)
    sync = threading.Thread(target=source.run, args=["storage", "sync"])
    sync.start()
    until("the cut", lambda: "transactions were open" in (source.run("storage", "status")["recovery_point_delay"] or ""))
    transactional.commit_transaction(30)
    sync.join()
    # These supersede the values that a restore needs.
    transactional.begin_transaction()
    write(transactional, b"later " + b"x" * 500, range(10))
    transactional.commit_transaction(30)
    write(plain, b"x" * 5_000, [10, 11, 12])
    until("their upload", lambda: source.usage("table")["remote_bytes"] > 15_000)
    # The cleaner must not remove those values, so there is no event to wait for.
    time.sleep(2)
    source.kill()

    restored = start("restored", ONLY_ON_SYNC)
    report = {one["topic"]: one for one in restored.restore()["partitions"]}
    assert report["table"]["aborted_transactions"] == 1
    table = {key: value for _, key, value in restored.records("table")}
    expected = {b"%d" % key: b"4 " + b"x" * 100 for key in range(8)} | {b"8": b"last"}
    assert {key: value for key, value in table.items() if value is not None} == expected
    assert restored.values("events") == [b"plain"]
    assert restored.produce("table", [b"new"], key=b"0")[0].offset() == report["table"]["next_offset"]
    until("its own snapshot", lambda: not restored.usage("table")["uses_other_cluster"])


def test_sync_names_an_open_transaction_and_ends_at_its_timeout(start):
    cluster = start("cluster", ONLY_ON_SYNC)
    producer = cluster.producer(transactional_id="t")
    producer.init_transactions(30)
    producer.begin_transaction()
    cluster.produce(cluster.create("events", **TIERED), [b"open"], producer)
    assert "chronik transaction list" in cluster.fails("storage", "sync", "--timeout", "4")
    producer.abort_transaction(30)


def test_a_read_replica_follows_the_bucket_without_writing_to_it(start):
    source = start("source", ONLY_ON_SYNC)
    source.create("events", search_enabled="true", **TIERED)
    source.create("plain")
    schema = source.http("/subjects/events-value/versions", {"schema": '"string"'})["id"]
    source.produce("events", numbered(0, 30))
    source.run("storage", "sync")

    flags = ["--remote-storage-follow=auto", "--remote-upload-interval-ms=250", "--remote-cache-disk-bytes=1MiB"]
    replica = start("replica", *flags, nodes=3)
    until("the followed topic", lambda: replica.usage("events"))
    assert set(replica.admin.list_topics(timeout=30).topics) == {"events", "_schemas"}
    # The replica shows no uploads beyond the recovery point.
    for first in range(30, 150, 30):
        segments = source.usage("events")["segments"]
        source.produce("events", numbered(first, 30))
        until("an upload", lambda known=segments: source.usage("events")["segments"] > known)
    consumer = replica.consumer("analytics")
    consumer.subscribe(["events"])
    assert [message.value() for message in replica.read(consumer, 30)] == numbered(0, 30)
    source.run("storage", "sync")
    assert [message.value() for message in replica.read(consumer, 120)] == numbered(30, 120)
    consumer.commit(asynchronous=False)
    assert replica.committed("analytics") == {("events", 0): 150}
    assert replica.http(f"/schemas/ids/{schema}")["schema"] == '"string"'

    errors, producer = [], replica.producer(enable_idempotence=False)
    producer.produce("events", b"no", on_delivery=lambda error, _: errors.append(error.code()))
    assert producer.flush(30) == 0 and errors == [KafkaError.TOPIC_EXCEPTION]
    with pytest.raises(KafkaException, match="POLICY_VIOLATION"):
        done(replica.admin.delete_records([TopicPartition("events", 0, 5)]))
    with pytest.raises(urllib.error.HTTPError):
        replica.http("/subjects/other/versions", {"schema": '"int"'})
    assert replica.run("storage", "verify", "--read-records")["segments"] > 1
    assert not any("truncating search index" in log.read_text() for log in replica.folder.glob("*.log"))

    done(source.admin.delete_topics(["events"]))
    source.run("storage", "sync")
    until("the deletion", lambda: not replica.usage("events"))
    nodes = replica.run("storage", "status")["nodes"]
    assert {(node["operations"]["create"], node["operations"]["delete"], node["problem"]) for node in nodes} == {
        (0, 0, None)
    }
    assert any(node["cache_disk_bytes"] > 0 for node in nodes)


def test_verify_finds_missing_truncated_and_corrupt_segments(start, bucket_path):
    cluster = start("cluster", ONLY_ON_SYNC)
    cluster.create("events", **TIERED)
    producer = cluster.producer()
    for value in numbered(0, 12):
        cluster.produce("events", [value * 30], producer)
    cluster.run("storage", "sync")
    assert cluster.run("storage", "verify", "--read-records")["segments"] == 12
    segments = sorted(bucket_path.rglob("*.segment"))
    segments[1].unlink()
    segments[5].write_bytes(segments[5].read_bytes()[:100])
    segments[10].write_bytes(segments[10].read_bytes().replace(b"xxx", b"xyx", 1))
    for depth, offsets in [([], [1, 5]), (["--read-records"], [1, 5, 10])]:
        result = cluster.attempt("storage", "verify", "events", "--json", *depth)
        assert result.returncode == 1
        assert [one["first_offset"] for one in json.loads(result.stdout)["damaged"]] == offsets
    until("the status names the damage", lambda: "events-0 is unreadable" in cluster.problems())
    drill = start("drill", ONLY_ON_SYNC)
    assert segments[1].name in drill.fails("cluster", "restore", "--from", drill.url)
    assert drill.restore("--skip-damaged", "--dry-run")["partitions"][0]["records"] == "partial"
    cluster.run("topic", "restore", "events", "--as", "intact", "--skip-damaged")
    assert [offset for offset, _, _ in cluster.records("intact")] == [0, 2, 3, 4, 6, 7, 8, 9, 11]
    cluster.run("topic", "delete", "intact")
    assert "not tiered" in cluster.fails("storage", "status", cluster.create("plain"))

    for point in bucket_path.rglob("*.point"):
        point.unlink()
    assert "chronik storage sync" in cluster.fails("storage", "verify")
    for manifest in bucket_path.rglob("*.manifest"):
        os.truncate(manifest, 1 << 30)
    assert "events-0" in cluster.fails("storage", "sync")
    assert list(bucket_path.rglob("*.point"))
    restored = start("restored", ONLY_ON_SYNC)
    assert "--skip-damaged" in restored.fails("cluster", "restore", "--from", restored.url)
    report = restored.restore("--skip-damaged")["partitions"]
    assert [one["records"] for one in report if one["topic"] == "events"] == ["missing"]


def test_a_copy_of_a_cluster_changes_nothing_in_the_bucket_until_it_has_its_own_id(start, bucket_path, tmp_path):
    original = start("original", ONLY_ON_SYNC)
    for topic in ["events", "other"]:
        original.create(topic, local_retention_ms=1, **TIERED)
        original.produce(topic, numbered(0, 30))
    original.run("storage", "sync")
    until("only remote records", lambda: original.usage("events")["local_bytes"] == 0)
    original.kill()
    shutil.copytree(tmp_path / "original", tmp_path / "copy")
    original = start("original", ONLY_ON_SYNC)
    for first in range(30, 120, 30):
        original.produce("events", numbered(first, 30))
        original.run("storage", "sync")
    original.kill()
    before = objects(bucket_path)

    copy = start("copy", ONLY_ON_SYNC)
    done(copy.admin.delete_topics(["other"]))
    copy.produce("events", [b"of the copy"])
    assert "cluster new-id" in copy.fails("storage", "sync")
    copy.kill()
    assert objects(bucket_path) == before
    subprocess.run([os.environ["BROKER"], "cluster", "new-id", f"--data-dir={tmp_path}/copy/1"], check=True)
    copy = start("copy", ONLY_ON_SYNC)
    copy.run("storage", "sync")
    assert copy.values("events") == [*numbered(0, 30), b"of the copy"]
    assert copy.run("storage", "verify")["segments"] > 1
    assert objects(bucket_path).items() > before.items()


def test_sync_includes_acknowledged_records_that_await_their_fsync(start):
    source = start("source", ONLY_ON_SYNC, "--flush-ms=60000")
    source.create("events", **TIERED)
    source.produce("events", numbered(0, 20), source.producer(acks=1))
    source.run("storage", "sync")
    source.kill()
    restored = start("restored", ONLY_ON_SYNC)
    restored.restore()
    assert restored.values("events") == numbered(0, 20)

"""Recovery points: restoring a cluster from its bucket, following a bucket, and verifying it."""

import contextlib
import json
import os
import shutil
import subprocess
import threading
import time
import urllib.error
import urllib.request

import pytest
from chronik_pytest import until
from confluent_kafka import OFFSET_BEGINNING, ConsumerGroupTopicPartitions, KafkaError, KafkaException, TopicPartition
from conftest import Client, done
from object_stores import reserve_address

TIERED = {"remote_storage_enable": "true", "retention_ms": -1}
FLAGS = ["--remote-segment-bytes=2048", "--log-retention-check-interval-ms=100", "--checkpoint-interval-ms=100"]
FLAGS += ["--log-cleaner-backoff-ms=50", "--offsets-topic-num-partitions=3", "--transaction-state-log-num-partitions=3"]
ONLY_ON_SYNC = "--remote-upload-interval-ms=1h"
WITH_ACLS = ["--authorizer-class-name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"]
WITH_ACLS += ["--super-users=User:ANONYMOUS"]


class Cluster(Client):
    def __init__(self, folder, url, addresses, flags):
        self.folder, self.url, self.addresses = folder, url, addresses
        folder.mkdir(exist_ok=True)
        peers = ",".join(f"{id}@{address}" for id, address in enumerate(self.addresses, 1))
        self.processes = []
        for id, address in enumerate(self.addresses, 1):
            mode = ["raft-cluster", f"--node-id={id}", f"--peers={peers}"] if len(addresses) > 1 else ["standalone"]
            own = [f"--listen={address}", f"--data-dir={folder / str(id)}", f"--remote-storage-url={url}"]
            command = [os.environ["BROKER"], *mode, *own, "--until-stdin-closes", *FLAGS, *flags]
            with open(folder / f"{id}.log", "a") as log:
                self.processes.append(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=log, stderr=log))
        self.bootstrap = ",".join(self.addresses)
        until("a ready cluster", lambda: all(self.is_ready(address) for address in self.addresses))
        super().__init__(self.bootstrap)
        self.config["log_level"] = 0

    def http(self, path, body=None, address=None):
        request = urllib.request.Request(f"http://{address or self.addresses[0]}{path}")
        request.add_header("Content-Type", "application/json")
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        return json.load(opener.open(request, None if body is None else json.dumps(body).encode()))

    def is_ready(self, address):
        try:
            return self.http("/health/ready", address=address)
        except OSError:
            return False

    def attempt(self, *words):
        command = [os.environ["BROKER"], *words, "--bootstrap-server", self.bootstrap]
        return subprocess.run(command, capture_output=True, text=True, timeout=120)

    def run(self, *words):
        result = self.attempt(*words, "--json")
        assert result.returncode == 0, result.stderr
        return json.loads(result.stdout)

    def fails(self, *words):
        result = self.attempt(*words)
        assert result.returncode == 1, result.stdout
        return result.stdout + result.stderr

    def restore(self, *words):
        self.run("cluster", "status", "--wait")
        report = self.run("cluster", "restore", "--from", self.url, *words)
        self.run("cluster", "status", "--wait")
        return report

    def usage(self, topic):
        return next((log for log in self.run("storage", "status")["logs"] if log["topic"] == topic), {})

    def records(self, topic, partition=0):
        """Returns all committed records of a partition as (offset, key, value)."""
        consumer, found = self.consumer(enable_partition_eof=True), []
        consumer.assign([TopicPartition(topic, partition, OFFSET_BEGINNING)])

        def poll():
            for message in consumer.consume(1000, 0.05):
                if message.error():
                    assert message.error().code() == KafkaError._PARTITION_EOF, message.error()
                    return True
                found.append((message.offset(), message.key(), message.value()))
            return False

        until(f"the end of {topic}", poll)
        self.close(consumer)
        return found

    def values(self, topic):
        return [value for _, _, value in self.records(topic)]

    def committed(self, group):
        result = done(self.admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions(group)]))[group]
        return {(one.topic, one.partition): one.offset for one in result.topic_partitions}

    def kill(self):
        for process in self.processes:
            process.kill()
        for process in self.processes:
            process.wait()
            process.stdin.close()
        self.admin = None


@pytest.fixture
def bucket(tmp_path):
    return tmp_path / "bucket"


@pytest.fixture
def start(tmp_path, bucket):
    if "BROKER" not in os.environ:
        pytest.skip("needs BROKER, the binary to start")
    clusters, ports = [], contextlib.ExitStack()

    def start(name, *flags, nodes=1):
        addresses = [reserve_address(ports) for _ in range(nodes)]
        clusters.append(Cluster(tmp_path / name, f"file://{bucket}", addresses, flags))
        return clusters[-1]

    yield start
    for cluster in clusters:
        for consumer in cluster.consumers:
            consumer.close()
        cluster.kill()
    ports.close()


def numbered(first, count):
    return [b"%d %s" % (number, b"x" * 100) for number in range(first, first + count)]


def objects(directory):
    return {path: path.read_bytes() for path in directory.rglob("*") if path.is_file()}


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


def test_a_restore_has_settings_users_schemas_and_offsets_and_never_changes_the_source(start, bucket, tmp_path):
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
    before = objects(bucket)

    restored = start("restored", ONLY_ON_SYNC, *WITH_ACLS)
    assert restored.url in restored.fails("cluster", "restore", "--from", "s3://elsewhere")
    assert not restored.restore("--dry-run")["done"] and objects(bucket) == before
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
    sources = {path.name for path in bucket.glob("recovery-points/*")}
    assert len(sources) == 2 and set(third.run("storage", "verify")["other_clusters"]) == sources
    assert third.committed("readers") == {("events", 0): 50}
    done(third.admin.delete_records([TopicPartition("events", 0, end + 10)]))
    until("a trim", lambda: third.usage("events")["segments"] == 0)
    assert objects(bucket).items() >= before.items()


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
    until("the mirror", lambda: replica.usage("events"))
    assert set(replica.admin.list_topics(timeout=30).topics) == {"events", "_schemas"}
    # The source deletes the manifest that the replica knows.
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


def test_verify_finds_missing_truncated_and_corrupt_segments(start, bucket):
    cluster = start("cluster", ONLY_ON_SYNC)
    cluster.create("events", **TIERED)
    producer = cluster.producer()
    for value in numbered(0, 12):
        cluster.produce("events", [value * 30], producer)
    cluster.run("storage", "sync")
    assert cluster.run("storage", "verify", "--read-records")["segments"] == 12
    segments = sorted(bucket.rglob("*.segment"))
    segments[1].unlink()
    segments[5].write_bytes(segments[5].read_bytes()[:100])
    segments[10].write_bytes(segments[10].read_bytes().replace(b"xxx", b"xyx", 1))
    for depth, offsets in [([], [1, 5]), (["--read-records"], [1, 5, 10])]:
        result = cluster.attempt("storage", "verify", "events", "--json", *depth)
        assert result.returncode == 1
        assert [one["first_offset"] for one in json.loads(result.stdout)["damaged"]] == offsets
    assert "not tiered" in cluster.fails("storage", "status", cluster.create("plain"))

    for point in bucket.rglob("*.point"):
        point.unlink()
    assert "chronik storage sync" in cluster.fails("storage", "verify")
    for manifest in bucket.rglob("*.manifest"):
        os.truncate(manifest, 1 << 30)
    assert "events-0" in cluster.fails("storage", "sync")
    assert list(bucket.rglob("*.point"))
    restored = start("restored", ONLY_ON_SYNC)
    assert "--skip-damaged" in restored.fails("cluster", "restore", "--from", restored.url)
    assert restored.restore("--skip-damaged")["partitions"][0]["records"] == "missing"


def test_a_copy_of_a_cluster_changes_nothing_in_the_bucket_until_it_has_its_own_id(start, bucket, tmp_path):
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
    before = objects(bucket)

    copy = start("copy", ONLY_ON_SYNC)
    done(copy.admin.delete_topics(["other"]))
    copy.produce("events", [b"of the copy"])
    assert "cluster new-id" in copy.fails("storage", "sync")
    copy.kill()
    assert objects(bucket) == before
    subprocess.run([os.environ["BROKER"], "cluster", "new-id", f"--data-dir={tmp_path}/copy/1"], check=True)
    copy = start("copy", ONLY_ON_SYNC)
    copy.run("storage", "sync")
    assert copy.values("events") == [*numbered(0, 30), b"of the copy"]
    assert copy.run("storage", "verify")["segments"] > 1
    assert objects(bucket).items() > before.items()


def test_sync_includes_acknowledged_records_that_await_their_fsync(start):
    source = start("source", ONLY_ON_SYNC, "--flush-ms=60000")
    source.create("events", **TIERED)
    source.produce("events", numbered(0, 20), source.producer(acks=1))
    source.run("storage", "sync")
    source.kill()
    restored = start("restored", ONLY_ON_SYNC)
    restored.restore()
    assert restored.values("events") == numbered(0, 20)

"""Consumers cannot tell remote records from local ones."""

import json
import os
import time
import urllib.request

import pytest
from chronik_pytest import Chronik, until
from confluent_kafka import KafkaException, TopicPartition
from confluent_kafka.admin import AlterConfigOpType, ConfigEntry, ConfigResource, OffsetSpec
from conftest import Client, done

TIERED = {"remote_storage_enable": "true", "local_retention_ms": 1, "retention_ms": -1}


class Tiered(Client):
    def __init__(self, bootstrap, bucket):
        super().__init__(bootstrap)
        self.bucket = bucket

    def get(self, path):
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        return opener.open(f"http://{self.bootstrap}{path}").read().decode()

    def metric(self, name):
        return float(next(line for line in self.get("/metrics").splitlines() if line.startswith(name)).split()[-1])

    def segments(self):
        return list(self.bucket.rglob("*.segment"))

    def wait_until_remote(self, topic):
        """Waits until the node has no local records of the topic."""

        def local_bytes():
            lines = self.get("/metrics").splitlines()
            sizes = [line for line in lines if line.startswith("chronik_partition_size") and topic in line]
            return [float(line.split()[-1]) for line in sizes]

        until("only remote records", lambda: self.segments() and local_bytes() == [0])

    def values(self, topic, count, **config):
        consumer = self.consumer(**config)
        consumer.assign([TopicPartition(topic, 0)])
        return [message.value() for message in self.read(consumer, count)]

    def offset(self, topic, spec):
        return next(iter(done(self.admin.list_offsets({TopicPartition(topic, 0): spec})).values())).offset

    def alter(self, topic, **config):
        entries = [
            ConfigEntry(name.replace("_", "."), str(value), incremental_operation=AlterConfigOpType.SET)
            for name, value in config.items()
        ]
        done(self.admin.incremental_alter_configs([ConfigResource("topic", topic, incremental_configs=entries)]))


@pytest.fixture
def tiered(tmp_path):
    if "BROKER" not in os.environ:
        pytest.skip("needs BROKER, the binary to start")
    bucket = tmp_path / "store" / "bucket"
    flags = [f"--remote-storage-url=file://{bucket}", "--remote-upload-interval-ms=50", "--remote-segment-bytes=4096"]
    flags += ["--log-retention-check-interval-ms=100", "--checkpoint-interval-ms=100"]
    with open(tmp_path / "log", "w") as log:
        broker = Chronik(os.environ["BROKER"], log, flags=flags)
    client = Tiered(broker.bootstrap, bucket)
    yield client
    for consumer in client.consumers:
        consumer.close()
    broker.close()


def numbered(count):
    return [b"%d %s" % (number, b"x" * 200) for number in range(count)]


def test_offsets_times_and_deletion_hold_for_remote_records(tiered, name):
    tiered.create(name, **TIERED)
    values, first_ms, producer = numbered(100), int(time.time() * 1000) - 10_000, tiered.producer()
    for at in range(0, 100, 5):
        tiered.produce(name, values[at : at + 5], producer, timestamp=first_ms + at)
    tiered.wait_until_remote(name)
    assert tiered.values(name, 100) == values
    assert tiered.offset(name, OffsetSpec.earliest()) == 0
    assert tiered.offset(name, OffsetSpec.for_timestamp(first_ms + 41)) == 45
    assert tiered.offset(name, OffsetSpec.max_timestamp()) == 95

    segments = len(tiered.segments())
    deleted = done(tiered.admin.delete_records([TopicPartition(name, 0, 62)]))
    assert [result.low_watermark for result in deleted.values()] == [62]
    assert tiered.offset(name, OffsetSpec.for_timestamp(first_ms)) == 62
    assert tiered.values(name, 38) == values[62:]
    until("the deleted segments are gone", lambda: len(tiered.segments()) < segments)

    done(tiered.admin.delete_topics([name]))
    until("the bucket is empty", lambda: not [names for _, _, names in os.walk(tiered.bucket) if names])


def test_aborted_transactions_stay_hidden(tiered, name):
    tiered.create(name, **TIERED)
    producer = tiered.producer(transactional_id=name, message_timeout_ms=10000)
    producer.init_transactions(30)
    values, committed = numbered(120), []
    # Each transaction spans segments, so some markers are in a later one than their records.
    for turn in range(4):
        producer.begin_transaction()
        part = values[30 * turn : 30 * turn + 30]
        for at in range(0, 30, 5):
            tiered.produce(name, part[at : at + 5], producer)
        if turn % 2:
            producer.commit_transaction(30)
            committed += part
        else:
            producer.abort_transaction(30)
    tiered.wait_until_remote(name)
    assert tiered.values(name, 60, isolation_level="read_committed") == committed
    assert tiered.values(name, 120, isolation_level="read_uncommitted") == values


def test_an_existing_topic_is_tiered_expires_and_is_turned_off(tiered, name):
    tiered.create(name)
    values = numbered(30)
    tiered.produce(name, values)
    tiered.alter(name, **TIERED)
    tiered.wait_until_remote(name)
    assert tiered.values(name, 30) == values

    tiered.alter(name, retention_ms=1)
    until("the records expired", lambda: not tiered.segments())
    assert tiered.offset(name, OffsetSpec.earliest()) == 30

    tiered.alter(name, retention_ms=-1, local_retention_ms=-2)
    tiered.produce(name, values)
    until("an upload", tiered.segments)
    with pytest.raises(KafkaException, match="remote.log.delete.on.disable"):
        tiered.alter(name, remote_storage_enable="false")
    tiered.alter(name, remote_storage_enable="false", remote_log_delete_on_disable="true")
    until("the remote log is deleted", lambda: not tiered.segments())
    assert tiered.values(name, 30) == values


def test_nothing_is_dropped_while_the_store_is_down(tiered, name):
    tiered.create(name, **TIERED)
    store, away = tiered.bucket.parent, tiered.bucket.parent.with_name("away")
    store.rename(away)
    store.touch()
    values = numbered(50)
    tiered.produce(name, values)
    until("the failure is reported", lambda: tiered.metric("chronik_remote_storage_failing") == 1)
    assert "tiered storage is failing" in json.dumps(json.loads(tiered.get("/v1/cluster/status"))["problems"])
    assert tiered.values(name, 50) == values

    store.unlink()
    away.rename(store)
    tiered.wait_until_remote(name)
    until("the failure is over", lambda: tiered.metric("chronik_remote_storage_failing") == 0)
    assert tiered.values(name, 50) == values

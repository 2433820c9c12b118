"""Nodes with tiered storage, and a client that also inspects their object store."""

import io
import json
import os
import socket
import struct
import subprocess
import time
from collections import namedtuple

from chronik_pytest import until
from confluent_kafka import KafkaError, KafkaException, TopicCollection, TopicPartition
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewTopic, OffsetSpec
from conftest import Client, done
from nodes import create_nodes, launch_member
from object_stores import http_get

# Records stay local after their upload.
UPLOADED = {"remote_storage_enable": "true", "retention_ms": -1}
# Records are deleted locally as soon as they are uploaded.
TIERED = {**UPLOADED, "local_retention_ms": 1}
SEGMENT_BYTES = 4096
HOUR_MS = 3_600_000
SETTINGS = {
    "remote_upload_interval_ms": 100,
    "remote_deletion_delay_ms": 0,
    "remote_segment_bytes": SEGMENT_BYTES,
    "log_retention_check_interval_ms": 100,
    "checkpoint_interval_ms": 100,
    "offsets_topic_num_partitions": 1,
    "transaction_state_log_num_partitions": 1,
}

FetchedPartition = namedtuple("FetchedPartition", "error aborted records")


def numbered(count):
    return [b"%d %s" % (number, b"x" * 200) for number in range(count)]


def string(text):
    return struct.pack(">h", len(text)) + text.encode()


def now_ms():
    return int(time.time() * 1000)


def eventually(what, attempt):
    """Like `until`, for attempts that cost CPU time, and for waits that can include a timeout or a backoff."""
    return until(what, lambda: attempt() or time.sleep(0.05), 90)


class TieredCluster(Client):
    """Runs until `stack` closes. Methods that take a topic use its partition 0."""

    def __init__(self, stack, folder, store, nodes=1, **settings):
        self.store, self.settings, self.topic_ids = store, SETTINGS | settings, {}
        self.nodes = create_nodes(stack, nodes, lambda id: folder / f"node-{id}")
        # The clients would log every connection that a killed node refuses, and reconnect slowly.
        self.config = {"log_level": 0, "reconnect.backoff.max.ms": 200}
        self.consumers = []
        stack.callback(self.close_clients)
        self.start()

    def close_clients(self):
        for consumer in self.consumers:
            consumer.close()
        self.admin = None

    def start(self):
        flags = [f"--{name.replace('_', '-')}={value}" for name, value in self.settings.items()]
        for id in self.nodes:
            launch_member(self.nodes, id, *self.store.flags(), *flags)
        eventually("the nodes are ready", lambda: all(node.is_ready() for node in self.nodes.values()))
        self.connect()

    def connect(self):
        """Replaces the admin client, which does not retry a call that fails on its stale metadata."""
        self.config["bootstrap.servers"] = ",".join(node.address for node in self.running())
        self.admin = AdminClient(self.config)

    def kill(self):
        for node in self.nodes.values():
            node.kill()

    def restart(self):
        self.kill()
        self.start()

    def running(self):
        return [node for node in self.nodes.values() if node.process]

    def describe(self, topic):
        """Retries, because a node may not know a new topic yet, or may just have been killed."""

        def attempt():
            try:
                return done(self.admin.describe_topics(TopicCollection([topic]), request_timeout=5))[topic]
            except KafkaException:
                # The client waits for the controller that it has learned of, even if that node is dead.
                self.connect()
                return None

        return eventually(f"{topic} is described", attempt)

    def create(self, topic, partitions=1, **config):
        config = {key.replace("_", "."): str(value) for key, value in config.items()}
        done(self.admin.create_topics([NewTopic(topic, partitions, len(self.nodes), config=config)]))
        topic_id = self.describe(topic).topic_id
        halves = topic_id.get_most_significant_bits(), topic_id.get_least_significant_bits()
        self.topic_ids[topic] = struct.pack(">qq", *halves).hex()
        return topic

    def kill_leader(self, topic):
        """Kills the leader once all replicas are in sync, and waits for its successor."""

        def partition():
            return self.describe(topic).partitions[0]

        eventually("a full ISR", lambda: len(partition().isr) == len(self.nodes))
        old = eventually("a leader", lambda: partition().leader).id
        self.nodes[old].kill()
        self.connect()
        eventually("a new leader", lambda: (leader := partition().leader) and leader.id != old)
        self.connect()

    def reassign(self, topic, replicas):
        command = [os.environ["BROKER"], "topic", "reassign", topic, "--watch", f"--to-nodes={','.join(replicas)}"]
        command += [f"--replication-factor={len(replicas)}"]
        subprocess.run([*command, f"--bootstrap-server={self.config['bootstrap.servers']}"], check=True, timeout=90)

    def alter(self, topic, **config):
        entries = [
            ConfigEntry(name.replace("_", "."), str(value), incremental_operation=AlterConfigOpType.SET)
            for name, value in config.items()
        ]
        done(self.admin.incremental_alter_configs([ConfigResource("topic", topic, incremental_configs=entries)]))

    def write(self, topic, values, producer=None, **common):
        """Produces batches of at most five records, so that remote segments have several."""
        # Getting a producer id takes half a second, and only elections cause retries.
        producer = producer or self.producer(enable_idempotence=len(self.nodes) > 1)
        for at in range(0, len(values), 5):
            self.produce(topic, values[at : at + 5], producer, **common)

    def delete_records(self, topic, before):
        deleted = done(self.admin.delete_records([TopicPartition(topic, 0, before)]))
        assert [result.low_watermark for result in deleted.values()] == [before]

    def offset(self, topic, spec):
        def attempt():
            try:
                return list(done(self.admin.list_offsets({TopicPartition(topic, 0): spec}, request_timeout=5)).values())
            except KafkaException:
                self.connect()
                return None

        return eventually("a response to ListOffsets", attempt)[0].offset

    def log_start(self, topic):
        return self.offset(topic, OffsetSpec.earliest())

    def values(self, topic, start=None, **config):
        """Returns every value from `start`, or from the log start offset, to the end."""
        consumer, values = self.consumer(enable_partition_eof=True, fetch_wait_max_ms=20, **config), []
        consumer.assign([TopicPartition(topic, 0, self.log_start(topic) if start is None else start)])

        def is_at_end():
            for message in consumer.consume(1000, 0.02):
                if message.error():
                    assert message.error().code() == KafkaError._PARTITION_EOF, message.error()
                    return True
                values.append(message.value())
            return False

        until(f"the end of {topic}", is_at_end, 90)
        self.close(consumer)
        return values

    def call(self, key, version, body, node=1):
        """Sends one request, and returns a function that unpacks the next fields of its response."""
        request = struct.pack(">hhih", key, version, 0, -1) + body
        host, port = self.nodes[node].address.split(":")
        with socket.create_connection((host, int(port)), 60) as connection, connection.makefile("rb") as stream:
            connection.sendall(struct.pack(">i", len(request)) + request)
            response = io.BytesIO(stream.read(*struct.unpack(">i", stream.read(4)))[4:])
        return lambda layout: struct.unpack(layout, response.read(struct.calcsize(layout)))

    def fetch(self, positions, max_bytes=1 << 20, partition_max_bytes=1 << 20, committed=False):
        """Sends one Fetch v6 for (topic, partition, offset) tuples. Clients hide its errors and sizes."""
        request = struct.pack(">iiiibi", -1, 200, 1, max_bytes, committed, len(positions))
        for topic, partition, offset in positions:
            request += string(topic) + struct.pack(">iiqqi", 1, partition, offset, -1, partition_max_bytes)
        read, fetched = self.call(1, 6, request), []
        for _ in range(read(">ii")[-1]):
            read(f"{read('>h')[0]}s")
            for _ in range(*read(">i")):
                _, error, *_, aborted = read(">ihqqqi")
                first_offsets = [read(">qq")[1] for _ in range(aborted)]
                fetched.append(FetchedPartition(error, first_offsets, *read(f"{max(0, *read('>i'))}s")))
        return fetched

    def earliest(self, topic):
        """Returns the error, the offset and the leader epoch of a ListOffsets v4 response."""
        request = struct.pack(">ibi", -1, 0, 1) + string(topic) + struct.pack(">iiiq", 1, 0, -1, -2)
        error, _, offset, epoch = self.call(2, 4, request)(f">iih{len(topic)}siihqqi")[-4:]
        return error, offset, epoch

    def end_of_epoch(self, topic, epoch):
        """Returns the error, the leader epoch and the end offset of an OffsetForLeaderEpoch v2 response."""
        request = struct.pack(">i", 1) + string(topic) + struct.pack(">iiii", 1, 0, -1, epoch)
        error, _, epoch, end = self.call(23, 2, request)(f">iih{len(topic)}sihiiq")[-4:]
        return error, epoch, end

    def metric(self, name, label=""):
        return sum(sample for node in self.running() for sample in node.samples(name, label))

    def is_failing(self):
        return self.metric("chronik_remote_storage_failing") > 0

    def problems(self):
        return json.dumps(json.loads(http_get(self.running()[0].address, "/v1/cluster/status"))["problems"])

    def storage(self):
        return json.loads(http_get(self.running()[0].address, "/v1/storage/status"))

    def check_topic_restore(self):
        """Uses every kind of request to the store."""
        self.write(self.create("events", **TIERED), numbered(60))
        for words in ["storage sync", "topic delete events", "topic restore events", "storage purge", "storage verify"]:
            command = [os.environ["BROKER"], *words.split(), f"--bootstrap-server={self.config['bootstrap.servers']}"]
            subprocess.run(command, check=True, timeout=90)
        assert self.values("events") == numbered(60) and not self.storage()["deleted_topics"]

    def local_bytes(self, topic):
        """Returns the size of all partitions on their leaders' disks."""

        def sizes():
            name, label = "chronik_partition_size_bytes", f'topic="{topic}"'
            return [size for node in self.running() for size in node.samples(name, label)]

        return sum(eventually(f"a leader of {topic}", sizes))

    def objects(self, topic, suffix=""):
        keys = self.store.keys()
        return sorted(key for key in keys if f"/{self.topic_ids[topic]}/" in key and key.endswith(suffix))

    def uploads(self, topic, suffix="segment"):
        """Returns the proxy's pattern for writes of the topic's objects."""
        return rf"^PUT .*/{self.topic_ids[topic]}/.*\.{suffix}$"

    def segments(self, topic):
        """Returns the (base, end) offsets of the segments in the store, whether they are committed or not."""
        names = (key.rpartition("/")[2] for key in self.objects(topic, ".segment"))
        return sorted((int(name.split("-")[2]), int(name.split("-")[3])) for name in names)

    def has_exactly(self, topic, start, end):
        """Returns whether the store has each offset of the range in one segment, and no other segments."""
        segments = self.segments(topic)
        return [start, *(end for _, end in segments)] == [*(base for base, _ in segments), end]

    def wait_until_remote(self, topic):
        eventually("only remote records", lambda: self.local_bytes(topic) == 0 and self.segments(topic))

"""Several clusters that share a `file://` bucket. A test module loads the fixtures with `pytest_plugins`."""

import contextlib
import json
import os
import subprocess
import urllib.request

import pytest
from chronik_pytest import until
from confluent_kafka import OFFSET_BEGINNING, ConsumerGroupTopicPartitions, KafkaError, TopicPartition
from conftest import Client, done
from nodes import create_nodes, launch_member

TIERED = {"remote_storage_enable": "true", "retention_ms": -1}
FLAGS = ["--remote-segment-bytes=2048", "--log-retention-check-interval-ms=100", "--checkpoint-interval-ms=100"]
FLAGS += ["--log-cleaner-backoff-ms=50", "--offsets-topic-num-partitions=3", "--transaction-state-log-num-partitions=3"]
ONLY_ON_SYNC = "--remote-upload-interval-ms=1h"
WITH_ACLS = ["--authorizer-class-name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"]
WITH_ACLS += ["--super-users=User:ANONYMOUS"]


class Cluster(Client):
    def __init__(self, stack, folder, url, count, flags):
        self.folder, self.url, self.flags = folder, url, flags
        folder.mkdir(exist_ok=True)
        self.nodes = create_nodes(stack, count, lambda id: folder / str(id))
        self.addresses = [node.address for node in self.nodes.values()]
        for id in self.nodes:
            self.launch(id)
        self.bootstrap = ",".join(self.addresses)
        until("a ready cluster", lambda: all(node.is_ready() for node in self.nodes.values()))
        super().__init__(self.bootstrap)
        self.config["log_level"] = 0

    def launch(self, id, url=None):
        flags = {flag.partition("=")[0]: flag for flag in [*FLAGS, *self.flags]}.values()
        launch_member(self.nodes, id, f"--remote-storage-url={url or self.url}", *flags)

    def stop(self, id):
        self.nodes[id].stop()

    def problems(self):
        """Returns the problems and notices of `cluster status`, as one text."""
        return self.attempt("cluster", "status", "--json").stdout

    def http(self, path, body=None, address=None):
        request = urllib.request.Request(f"http://{address or self.addresses[0]}{path}")
        request.add_header("Content-Type", "application/json")
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        return json.load(opener.open(request, None if body is None else json.dumps(body).encode()))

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
        for node in self.nodes.values():
            node.kill()
        self.admin = None


@pytest.fixture
def bucket_path(tmp_path):
    return tmp_path / "bucket"


@pytest.fixture
def start(tmp_path, bucket_path):
    clusters, stack = [], contextlib.ExitStack()

    def start(name, *flags, nodes=1, url=f"file://{bucket_path}"):
        clusters.append(Cluster(stack, tmp_path / name, url, nodes, flags))
        return clusters[-1]

    yield start
    for cluster in clusters:
        for consumer in cluster.consumers:
            consumer.close()
        cluster.kill()
    stack.close()


def numbered(first, count):
    return [b"%d %s" % (number, b"x" * 100) for number in range(first, first + count)]


def objects(directory):
    """Returns the files of a bucket, except those that a running node renames or deletes meanwhile."""
    found = {}
    for path in directory.rglob("*"):
        with contextlib.suppress(FileNotFoundError, IsADirectoryError):
            found[path] = path.read_bytes()
    return found

"""Prepares and reads both clusters through librdkafka, and runs Chronik's nodes and commands."""

import os
import subprocess
from collections.abc import Callable
from contextlib import ExitStack, closing
from itertools import zip_longest
from typing import NamedTuple, TypeVar

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from nodes import create_nodes, launch_member

from processes import RUN, TIMEOUT, note, wait_until, watched_nodes

T = TypeVar("T")


class Record(NamedTuple):
    partition: int
    offset: int
    leader_epoch: int
    timestamp: tuple[int, int]
    key: bytes | None
    value: bytes | None
    headers: list[tuple[str, bytes]] | None


def retried(what: str, request: Callable[[], T]) -> T:
    """Repeats a request that can fail during startup or an election."""
    responses: list[T] = []

    def succeeds() -> bool:
        try:
            responses.append(request())
        except KafkaException as error:
            note(f"{what}: {error}")
        return bool(responses)

    if not succeeds():
        wait_until(f"{what} succeeds", succeeds)
    return responses[0]


class Cluster:
    def __init__(self, bootstrap: str) -> None:
        self.bootstrap = bootstrap
        self.admin = AdminClient({"bootstrap.servers": bootstrap, "allow.auto.create.topics": False})

    def leaders(self, topic: str) -> dict[int, int]:
        """Returns the leader of each partition, or nothing for an unknown topic."""
        metadata = retried("Metadata", lambda: self.admin.list_topics(timeout=5)).topics.get(topic)
        return {index: partition.leader for index, partition in metadata.partitions.items()} if metadata else {}

    def is_fully_replicated(self) -> bool:
        topics = retried("Metadata", lambda: self.admin.list_topics(timeout=5)).topics.values()
        return all(len(partition.isrs) == len(partition.replicas) for topic in topics for partition in topic.partitions.values())

    def create(self, topic: str, replicas: list[list[int]], config: dict[str, str] | None = None) -> None:
        new = NewTopic(topic, len(replicas), replica_assignment=replicas, config=config or {})
        self.admin.create_topics([new])[topic].result()
        wait_until(f"{topic} exists", lambda: self.leaders(topic))

    def producer(self, settings: dict[str, object] | None = None) -> Producer:
        return Producer({"bootstrap.servers": self.bootstrap, "max.in.flight": 1, **(settings or {})})

    def consumer(self, group: str = "reader", isolation: str = "read_uncommitted") -> closing[Consumer]:
        settings = {"enable.auto.commit": False, "enable.partition.eof": True, "check.crcs": True, "fetch.wait.max.ms": 10}
        return closing(Consumer({"bootstrap.servers": self.bootstrap, "group.id": group, "isolation.level": isolation, **settings}))

    def committed(self, group: str, topic: str) -> dict[int, int]:
        partitions = [TopicPartition(topic, index) for index in self.leaders(topic)]
        with self.consumer(group) as consumer:
            return {commit.partition: commit.offset for commit in retried("OffsetFetch", lambda: consumer.committed(partitions, 5))}

    def read(self, topic: str, isolation: str = "read_uncommitted") -> list[Record]:
        """Returns all records, ordered by partition and offset."""
        records, unfinished = [], set(self.leaders(topic))
        with self.consumer(isolation=isolation) as consumer:
            consumer.assign([TopicPartition(topic, index, OFFSET_BEGINNING) for index in unfinished])
            while unfinished:
                read = consumer.poll(TIMEOUT)
                assert read is not None, f"cannot read partitions {unfinished} of {topic} at {self.bootstrap}"
                if error := read.error():
                    assert error.code() == KafkaError._PARTITION_EOF, f"reading {topic} at {self.bootstrap}: {error}"
                    unfinished.discard(read.partition())
                else:
                    content = read.timestamp(), read.key(), read.value(), read.headers()
                    records.append(Record(read.partition(), read.offset(), read.leader_epoch(), *content))
        return sorted(records, key=lambda record: record.partition)


class Chronik(Cluster):
    """Three nodes, with default settings. They end when `stack` closes."""

    def __init__(self, stack: ExitStack) -> None:
        self.nodes = create_nodes(stack, 3, lambda node: RUN / f"chronik{node}")
        watched_nodes.extend(self.nodes.values())
        for node in self.nodes:
            self.start(node)
        super().__init__(",".join(node.address for node in self.nodes.values()))

    def start(self, node: int) -> None:
        launch_member(self.nodes, node)

    def pids(self) -> list[int]:
        return [node.process.pid for node in self.nodes.values()]

    def attempt(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        note(f"$ chronik {' '.join(arguments)}")
        command = [os.environ["BROKER"], *arguments, "--bootstrap-server", self.bootstrap]
        result = subprocess.run(command, cwd=RUN, capture_output=True, text=True, check=False)
        note(f"exit code {result.returncode}\n{result.stdout}{result.stderr}")
        return result

    def run(self, *arguments: str) -> str:
        result = self.attempt(*arguments)
        assert result.returncode == 0, f"`chronik {' '.join(arguments)}` failed:\n{result.stdout}{result.stderr}"
        return result.stdout


def assert_same(what: str, expected: list[T], actual: list[T]) -> None:
    """Compares long lists, and shows only the first difference."""
    assert expected, f"{what}: nothing to compare"
    for left, right in zip_longest(expected, actual):
        assert left == right, f"{what}: expected {left}, found {right} ({len(expected)} and {len(actual)} in all)"

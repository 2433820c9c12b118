"""Follows the migration guide under load, kills a leader on each side, and compares the clusters."""

import os
import re
import shlex
import signal
import time
from pathlib import Path

from confluent_kafka import Producer, TopicPartition

from clusters import Chronik, Cluster, assert_same
from load import CLIENTS, Group, OrderProducer, orders_in, wait_for_commits, wait_for_progress
from processes import RUN, TIMEOUT, wait_until

GUIDE = Path(__file__).resolve().parents[3] / "docs/guides/migrate-from-kafka.md"


class Guide:
    """The `chronik link` commands of the guide, in order."""

    def __init__(self, kafka: Cluster, chronik: Chronik) -> None:
        text = GUIDE.read_text().replace("kafka1:9092", kafka.bootstrap)
        self.commands: list[str] = re.findall(r"^chronik (link .*)$", text, re.MULTILINE)
        self.chronik = chronik
        (RUN / "client.properties").write_text("security.protocol=PLAINTEXT\n")

    def run_next(self, expected: str) -> str:
        command = self.commands.pop(0)
        assert expected in command, "the guide and the test have different steps"
        return self.chronik.run(*shlex.split(command))


def write_every_codec(kafka: Cluster) -> None:
    """Also moves the log start into the first batch."""
    kafka.create("codecs", [[1]])
    for codec in ("gzip", "snappy", "lz4", "zstd", "none"):
        producer = kafka.producer({"compression.type": codec})
        producer.list_topics("codecs", TIMEOUT)
        for number in range(50):
            producer.produce("codecs", key=str(number), value=codec * 100, headers={"codec": codec})
        assert producer.flush(TIMEOUT) == 0
    for deletion in kafka.admin.delete_records([TopicPartition("codecs", 0, 7)]).values():
        deletion.result()


def write_compaction_gaps(kafka: Cluster) -> None:
    kafka.create("compacted", [[1]], {"cleanup.policy": "compact"})
    producer = kafka.producer({"compression.type": "lz4", "batch.num.messages": 10})
    eight_days_ago = int((time.time() - 8 * 86_400) * 1000)
    # Compaction keeps offsets 0, 25, 50, 75 and 99: it thins some batches, and removes the others.
    for number in range(100):
        producer.produce("compacted", key="repeated" if number % 25 else str(number), value="x" * 100, timestamp=eight_days_ago)
    assert producer.flush(TIMEOUT) == 0
    # Its timestamp is more than `segment.ms` later, which rolls the segment.
    producer.produce("compacted", key="tombstone", value=None)
    assert producer.flush(TIMEOUT) == 0
    wait_until("Kafka has compacted the topic", lambda: len(kafka.read("compacted")) == 6)


def write_transactions(kafka: Cluster) -> Producer:
    """Commits one transaction, aborts one, and leaves one open."""
    kafka.create("payments", [[1], [1]])
    producer = kafka.producer({"transactional.id": "payments", "transaction.timeout.ms": 600_000})
    producer.init_transactions(TIMEOUT)
    for end in (producer.commit_transaction, producer.abort_transaction, None):
        producer.begin_transaction()
        for number in range(10):
            producer.produce("payments", value=str(number), partition=number % 2)
        assert producer.flush(TIMEOUT) == 0
        if end:
            end(TIMEOUT)
    return producer


def wait_for_election(cluster: Cluster, killed: int) -> None:
    wait_until(f"node {killed} of {cluster.bootstrap} is replaced", lambda: not {killed, -1} & set(cluster.leaders("orders").values()))


def move_groups(groups: list[Group], kafka: Cluster, chronik: Chronik, guide: Guide) -> list[Group]:
    wait_for_commits(groups)
    for group in groups:
        group.stop()
    written = set(orders_in(kafka))
    wait_until("the mirror has all that the groups consumed", lambda: written <= set(orders_in(chronik)))
    guide.run_next("sync")
    for group in groups:
        assert chronik.committed(group.name, "orders") == group.record_commits(), f"the synced offsets of {group.name}"
    return [Group(client, chronik) for client in CLIENTS]


def compare_topics(kafka: Cluster, chronik: Chronik) -> None:
    for topic, isolation, count in [
        ("codecs", "read_uncommitted", 243),
        ("compacted", "read_uncommitted", 6),
        ("payments", "read_uncommitted", 30),
        ("payments", "read_committed", 20),
    ]:
        source = kafka.read(topic, isolation)
        assert len(source) == count, f"{topic} at the source, {isolation}"
        assert_same(f"{topic}, {isolation}", source, chronik.read(topic, isolation))

    source, local = kafka.read("orders"), chronik.read("orders")
    assert len({record.leader_epoch for record in source}) > 1, "the source's leader never changed"
    last = {record.partition: record for record in source}
    assert_same("orders", source, [record for record in local if record.offset <= last[record.partition].offset])
    later = [record for record in local if record.offset > last[record.partition].offset]
    assert later, "nothing was written after the promotion"
    for record in later:
        assert record.leader_epoch > last[record.partition].leader_epoch


def test_the_guide_moves_clients_without_losing_or_repeating_records(kafka: Cluster, chronik: Chronik) -> None:
    guide = Guide(kafka, chronik)
    kafka.create("orders", [[2, 1], [1, 2], [2, 1]])
    old_producers = {client: OrderProducer(client, kafka, "kafka") for client in CLIENTS}
    # Afterwards both brokers know the topic. Before, librdkafka's consumer may report that it does not exist.
    wait_for_progress("at the source", old_producers["franz-go"])
    old_groups = [Group(client, kafka) for client in CLIENTS]
    write_every_codec(kafka)
    write_compaction_gaps(kafka)
    open_transaction = write_transactions(kafka)
    wait_for_progress("at the source", *old_producers.values(), *old_groups)

    assert "orders" in guide.run_next("--dry-run")
    assert not chronik.leaders("orders")
    guide.run_next("create")
    wait_until("the open transaction is mirrored", lambda: len(chronik.read("payments")) == 30)
    assert len(chronik.read("payments", "read_committed")) == 10
    open_transaction.commit_transaction(TIMEOUT)
    guide.run_next("status")
    assert chronik.attempt("link", "status", "--check").returncode == 1, "clients still use the source"

    guide.run_next("--forward-writes")
    producers = []
    for client, old in old_producers.items():
        old.stop()
        producers.append(OrderProducer(client, chronik, "chronik"))
        wait_for_progress("through forwarding", *producers)

    wait_until("Kafka can lose a node", kafka.is_fully_replicated)
    os.kill(int(os.environ["SOURCE_NODE_2_PID"]), signal.SIGKILL)
    wait_for_election(kafka, 2)
    wait_for_progress("after Kafka's leader was killed", *producers, *old_groups)

    groups = move_groups(old_groups, kafka, chronik, guide)
    wait_for_progress("on the mirror", *groups)

    wait_until("Chronik can lose a node", chronik.is_fully_replicated)
    leader = chronik.leaders("orders")[0]
    chronik.nodes[leader].kill()
    wait_for_election(chronik, leader)
    chronik.start(leader)
    wait_for_progress("after Chronik's leader was killed", *producers, *groups)

    guide.run_next("--wait")
    for group in groups:
        group.record_commits()
    guide.run_next("promote")
    wait_for_progress("after the promotion", *producers, *groups)
    for producer in producers:
        producer.stop()

    compare_topics(kafka, chronik)
    log = orders_in(chronik)
    for worker in [*old_producers.values(), *producers, *old_groups, *groups]:
        worker.check(log)
    for group in groups:
        group.kill()
    guide.run_next("status")
    guide.run_next("delete")
    assert not guide.commands

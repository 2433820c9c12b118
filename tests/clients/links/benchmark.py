"""`benchmark.py PERCENT`: measures a link beside MirrorMaker 2. docs/benchmarks/running.md describes the method."""

import os
import shutil
import signal
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path
from statistics import median, quantiles

import chronik_pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import NewTopic, OffsetSpec

from benchmark_copiers import BATCH_BYTES, Copier, Link, MirrorMaker
from clusters import Chronik, Cluster, retried
from conftest import wait_for_brokers
from processes import RUN, TIMEOUT, note, running, wait_until

PERCENT = int(sys.argv[1])
BACKLOG = 10_000 * PERCENT
RATE = 500 * PERCENT
LAG_SECONDS = max(1, 8 * PERCENT // 100)
IDLE_TOPICS, IDLE_PARTITIONS_PER_TOPIC = PERCENT, 100
WARM_UP_ROUNDS, ROUNDS = 2, 3
PARTITIONS = 6
VALUE = os.urandom(256)
TIME_LIMIT_SECONDS = 340

table = ["| figure | copied by | minimum | median | maximum |", "|---|---|--:|--:|--:|"]


def add_row(figure: str, copier: str, values: list[float], decimals: int = 0) -> None:
    cells = [f"{summary:,.{decimals}f}" for summary in (min(values), median(values), max(values))]
    table.append(f"| {figure} | {copier} | {' | '.join(cells)} |")


def cpu_seconds(pids: list[int]) -> float:
    """Adds up utime and stime."""
    stats = [Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split() for pid in pids]
    return sum(int(fields[11]) + int(fields[12]) for fields in stats) / os.sysconf("SC_CLK_TCK")


def resident_mib(chronik: Chronik) -> list[float]:
    pages = [int(Path(f"/proc/{pid}/statm").read_text().split()[1]) for pid in chronik.pids()]
    return [count * os.sysconf("SC_PAGE_SIZE") / 2**20 for count in pages]


def end_offsets(cluster: Cluster, topic: str, partitions: int = PARTITIONS) -> list[int]:
    def request() -> list[int]:
        latest = {TopicPartition(topic, index): OffsetSpec.latest() for index in range(partitions)}
        responses = cluster.admin.list_offsets(latest, request_timeout=10)
        return [responses[partition].result().offset for partition in latest]

    return retried("ListOffsets", request)


def verify_count(topic: str, count: int, source: Cluster, chronik: Chronik, partitions: int = PARTITIONS) -> None:
    written, copied = end_offsets(source, topic, partitions), end_offsets(chronik, topic, partitions)
    assert sum(written) == count and copied == written, f"{topic}: sent {count} records; the source has {written}, the copy {copied}"


def connect_producer(cluster: Cluster, topic: str) -> Producer:
    """Returns a producer that has written one record to each partition."""
    settings = {"enable.idempotence": True, "max.in.flight": 5, "batch.size": BATCH_BYTES}
    producer = cluster.producer({**settings, "queue.buffering.max.messages": 0})
    producer.list_topics(topic, TIMEOUT)
    write(producer, topic, PARTITIONS)
    return producer


def write(producer: Producer, topic: str, count: int) -> None:
    for number in range(count):
        producer.produce(topic, VALUE, partition=number % PARTITIONS)
    assert producer.flush(TIMEOUT) == 0, f"timed out writing to {topic}"


def catch_up(copier: Copier, producer: Producer, kafka: Cluster, chronik: Chronik) -> tuple[float, float]:
    """Returns records per second, and CPU seconds per million records."""
    note(f"catch-up of {copier.name}")
    before = sum(end_offsets(kafka, copier.topic))
    copier.pause()
    # Lets the last fetch return empty.
    time.sleep(1)
    write(producer, copier.topic, BACKLOG)
    # The source's writeback would compete with the destination's fsyncs.
    os.sync()
    assert sum(end_offsets(chronik, copier.topic)) == before, f"{copier.name} copied records while it was paused"
    started, cpu_before = time.monotonic(), cpu_seconds(copier.pids)
    copier.resume()
    while sum(end_offsets(chronik, copier.topic)) < before + BACKLOG:
        time.sleep(0.025)
    seconds, cpu = time.monotonic() - started, cpu_seconds(copier.pids) - cpu_before
    verify_count(copier.topic, before + BACKLOG, kafka, chronik)
    return BACKLOG / seconds, cpu * 1e6 / BACKLOG


def lag_p99_ms(topic: str, producer: Producer, kafka: Cluster, chronik: Chronik) -> float:
    """Measures from each record's scheduled send time, which is its timestamp, to its receipt from the copy."""
    note(f"lag of {topic}")
    before = end_offsets(chronik, topic)
    settings = {"group.id": "lag", "enable.auto.commit": False, "fetch.queue.backoff.ms": 10}
    consumer = Consumer({"bootstrap.servers": chronik.bootstrap, **settings})
    consumer.list_topics(topic, TIMEOUT)
    consumer.assign([TopicPartition(topic, index, offset) for index, offset in enumerate(before)])
    warm_up = 2 * RATE
    started, sent, count = time.time(), 0, warm_up + RATE * LAG_SECONDS
    lags: list[float] = []
    while len(lags) < count:
        for number in range(sent, min(count, int((time.time() - started) * RATE))):
            producer.produce(topic, VALUE, partition=number % PARTITIONS, timestamp=round((started + number / RATE) * 1000))
            sent += 1
        producer.poll(0)
        records = consumer.consume(10_000, 0.002)
        now_ms = time.time() * 1000
        for record in records:
            assert not record.error(), f"reading {topic}: {record.error()}"
            lags.append(now_ms - record.timestamp()[1])
    consumer.close()
    verify_count(topic, sum(before) + count, kafka, chronik)
    return quantiles(lags[warm_up:], n=100)[98]


def compare_copiers(kafka: Cluster, chronik: Chronik) -> None:
    producers = {}
    for topic in (Link.topic, MirrorMaker.topic):
        kafka.create(topic, [[1]] * PARTITIONS)
        producers[topic] = connect_producer(kafka, topic)
    link, mirror_maker = Link(kafka, chronik), MirrorMaker(kafka, chronik)
    copiers: list[Copier] = [link, mirror_maker]
    for topic in producers:
        wait_until(f"{topic} is copied", lambda: chronik.leaders(topic) and all(end_offsets(chronik, topic)))

    rounds = [[catch_up(copier, producers[copier.topic], kafka, chronik) for copier in copiers] for _ in range(WARM_UP_ROUNDS + ROUNDS)]
    for index, (figure, decimals) in enumerate([("catch-up, records/s", 0), ("catch-up, CPU s per million records", 2)]):
        pairs = [(ours[index], theirs[index]) for ours, theirs in rounds[WARM_UP_ROUNDS:]]
        for copier, values in zip(copiers, zip(*pairs)):
            add_row(figure, copier.name, list(values), decimals)
        add_row(figure, "ratio", [ours / theirs for ours, theirs in pairs], 2)

    lags = [[lag_p99_ms(copier.topic, producers[copier.topic], kafka, chronik) for copier in copiers] for _ in range(ROUNDS)]
    for copier, values in zip(copiers, zip(*lags)):
        add_row(f"p99 lag at {RATE:,} records/s, ms", copier.name, list(values))
    mirror_maker.process.kill()


def promotion_pause_ms(topic: str, kafka: Cluster, chronik: Chronik) -> float:
    """Returns the longest wait for a write to all partitions, from a second before the promotion to a second after."""
    kafka.create(topic, [[1]] * PARTITIONS)
    chronik.run("link", "create", topic, "--from", kafka.bootstrap, "--topics", topic, "--forward-writes")
    wait_until(f"{topic} is mirrored", lambda: chronik.leaders(topic))
    producer = connect_producer(chronik, topic)

    def promote() -> None:
        time.sleep(1)
        chronik.run("link", "promote", topic, "--topics", topic)
        time.sleep(1)

    waits = []
    with ThreadPoolExecutor() as executor:
        promotion = executor.submit(promote)
        while not promotion.done():
            started = time.monotonic()
            write(producer, topic, PARTITIONS)
            waits.append(time.monotonic() - started)
            time.sleep(0.01)
        promotion.result()
    sent, forwarded, stored = (len(waits) + 1) * PARTITIONS, sum(end_offsets(kafka, topic)), len(chronik.read(topic))
    assert 0 < forwarded < stored == sent, f"{topic}: sent {sent} records; {forwarded} were forwarded, and {stored} are stored"
    return max(waits) * 1000


def start_idle_source(stack: ExitStack, topics: list[str]) -> Cluster:
    broker = chronik_pytest.Chronik(os.environ["BROKER"], stack.enter_context((RUN / "idle-source.log").open("a")))
    stack.callback(broker.process.kill)
    source = Cluster(broker.bootstrap)
    for creation in source.admin.create_topics([NewTopic(topic, IDLE_PARTITIONS_PER_TOPIC) for topic in topics]).values():
        creation.result()
    producer = source.producer()
    for topic in topics:
        producer.produce(topic, VALUE)
    assert producer.flush(TIMEOUT) == 0, "timed out writing to the idle source"
    return source


def measure_idle_memory(stack: ExitStack, chronik: Chronik) -> None:
    topics = [f"idle-{number}" for number in range(IDLE_TOPICS)]
    source = start_idle_source(stack, topics)
    empty = resident_mib(chronik)
    chronik.run("link", "create", "idle", "--from", source.bootstrap, "--topics", "idle-*", "--replication-factor", "3")
    chronik.run("link", "status", "idle", "--wait")
    # Two syncs.
    time.sleep(10)
    mirroring = resident_mib(chronik)
    for topic in topics:
        verify_count(topic, 1, source, chronik, IDLE_PARTITIONS_PER_TOPIC)
    add_row("resident MiB per node, empty", "none", empty)
    add_row(f"resident MiB per node, {IDLE_TOPICS * IDLE_PARTITIONS_PER_TOPIC:,} idle partitions", Link.name, mirroring)


@contextmanager
def new_destination() -> Iterator[Chronik]:
    """Kills all processes afterwards: MirrorMaker does not exit with this script."""
    stack = ExitStack()
    try:
        chronik = Chronik(stack)
        wait_for_brokers(chronik, 3)
        yield chronik
        # Closes the client, which would log the lost connections.
        del chronik.admin
    finally:
        while running:
            running[-1].kill()
        stack.close()
    for node in chronik.nodes.values():
        shutil.rmtree(node.data)


def main() -> None:
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    signal.signal(signal.SIGALRM, lambda *_: sys.exit(f"incomplete after {TIME_LIMIT_SECONDS} s; see {RUN}/steps.log, or lower PERCENT"))
    signal.alarm(TIME_LIMIT_SECONDS)
    kafka = Cluster(os.environ["SOURCE_BOOTSTRAP"])
    wait_for_brokers(kafka, 1)
    try:
        with new_destination() as chronik:
            compare_copiers(kafka, chronik)
            pauses = [promotion_pause_ms(f"promoted-{number}", kafka, chronik) for number in range(ROUNDS)]
            add_row("producer's pause at promotion, ms", Link.name, pauses)
        with new_destination() as chronik, ExitStack() as stack:
            measure_idle_memory(stack, chronik)
    finally:
        print("", *table, "", sep="\n", flush=True)
    print("All record counts match.")


if __name__ == "__main__":
    main()

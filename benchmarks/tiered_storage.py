#!/usr/bin/env python3
"""Measures tiered storage. The sides of a row alternate in each round; figures are minimum, median and maximum.

    benchmarks/tiered_storage.py target/release/chronik --baseline old/chronik --kafka-home target/kafka --minio PATH

  produce  a fixed rate with acks=all: the broker's CPU per MB, including the uploads, and p99 latency
  read     one consumer reads a partition that is only remote, after a restart that empties Chronik's cache
  move     reassigns a partition between two nodes, with 95 % of it remote, and without tiering
  readers  many consumers each read their own part of that partition: peak memory
  idle     requests to the store, CPU and memory with many idle partitions
  slow     requests for partitions that get a small record in every upload interval, against --baseline
  memory   idle memory with tiering off, against --baseline

Needs Linux, Python 3.14, confluent-kafka and MinIO (conda-forge's minio-server). --kafka-home is the directory that
`cargo xtask bench` downloads, with the test-fixtures jar of the same version added:

    mvn dependency:copy -Dartifact=org.apache.kafka:kafka-storage:4.4.0:jar:test-fixtures -DoutputDirectory=target/kafka/libs

The exit code is 1 if a row could not be measured. A missed target does not change it.
"""

import argparse
import json
import os
import resource
import shutil
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Mapping
from contextlib import ExitStack, closing
from functools import partial
from pathlib import Path
from typing import Any

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from servers import MIB, REMOTE_SEGMENT_BYTES, TIMEOUT_SECONDS, UPLOAD_INTERVAL_SECONDS
from servers import BenchmarkError, Chronik, Kafka, Minio, Proxy, Server, run

Figures = dict[str, float]

MB = 1_000_000
# Large records keep the client's cost per MB low. Brokers handle batches, whatever the size of their records.
RECORD = os.urandom(50_000)
PRODUCED_RECORD = RECORD[:16_000]
TOPIC = "bench"
TIERED = {"remote.storage.enable": "true", "retention.ms": "-1"}
ONLY_REMOTE = {**TIERED, "local.retention.ms": "1", "segment.bytes": str(REMOTE_SEGMENT_BYTES)}
OPERATIONS, REMOTE_BYTES = "chronik_remote_operations_total", "chronik_remote_log_bytes"
PENDING_BYTES = "chronik_remote_pending_bytes"
CACHE_MIB = 128
# Local retention waits for a checkpoint, by default for up to 30 s. Only for nodes that are being filled.
FREQUENT_CHECKPOINTS = "--checkpoint-interval-ms=1000"


def progress(text: str) -> None:
    if sys.stderr.isatty():
        print(f"\r\033[K{text}", end="", file=sys.stderr, flush=True)


def client_config(server: Server) -> dict[str, Any]:
    return {"bootstrap.servers": server.address, "log_level": 2, "socket.nagle.disable": True}


def create_topic(server: Server, config: Mapping[str, str], name: str = TOPIC, partitions: int = 1) -> None:
    admin = AdminClient(client_config(server))
    topic = NewTopic(name, partitions, replica_assignment=[[1]] * partitions, config=dict(config))
    admin.create_topics([topic], request_timeout=TIMEOUT_SECONDS, operation_timeout=TIMEOUT_SECONDS)[name].result()


def fill(server: Server, records: int, name: str = TOPIC, partitions: int = 1, value: bytes = RECORD) -> None:
    progress(f"writing {records * len(value) / MB:.0f} MB to {server.name}")
    errors: list[object] = []
    config = {"enable.idempotence": True, "queue.buffering.max.kbytes": 65536, "batch.size": 256 * 1024}
    config |= {"delivery.report.only.error": True, "message.timeout.ms": TIMEOUT_SECONDS * 1000}
    producer = Producer(client_config(server) | config | {"on_delivery": lambda error, _: errors.append(error)})
    sent = 0
    while sent < records and not errors:
        try:
            producer.produce(name, value, partition=sent % partitions)
            sent += 1
        except BufferError:
            producer.poll(0.005)
    if producer.flush(TIMEOUT_SECONDS) or errors:
        raise BenchmarkError(f"writing to {server.name} failed: {errors[:1]}")


def produce_at_rate(producer: Any, mb_per_second: float, seconds: float) -> list[float]:
    """Returns the sorted latencies in ms. They start at the scheduled send time, so stalls count in full."""
    latencies: list[float] = []
    interval = len(PRODUCED_RECORD) / MB / mb_per_second
    count, start = max(1, round(seconds / interval)), time.monotonic()

    def delivered(due: float, error: object, _: object) -> None:
        if not error:
            latencies.append((time.monotonic() - due) * 1000)

    for number in range(count):
        due = start + number * interval
        while (early := due - time.monotonic()) > 0:
            producer.poll(max(early, 0.001))  # shorter timeouts are rounded to 0, and would spin
        producer.produce(TOPIC, PRODUCED_RECORD, partition=0, on_delivery=partial(delivered, due))
    producer.flush(TIMEOUT_SECONDS)
    if len(latencies) < count:
        raise BenchmarkError(f"{count - len(latencies)} of {count} records were not acknowledged")
    return sorted(latencies)


class Reader:
    """A connected consumer of a range of offsets, which fails unless it gets each of them in order."""

    def __init__(self, server: Server, first: int, end: int, queue_kib: int) -> None:
        config = {"group.id": "bench", "enable.auto.commit": False, "auto.offset.reset": "error"}
        config |= {"fetch.queue.backoff.ms": 10, "queued.max.messages.kbytes": queue_kib}
        self.consumer = Consumer(client_config(server) | config)
        self.next, self.end = first, end
        self.consumer.list_topics(TOPIC, timeout=TIMEOUT_SECONDS)

    def start(self) -> None:
        self.consumer.assign([TopicPartition(TOPIC, 0, self.next)])
        self.deadline = time.monotonic() + TIMEOUT_SECONDS

    def poll(self, count: int, timeout: float) -> bool:
        """Returns whether records remain."""
        for message in self.consumer.consume(min(count, self.end - self.next), timeout):
            if message.error() or message.offset() != self.next or len(message) != len(RECORD):
                raise BenchmarkError(f"expected offset {self.next}, got {message.error() or message.offset()}")
            self.next += 1
        if time.monotonic() > self.deadline:
            raise BenchmarkError(f"reading timed out at offset {self.next} of {self.end}")
        if self.next == self.end:
            self.consumer.unassign()
        return self.next < self.end

    def close(self) -> None:
        self.consumer.close()


class Meter:
    """Measures the time since its creation, and the share of a core that each process has used."""

    def __init__(self, **servers: Server) -> None:
        self.clocks: dict[str, Callable[[], float]] = {name: server.cpu_seconds for name, server in servers.items()}
        self.clocks["client"] = time.process_time
        self.before = {name: clock() for name, clock in self.clocks.items()}
        self.start = time.monotonic()

    def seconds(self) -> float:
        return time.monotonic() - self.start

    def cores(self) -> Figures:
        return {f"{name}_cores": (now() - self.before[name]) / self.seconds() for name, now in self.clocks.items()}


class Row:
    """The servers and the results of one row. Each method in `ROWS` measures one."""

    def __init__(self, name: str, options: argparse.Namespace, stack: ExitStack, work: Path) -> None:
        self.name, self.options, self.stack, self.work = name, options, stack, work
        self.samples: dict[str, dict[str, list[float]]] = {}
        self.targets: list[dict[str, Any]] = []
        self.slow = f"minio+{options.latency_ms:g}ms"

    def node(self, stack: ExitStack | None = None) -> Chronik:
        return Chronik(stack or self.stack, self.work, self.options.binary)

    def store(self) -> tuple[Minio, Proxy]:
        minio = Minio(self.stack, self.work, self.options.minio)
        return minio, Proxy(self.stack, self.work, minio, self.options.latency_ms)

    def history(self, server: Chronik | Kafka) -> int:
        """Writes a partition, waits until none of it is local, and returns its number of records."""
        records = int(self.options.read_mb * MB / len(RECORD))
        create_topic(server, ONLY_REMOTE)
        fill(server, records)
        progress(f"{self.name}: waiting for the uploads of {server.name}")
        server.until("all records were only remote", lambda: server.local_bytes(TOPIC) == 0)
        return records

    def rounds(self, sides: Mapping[str, Callable[[], Figures]]) -> None:
        for number in range(self.options.rounds):
            for side in reversed(list(sides)) if number % 2 else sides:
                progress(f"{self.name}: round {number + 1} of {self.options.rounds}, {side}")
                os.sync()  # earlier writes must not be written back during the measurement
                for figure, value in sides[side]().items():
                    self.samples.setdefault(side, {}).setdefault(figure, []).append(value)

    def median(self, side: str, figure: str) -> float:
        return statistics.median(self.samples[side][figure])

    def target(self, name: str, value: float, relation: str, limit: float) -> None:
        met = value <= limit if relation == "<=" else value >= limit
        self.targets.append({"name": name, "value": value, "target": f"{relation} {limit:g}", "met": met})

    def ratio(self, figure: str, side: str, other: str, relation: str, limit: float) -> None:
        value = self.median(side, figure) / self.median(other, figure)
        self.target(f"{figure}: {side} / {other}", value, relation, limit)

    def produce(self) -> None:
        def measure(store: Server | Path | None) -> Figures:
            with ExitStack() as stack:
                node = self.node(stack).start(store)
                create_topic(node, TIERED if store else {})
                producer = Producer(client_config(node) | {"acks": "all", "linger.ms": 1})
                warm_up = len(produce_at_rate(producer, self.options.produce_rate, 1))

                def wait_for_uploads(records: int) -> None:
                    size = records * len(PRODUCED_RECORD)
                    if store:
                        node.until("the uploads ended", lambda: node.metric(REMOTE_BYTES) >= size, 0.25)

                wait_for_uploads(warm_up)
                cpu, meter = node.cpu_seconds(), Meter()
                latencies = produce_at_rate(producer, self.options.produce_rate, self.options.produce_seconds)
                size = len(latencies) * len(PRODUCED_RECORD) / MB
                figures = {"mb_per_s": size / meter.seconds(), "p99_ms": latencies[len(latencies) * 99 // 100]}
                figures |= meter.cores()
                wait_for_uploads(warm_up + len(latencies))
                del producer  # it would log the node's exit
                return {"cpu_ms_per_mb": (node.cpu_seconds() - cpu) * 1000 / size, **figures}

        stores: dict[str, Server | Path | None] = {"off": None, "file": self.work / "bucket"}
        stores[self.slow] = self.store()[1]
        self.rounds({side: partial(measure, store) for side, store in stores.items()})
        for side in ("file", self.slow):
            self.ratio("cpu_ms_per_mb", side, "off", "<=", 1.3)
            self.ratio("p99_ms", side, "off", "<=", 1.5)

    def read(self) -> None:
        def measure(broker: Server, **others: Server) -> Figures:
            with closing(Reader(broker, 0, records, 65536)) as reader:
                time.sleep(0.3)  # lets the client finish connecting
                meter = Meter(broker=broker, **others)
                reader.start()
                while reader.next == 0:
                    reader.poll(1, 1)
                first_ms = meter.seconds() * 1000
                while reader.poll(100, 1):
                    pass
                rate = records * len(RECORD) / MB / meter.seconds()
                return {"mb_per_s": rate, "first_record_ms": first_ms, **meter.cores()}

        def cold(node: Chronik, store: Server | Path, **others: Server) -> Figures:
            return measure(node.start(store), **others)

        minio, proxy = self.store()
        # Compared with MinIO alone, this shows what the proxy itself costs.
        control = Proxy(self.stack, self.work, minio, 0)
        on_file, on_s3 = (self.node().start(store, FREQUENT_CHECKPOINTS) for store in (self.work / "bucket", minio))
        records = self.history(on_file)
        self.history(on_s3)
        sides: dict[str, Callable[[], Figures]] = {"file": partial(cold, on_file, self.work / "bucket")}
        if self.options.kafka_home:
            progress("read: starting Kafka")
            kafka = Kafka(self.stack, self.work, self.options.kafka_home)
            self.history(kafka)
            for number in range(self.options.kafka_warm_ups):
                progress(f"read: warming up Kafka, {number + 1} of {self.options.kafka_warm_ups}")
                measure(kafka)
            sides["kafka"] = partial(measure, kafka)
        sides["minio"] = partial(cold, on_s3, minio, minio=minio)
        sides["minio+proxy"] = partial(cold, on_s3, control, minio=minio, proxy=control)
        sides[self.slow] = partial(cold, on_s3, proxy, minio=minio, proxy=proxy)
        self.rounds(sides)
        if self.options.kafka_home:
            self.ratio("mb_per_s", "file", "kafka", ">=", 1.5)
        self.ratio("mb_per_s", self.slow, "minio", ">=", 0.7)
        added = self.median(self.slow, "first_record_ms") - self.median("minio+proxy", "first_record_ms")
        # Noise makes the quotient fractional, but round trips are whole.
        self.target("round trips before the first record", round(added / self.options.latency_ms), "<=", 3)

    def move(self) -> None:
        proxy, nodes = self.store()[1], [self.node(), self.node()]
        peers = ",".join(f"{number}@{node.address}" for number, node in enumerate(nodes, 1))
        for number, node in enumerate(nodes, 1):
            node.start(proxy, f"--node-id={number}", f"--peers={peers}", mode="raft-cluster")
        for node in nodes:
            node.until("it was ready", lambda: node.get("/health/in-sync") is not None)
        records = int(self.options.move_mb * MB / len(RECORD))
        size, tail = records * len(RECORD), records // 20
        # Uploads are disabled before the last 5 % are written, so that every round has the same bytes to copy.
        create_topic(nodes[0], TIERED, "tiered")
        fill(nodes[0], records - tail, "tiered")
        create_topic(nodes[0], {}, "off")
        fill(nodes[0], records, "off")
        progress("move: waiting for the uploads")
        nodes[0].until("the uploads ended", lambda: nodes[0].metric(REMOTE_BYTES) >= (records - tail) * len(RECORD))
        nodes[0].cli("topic", "alter", "tiered", "--set", "remote.log.copy.disable=true")
        fill(nodes[0], tail, "tiered")
        admin = AdminClient(client_config(nodes[0]))

        def replicas(topic: str) -> tuple[int, list[int]]:
            partition = admin.list_topics(topic, timeout=30).topics[topic].partitions[0]
            return partition.leader, partition.replicas

        def measure(topic: str) -> Figures:
            time.sleep(1)  # lets the previous source delete its replica
            to = 3 - replicas(topic)[0]
            target, meter = nodes[to - 1], Meter()
            target.cli("topic", "reassign", topic, "--replicas", f"0={to}")
            target.until("the reassignment ended", lambda: replicas(topic) == (to, [to]), 0.02)
            seconds = meter.seconds()
            target.until("it reported the partition", lambda: target.local_bytes(topic) > 0)
            copied = target.local_bytes(topic)
            return {"seconds": seconds, "copied_mb": copied / MB, "copied_percent": copied * 100 / size}

        self.rounds({topic: partial(measure, topic) for topic in ("off", "tiered")})
        self.ratio("seconds", "tiered", "off", "<=", 0.1)

    def readers(self) -> None:
        minio, proxy = self.store()
        node = self.node().start(minio, FREQUENT_CHECKPOINTS)
        records, count = self.history(node), self.options.readers

        def measure() -> Figures:
            node.start(proxy, f"--remote-cache-bytes={CACHE_MIB * MIB}")
            with ExitStack() as stack:
                ranges = [(records * at // count, records * (at + 1) // count) for at in range(count)]
                readers = [stack.enter_context(closing(Reader(node, *offsets, 1024))) for offsets in ranges]
                before, meter = node.memory_mib(), Meter(broker=node, minio=minio, proxy=proxy)
                cached = sampled = 0.0
                for reader in readers:
                    reader.start()
                while readers := [reader for reader in readers if reader.poll(100, 0)]:
                    time.sleep(0.02)
                    if meter.seconds() > sampled + 0.2:
                        cached, sampled = max(cached, node.metric("chronik_remote_cache_bytes")), meter.seconds()
                size, peak = records * len(RECORD) / MB, node.memory_mib("VmHWM")
                figures = {"mb_per_s": size / meter.seconds(), **meter.cores()}
                figures["gets_per_mb"] = node.metric(OPERATIONS, '"get"') / size
                figures["peak_cache_mib"] = max(cached, node.metric("chronik_remote_cache_bytes")) / MIB
                return {"peak_resident_mib": peak, "resident_growth_mib": peak - before, **figures}

        self.rounds({self.slow: measure})
        for figure in ("peak_cache_mib", "resident_growth_mib"):
            self.target(f"{figure}, maximum, against the cache's budget", max(self.samples[self.slow][figure]), "<=", CACHE_MIB)

    def idle(self) -> None:
        tiered, off = self.node().start(self.store()[1]), self.node().start(None)
        partitions = self.options.idle_partitions
        written = min(self.options.idle_written, partitions)
        for node, config in ((tiered, TIERED), (off, {})):
            progress(f"idle: creating {partitions} partitions")
            for first in range(0, partitions, 1000):
                count, filled = min(1000, partitions - first), min(1000, written - first)
                create_topic(node, config, f"{TOPIC}-{first}", count)
                if filled > 0:
                    fill(node, filled, f"{TOPIC}-{first}", filled, RECORD[:1000])
        progress("idle: waiting for the uploads")
        tiered.until("the uploads ended", lambda: tiered.metric(REMOTE_BYTES) >= written * 1000, 1)
        # The recovery point follows the last upload. A node that never settles is measured anyway.
        for _ in range(10):
            before = tiered.metric(OPERATIONS)
            time.sleep(3 * UPLOAD_INTERVAL_SECONDS)
            if tiered.metric(OPERATIONS) == before and not tiered.metric(PENDING_BYTES):
                break

        def measure(node: Chronik) -> Figures:
            nonlocal before
            meter = Meter(broker=node)
            time.sleep(self.options.idle_seconds)
            figures = {"resident_mib": node.memory_mib(), "cpu_ms_per_s": meter.cores()["broker_cores"] * 1000}
            operations = node.metric(OPERATIONS) if node is tiered else before
            # Counted since the previous sample, so that no request falls between two rounds.
            figures["store_operations"], before = operations - before, operations
            return figures

        before = tiered.metric(OPERATIONS)
        self.rounds({"off": partial(measure, off), "tiered": partial(measure, tiered)})

    def slow_writes(self) -> None:
        partitions, intervals = self.options.slow_partitions, self.options.slow_intervals

        def measure(binary: Path) -> Figures:
            with ExitStack() as stack:
                bucket = Path(tempfile.mkdtemp(dir=self.work))
                node = Chronik(stack, self.work, binary).start(bucket)
                create_topic(node, TIERED, partitions=partitions)
                producer = Producer(client_config(node))
                for interval in range(1, intervals + 1):
                    for partition in range(partitions):
                        producer.produce(TOPIC, RECORD[:200], partition=partition)
                    if producer.flush(TIMEOUT_SECONDS):
                        raise BenchmarkError(f"writing in interval {interval} timed out")
                    time.sleep(UPLOAD_INTERVAL_SECONDS)
                    node.until("the uploads ended", lambda: not node.metric(PENDING_BYTES), 0.25)
                del producer  # it would log the node's exit
                figures = {"requests": node.metric(OPERATIONS), "gets": node.metric(OPERATIONS, '"get"')}
                return {**figures, "objects": sum(path.is_file() for path in bucket.rglob("*"))}

        self.rounds({"baseline": partial(measure, self.options.baseline), "new": partial(measure, self.options.binary)})

    def memory(self) -> None:
        def measure(binary: Path) -> Figures:
            with ExitStack() as stack:
                node = Chronik(stack, self.work, binary).start(None)
                time.sleep(2)
                return {"resident_mib": node.memory_mib(), "anonymous_mib": node.memory_mib("RssAnon")}

        self.rounds({"baseline": partial(measure, self.options.baseline), "off": partial(measure, self.options.binary)})
        added = self.median("off", "resident_mib") - self.median("baseline", "resident_mib")
        self.target("resident_mib: off - baseline", added, "<=", 1)


ROWS = {row.__name__: row for row in (Row.produce, Row.read, Row.move, Row.readers, Row.idle, Row.memory)}
ROWS["slow"] = Row.slow_writes
# These rows need --baseline, and no MinIO.
BASELINE_ROWS = {"slow", "memory"}


def positive(text: str) -> int:
    if not text.isdecimal() or int(text) < 1:
        raise argparse.ArgumentTypeError(f"{text} is not a positive integer")
    return int(text)


def program(text: str) -> Path:
    if not (found := shutil.which(text)):
        raise argparse.ArgumentTypeError(f"{text} is not an executable")
    return Path(found).absolute()


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary", type=program, help="the chronik binary")
    parser.add_argument("--baseline", type=program, help="an earlier binary; without it, the rows slow and memory are skipped")
    parser.add_argument("--kafka-home", type=Path, help="Apache Kafka; without it, the row read has no peer")
    parser.add_argument("--minio", type=program, help="the minio binary (default: from PATH)")
    parser.add_argument("--row", help="rows, separated by commas (default: all)")
    parser.add_argument("--dir", type=Path, help="where data goes; needs 4 times --move-mb (default: TMPDIR)")
    parser.add_argument("--json", action="store_true", help="print JSON with every sample instead of tables")
    for flag, default, meaning in (
        ("--rounds", 3, "rounds per row"),
        ("--latency-ms", 30, "the time that the proxy adds to a round trip"),
        ("--produce-rate", 50, "produce: MB/s"),
        ("--produce-seconds", 4, "produce: duration, after 1 s of warm-up"),
        ("--read-mb", 1000, "read, readers: the partition's size"),
        ("--kafka-warm-ups", 5, "read: Kafka's unmeasured reads of the partition"),
        ("--move-mb", 5000, "move: the partition's size"),
        ("--readers", 200, "readers: consumers"),
        ("--idle-partitions", 10_000, "idle: partitions"),
        ("--idle-written", 500, "idle: how many of them have an uploaded record; the others are empty"),
        ("--idle-seconds", 3, "idle: duration of a sample"),
        ("--slow-partitions", 200, "slow: partitions"),
        ("--slow-intervals", 70, "slow: records per partition"),
    ):
        parser.add_argument(flag, type=positive, default=default, metavar="N", help=f"{meaning} (default: {default})")
    options = parser.parse_args()
    possible = [row for row in ROWS if row not in BASELINE_ROWS or options.baseline]
    options.row = options.row.split(",") if options.row else possible
    if unknown := [row for row in options.row if row not in ROWS]:
        parser.error(f"unknown row {unknown[0]}; the rows are {', '.join(ROWS)}")
    if BASELINE_ROWS.intersection(options.row) and not options.baseline:
        parser.error("the rows slow and memory need --baseline")
    if "readers" in options.row and options.read_mb * MB // len(RECORD) < options.readers:
        parser.error("--read-mb is too small for --readers: each needs a record")
    if options.dir and not options.dir.is_dir():
        parser.error(f"--dir {options.dir} is not a directory")
    options.minio = options.minio or shutil.which("minio")
    if not options.minio and not BASELINE_ROWS.issuperset(options.row):
        parser.error("minio is not on PATH; pass --minio")
    options.kafka_jar = None
    if options.kafka_home:
        options.kafka_jar = next((jar.name for jar in options.kafka_home.glob("libs/kafka-storage-*-test-fixtures.jar")), None)
        if not options.kafka_jar:
            parser.error(f"{options.kafka_home}/libs has no test-fixtures jar of kafka-storage; see --help")
    return options


def summary(values: list[float]) -> dict[str, Any]:
    return {"min": min(values), "median": statistics.median(values), "max": max(values), "samples": values}


def print_row(name: str, result: dict[str, Any]) -> None:
    title = f"{name} ({result['seconds']:.0f} s)"
    print(f"\n{title:<38}{'min':>10}{'median':>10}{'max':>10}")
    for side, figures in result["sides"].items():
        for figure, values in figures.items():
            print(f"  {side:<14}{figure:<22}" + "".join(f"{values[key]:>10.2f}" for key in ("min", "median", "max")))
    for target in result["targets"]:
        print(f"  {'met' if target['met'] else 'MISSED':<8}{target['name']} = {target['value']:.3g} ({target['target']})")
    sys.stdout.flush()


def main() -> int:
    options = parse_options()
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # stops the servers, as Ctrl-C does
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    versions = {"chronik": run(options.binary, "--version"), "kafka": options.kafka_jar}
    versions["minio"] = options.minio and run(options.minio, "--version").splitlines()[0]
    if not options.json:
        print("\n".join(f"{name}: {version or 'not measured'}" for name, version in versions.items()))
    results: dict[str, dict[str, Any]] = {}
    for name in options.row:
        start, error = time.monotonic(), None
        with ExitStack() as stack:
            work = stack.enter_context(tempfile.TemporaryDirectory(prefix="tiered-storage-", dir=options.dir))
            row = Row(name, options, stack, Path(work).absolute())
            try:
                ROWS[name](row)
            except (BenchmarkError, KafkaException, OSError, subprocess.TimeoutExpired) as failure:
                error = str(failure)
        progress("")
        sides = {side: {key: summary(values) for key, values in figures.items()} for side, figures in row.samples.items()}
        results[name] = {"sides": sides, "targets": row.targets, "seconds": time.monotonic() - start, "error": error}
        if not options.json:
            print_row(name, results[name])
        if error:
            print(f"the row {name} failed: {error}", file=sys.stderr)
    if options.json:
        report = {"versions": versions, "cores": os.cpu_count(), "options": vars(options), "rows": results}
        print(json.dumps(report, indent=2, default=str))
    return int(any(result["error"] for result in results.values()))


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit(130)

#!/usr/bin/env python3
"""Measures the backfill of an Iceberg table, beside Kafka Connect's Iceberg sink. Figures are minimum, median and maximum.

    benchmarks/tables.py target/release/chronik    # built with --features tables

  cpu      CPU time per record of copying one Avro topic to a table in a directory: the node's for its own table, and
           the worker's plus the node's for the sink. The two alternate, after one round of warm-up
  latency  a producer with a fixed rate and acks=all on another topic, with and without a backfill
  memory   a new node's resident memory while 1,000 topics of 2,000 records each get a table at the same time

Both tables are partitioned by day, use Zstandard at level 1, and have one writing thread. Only Chronik's has the
`_kafka_*` columns. The sink commits every 5 s. Its fixed cost, that of a connector which copies one record per
partition, is reported apart and not included in its other figures, which therefore need millions of records.

Needs Linux, Python 3.14 and confluent-kafka, and for the row cpu JDK 25 and Maven.
"""

import argparse
import http.client
import json
import os
import random
import shutil
import signal
import statistics
import struct
import subprocess
import sys
import tempfile
import threading
import time
import uuid
from collections import defaultdict
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from functools import partial
from pathlib import Path
from typing import Any

from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewTopic
from servers import JVM_OPTIONS, TIMEOUT_SECONDS, BenchmarkError, Chronik, Server, run
from tiered_storage import client_config, progress, summary

TOPIC, TINY_TOPIC, PACED_TOPIC = "events", "tiny", "paced"
PARTITIONS = 6
MANY_TABLES, RECORDS_OF_EACH = 1000, 2000
SINK_PROJECT = Path(__file__).with_name("iceberg_sink")
SINK_COMMIT_INTERVAL_MS = 5000
FIELDS = {
    "id": "long",
    "created_at": {"type": "long", "logicalType": "timestamp-millis"},
    "user_id": "long",
    "session": "string",
    "action": "string",
    "url": "string",
    "user_agent": "string",
    "amount": "double",
    "quantity": "int",
    "is_mobile": "boolean",
}
SCHEMA = json.dumps({"type": "record", "name": "Event", "fields": [{"name": name, "type": of} for name, of in FIELDS.items()]})
FIRST_TIMESTAMP_MS = 1_767_225_600_000

type Samples = defaultdict[str, list[float]]


def request(server: Server, method: str, path: str, body: object = None) -> Any:
    with closing(http.client.HTTPConnection(server.address, timeout=TIMEOUT_SECONDS)) as connection:
        connection.request(method, path, None if body is None else json.dumps(body), {"Content-Type": "application/json"})
        response = connection.getresponse()
        if response.status >= 300:
            raise BenchmarkError(f"{method} {path} failed: {response.read()!r}")
        return json.loads(response.read() or "null")


def avro_long(number: int) -> bytes:
    """`number` must not be negative."""
    encoded, rest = bytearray(), number << 1
    while rest > 0x7F:
        encoded.append(rest & 0x7F | 0x80)
        rest >>= 7
    encoded.append(rest)
    return bytes(encoded)


def avro_string(text: str) -> bytes:
    return avro_long(len(text)) + text.encode()


def events(schema_id: int, count: int) -> Iterator[tuple[int, bytes]]:
    """Yields timestamps and values of about 200 bytes. Their fields range from a few distinct values to unique ones."""
    rng, header = random.Random(1), b"\0" + schema_id.to_bytes(4)
    actions = [avro_string(name) for name in ["view", "click", "add-to-cart", "purchase", "search"]]
    agent = "Mozilla/5.0 (X11; Linux x86_64; rv:{0}.0) Gecko/20100101 Firefox/{0}.0"
    agents = [avro_string(agent.format(version)) for version in range(100, 150)]
    for number in range(count):
        timestamp = FIRST_TIMESTAMP_MS + number
        fields = [
            avro_long(number),
            avro_long(timestamp),
            avro_long(rng.getrandbits(24)),
            avro_string(str(uuid.UUID(int=rng.getrandbits(128)))),
            rng.choice(actions),
            avro_string(f"https://shop.example.com/products/{rng.getrandbits(20)}?campaign={rng.getrandbits(8)}"),
            rng.choice(agents),
            struct.pack("<d", rng.getrandbits(16) / 100),
            avro_long(rng.getrandbits(3)),
            bytes([rng.getrandbits(1)]),
        ]
        yield timestamp, header + b"".join(fields)


def fill(node: Chronik, topic: str, records: int) -> float:
    """Returns the mean size of the values."""
    progress(f"writing {records} records")
    node.cli("topic", "create", topic, f"--partitions={PARTITIONS}")
    node.cli("topic", "alter", topic, "--set=retention.ms=-1")
    schema_id = request(node, "POST", f"/subjects/{topic}-value/versions", {"schema": SCHEMA})["id"]
    errors: list[object] = []
    config = {"enable.idempotence": True, "linger.ms": 100, "batch.size": 256 * 1024, "delivery.report.only.error": True}
    producer, size = Producer(client_config(node) | config | {"on_delivery": lambda error, _: errors.append(error)}), 0
    for number, (timestamp, value) in enumerate(events(schema_id, records)):
        if number % 50_000 == 0:  # the queue holds 100,000
            producer.flush(TIMEOUT_SECONDS)
        producer.produce(topic, value, partition=number % PARTITIONS, timestamp=timestamp)
        size += len(value)
    if producer.flush(TIMEOUT_SECONDS) or errors:
        raise BenchmarkError(f"writing the records failed: {errors[:1]}")
    return size / records


def committed_rows(metadata_file: Path) -> int:
    metadata = json.loads(metadata_file.read_text())
    current = [one for one in metadata.get("snapshots", []) if one["snapshot-id"] == metadata["current-snapshot-id"]]
    return int(current[0]["summary"]["total-records"]) if current else 0


def check_rows(writer: str, rows: int, records: int) -> None:
    if rows != records:
        raise BenchmarkError(f"the table of {writer} has {rows} rows instead of {records}")


def backfill(node: Chronik, records: int) -> None:
    node.cli("topic", "alter", TOPIC, "--set=table.enable=true")
    (status,) = json.loads(node.cli("table", "sync", TOPIC, "--json"))["tables"]
    check_rows("chronik", committed_rows(Path(status["metadata_location"].removeprefix("file://"))), records)


def drop_table(node: Chronik) -> None:
    node.cli("topic", "alter", TOPIC, "--set=table.enable=false")
    node.cli("table", "drop", TOPIC)


class ConnectWorker(Server):
    """A standalone worker. Each copy has its own connector and table."""

    def __init__(self, stack: ExitStack, parent: Path, node: Chronik) -> None:
        super().__init__(stack, parent, "connect")
        self.node, self.copies = node, 0
        properties = self.home / "worker.properties"
        properties.write_text(f"""\
bootstrap.servers={node.address}
listeners=http://{self.address}
offset.storage.file.filename={self.home}/offsets
key.converter=org.apache.kafka.connect.converters.ByteArrayConverter
value.converter=org.apache.kafka.connect.converters.ByteArrayConverter
plugin.discovery=service_load
# Without new records, the task looks at its control topic only this often.
offset.flush.interval.ms=500
""")
        java = ["java", *JVM_OPTIONS, "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", self.install()]
        self.spawn([*java, "org.apache.kafka.connect.cli.ConnectStandalone", properties])
        self.until("it was ready", lambda: self.get("/health"))

    def install(self) -> str:
        """Returns the class path."""
        progress("installing Kafka Connect")
        listing, classes = self.home / "classpath", self.home / "classes"
        maven = ["mvn", "-B", "-q", f"--file={SINK_PROJECT}/pom.xml", "dependency:build-classpath", f"-Dmdep.outputFile={listing}"]
        # Unlike the servers, Maven needs the user's environment.
        if subprocess.run(maven, stdout=sys.stderr).returncode:
            raise BenchmarkError("Maven could not install Kafka Connect and the sink")
        run("javac", "-proc:none", "-cp", listing.read_text(), "-d", classes, SINK_PROJECT / "AvroConverter.java")
        (services := classes / "META-INF" / "services").mkdir(parents=True)
        (services / "org.apache.kafka.connect.storage.Converter").write_text("AvroConverter\n")
        return f"{classes}:{listing.read_text()}"

    def copy(self, topic: str, records: int) -> None:
        self.copies += 1
        self.connector = name = f"copy{self.copies}"
        self.node.cli("topic", "create", f"{name}-control", "--partitions=1")
        config = {
            "connector.class": "org.apache.iceberg.connect.IcebergSinkConnector",
            "tasks.max": 1,
            "topics": topic,
            "value.converter": "AvroConverter",
            "value.converter.schema": SCHEMA,
            "iceberg.catalog.type": "hadoop",
            "iceberg.catalog.warehouse": f"file://{self.home}/warehouse",
            # Hadoop's default also writes checksum files.
            "iceberg.hadoop.fs.file.impl": "org.apache.hadoop.fs.RawLocalFileSystem",
            "iceberg.kafka.bootstrap.servers": self.node.address,
            "iceberg.control.topic": f"{name}-control",
            "iceberg.control.commit.interval-ms": SINK_COMMIT_INTERVAL_MS,
            "iceberg.tables": f"topics.{name}",
            "iceberg.tables.auto-create-enabled": True,
            "iceberg.tables.default-partition-by": "day(created_at)",
            "iceberg.tables.write-props.write.parquet.compression-level": 1,
        }
        request(self, "PUT", f"/connectors/{name}/config", {key: str(value) for key, value in config.items()})
        self.until("the table had all records", lambda: self.rows() >= records)
        check_rows("the sink", self.rows(), records)

    def rows(self) -> int:
        # Asking the worker for the task's state would cost it CPU time.
        if "unrecoverable exception" in (log := self.log()):
            raise BenchmarkError(f"the sink's task failed:\n{log}")
        files = (self.home / "warehouse" / "topics" / self.connector / "metadata").glob("v*.metadata.json")
        latest = max(files, key=lambda file: int(file.name[1:].split(".")[0]), default=None)
        return committed_rows(latest) if latest else 0

    def drop_table(self) -> None:
        request(self, "DELETE", f"/connectors/{self.connector}")
        shutil.rmtree(self.home / "warehouse")


def measure(servers: list[Server], work: Callable[[], None]) -> tuple[float, list[float]]:
    """Returns the seconds that `work` takes, and the CPU time of each server."""
    start, before = time.monotonic(), [server.cpu_seconds() for server in servers]
    work()
    return time.monotonic() - start, [server.cpu_seconds() - earlier for server, earlier in zip(servers, before)]


def cpu(stack: ExitStack, node: Chronik, options: argparse.Namespace, samples: Samples) -> None:
    worker, micros = ConnectWorker(stack, node.home.parent, node), 1e6 / options.records
    fill(node, TINY_TOPIC, PARTITIONS)
    for number in range(options.rounds + 1):
        progress(f"cpu: round {number}" if number else "cpu: warm-up")
        own_seconds, (own,) = measure([node], partial(backfill, node, options.records))
        drop_table(node)
        sink_seconds, total = measure([node, worker], partial(worker.copy, TOPIC, options.records))
        worker.drop_table()
        _, fixed = measure([node, worker], partial(worker.copy, TINY_TOPIC, PARTITIONS))
        worker.drop_table()
        fetches, sink = (whole - part for whole, part in zip(total, fixed))
        figures = {
            "chronik_cpu_us_per_record": own * micros,
            "sink_cpu_us_per_record": (sink + fetches) * micros,
            "sink_worker_cpu_us_per_record": sink * micros,
            "sink_broker_cpu_us_per_record": fetches * micros,
            "sink_fixed_cpu_seconds": sum(fixed),
            "cpu_ratio": own / (sink + fetches),
            "chronik_seconds": own_seconds,
            "sink_seconds": sink_seconds,
        }
        for name, value in figures.items() if number else ():
            samples[name].append(value)


def produce_until(producer: Any, rate: int, is_done: Callable[[], bool]) -> list[float]:
    """Returns the latencies in ms. They start at the scheduled send time, so stalls count in full."""
    latencies: list[float] = []
    sent, value, is_stopped = 0, os.urandom(200), threading.Event()

    def delivered(due: float, error: object, _: object) -> None:
        if not error:
            latencies.append((time.monotonic() - due) * 1000)

    def poll() -> None:
        while not is_stopped.is_set():
            producer.poll(0.1)

    with ThreadPoolExecutor() as pool, ExitStack() as stack:
        stack.callback(is_stopped.set)
        pool.submit(poll)
        start = time.monotonic()
        while not is_done():
            due = start + sent / rate
            time.sleep(max(due - time.monotonic(), 0))
            producer.produce(PACED_TOPIC, value, partition=0, on_delivery=partial(delivered, due))
            sent += 1
        producer.flush(TIMEOUT_SECONDS)
    if len(latencies) < sent:
        raise BenchmarkError(f"{sent - len(latencies)} of {sent} records were not acknowledged")
    return latencies


def latency(_: ExitStack, node: Chronik, options: argparse.Namespace, samples: Samples) -> None:
    node.cli("topic", "create", PACED_TOPIC, "--partitions=1")
    producer = Producer(client_config(node) | {"acks": "all", "linger.ms": 0})

    def alone(seconds: float) -> list[float]:
        end = time.monotonic() + seconds
        return produce_until(producer, options.rate, lambda: time.monotonic() > end)

    def beside_backfills(seconds: float) -> list[float]:
        latencies: list[float] = []
        while len(latencies) < seconds * options.rate:
            with ThreadPoolExecutor() as pool:
                running = pool.submit(backfill, node, options.records)
                latencies += produce_until(producer, options.rate, running.done)
                running.result()
            drop_table(node)
        return latencies

    alone(1)
    for number in range(1, options.rounds + 1):
        for name, side in [("alone", alone), ("backfill", beside_backfills)]:
            progress(f"latency: round {number}, {name}")
            os.sync()  # the writeback of earlier steps would delay this one's fsyncs
            percentiles = statistics.quantiles(side(options.seconds), n=100, method="inclusive")
            samples[f"{name}_p50_ms"].append(percentiles[49])
            samples[f"{name}_p99_ms"].append(percentiles[98])


def memory(_: ExitStack, other: Chronik, options: argparse.Namespace, samples: Samples) -> None:
    for number in range(1, options.rounds + 1):
        with ExitStack() as stack:
            parent = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=other.home.parent)))
            node, bucket = Chronik(stack, parent, other.binary), f"--remote-storage-url=file://{parent}/bucket"
            topics = [f"{TOPIC}-{index}" for index in range(MANY_TABLES)]
            progress(f"memory: round {number}")
            fill_many(node.start(None, bucket), topics)
            # The restart frees the memory of the writes.
            samples["without_tables_mib"].append(node.start(None, bucket).memory_mib())
            admin, start = AdminClient(client_config(node)), time.monotonic()
            enable = [ConfigEntry("table.enable", "true", incremental_operation=AlterConfigOpType.SET)]
            changes = admin.incremental_alter_configs([ConfigResource("topic", name, incremental_configs=enable) for name in topics])
            for change in changes.values():
                change.result()

            def has_all(node: Chronik = node) -> bool:
                return all(table["rows"] == RECORDS_OF_EACH for table in request(node, "GET", "/v1/tables")["tables"])

            node.until("the tables had all records", has_all, interval=1)
            samples["tables_seconds"].append(time.monotonic() - start)
            samples["tables_peak_mib"].append(node.memory_mib("VmHWM"))


def fill_many(node: Chronik, topics: list[str]) -> None:
    admin, producer = AdminClient(client_config(node)), Producer(client_config(node))
    for created in admin.create_topics([NewTopic(name, 1, config={"retention.ms": "-1"}) for name in topics]).values():
        created.result()
    (schema_id,) = {request(node, "POST", f"/subjects/{name}-value/versions", {"schema": SCHEMA})["id"] for name in topics}
    records = list(events(schema_id, RECORDS_OF_EACH))
    producer.list_topics(timeout=TIMEOUT_SECONDS)
    for name in topics:
        for timestamp, value in records:
            producer.produce(name, value, timestamp=timestamp)
        producer.flush(TIMEOUT_SECONDS)


ROWS = {"cpu": cpu, "latency": latency, "memory": memory}


def positive(text: str) -> int:
    if (number := int(text)) < 1:
        raise argparse.ArgumentTypeError("must be at least 1")
    return number


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary", type=Path, help="the chronik binary")
    parser.add_argument("--row", choices=ROWS, action="append", help="default: all")
    parser.add_argument("--records", type=positive, default=3_000_000, help="in the topic (default: %(default)s)")
    parser.add_argument("--rounds", type=positive, default=3, help="default: %(default)s")
    parser.add_argument("--rate", type=positive, default=1000, help="the producer's records per second (default: %(default)s)")
    parser.add_argument("--seconds", type=positive, default=10, help="of each latency measurement, at least (default: %(default)s)")
    parser.add_argument("--dir", type=Path, help="where the data goes (default: the temporary directory)")
    parser.add_argument("--json", action="store_true", help="print JSON, with every sample")
    return parser.parse_args()


def main() -> None:
    options, samples = parse_options(), defaultdict[str, list[float]](list)
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # stops the servers, as Ctrl-C does
    version = run(options.binary.resolve(), "--version")
    with ExitStack() as stack:
        parent = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="tables-", dir=options.dir))).absolute()
        node = Chronik(stack, parent, options.binary.resolve()).start(None, f"--remote-storage-url=file://{parent}/bucket")
        value_bytes = fill(node, TOPIC, options.records)
        for name in dict.fromkeys(options.row or ROWS):
            with ExitStack() as row_stack:
                ROWS[name](row_stack, node, options, samples)
    progress("")
    figures = {name: summary(values) for name, values in samples.items()}
    if options.json:
        report = {"version": version, "cores": os.cpu_count(), "options": vars(options), "value_bytes": value_bytes}
        print(json.dumps(report | {"figures": figures}, indent=2, default=str))
        return
    print(f"{version}\n{options.records} records of {value_bytes:.0f} bytes\n\n{'min':>42}{'median':>10}{'max':>10}")
    for name, values in figures.items():
        print(f"{name:<32}" + "".join(f"{values[key]:>10.2f}" for key in ("min", "median", "max")))


if __name__ == "__main__":
    try:
        main()
    except (BenchmarkError, OSError, subprocess.TimeoutExpired) as failure:
        sys.exit(f"the benchmark failed: {failure}")
    except KeyboardInterrupt:
        sys.exit(130)

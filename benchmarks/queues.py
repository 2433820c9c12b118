#!/usr/bin/env python3
"""Measures a share group's delayed records and single acknowledgements, and prints the figures as JSON.

Needs Linux, Python 3.14 and confluent-kafka.
"""

import argparse
import http.client
import json
import random
import sys
import tempfile
import time
from collections.abc import Iterable
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any

from confluent_kafka import Producer
from servers import TIMEOUT_SECONDS, BenchmarkError, Chronik

DELAYED, IN_FLIGHT, IDLE_SECONDS = 1_000_000, 2_000, 10
HOUR_MS = 3_600_000


def post(node: Chronik, action: str, body: dict[str, Any]) -> Any:
    with closing(http.client.HTTPConnection(node.address, timeout=TIMEOUT_SECONDS)) as connection:
        connection.request("POST", f"/v1/queues/workers/jobs/{action}", json.dumps(body), {"Content-Type": "application/json"})
        response = connection.getresponse()
        if response.status >= 300:
            raise BenchmarkError(f"{action} failed: {response.read()!r}")
        return json.loads(response.read() or "null")


def fill(node: Chronik, due_times: Iterable[int]) -> None:
    node.cli("topic", "create", "jobs", "--partitions=1")
    node.cli("group", "reset-offsets", "workers", "--share", "--topic=jobs", "--to-earliest", "--execute")
    producer = Producer({"bootstrap.servers": node.address, "log_level": 2, "queue.buffering.max.messages": 0})
    for due in due_times:
        producer.produce("jobs", b"job", headers={"due": str(due)})
    if producer.flush(TIMEOUT_SECONDS):
        raise BenchmarkError("the records were not acknowledged")


def delayed(node: Chronik) -> dict[str, float]:
    """Records with random due times in the next day precede one that is ready."""
    earliest = int(time.time() * 1000) + HOUR_MS
    fill(node, [*(earliest + random.randrange(24 * HOUR_MS) for _ in range(DELAYED)), 0])
    node.cli("group", "alter", "workers", "--set", "share.delay.header=due")
    node.start(None)  # the restart frees the producer's buffers
    memory, start = node.memory_mib("RssAnon"), time.monotonic()
    while not (ready := post(node, "receive?timeout=1000", {})["records"]):
        if time.monotonic() > start + TIMEOUT_SECONDS:
            raise BenchmarkError("the ready record was not delivered")
    seconds = time.monotonic() - start
    post(node, "acknowledge", {"receipts": [record["receipt"] for record in ready]})
    cpu = node.cpu_seconds()
    post(node, f"receive?timeout={IDLE_SECONDS * 1000}", {})
    return {
        "seconds_to_ready_record": seconds,
        "idle_cpu_percent": (node.cpu_seconds() - cpu) / IDLE_SECONDS * 100,
        "added_mib": node.memory_mib("RssAnon") - memory,
    }


def acknowledgements(node: Chronik) -> dict[str, float]:
    """All records are in flight, and are accepted one at a time in random order."""
    fill(node, [0] * IN_FLIGHT)
    receipts: list[str] = []
    while records := post(node, "receive?limit=500&timeout=1000", {})["records"]:
        receipts += [record["receipt"] for record in records]
    random.shuffle(receipts)
    state = "chronik_partition_size_bytes", 'topic="__consumer_offsets"'
    before = node.metric(*state)
    for receipt in receipts:
        post(node, "acknowledge", {"receipts": [receipt]})
    return {"in_flight": len(receipts), "bytes_each": (node.metric(*state) - before) / len(receipts)}


def main() -> None:
    rows = {"delayed": delayed, "acknowledgements": acknowledgements}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=Path, help="the chronik binary")
    parser.add_argument("--row", choices=rows, action="append", help="default: all")
    options = parser.parse_args()
    random.seed(1)
    for name in options.row or rows:
        if sys.stderr.isatty():
            print(f"measuring {name}", file=sys.stderr)
        with ExitStack() as stack:
            parent = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="queues-")))
            node = Chronik(stack, parent, options.binary.resolve()).start(None)
            print(json.dumps({"row": name, **rows[name](node)}), flush=True)


if __name__ == "__main__":
    main()

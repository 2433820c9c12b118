"""A searched topic with a few records, and a client for it."""

import json
import os
import subprocess

import pytest
from elasticsearch import Elasticsearch

from chronik_pytest import until

LEVELS = ["info", "error", "warn"]
COUNT = 30


@pytest.fixture(scope="session")
def client(bootstrap: str) -> Elasticsearch:
    return Elasticsearch(f"http://{bootstrap}/v1/es")


@pytest.fixture(scope="session")
def logs(bootstrap: str, client: Elasticsearch) -> str:
    """The name of a topic whose records are numbered."""
    topic = f"es-logs-{os.getpid()}"
    chronik = [os.environ.get("BROKER", "chronik")]
    server = ["--bootstrap-server", bootstrap]
    subprocess.run([*chronik, "topic", "create", topic, "--partitions", "3", "--search", *server], check=True)
    values = [{"n": n, "level": LEVELS[n % 3], "message": f"request number {n} was completed at last"} for n in range(COUNT)]
    lines = "".join(json.dumps(value) + "\n" for value in values)
    subprocess.run([*chronik, "produce", topic, *server], input=lines, text=True, check=True)

    def is_indexed() -> bool:
        return client.count(index=topic)["count"] == COUNT

    until("every record is found", is_indexed)
    return topic

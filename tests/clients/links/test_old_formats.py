"""Message formats v0 and v1, which only Kafka 2 writes."""

import json

import pytest

from clusters import Chronik, Cluster
from processes import TIMEOUT, wait_until


@pytest.mark.parametrize(("name", "version"), [("v0", "0.9.0"), ("v1", "0.10.2")])
def test_an_old_format_stops_the_partition(kafka: Cluster, chronik: Chronik, name: str, version: str) -> None:
    kafka.create(name, [[1]], {"message.format.version": version})
    producer = kafka.producer()
    # The message is shorter than the header of a v2 batch, so it can be mistaken for an incomplete one.
    producer.produce(name, value="old")
    assert producer.flush(TIMEOUT) == 0
    chronik.run("link", "create", name, "--from", kafka.bootstrap, "--topics", name)

    def causes() -> list[str | None]:
        status = json.loads(chronik.run("link", "status", name, "--partitions", "--json"))
        return [partition["stopped"] for topic in status["topics"] for partition in topic["partitions"]]

    wait_until(f"{name} stops", lambda: any(causes()))
    assert causes() == ["old_format"]
    assert chronik.attempt("link", "promote", name, "--topics", name).returncode == 1

"""A source of three brokers: OAUTHBEARER, a schema registry, retention, a throttle and an outage."""

import json
import time
import urllib.request
from collections.abc import Iterator
from contextlib import ExitStack

import pytest

from clusters import Chronik, assert_same
from load import OrderProducer, orders_in, wait_for_progress
from processes import RUN, TIMEOUT, wait_until
from source_cluster import CLIENT_CREDENTIALS, ThreeBrokers, TokenEndpoint, start_registry

EVERYWHERE = [[1, 2, 3], [2, 3, 1], [3, 1, 2]]


@pytest.fixture(scope="module")
def source(chronik: Chronik) -> Iterator[ThreeBrokers]:
    with ExitStack() as stack:
        yield ThreeBrokers(stack)


def properties(name: str, **settings: str) -> str:
    (RUN / name).write_text("".join(f"{key.replace('_', '.')}={value}\n" for key, value in settings.items()))
    return name


def call(url: str, body: object = None, method: str | None = None) -> object:
    request = urllib.request.Request(url, None if body is None else json.dumps(body).encode(), {"Content-Type": "application/json"}, method=method)
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=TIMEOUT) as response:
        return json.load(response)


def test_schemas_keep_their_ids(source: ThreeBrokers, chronik: Chronik) -> None:
    source.create("payments", [[1]])
    with ExitStack() as stack:
        registry = start_registry(stack, source)

        def register(subject: str, *fields: str) -> int:
            schema = {"type": "record", "name": "R", "fields": [{"name": name, "type": "long", "default": 0} for name in fields]}
            return call(f"{registry}/subjects/{subject}/versions", {"schema": json.dumps(schema)})["id"]

        ids = [register("payments-value", "cents"), register("accounts-value", "balance"), register("refunds-value", "amount")]
        call(f"{registry}/subjects/accounts-value", method="DELETE")
        config = properties("registry.properties", schema_registry_url=registry)
        chronik.run("link", "create", "schemas", "--from", source.bootstrap, "--topics", "payments", "--sync-schemas", "--source-config", config)
        ids.append(register("payments-value", "cents", "fee"))
        chronik.run("link", "promote", "schemas", "--topics", "payments")
        for id in ids:
            theirs, ours = (json.loads(call(f"{url}/schemas/ids/{id}")["schema"]) for url in (registry, f"http://{chronik.nodes[1].address}"))
            assert theirs["fields"] == ours["fields"]
        assert call(f"http://{chronik.nodes[1].address}/subjects") == ["payments-value", "refunds-value"]
    chronik.run("link", "delete", "schemas")


def test_a_first_copy_at_the_retention_limit_finishes(source: ThreeBrokers, chronik: Chronik) -> None:
    source.create("clicks", EVERYWHERE * 2, {"retention.bytes": "4000000", "segment.bytes": "1048576"})
    producer = source.producer({"batch.size": 50_000})

    def write(count: int) -> None:
        for number in range(count):
            producer.produce("clicks", value=b"x" * 10_000, partition=number % 6)
        assert producer.flush(TIMEOUT) == 0

    def status() -> dict:
        (topic,) = json.loads(chronik.run("link", "status", "clicks", "--json"))["topics"]
        assert topic["stopped_partitions"] == 0
        return topic

    write(3_000)
    created = chronik.run("link", "create", "clicks", "--from", source.bootstrap, "--topics", "clicks", "--throttle", "100KiB")
    assert "retention_overtook" in created
    wait_until("retention overtakes the copy", lambda: write(60) or status()["skipped_offsets"])
    chronik.run("link", "alter", "clicks", "--throttle", "5MiB")
    wait_until("the copy has finished", lambda: write(6) or status()["lag"]["records"] == 0)
    chronik.run("link", "promote", "clicks", "--topics", "clicks")
    theirs = source.read("clicks")
    assert_same("clicks", theirs, [record for record in chronik.read("clicks") if record.offset >= min(one.offset for one in theirs if one.partition == record.partition)])
    chronik.run("link", "delete", "clicks")


def test_a_throttle_duplicates_nothing(source: ThreeBrokers, chronik: Chronik) -> None:
    source.create("bulk", EVERYWHERE[:1])
    chronik.run("link", "create", "bulk", "--from", source.bootstrap, "--topics", "bulk", "--forward-writes", "--throttle", "200KiB")
    producer, errors = chronik.producer({"max.in.flight": 1_000_000}), []
    for number in range(6_000):
        producer.produce("bulk", value=f"{number:1000}", on_delivery=lambda error, _: error and errors.append(error))
    assert (producer.flush(TIMEOUT), errors) == (0, [])
    assert [len(cluster.read("bulk")) for cluster in (source, chronik)] == [6_000, 6_000]
    chronik.run("link", "promote", "bulk", "--topics", "bulk")
    chronik.run("link", "delete", "bulk")


def test_java_producers_survive_an_outage_behind_oauthbearer(source: ThreeBrokers, chronik: Chronik) -> None:
    source.create("orders", EVERYWHERE)
    with ExitStack() as stack:
        endpoint = TokenEndpoint(stack)
        create = ["link", "create", "old", "--from", source.oauth_bootstrap, "--topics", "orders", "--forward-writes", "--source-config"]
        oauth = {
            "security_protocol": "SASL_PLAINTEXT",
            "sasl_mechanism": "OAUTHBEARER",
            "sasl_oauthbearer_token_endpoint_url": endpoint.url,
            "sasl_oauthbearer_client_id": CLIENT_CREDENTIALS[0],
        }
        assert "invalid_client" in chronik.attempt(*create, properties("wrong.properties", **oauth, sasl_oauthbearer_client_secret="x")).stderr
        chronik.run(*create, properties("oauth.properties", **oauth, sasl_oauthbearer_client_secret=CLIENT_CREDENTIALS[1]))
        direct = OrderProducer("java", source, "direct")
        producers = [OrderProducer("java", chronik, side) for side in ("first", "second")]
        wait_for_progress("through forwarding", direct, *producers)
        source.kill(2)
        wait_for_progress("without a broker", direct, *producers)
        source.start(2)
        wait_until("Kafka has all replicas", source.is_fully_replicated)
        direct.stop()

        source.kill(1, 2, 3)
        time.sleep(20)
        issued = endpoint.issued
        source.start(1, 2, 3)
        wait_for_progress("after the outage", *producers)
        wait_until("the tokens have been renewed twice", lambda: endpoint.issued > issued + 9)
        wait_for_progress("with later tokens", *producers)

        chronik.run("link", "status", "old", "--wait")
        chronik.run("link", "promote", "old", "--topics", "orders")
        wait_for_progress("after the promotion", *producers)
        for producer in producers:
            producer.stop()
    log = orders_in(chronik)
    assert set(orders_in(source)) <= set(log)
    for producer in [direct, *producers]:
        producer.check(log)

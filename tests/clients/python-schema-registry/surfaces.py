"""Every way to write and read JSON with a schema, for round trips in any schema format.

A test module supplies `Suite`s, whose expected bytes come from the format's own implementation. `check_writes` sends
JSON through a surface, and compares the bytes that a Kafka consumer gets. `Stored` sends those bytes with a Kafka
producer, and compares the JSON that a surface shows. JSON numbers never pass through a float on the way.

`ROUND_TRIP_SEED` selects other random schemas and values.
"""

import json
import os
import subprocess
import uuid
from dataclasses import dataclass, field
from decimal import Decimal
from html.parser import HTMLParser
from urllib.parse import urlencode

import pytest
import requests
from chronik_pytest import until
from confluent_kafka import Consumer, Producer, TopicPartition

SEED = int(os.environ.get("ROUND_TRIP_SEED", "1"))

WRITERS = ["cli", "v1", "v2", "v3", "console"]
READERS = ["cli", "v1", "tail", "v2", "search", "console"]

# These use the JSON encoding that the format defines, as Confluent's REST proxy does. The others use the readable form.
STANDARD = {"v2", "v3"}

# Strings that a surface might escape twice, trim or mistake for another type.
TEXTS = ["", "a", "007", "NaN", "0x1f", "1e3", " two  words ", 'q"\\/', "\0\n\t\x7f", "<b>&amp;</pre>", "é\u2028€😀"]

V2_FORMATS = {"AVRO": "avro", "PROTOBUF": "protobuf", "JSON": "jsonschema"}
V2 = "application/vnd.kafka.v2+json"


@dataclass(frozen=True)
class Number:
    """A JSON number with exactly this text."""

    text: str


@dataclass
class Case:
    """One value: its bytes after the schema id, and its JSON as it is written and as it must be shown."""

    payload: bytes
    written: object
    shown: object
    standard: object


@dataclass
class Suite:
    """A schema with its values. `rejected` are values that every surface must reject."""

    kind: str
    schema: str
    cases: list = field(default_factory=list)
    rejected: list = field(default_factory=list)


def dumps(value):
    if isinstance(value, Number):
        return value.text
    if isinstance(value, dict):
        return "{" + ",".join(f"{dumps(name)}:{dumps(each)}" for name, each in value.items()) + "}"
    if isinstance(value, list):
        return "[" + ",".join(map(dumps, value)) + "]"
    return json.dumps(value, ensure_ascii=False, allow_nan=False)


def loads(text):
    return json.loads(text, parse_float=Number, parse_int=Number)


def exact(value):
    """Returns a form in which 1.0 equals 1, but not true or "1", and -0.0 does not equal 0."""
    if isinstance(value, dict):
        return {name: exact(each) for name, each in value.items()}
    if isinstance(value, list):
        return [exact(each) for each in value]
    if isinstance(value, (Number, int, float)) and not isinstance(value, bool):
        number = Decimal(dumps(value))
        return (number.is_signed(), number)
    return value


def differences(value, expected, path="value"):
    """Describes the innermost parts in which two values differ."""
    if isinstance(value, dict) and isinstance(expected, dict) and value.keys() == expected.keys():
        for name in value:
            yield from differences(value[name], expected[name], f"{path}.{name}")
    elif exact(value) != exact(expected):
        yield f"{path} is {dumps(value)} instead of {dumps(expected)}"


class Rejected(Exception):
    """A surface has rejected a value as invalid."""


class PreformattedText(HTMLParser):
    """Collects the text of a page's `pre` elements."""

    def __init__(self, page):
        super().__init__()
        self.texts, self.is_inside = [], False
        self.feed(page)

    def handle_starttag(self, tag, attrs):
        if tag == "pre":
            self.texts.append("")
            self.is_inside = True

    def handle_endtag(self, tag):
        self.is_inside &= tag != "pre"

    def handle_data(self, data):
        if self.is_inside:
            self.texts[-1] += data


class Topic:
    """A new topic with one partition, whose subject has the schemas of all suites."""

    def __init__(self, bootstrap, suites, settings=None):
        self.bootstrap, self.suites, self.name = bootstrap, suites, f"round-trip-{uuid.uuid4().hex[:8]}"
        self.kind = suites[0].kind
        self.session = requests.Session()
        self.session.trust_env = False
        self.http("POST", "/v1/topics", {"name": self.name, "partitions": 1, "settings": settings or {}})
        self.http("PUT", f"/config/{self.name}-value", {"compatibility": "NONE"})
        versions = f"/subjects/{self.name}-value/versions"
        self.ids = [self.http("POST", versions, {"schemaType": self.kind, "schema": suite.schema}).json()["id"] for suite in suites]

    def framed(self):
        """Returns each suite's cases with the bytes of their records."""
        pairs = zip(self.suites, self.ids)
        return [(suite, case, b"\0" + id.to_bytes(4, "big") + case.payload) for suite, id in pairs for case in suite.cases]

    def http(self, method, path, body=None, content_type="application/json", accept="*/*"):
        data = None if body is None else (body if isinstance(body, str) else dumps(body)).encode()
        headers = {"accept": accept} | ({} if body is None else {"content-type": content_type})
        response = self.session.request(method, f"http://{self.bootstrap}{path}", data=data, headers=headers, timeout=60, allow_redirects=False)
        response.encoding = "utf-8"
        if response.status_code in (400, 422):
            raise Rejected(response.text)
        assert response.ok, f"{method} {path}: {response.status_code} {response.text}"
        return response

    def cli(self, *arguments, lines=""):
        if "BROKER" not in os.environ:
            pytest.skip("needs the binary: set CHRONIK_BIN instead of BOOTSTRAP")
        command = [os.environ["BROKER"], *arguments, "--bootstrap-server", self.bootstrap]
        return subprocess.run(command, input=lines.encode(), capture_output=True, timeout=60)

    def write_cli(self, id, values):
        lines = "".join(dumps(value) + "\n" for value in values)
        result = self.cli("produce", self.name, "--value-schema-id", str(id), lines=lines)
        if result.returncode != 0:
            assert b"line " in result.stderr, result.stderr
            raise Rejected(result.stderr.decode())

    def write_v1(self, id, values):
        self.http("POST", f"/v1/topics/{self.name}/records", {"value_schema": id, "records": [{"value": each} for each in values]})

    def write_v2(self, id, values):
        body = {"value_schema_id": id, "records": [{"value": each} for each in values]}
        self.http("POST", f"/topics/{self.name}", body, f"application/vnd.kafka.{V2_FORMATS[self.kind]}.v2+json")

    def write_v3(self, id, values):
        cluster = self.http("GET", "/v3/clusters").json()["data"][0]["cluster_id"]
        stream = "".join(dumps({"value": {"schema_id": id, "data": value}}) for value in values)
        reports = self.http("POST", f"/v3/clusters/{cluster}/topics/{self.name}/records", stream).text
        for report in map(json.loads, reports.strip().split("\n")):
            if report["error_code"] != 200:
                assert str(report["error_code"]).startswith(("400", "422")), report
                raise Rejected(report["message"])

    def write_console(self, id, values):
        for value in values:
            form = urlencode({"value": dumps(value), "value_as": f"schema:{id}"})
            self.http("POST", f"/console/topics/{self.name}/produce", form, "application/x-www-form-urlencoded")

    def records(self):
        """Returns the bytes of all values, as a Kafka client gets them."""
        settings = {"group.id": "unused", "enable.auto.commit": False, "enable.partition.eof": True, "fetch.wait.max.ms": 10}
        consumer = Consumer({"bootstrap.servers": self.bootstrap, **settings})
        consumer.assign([TopicPartition(self.name, 0, 0)])
        values = []
        while (message := until("a record or the end is read", lambda: consumer.consume(1, 0.1))[0]).error() is None:
            values.append(message.value())
        consumer.close()
        assert message.error().name() == "_PARTITION_EOF", message.error()
        return values


def check_writes(bootstrap, surface, suites, parse=lambda suite, payload: payload):
    """Checks the bytes that a surface writes. `parse` makes them comparable, if a value has several encodings."""
    topic = Topic(bootstrap, suites)
    write = getattr(topic, f"write_{surface}")
    for suite, id in zip(suites, topic.ids):
        try:
            write(id, [case.standard if surface in STANDARD else case.written for case in suite.cases])
        except Rejected as error:
            pytest.fail(f"seed {SEED}: {error}\n{suite.schema}")
        for value in suite.rejected:
            try:
                write(id, [value])
            except Rejected:
                continue
            pytest.fail(f"{dumps(value)} is accepted by {suite.schema}")
    records, expected = topic.records(), topic.framed()
    for record, (suite, case, framed) in zip(records, expected):
        context = f"seed {SEED}: {dumps(case.written)}\n{suite.schema}"
        assert (record[:5], parse(suite, record[5:])) == (framed[:5], parse(suite, case.payload)), context
    assert len(records) == len(expected)


class Stored(Topic):
    """An indexed topic with the bytes of all cases."""

    def __init__(self, bootstrap, suites):
        super().__init__(bootstrap, suites, {"search.enabled": "true"})
        self.expected = self.framed()
        producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True})
        errors = []
        for _, _, framed in self.expected:
            producer.produce(self.name, framed, on_delivery=lambda error, _: errors.append(error))
        assert producer.flush(60) == 0 and not any(errors), errors

    def check_reads(self, surface):
        """Checks the JSON that a surface shows."""
        values = getattr(self, f"read_{surface}")()
        for value, (suite, case, _) in zip(values, self.expected):
            expected = case.standard if surface in STANDARD else case.shown
            found = next(differences(value, expected), None)
            assert found is None, f"seed {SEED}: {found}\n{suite.schema}"
        assert len(values) == len(self.expected)

    def read_cli(self):
        result = self.cli("consume", self.name, "--schema")
        assert result.returncode == 0, result.stderr
        return [loads(line) for line in result.stdout.split(b"\n")[:-1]]

    def read_v1(self):
        page = self.http("GET", f"/v1/topics/{self.name}/partitions/0/records?offset=0&limit={len(self.expected)}")
        return [record["value"] for record in loads(page.text)["records"]]

    def read_tail(self):
        with self.session.get(f"http://{self.bootstrap}/v1/topics/{self.name}/tail?from_start=true", stream=True, timeout=60) as events:
            records = (loads(line[5:]) for line in events.iter_lines() if line.startswith(b"data:"))
            return [next(records)["value"] for _ in self.expected]

    def read_v2(self):
        format = V2_FORMATS[self.kind]
        self.http("POST", f"/consumers/{self.name}", {"name": "one", "format": format, "auto.offset.reset": "earliest"}, V2)
        instance = f"/consumers/{self.name}/instances/one"
        self.http("POST", f"{instance}/assignments", {"partitions": [{"topic": self.name, "partition": 0}]}, V2)
        values = []

        def has_all():
            page = self.http("GET", f"{instance}/records?timeout=100", accept=f"application/vnd.kafka.{format}.v2+json")
            values.extend(record["value"] for record in loads(page.text))
            return len(values) >= len(self.expected)

        until("all records are read", has_all)
        self.http("DELETE", instance)
        return values

    def search(self, query=""):
        """Returns the values that match a query, by offset."""
        path = f"http://{self.bootstrap}/v1/search/{self.name}"
        until("all records are indexed", lambda: self.session.get(f"{path}?limit=0", timeout=60).json().get("count") == len(self.expected), 60)
        page = loads(self.http("POST", f"/v1/search/{self.name}", {"q": query, "limit": len(self.expected)}).text)
        return dict(sorted((int(hit["offset"].text), hit["value"]) for hit in page["hits"]))

    def read_search(self):
        return list(self.search().values())

    def read_console(self):
        pages = (self.http("GET", f"/console/topics/{self.name}/records/0/{offset}") for offset in range(len(self.expected)))
        return [loads(PreformattedText(page.text).texts[0]) for page in pages]

"""The built-in REST catalog: its protocol, and its ACLs."""

import duckdb
import pytest
import requests
from engines import DEAD_LETTERS, RECORDS, DuckDb, PyIceberg, basic, connect_duckdb, query
from pyiceberg.exceptions import ForbiddenError, NoSuchNamespaceError, NoSuchTableError, RESTError, UnauthorizedError
from rows import row_of
from table_cluster import TableCluster, printed_lines


def request(cluster, method, path, **more):
    return requests.request(method, f"http://{cluster.address}/iceberg/v1/{path}", timeout=30, **more)


def error_of(response):
    error = response.json()["error"]
    assert error["code"] == response.status_code and error["message"], error
    return error["code"], error["type"]


@pytest.fixture
def orders(cluster):
    topic = cluster.create_table("orders")
    cluster.send(topic, [b"one"])
    cluster.sync(topic)
    return topic


def test_the_catalog_serves_the_endpoints_that_its_config_lists(cluster, orders):
    cluster.create("plain")
    namespace = "/v1/{prefix}/namespaces/{namespace}"
    reads = [f"{method} {path}" for method in ["GET", "HEAD"] for path in [namespace, namespace + "/tables/{table}"]]
    endpoints = request(cluster, "GET", "config").json()["endpoints"]
    assert sorted(endpoints) == sorted(["GET /v1/{prefix}/namespaces", f"GET {namespace}/tables", *reads])
    for method, path in map(str.split, endpoints):
        path = path.removeprefix("/v1/{prefix}/").format(namespace=RECORDS, table=orders)
        assert request(cluster, method, path).status_code in ([200] if method == "GET" else [200, 204]), (method, path)

    catalog = cluster.pyiceberg.catalog
    assert catalog.list_namespaces() == [(RECORDS,), (DEAD_LETTERS,)]
    # A catalog that ignores the parent sends engines into an endless descent.
    assert (
        request(cluster, "GET", f"namespaces?parent={RECORDS}").json()["namespaces"]
        == catalog.list_namespaces(RECORDS)
        == []
    )
    for engine in cluster.pyiceberg, cluster.duckdb:
        assert engine.tables(RECORDS) == engine.tables(DEAD_LETTERS) == [orders], engine.name
    assert [catalog.table_exists((RECORDS, name)) for name in [orders, "plain", "absent"]] == [True, False, False]
    assert [catalog.namespace_exists(name) for name in [RECORDS, "absent"]] == [True, False]
    assert cluster.pyiceberg.load(orders).format_version == 2

    for path in ["?parent=absent", "/absent", "/absent/tables", f"/{RECORDS}%1Fchild"]:
        assert error_of(request(cluster, "GET", f"namespaces{path}")) == (404, "NoSuchNamespaceException"), path
    for namespace, name in [(RECORDS, "plain"), (RECORDS, "absent"), (RECORDS, "not%20a%20topic"), ("absent", orders)]:
        response = request(cluster, "GET", f"namespaces/{namespace}/tables/{name}")
        assert error_of(response) == (404, "NoSuchTableException"), name
    with pytest.raises(NoSuchNamespaceError):
        cluster.pyiceberg.tables("absent")
    with pytest.raises(NoSuchTableError):
        cluster.pyiceberg.load("plain")
    with pytest.raises(duckdb.CatalogException, match="does not exist"):
        cluster.duckdb.rows("plain")


def test_writes_are_rejected(cluster, orders):
    table, path = cluster.pyiceberg.load(orders), f"namespaces/{RECORDS}/tables/{orders}"
    commit = {"requirements": [], "updates": [{"action": "set-properties", "updates": {"chronik.rows": "0"}}]}
    writes = [("POST", path), ("DELETE", path), ("POST", f"namespaces/{RECORDS}/tables"), ("POST", "namespaces")]
    writes += [("DELETE", f"namespaces/{RECORDS}"), ("POST", "tables/rename"), ("POST", "transactions/commit")]
    for method, each in writes:
        assert request(cluster, method, each, json=commit).status_code in (404, 405), (method, each)
    for write in [table.delete, lambda: cluster.pyiceberg.catalog.drop_table((RECORDS, orders))]:
        with pytest.raises((NotImplementedError, RESTError)):
            write()
    for sql in ["INSERT INTO {0} SELECT * FROM {0}", "DROP TABLE {0}"]:
        with pytest.raises(duckdb.Error) as error:
            cluster.duckdb.connection.execute(sql.format(f"chronik.{RECORDS}.{orders}"))
        assert not isinstance(error.value, duckdb.ParserException | duckdb.CatalogException)

    assert cluster.pyiceberg.load(orders).metadata_location == table.metadata_location
    cluster.send(orders, [b"two"])
    assert cluster.sync(orders)["rows"] == 2
    cluster.check(orders, list(map(row_of, cluster.consume(orders))))


def test_a_table_needs_read_on_its_topic(stack, tmp_path, directory):
    alice, files = ("alice", "alice-secret"), {name: tmp_path / f"{name}.pw" for name in ["admin", "alice"]}
    for name, file in files.items():
        file.write_text(f"{name}-secret\n")
    cluster = TableCluster(stack, tmp_path, directory, security="required", admin_password_file=files["admin"])

    def chronik(*words, user="admin", **more):
        return cluster.chronik(*words, f"--user={user}", f"--user-password-file={files[user]}", **more)

    chronik("user", "create", "alice", f"--password-file={files['alice']}")
    for topic in ["readable", "described", "hidden"]:
        chronik("topic", "create", topic)
        chronik("produce", topic, input=f"{topic}\n")
        chronik("topic", "alter", topic, "--set=table.enable=true")
        chronik("table", "sync", topic)
    chronik("acl", "allow", "User:alice", "read", "--topic=readable")
    chronik("acl", "allow", "User:alice", "describe,write", "--topic=described")

    for engine in PyIceberg(cluster.address, directory, alice), DuckDb(cluster.address, directory, alice):
        assert engine.tables(RECORDS) == engine.tables(DEAD_LETTERS) == ["readable"], engine.name
        assert [row["_kafka_value"] for row in engine.rows("readable")] == [b"readable"]
        with pytest.raises((ForbiddenError, duckdb.Error), match="(?i)forbidden"):
            engine.rows("described")
    # The response does not reveal whether a topic exists.
    for path in (
        f"namespaces/{each}/tables/{topic}"
        for each in (RECORDS, DEAD_LETTERS)
        for topic in ["described", "hidden", "absent"]
    ):
        assert error_of(request(cluster, "GET", path, auth=alice)) == (403, "ForbiddenException"), path
        assert request(cluster, "HEAD", path, auth=alice).status_code == 403, path

    status = chronik("table", "status", "readable", user="alice")
    assert alice[1] not in status
    sql = printed_lines(status, "DuckDB").replace("BASE64_OF_USER:PASSWORD", basic(alice))
    assert [row["_kafka_value"] for row in query(connect_duckdb(), sql)] == [b"readable"]
    names = {}
    exec(printed_lines(status, "PyIceberg").replace("USER", alice[0]).replace("PASSWORD", alice[1]), names)
    assert names["catalog"].list_tables(RECORDS) == [(RECORDS, "readable")]

    chronik("acl", "allow", "User:alice", "alter-configs", "--topic=hidden")
    assert "1 row" in chronik("table", "sync", "hidden", user="alice")
    with pytest.raises(AssertionError, match="requires Delete"):
        chronik("table", "drop", "hidden", user="alice")
    log = cluster.running()[0].log.read_text()
    assert 'operation="AlterConfigs" resource_type="Topic" resource="hidden" outcome="done" change="sync the' in log
    assert "CLUSTER_AUTHORIZATION_FAILED" not in log

    for login in None, ("alice", "wrong"):
        assert error_of(request(cluster, "GET", f"namespaces/{RECORDS}/tables/readable", auth=login)) == (
            401,
            "NotAuthorizedException",
        )
    with pytest.raises(UnauthorizedError):
        PyIceberg(cluster.address, directory)
    with pytest.raises(duckdb.Error, match="401|Unauthorized"):
        DuckDb(cluster.address, directory).rows("readable")

    schema = tmp_path / "secret.avsc"
    schema.write_text('{"type":"record","name":"Secret","fields":[{"name":"secret_field","type":"int"}]}')
    chronik("topic", "alter", "readable", "--set=schema.validation.subject.name.strategy=RecordNameStrategy")
    chronik("schema", "register", "hidden-value", str(schema))
    chronik("produce", "readable", "--value-schema-subject=hidden-value", input='{"secret_field":1}\n')
    assert "2 rows" in chronik("table", "sync", "readable")
    assert "secret_field" not in request(cluster, "GET", f"namespaces/{RECORDS}/tables/readable", auth=alice).text
    chronik("produce", "readable", "--value-schema-subject=hidden-value", input='{"secret_field":2}\n')
    schema.write_text('"int"')
    chronik("schema", "register", "readable-value", str(schema))
    chronik("table", "sync", "readable")
    [letter] = PyIceberg(cluster.address, directory, alice).rows("readable", DEAD_LETTERS)
    assert letter["_kafka_error"].endswith("with ACLs enforced, register it under the subject TOPIC-value")

"""Starts each Compose file, and writes and reads records through its advertised listeners with kcat."""

import json
import os
import subprocess
import uuid
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any

import pytest

import engine
from engine import Project

COMPOSE = Path(__file__).parent / "compose"
Up = Callable[..., Project]


@pytest.fixture(scope="session")
def host(tmp_path_factory: pytest.TempPathFactory) -> None:
    if "ISOLATED" not in os.environ:
        pytest.skip(
            "needs user, network and mount namespaces, and veth interfaces; run as root, or on Ubuntu run "
            "`sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0`"
        )
    engine.prepare_host(tmp_path_factory.mktemp("host") / "hosts")


@pytest.fixture
def up(host: None, tmp_path: Path) -> Iterator[Up]:
    """Starts a Compose file, with additional variables for every service."""
    projects: list[Project] = []

    def start(name: str, is_healthy: bool = True, **environment: str) -> Project:
        for earlier in projects:
            earlier.down()
        projects.append(project := Project(COMPOSE / f"{name}.yaml", tmp_path, environment))
        project.up()
        if is_healthy:
            project.wait_until_healthy()
        return project

    yield start
    for project in projects:
        project.down()


def kcat(address: str, *arguments: str, text: str = "") -> subprocess.CompletedProcess[str]:
    command = ["kcat", "-b", address, *arguments]
    return subprocess.run(command, input=text, capture_output=True, text=True, timeout=engine.DEADLINE_SECONDS, check=False)


def options(**settings: object) -> list[str]:
    return [part for name, value in settings.items() for part in ("-X", f"{name.replace('_', '.')}={value}")]


def sasl(user: str, password: str, protocol: str = "SASL_PLAINTEXT") -> list[str]:
    return options(security_protocol=protocol, sasl_mechanism="PLAIN", sasl_username=user, sasl_password=password)


def check_listener(brokers: Sequence[str], *security: str, in_group: bool = False) -> list[Any]:
    """Checks that the first broker advertises exactly these, and that a record arrives. Returns the topic's partitions."""

    def metadata(*arguments: str) -> Any:
        return json.loads(kcat(brokers[0], "-L", "-J", *security, *arguments).stdout or "{}")

    engine.wait_for(f"{brokers}", lambda: sorted(one["name"] for one in metadata().get("brokers", [])) == sorted(brokers))
    topic = uuid.uuid4().hex
    written = kcat(brokers[0], "-P", "-t", topic, *security, text="hello\n")
    assert written.returncode == 0, written.stderr
    source = ["-G", topic, *options(auto_offset_reset="earliest"), topic] if in_group else ["-C", "-t", topic]
    read = kcat(brokers[-1], "-c", "1", *options(fetch_wait_max_ms=10), *security, *source)
    assert read.stdout == "hello\n", read.stderr
    return list(metadata("-t", topic)["topics"][0]["partitions"])


def check_rejected(address: str, reason: str, *security: str) -> None:
    """Connects until the client reports `reason`."""
    with subprocess.Popen(["kcat", "-b", address, "-L", "-m", "60", *security], stderr=subprocess.PIPE, text=True) as client:
        assert client.stderr
        is_rejected = any(reason in line for line in client.stderr)
        client.kill()
    assert is_rejected


def certificates(directory: Path) -> None:
    subprocess.run([os.environ["BROKER"], "tls", "dev", "--out", directory, "--name", "localhost"], check=True, capture_output=True)


def test_apache_single_node_in_kubernetes(up: Up) -> None:
    injected = {"KAFKA_PORT": "tcp://10.77.0.2:9092", "KAFKA_SERVICE_HOST": "10.77.0.2", "CHRONIK_SERVICE_PORT": "9092"}
    project = up("apache-single", **injected)
    assert len(check_listener(["localhost:9092"], in_group=True)) == 3
    check_listener(["broker:19092"])
    report = json.loads(project.exec("broker", "config", "import", "--dry-run", "--json").stdout)["settings"]
    outcomes = {entry["name"]: entry["outcome"] for entry in report}
    assert outcomes.keys() == project.services["broker"]["environment"].keys()
    assert (outcomes["KAFKA_NUM_PARTITIONS"], outcomes["KAFKA_HEAP_OPTS"]) == ("applied", "no_effect")


def test_apache_mounted_file(up: Up, tmp_path: Path) -> None:
    (tmp_path / "config").mkdir()
    (tmp_path / "config/server.properties").write_text(
        "process.roles=broker,controller\nnode.id=7\ncontroller.quorum.voters=7@localhost:9093\nnum.partitions=2\n"
        "listeners=PLAINTEXT://:9092,CONTROLLER://:9093\ncontroller.listener.names=CONTROLLER\n"
        "advertised.listeners=PLAINTEXT://overridden:9092\n"
    )
    up("apache-mounted-file")
    assert [partition["leader"] for partition in check_listener(["localhost:19092"])] == [7, 7]


def test_apache_dedicated_controllers(up: Up) -> None:
    up("apache-controllers")
    partitions = check_listener(["localhost:29092", "localhost:39092"], in_group=True)
    assert {replica["id"] for partition in partitions for replica in partition["replicas"]} == {4, 5}
    check_listener(["broker-1:19092", "broker-2:19092"])
    topics = json.loads(kcat("localhost:29092", "-L", "-J", "-t", "__consumer_offsets").stdout)["topics"]
    assert {replica["id"] for partition in topics[0]["partitions"] for replica in partition["replicas"]} == {4, 5}


def test_apache_broker_joins_a_combined_node(up: Up) -> None:
    up("apache-combined-and-broker")
    assert {partition["leader"] for partition in check_listener(["first:9092", "second:9092"])} == {1, 2}


def test_confluent_three_nodes_with_different_ports(up: Up) -> None:
    up("confluent-cluster")
    assert len(check_listener(["localhost:9092", "localhost:9094", "localhost:9096"], in_group=True)[0]["replicas"]) == 3
    check_listener(["kafka1:29091", "kafka2:29092", "kafka3:29093"])


def test_confluent_zookeeper_one_broker(up: Up, tmp_path: Path) -> None:
    project = up("confluent-zookeeper")
    check_listener(["localhost:9092"])
    check_listener(["kafka:29092"])
    assert "forms a cluster by itself" in project.log("kafka") and (tmp_path / "kafka-data/partitions").is_dir()


def test_a_volume_with_kafkas_data_is_not_touched(up: Up, tmp_path: Path) -> None:
    (tmp_path / "kafka-data").mkdir()
    (tmp_path / "kafka-data/meta.properties").write_text("version=0\nbroker.id=1\n")
    project = up("confluent-zookeeper", is_healthy=False)
    assert project.processes["kafka"].wait(engine.DEADLINE_SECONDS) == 17
    assert os.listdir(tmp_path / "kafka-data") == ["meta.properties"]


def test_confluent_zookeeper_two_brokers_need_peers(up: Up) -> None:
    project = up("confluent-zookeeper-cluster", is_healthy=False)
    assert project.processes["kafka2"].wait(engine.DEADLINE_SECONDS) == 2
    assert "set CHRONIK_PEERS=ID@HOST:PORT" in project.log("kafka2") and "listener INTERNAL" in project.log("kafka2")
    project = up("confluent-zookeeper-cluster", CHRONIK_PEERS="1@kafka1:19092,2@kafka2:19093")
    check_listener(["localhost:9092", "localhost:9093"])


def test_confluent_tls_and_sasl(up: Up, tmp_path: Path) -> None:
    certificates(secrets := tmp_path / "secrets")
    (secrets / "store_creds").write_text("store-secret\n")
    export = "openssl pkcs12 -export -in node.pem -inkey node.key -out kafka.p12 -passout file:store_creds"
    subprocess.run(export.split(), cwd=secrets, check=True)
    (secrets / "jaas.conf").write_text(
        'KafkaServer {\n  org.apache.kafka.common.security.plain.PlainLoginModule required\n  user_bob="bob-secret";\n};\n'
    )
    project = up("confluent-secured")
    trust = options(ssl_ca_location=secrets / "ca.pem")
    check_listener(["localhost:9093"], *trust, *sasl("alice", "alice-secret", protocol="SASL_SSL"))
    check_listener(["kafka:9094"], *sasl("bob", "bob-secret"))
    check_rejected("kafka:9094", "Invalid username or password", *sasl("bob", "wrong"))
    # Each listener has its own users.
    check_rejected("kafka:9094", "Invalid username or password", *sasl("alice", "alice-secret"))
    assert "-secret" not in project.log("kafka") + project.exec("kafka", "config", "import", "--dry-run").stdout


def test_bitnami_single_node_with_mtls(up: Up, tmp_path: Path) -> None:
    certificates(certs := tmp_path / "certs")
    for name, bitnamis in [("node.pem", "keystore.pem"), ("node.key", "keystore.key"), ("ca.pem", "truststore.pem")]:
        (certs / name).rename(certs / f"kafka.{bitnamis}")
    up("bitnami-single")
    check_listener(["kafka:9092"])
    trust = options(security_protocol="SSL", ssl_ca_location=certs / "kafka.truststore.pem")
    check_listener(["localhost:9094"], *trust, *options(ssl_certificate_location=certs / "client.pem", ssl_key_location=certs / "client.key"))
    check_rejected("localhost:9094", "certificate required", *trust)
    assert (tmp_path / "kafka_data/kafka/data/partitions").is_dir()


def test_bitnami_cluster_with_sasl_needs_a_cluster_secret(up: Up, tmp_path: Path) -> None:
    (tmp_path / "secrets").mkdir()
    (tmp_path / "secrets/cluster").write_text(uuid.uuid4().hex)
    project = up("bitnami-cluster", is_healthy=False)
    assert project.processes["kafka-0"].wait(engine.DEADLINE_SECONDS) == 2
    assert "cluster.secret.file" in project.log("kafka-0")
    project = up("bitnami-cluster", CHRONIK_CLUSTER_SECRET_FILE="/run/secrets/cluster")
    check_listener(["kafka-0:9092", "kafka-1:9092", "kafka-2:9092"], *sasl("bob", "bob-secret"))
    # Chronik's own client uses SCRAM.
    (tmp_path / "secrets/alice").write_text("alice-secret")
    for command in [["topic", "list"], ["cluster", "status", "--wait"]]:
        done = project.exec("kafka-1", *command, "--user", "alice", "--user-password-file", "/run/secrets/alice")
        assert done.returncode == 0, done.stdout + done.stderr
    # The controller listener now carries records, so it requires SASL too.
    check_rejected("kafka-0:9093", "Disconnected")

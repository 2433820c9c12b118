"""The compatible image under runc, with the commands of Testcontainers and of Compose files. No engine is used."""

import re
import tarfile
from pathlib import Path

import pytest
import yaml
from conftest import REPOSITORY, Image
from containers import Container, Engine, run, wait_until
from testcontainers_modules import MODULES

SERVER = "--bootstrap-server localhost:9092"
HEALTH_CHECKS = [
    "nc -z localhost 9092",
    "nc -vz -w 1 broker 9092",
    "echo > /dev/tcp/localhost/9092",
    "netstat -ltn | grep -q :9092",
    f"kafka-topics {SERVER} --list",
    f"/opt/bitnami/kafka/bin/kafka-topics.sh --list {SERVER}",
    f"/opt/kafka/bin/kafka-broker-api-versions.sh {SERVER}",
    "/bin/kafka-broker-api-versions --bootstrap-server=PLAINTEXT://broker:9092",
    f"kafka-cluster.sh cluster-id {SERVER}",
    f"kafka-metadata-quorum {SERVER} describe --status",
    "cub kafka-ready -b localhost:9092 1 1",
]


def idle(engine: Engine, name: str, environment: dict[str, str]) -> Container:
    return engine.start(name, ["sleep", "infinity"], environment, health_check=["CMD", "true"]).wait_until_healthy()


@pytest.mark.parametrize("name", MODULES)
def test_a_testcontainers_module_gets_a_broker(compat: Engine, name: str) -> None:
    module = MODULES[name]
    container = compat.start("broker", module.command(), module.environment, {19092: module.port}, is_writable=True)
    container.copy(module.path, "\n".join(["#!/bin/bash", *module.script]))
    wait_until(lambda: bool(re.search(module.awaited, container.log())), f"the awaited line is in {container.stderr}")
    container.execute("chronik", "health")
    assert not re.search("not found|denied|No such file|sleep:", container.log())
    run("kcat", "-b", "localhost:19092", "-P", "-t", "greetings", stdin="hello\n")
    consumer = ["-G", "group", "-X", "auto.offset.reset=earliest", "-c", "1", "greetings"]
    assert run("kcat", "-b", "localhost:19092", *consumer) == "hello\n"


def test_health_checks_pass_only_while_the_broker_runs(compat: Engine) -> None:
    # It shares the broker's network, and outlives it.
    shell = idle(compat, "broker", {"CHRONIK_COMMAND_CONFIG": "/tmp/client.properties"})

    def exit_codes(timeout_ms: int) -> dict[str, int]:
        shell.copy("/tmp/client.properties", f"default.api.timeout.ms={timeout_ms}")
        return {check: shell.exit_code("/bin/sh", "-c", check) for check in HEALTH_CHECKS}

    broker = compat.start().wait_until_healthy()
    assert exit_codes(60_000) == dict.fromkeys(HEALTH_CHECKS, 0)
    assert broker.stop() == 0
    assert exit_codes(100) == dict.fromkeys(HEALTH_CHECKS, 1)


def test_the_guides_compose_file_creates_its_topics(compat: Engine) -> None:
    (text,) = re.findall(r"(?s)```yaml\n(.*?)```", (REPOSITORY / "docs/guides/containers.md").read_text())
    kafka, init = yaml.safe_load(text)["services"].values()
    client = compat.start("init", init["command"].split())
    check = ["CMD", "/bin/sh", "-c", kafka["healthcheck"]["test"]]
    broker = compat.start("kafka", environment=kafka["environment"], health_check=check).wait_until_healthy()
    assert (client.wait(), client.stdout.read_text()) == (0, "Created topic payments.\n")
    wait_until(lambda: "Kafka Server started" in broker.log(), "the topics are created")
    assert broker.execute("sh", "-c", f"kafka-topics.sh {SERVER} --list") == "orders\npayments\n"


@pytest.mark.parametrize(
    ("command", "partitions"),
    [
        ("/etc/kafka/docker/run", 7),
        ("/opt/bitnami/scripts/kafka/entrypoint.sh /run.sh", 7),
        ("kafka-server-start /etc/kafka/kafka.properties", 7),
        ("/opt/kafka/bin/kafka-server-start.sh /opt/kafka/config/server.properties --override num.partitions=2", 2),
    ],
)
def test_start_scripts_read_the_mounted_file_and_pass_on_sigterm(compat: Engine, command: str, partitions: int) -> None:
    (compat.volume("config", "/opt/kafka/config") / "server.properties").write_text("num.partitions=7\n")
    environment = {"KAFKA_CREATE_TOPICS": "a", "KAFKA_LOG4J_ROOT_LOGLEVEL": "ERROR"}
    broker = compat.start("broker", command.split(), environment, volumes={"/opt/kafka/config": "config"})
    wait_until(lambda: "Kafka Server started" in broker.log(), "the topic is created")
    assert f"PartitionCount: {partitions}\t" in broker.execute("sh", "-c", f"kafka-topics {SERVER} --describe --topic a")
    assert broker.stop() == 0


def test_wurstmeisters_log_directory_needs_no_mount(compat: Engine) -> None:
    broker = compat.start(environment={"KAFKA_LOG_DIRS": "/kafka/kafka-logs"}, is_writable=True).wait_until_healthy()
    assert broker.execute("ls", "/kafka/kafka-logs").strip()


def test_the_minimal_image_warns_about_the_file_and_the_topics(engine: Engine) -> None:
    (engine.volume("config", "/opt/kafka/config") / "server.properties").write_text("num.partitions=7\n")
    broker = engine.start(environment={"KAFKA_CREATE_TOPICS": "orders:1:1"}, volumes={"/opt/kafka/config": "config"})
    log = broker.wait_until_healthy().log()
    assert "server.properties is ignored" in log and "the topics are not created" in log and "Kafka Server" not in log


def test_what_would_lose_settings_or_users_fails(compat: Engine) -> None:
    shell = idle(compat, "shell", {})
    assert shell.exit_code("kafka-server-start", "/missing.properties") == 2
    assert shell.exit_code("kafka-storage", "format", "--add-scram", "SCRAM-SHA-256=[name=a,password=b]") == 1


def test_every_link_to_busybox_is_one_of_its_programs(compat: Engine, compat_image: Image) -> None:
    with tarfile.open(compat_image.layer) as tar:
        linked = {Path(member.name).name for member in tar if member.linkname == "busybox"}
    assert linked and not linked - set(idle(compat, "shell", {}).execute("busybox", "--list").split())


def test_added_packages_have_their_licences_and_gpl_programs_their_sources(compat_image: Image, compat_bundle: Path) -> None:
    root = compat_bundle / "rootfs"
    with tarfile.open(str(compat_image.oci_archive).replace(".oci.", ".sources.")) as tar:
        sources = tar.getnames()
    for package in ["bash", "busybox", "libbsd0", "libmd0", "libtinfo6", "netcat-openbsd", "libgssapi-krb5-2", "libkeyutils1"]:
        assert (root / f"usr/share/doc/{package}/copyright").is_file()
    for package in ["bash", "busybox", "libkeyutils1"]:
        record = (root / "var/lib/dpkg/status.d" / package).read_text()
        ((name, version),) = re.findall(r"Source: (.*) \((?:\d+:)?(.*)\)", record)
        assert f"sources/{name}_{version}.dsc" in sources
    assert {"GPL-2", "GPL-3"} <= {path.name for path in (root / "usr/share/common-licenses").iterdir()}

"""The image and the Compose files, run as the guide describes."""

import http.client
import json
import re
import shlex
import shutil
from pathlib import Path
from typing import Any

import pytest
import yaml
from conftest import REPOSITORY, Image
from containers import Container, Engine, run, wait_until

COMPOSE_FILES = ["compose.yml", "cluster.yml"]


def advertised(bootstrap: str) -> list[str]:
    return sorted(broker["name"] for broker in json.loads(run("kcat", "-b", bootstrap, "-L", "-J", "-m", "120"))["brokers"])


def read(bootstrap: str, topic: str) -> str:
    return run("kcat", "-b", bootstrap, "-C", "-t", topic, "-c", "1", "-q", "-m", "120")


def request(port: int, method: str, path: str, body: object = None) -> tuple[int, str]:
    """Sends a request as the console's page does."""
    connection = http.client.HTTPConnection("localhost", port, timeout=120)
    headers = {"content-type": "application/json", "origin": f"http://localhost:{port}"}
    connection.request(method, path, None if body is None else json.dumps(body), headers)
    response = connection.getresponse()
    return response.status, response.read().decode()


def create_topic_over_http(port: int, topic: str) -> None:
    cluster = json.loads(request(port, "GET", "/v3/clusters")[1])["data"][0]["cluster_id"]
    status, body = request(port, "POST", f"/v3/clusters/{cluster}/topics", {"topic_name": topic})
    assert status in (200, 201), body


def services(name: str) -> dict[str, Any]:
    return yaml.safe_load((REPOSITORY / "deploy/compose" / name).read_text())["services"]


def start_service(engine: Engine, name: str, service: dict[str, Any]) -> Container:
    return engine.start(
        name,
        command=service.get("command"),
        environment=service["environment"],
        ports={int(port.split(":")[1]): int(port.split(":")[2]) for port in service["ports"]},
        volumes={volume.split(":")[1]: volume.split(":")[0] for volume in service["volumes"]},
        health_check=service["healthcheck"]["test"],
    )


def read_in_another_container(engine: Engine, bootstrap: str, topic: str) -> str:
    client = engine.start("client", ["consume", topic, "--max", "1", "--follow", "--bootstrap-server", bootstrap])
    assert client.wait() == 0, client.stderr.read_text()
    return client.stdout.read_text()


def test_the_guides_command_serves_the_host_and_keeps_a_record_across_sigterm(engine: Engine) -> None:
    guide = (REPOSITORY / "docs/guides/containers.md").read_text().replace("\\\n", "")
    words = shlex.split(re.findall(r"(?m)^docker run .*", guide)[0])

    def values(option: str, separator: str) -> list[list[str]]:
        return [value.split(separator) for previous, value in zip(words, words[1:]) if previous == option]

    def start() -> Container:
        return engine.start(
            environment={name: value for name, value in values("-e", "=")},
            ports={int(published): int(target) for _, published, target in values("-p", ":")},
            volumes={target: name for name, target in values("-v", ":")},
        ).wait_until_healthy()

    container = start()
    status = Path(f"/proc/{container.pid_file.read_text()}/status").read_text()
    assert re.search(r"(?m)^Uid:\t1000\t", status) and re.search(r"(?m)^NSpid:.*\t1$", status)
    assert advertised("localhost:9092") == ["127.0.0.1:9092"]
    assert request(9092, "GET", "/")[0] < 400
    create_topic_over_http(9092, "greetings")
    run("kcat", "-b", "localhost:9092", "-P", "-t", "greetings", "-k", "key", stdin="hello\n")
    assert container.stop() == 0

    container = start()
    assert read("localhost:9092", "greetings") == "hello\n"
    assert container.execute("chronik", "consume", "greetings") == "hello\n"


def test_the_health_check_fails_without_a_node(engine: Engine, image: Image) -> None:
    assert engine.start(command=image.config["Healthcheck"]["Test"][2:]).wait() == 1


def test_other_containers_need_no_settings(engine: Engine) -> None:
    engine.start().wait_until_healthy().execute("chronik", "produce", "greetings", stdin="hello\n")
    assert read_in_another_container(engine, "broker:9092", "greetings") == "hello\n"


def test_an_ephemeral_node_runs_with_a_read_only_root(engine: Engine) -> None:
    container = engine.start(command=["start", "--ephemeral"], volumes={"/var/lib/chronik": "data"}).wait_until_healthy()
    container.execute("chronik", "produce", "greetings", stdin="hello\n")
    assert container.stop() == 0
    assert not any(engine.volume("data", "/var/lib/chronik").iterdir())


@pytest.mark.parametrize(
    ("target", "user"),
    [
        ("/var/lib/chronik", "1000680000:0"),
        ("/var/lib/kafka/data", None),
        ("/bitnami/kafka", "1001:0"),
        ("/tmp/kraft-combined-logs", None),
        ("/tmp/kafka-logs", None),
    ],
)
def test_a_new_volume_is_writable_and_gets_the_data(engine: Engine, target: str, user: str | None) -> None:
    container = engine.start(volumes={target: "data"}, user=user).wait_until_healthy()
    container.execute("chronik", "topic", "create", "greetings")
    container.execute("chronik", "produce", "greetings", stdin="hello\n")
    assert container.stop() == 0
    assert any(b"hello" in path.read_bytes() for path in engine.volume("data", target).rglob("*.log"))


@pytest.mark.parametrize("name", COMPOSE_FILES)
def test_compose_accepts_the_file(name: str) -> None:
    if not shutil.which("docker-compose"):
        pytest.skip("needs docker-compose; run `sudo apt-get install docker-compose`")
    assert yaml.safe_load(run("docker-compose", "--file", REPOSITORY / "deploy/compose" / name, "config"))["services"]


@pytest.mark.parametrize("name", COMPOSE_FILES)
def test_services_are_confined_and_published_on_loopback(name: str, image: Image) -> None:
    for service in services(name).values():
        assert (service["image"], service["read_only"], service["cap_drop"]) == (image.tag, True, ["ALL"])
        assert all(port.startswith("127.0.0.1:") for port in service["ports"])


def test_the_single_service_serves_the_host_and_other_containers(engine: Engine) -> None:
    ((name, service),) = services("compose.yml").items()
    start_service(engine, name, service).wait_until_healthy()
    assert advertised("localhost:9092") == ["127.0.0.1:9092"]
    create_topic_over_http(9092, "greetings")
    run("kcat", "-b", "localhost:9092", "-P", "-t", "greetings", "-k", "key", stdin="hello\n")
    assert read_in_another_container(engine, "chronik:9092", "greetings") == "hello\n"


def test_the_three_services_form_a_cluster_that_survives_a_stopped_node(engine: Engine) -> None:
    nodes = [start_service(engine, name, service) for name, service in services("cluster.yml").items()]
    for node in nodes:
        node.wait_until_healthy()
    addresses = ["127.0.0.1:9092", "127.0.0.1:9093", "127.0.0.1:9094"]
    wait_until(lambda: advertised("localhost:9093") == addresses, "the host sees three nodes")
    create_topic_over_http(9093, "greetings")
    run("kcat", "-b", "localhost:9092", "-P", "-t", "greetings", "-k", "key", "-X", "acks=all", stdin="hello\n")
    assert read_in_another_container(engine, "chronik-3:9092", "greetings") == "hello\n"
    assert nodes[0].stop() == 0
    assert read("localhost:9094", "greetings") == "hello\n"

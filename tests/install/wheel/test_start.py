"""`chronik.start()`: settings, errors and the broker's lifetime."""

import json
import os
import signal
import ssl
import subprocess
import sys
import urllib.request
from pathlib import Path
from subprocess import PIPE

import pytest
from confluent_kafka import Consumer, Producer
from confluent_kafka.admin import AdminClient
from support import is_running, python, until

import chronik


def partitions_of_a_new_topic(broker: chronik.Broker) -> int:
    producer = Producer({"bootstrap.servers": broker.bootstrap})
    producer.produce("new", "hello")
    assert producer.flush(60) == 0
    return len(producer.list_topics("new", timeout=60).topics["new"].partitions)


def test_stop_leaves_no_process_file_or_descriptor(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    descriptors = set(os.listdir("/proc/self/fd"))
    with chronik.start() as broker:
        assert len(os.listdir(tmp_path)) == 1
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"{broker.url}/subjects") as response:
            assert json.load(response) == []
    broker.stop()
    assert not is_running(broker.pid)
    assert "shutdown complete" in broker.log()
    assert os.listdir(tmp_path) == []
    assert set(os.listdir("/proc/self/fd")) <= descriptors


def test_settings_apply_and_variables_do_not(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("CHRONIK_NUM_PARTITIONS", "7")
    monkeypatch.setenv("CHRONIK_CONFIG", "missing.toml")
    # A password has no flag.
    settings = {"num_partitions": 3, "balancer.goals": ["disk", "leaders"], "delegation.token.secret.key": "secret"}
    with chronik.start(settings) as broker:
        assert partitions_of_a_new_topic(broker) == 3


@pytest.mark.parametrize(
    "settings",
    [{"log.level": "error"}, {"log.format": "json"}, {"listen": "0.0.0.0:0"}, {"listeners": "PLAINTEXT://127.0.0.1:0"}],
    ids=["quiet", "json", "wildcard", "listeners"],
)
def test_the_address_is_found(settings: chronik.Settings) -> None:
    with chronik.start(settings) as broker:
        assert broker.url.startswith("http://127.0.0.1:")
        assert AdminClient({"bootstrap.servers": broker.bootstrap}).list_topics(timeout=60).brokers


@pytest.mark.parametrize(
    "settings",
    [{"tls.required": True}, {"listeners": "outer://127.0.0.1:0", "listener.security.protocol.map": "OUTER:SSL"}],
    ids=["required", "listener"],
)
def test_the_url_follows_tls(settings: chronik.Settings, tmp_path: Path) -> None:
    subprocess.run([chronik.BINARY, "tls", "dev", "--out", tmp_path], check=True, capture_output=True)
    tls = urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=tmp_path / "ca.pem"))
    with chronik.start({**settings, "tls.certificate": tmp_path / "node.pem", "tls.key": tmp_path / "node.key"}) as b:
        assert urllib.request.build_opener(urllib.request.ProxyHandler({}), tls).open(f"{b.url}/subjects").status == 200


def test_a_restart_keeps_the_data_and_the_port(tmp_path: Path) -> None:
    data = tmp_path / 'a "quoted" \\ é 🙂'
    with chronik.start(data_dir=data) as first:
        assert partitions_of_a_new_topic(first) == 1
        with pytest.raises(chronik.BrokerError, match="in use") as failure:
            chronik.start(data_dir=data)
        assert failure.value.exit_code == 12
    assert os.listdir(tmp_path) == [data.name]
    with chronik.start({"listen": first.bootstrap, "data.dir": data}) as second:
        assert second.bootstrap == first.bootstrap
        consumer = Consumer({"bootstrap.servers": first.bootstrap, "group.id": "g", "auto.offset.reset": "earliest"})
        consumer.subscribe(["new"])
        assert consumer.poll(60).value() == b"hello"
        consumer.close()


@pytest.mark.parametrize(
    ("settings", "error", "reason"),
    [
        ({"num.partitions": "x"}, chronik.BrokerError, r'num.partitions = "x" \(settings\): not a number'),
        ({"num.partitons": 3}, chronik.BrokerError, "did you mean num.partitions"),
        ({"num.partitions": None}, TypeError, "num.partitions must be"),
        ({"num.partitions": 1, "num-partitions": 2}, ValueError, "twice"),
        ({"until.stdin.closes": False}, ValueError, "cannot be changed"),
        ({"data.dir": ""}, ValueError, "directory is empty"),
    ],
    ids=["value", "name", "type", "twice", "lifetime", "empty"],
)
def test_bad_settings_are_rejected(settings: chronik.Settings, error: type[Exception], reason: str) -> None:
    with pytest.raises(error, match=reason):
        chronik.start(settings)


def test_a_timeout_is_a_number() -> None:
    with pytest.raises(TypeError, match="number of seconds, not '5'"):
        chronik.start(timeout="5")


def test_a_timeout_stops_the_broker(tmp_path: Path) -> None:
    # The broker blocks when it opens a FIFO that has no writer.
    os.mkfifo(tmp_path / "secret")
    children = Path(f"/proc/self/task/{os.getpid()}/children")
    before = children.read_text()
    with pytest.raises(chronik.BrokerError, match="not ready within") as failure:
        chronik.start({"cluster.secret.file": tmp_path / "secret"}, timeout=0.1)
    assert failure.value.exit_code is None
    assert children.read_text() == before


def test_the_broker_writes_to_no_pipe_that_could_fill_up() -> None:
    with chronik.start() as broker:
        assert os.readlink(f"/proc/{broker.pid}/fd/1") == os.devnull
        assert os.path.isfile(f"/proc/{broker.pid}/fd/2")


def test_a_forgotten_broker_runs_until_the_process_exits(tmp_path: Path) -> None:
    script = """
import chronik, gc, socket
host, port = chronik.start().bootstrap.split(":")
gc.collect()
print(chronik.start().pid)
socket.create_connection((host, int(port))).close()
"""
    result = python(tmp_path, "-X", "dev", "-c", script)
    assert result.returncode == 0, result.stdout
    assert not is_running(int(result.stdout))


def test_a_forked_child_does_not_stop_the_broker(tmp_path: Path) -> None:
    script = """
import chronik, os, socket, sys
with chronik.start() as broker:
    if os.fork() == 0:
        chronik.start()
        sys.exit()
    assert os.wait()[1] == 0
    host, port = broker.bootstrap.split(":")
    socket.create_connection((host, int(port))).close()
    assert "shutting down" not in broker.log()
"""
    result = python(tmp_path, "-c", script)
    assert result.returncode == 0, result.stdout


def test_the_broker_exits_after_sigkill_although_a_forked_child_lives(tmp_path: Path) -> None:
    script = """
import chronik, os, sys
broker = chronik.start()
if child := os.fork():
    print(broker.pid, child, flush=True)
sys.stdin.read()
"""
    environment = {**os.environ, "TMPDIR": str(tmp_path)}
    with subprocess.Popen([sys.executable, "-c", script], stdin=PIPE, stdout=PIPE, env=environment) as parent:
        broker, child = map(int, parent.stdout.readline().split())
        parent.kill()
        until(lambda: not is_running(broker))
        assert is_running(child)
    assert os.listdir(tmp_path) == []


def test_ctrl_c_leaves_the_shutdown_to_the_test_process() -> None:
    script = """
import chronik, sys
with chronik.start() as broker:
    try:
        print(flush=True)
        sys.stdin.read()
    except KeyboardInterrupt:
        pass
print(broker.log())
"""
    # A shell's background jobs inherit SIGINT as ignored.
    script = "import signal; signal.signal(signal.SIGINT, signal.default_int_handler)" + script
    with subprocess.Popen([sys.executable, "-c", script], stdin=PIPE, stdout=PIPE, start_new_session=True) as parent:
        parent.stdout.readline()
        os.killpg(parent.pid, signal.SIGINT)
        log = parent.communicate()[0].decode()
    assert "SIGINT" not in log
    assert "shutdown complete" in log

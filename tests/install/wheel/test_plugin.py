"""The pytest plugin and the documentation's examples, in projects of their own."""

import re
from pathlib import Path

from support import REPOSITORY, is_running, python


def test_the_examples_of_the_documentation_pass(tmp_path: Path) -> None:
    page = (REPOSITORY / "docs/get-started/use-in-tests.md").read_text()
    examples = re.findall(r"`(\w+\.py)`[^`\n]*(?:`[\w-]+`)?:\n```python\n(.*?)```", page, re.DOTALL)
    assert len(examples) == page.count("```python\n")
    for name, code in examples:
        (tmp_path / name).write_text(code)
    output = python(tmp_path, "-m", "pytest", "--strict-markers", "--ignore", "test_restart.py").stdout
    assert re.search(r"= 2 passed in", output), output
    output = python(tmp_path, "-m", "unittest", "test_restart").stdout
    assert re.search(r"Ran 1 test .*\n\nOK\n", output), output


def test_fixtures_take_settings_and_failures_show_the_log(tmp_path: Path) -> None:
    (tmp_path / "conftest.py").write_text("""
import pytest

@pytest.fixture(scope="session")
def chronik_settings():
    return {"node_id": 5, "broker.rack": "a"}
""")
    (tmp_path / "test_it.py").write_text("""
import pytest

pids = []

@pytest.fixture
def indirect(chronik_broker):
    return chronik_broker.pid

def test_shared(chronik_broker):
    pids.append(chronik_broker.pid)
    assert "node=5" in chronik_broker.log()

@pytest.mark.chronik({"node.id": 6})
class TestFresh:
    def test_of_class(self, chronik_fresh_broker, chronik_broker):
        assert chronik_broker.pid == pids[0] != chronik_fresh_broker.pid
        assert "node=6" in chronik_fresh_broker.log()

    @pytest.mark.chronik(node_id=7)
    def test_closest(self, chronik_fresh_broker):
        assert "node=7" in chronik_fresh_broker.log()

    def test_marker_on_shared(self, chronik_broker):
        pass

def test_fails(indirect):
    assert False
""")
    output = python(tmp_path, "-m", "pytest", "-W", "error").stdout
    assert "1 failed, 3 passed, 1 error" in output, output
    assert "cannot change the shared chronik_broker" in output
    startup = r"(.* WARN this is a debug build.*\n)?(.* INFO .*\n)*.*starting chronik .*node=5"
    assert re.search(r"Captured log of chronik_broker .*\n" + startup, output), output


def test_each_xdist_worker_has_a_broker_that_exits_with_it(tmp_path: Path) -> None:
    (tmp_path / "test_it.py").write_text("""
def test_it(chronik_broker):
    open(f"{chronik_broker.pid}.pid", "w").close()
    assert False
""")
    output = python(tmp_path, "-m", "pytest", "-n", "2", "--dist", "each").stdout
    assert output.count("Captured log of chronik_broker") == 2, output
    assert [is_running(int(path.stem)) for path in tmp_path.glob("*.pid")] == [False, False]


def test_brokers_start_with_the_declared_topics(tmp_path: Path) -> None:
    (tmp_path / "pytest.ini").write_text("[pytest]\nchronik_apply_file = my topics.yaml\n")
    (tmp_path / "my topics.yaml").write_text("topics: [{name: orders}]")
    tests = tmp_path / "tests"
    tests.mkdir()
    (tests / "other.yaml").write_text("topics: [{name: other}]")
    (tests / "test_it.py").write_text("""
import chronik
import pytest
from confluent_kafka.admin import AdminClient

def topics(broker):
    return list(AdminClient({"bootstrap.servers": broker.bootstrap}).list_topics(timeout=30).topics)

def test_option(chronik_broker, chronik_fresh_broker):
    assert topics(chronik_broker) == topics(chronik_fresh_broker) == ["orders"]

@pytest.mark.chronik(apply_file="other.yaml")
def test_marker_and_start(chronik_fresh_broker):
    with chronik.start(apply_file="other.yaml") as broker:
        assert topics(broker) == topics(chronik_fresh_broker) == ["other"]
""")
    output = python(tests, "-m", "pytest").stdout
    assert re.search(r"= 2 passed in", output), output

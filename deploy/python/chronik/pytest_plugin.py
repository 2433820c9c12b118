"""The fixtures, which pytest loads through the package's entry point."""

from __future__ import annotations

from collections.abc import Generator, Iterator
from typing import TYPE_CHECKING

import pytest

from ._broker import Broker, log_tail, start
from ._settings import Settings, dotted

if TYPE_CHECKING:
    from pluggy import Result


@pytest.fixture(scope="session")
def chronik_settings() -> Settings:
    """The settings of every broker fixture. Override it in the top-level conftest.py."""
    return {}


@pytest.fixture(scope="session")
def chronik_broker(pytestconfig: pytest.Config, chronik_settings: Settings) -> Iterator[Broker]:
    """A broker that all tests share. With pytest-xdist, each worker has its own."""
    with start(_with_apply_file(pytestconfig, chronik_settings)) as broker:
        yield broker


@pytest.fixture
def chronik_fresh_broker(request: pytest.FixtureRequest, chronik_settings: Settings) -> Iterator[Broker]:
    """A new broker for one test. `@pytest.mark.chronik({"num.partitions": 3})` adds settings."""
    layers = [_with_apply_file(request.config, chronik_settings)]
    # The marker closest to the test comes last, and so takes precedence.
    for marker in reversed(list(request.node.iter_markers("chronik"))):
        layers += [*marker.args, marker.kwargs]
    with start({dotted(name): value for layer in layers for name, value in layer.items()}) as broker:
        yield broker


def _with_apply_file(config: pytest.Config, settings: Settings) -> Settings:
    path = config.getini("chronik_apply_file")
    if not path or "apply.file" in map(dotted, settings):
        return settings
    return {**settings, "apply.file": config.rootpath / path}


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addini("chronik_apply_file", "a file of topics and schemas for every chronik broker, relative to rootdir")


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "chronik(settings): broker settings for the fixture chronik_fresh_broker")


def pytest_runtest_setup(item: pytest.Item) -> None:
    fixtures = getattr(item, "fixturenames", ())
    if item.get_closest_marker("chronik") and "chronik_broker" in fixtures and "chronik_fresh_broker" not in fixtures:
        pytest.fail(
            "the marker chronik cannot change the shared chronik_broker: "
            "use chronik_fresh_broker, or override the fixture chronik_settings",
            pytrace=False,
        )


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, Result[pytest.TestReport], None]:
    """Adds the log of each broker among a failed test's fixtures to its report."""
    report = (yield).get_result()
    if report.failed:
        for name, value in (getattr(item, "funcargs", None) or {}).items():
            if isinstance(value, Broker):
                report.sections.append((f"Captured log of {name} at {value.bootstrap}", log_tail(value)))

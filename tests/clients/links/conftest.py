import os
from collections.abc import Iterator
from contextlib import ExitStack

import pytest

from clusters import Chronik, Cluster, retried
from processes import running, wait_until


def wait_for_brokers(cluster: Cluster, count: int) -> None:
    def are_registered() -> bool:
        return len(retried("Metadata", lambda: cluster.admin.list_topics(timeout=5)).brokers) == count

    wait_until(f"{cluster.bootstrap} has {count} brokers", are_registered)


@pytest.fixture(scope="session")
def kafka() -> Cluster:
    """The source. The migration test kills node 2, so the other tests use only node 1."""
    cluster = Cluster(os.environ["SOURCE_BOOTSTRAP"])
    wait_for_brokers(cluster, 2)
    return cluster


@pytest.fixture(scope="session")
def chronik(request: pytest.FixtureRequest) -> Iterator[Chronik]:
    with ExitStack() as stack:
        cluster = Chronik(stack)
        wait_for_brokers(cluster, 3)
        yield cluster
        if request.session.testsfailed:
            print(cluster.attempt("link", "status", "--partitions").stdout)
        while running:
            running[-1].kill()

"""Fixtures of the tiered storage tests. A test module loads them with `pytest_plugins`."""

import contextlib

import pytest
from fault_proxy import FaultProxy
from object_stores import Bucket, Directory, S3Server
from tiered_cluster import TieredCluster


@pytest.fixture
def stack():
    with contextlib.ExitStack() as stack:
        yield stack


@pytest.fixture
def directory(tmp_path):
    return Directory(tmp_path / "store" / "bucket")


@pytest.fixture
def tiered(stack, tmp_path, directory):
    """One node with a `file://` store."""
    return TieredCluster(stack, tmp_path, directory)


@pytest.fixture(scope="session")
def moto(tmp_path_factory):
    with contextlib.ExitStack() as stack:
        yield S3Server(stack, tmp_path_factory.mktemp("moto"), "moto")


@pytest.fixture
def bucket(moto):
    return Bucket(moto)


@pytest.fixture
def proxy(stack, bucket):
    """A fault proxy, through which nodes reach `bucket`."""
    return FaultProxy.in_front_of(stack, bucket)


@pytest.fixture
def proxied(stack, tmp_path, bucket, proxy):
    """One node that reaches `bucket` through `proxy`."""
    return TieredCluster(stack, tmp_path, bucket)

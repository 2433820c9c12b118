"""A pytest plugin that gives a test run a Chronik broker of its own.

Load it with `pytest -p chronik_pytest`; a test that takes the argument `bootstrap` gets the broker's address.
"""

import contextlib
import json
import os
import signal
import socket
import subprocess
import sys
import time
import uuid

import pytest


class Chronik:
    """A broker on a free port, with ephemeral data. It exits with this process."""

    def __init__(self, binary, log=None, listen="127.0.0.1:0", flags=()):
        self.process = subprocess.Popen(
            [binary, "standalone", "--ephemeral", "--listen", listen, "--until-stdin-closes", *flags],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=log,
        )
        ready = self.process.stdout.readline()
        if not ready:
            raise RuntimeError(f"{binary} ended with exit code {self.process.wait()} before it was ready")
        self.bootstrap = json.loads(ready)["bootstrap"]

    def close(self):
        self.process.stdin.close()
        self.process.wait(timeout=30)


def pytest_configure(config):
    config.addinivalue_line("markers", "long: runs only with LONG=1, in `cargo xtask test --long`")


def pytest_collection_modifyitems(items):
    if os.environ.get("LONG") != "1":
        items[:] = [item for item in items if not item.get_closest_marker("long")]


@pytest.fixture(scope="session")
def bootstrap():
    if "BOOTSTRAP" in os.environ:
        yield os.environ["BOOTSTRAP"]
        return
    with open(os.environ.get("BROKER_LOG", os.devnull), "a") as log:
        broker = Chronik(os.environ["BROKER"], log)
        yield broker.bootstrap
        broker.close()


@pytest.fixture(scope="session")
def secured():
    """The address of a broker that requires authentication, and the folder with the certificates."""
    if "SECURED_BOOTSTRAP" not in os.environ:
        pytest.skip("run by run.sh, without BOOTSTRAP: it starts the broker that this needs")
    return os.environ["SECURED_BOOTSTRAP"], os.environ["SECURED_FOLDER"]


@pytest.fixture
def name(request):
    """A name for this test's topics and groups that no other run has used."""
    test = request.node.name.removeprefix("test_").split("[")[0]
    return f"{test}-{uuid.uuid4().hex[:8]}"


def reserve_address(stack):
    """Returns a free address. Until `stack` closes, the kernel assigns its port to no other process."""
    holder = stack.enter_context(socket.socket())
    holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    holder.bind(("127.0.0.1", 0))
    address = f"127.0.0.1:{holder.getsockname()[1]}"
    if sys.platform != "linux":
        # Only Linux lets a server listen on a port that another socket has bound.
        holder.close()
    return address


@contextlib.contextmanager
def paused(process):
    """Stops a child process for the duration of the block."""
    process.send_signal(signal.SIGSTOP)
    try:
        # On a busy machine its threads run on for a moment.
        os.waitid(os.P_PID, process.pid, os.WSTOPPED)
        yield
    finally:
        process.send_signal(signal.SIGCONT)


def cpu_seconds():
    """Returns the CPU time of this thread and of the commands that have ended."""
    times = os.times()
    return time.thread_time() + times.children_user + times.children_system


def until(what, attempt, seconds=30.0):
    """Calls `attempt` until it returns something true, and returns that; fails the test after `seconds`."""
    deadline = time.monotonic() + seconds
    while True:
        started = cpu_seconds()
        value = attempt()
        if value:
            return value
        if time.monotonic() > deadline:
            pytest.fail(f"after {seconds:.0f} s still not true: {what}")
        # An attempt that runs a command must leave the CPU to the nodes. One that waits by itself needs no long pause.
        time.sleep(min(max(4 * (cpu_seconds() - started), 0.01), 0.5))

"""Starts and stops broker processes.

A broker exits when its standard input closes. Only the process that started it holds that pipe, so the broker exits
with that process, even after SIGKILL. It logs to an unlinked file, which unlike a pipe never fills up.
"""

from __future__ import annotations

import atexit
import os
import re
import subprocess
import threading
import time

from . import _settings

BINARY = os.path.join(os.path.dirname(os.path.abspath(__file__)), "bin", "chronik")
"""The path of the `chronik` binary in this package."""

# The broker prints its address on standard output only if it is ephemeral, but always logs it.
READY = re.compile(r"serving Kafka and HTTP on ([^\s,]+):(\d+),")
LOOPBACK = {"0.0.0.0": "127.0.0.1", "[::]": "[::1]"}
# These would configure the broker, export its telemetry, or notify the service manager of the test process.
IGNORED_VARIABLES = ("CHRONIK_", "OTEL_", "NOTIFY_SOCKET")
STOP_TIMEOUT_SECONDS = 30
LOG_TAIL_LINES = 50

# Keeps a broker running when its caller keeps only the address.
_running: set[Broker] = set()
# Held during a fork, so that the child inherits no pipe that is missing from `_running`.
_lock = threading.RLock()


class BrokerError(RuntimeError):
    """A broker failed to start or to stop. The message ends with its log."""

    def __init__(self, message: str, exit_code: int | None = None) -> None:
        super().__init__(message)
        self.exit_code = exit_code
        """The broker's exit code, or `None` after a timeout. `chronik standalone --help` lists the codes."""


class Broker:
    """A broker from `start()`. As a context manager, it stops at the end of the block."""

    bootstrap: str
    """HOST:PORT, for a client's `bootstrap.servers`."""
    url: str
    """The base URL of the schema registry, the REST API and the console."""
    pid: int
    """The id of the broker's process."""

    def __init__(self, config: bytes) -> None:
        # Imported late: it is slow to import, and the `chronik` command does not need it.
        import tempfile

        self._owner = os.getpid()
        self._final_log: str | None = None
        environment = {name: value for name, value in os.environ.items() if not name.startswith(IGNORED_VARIABLES)}
        with _lock, tempfile.TemporaryFile() as config_file, tempfile.TemporaryFile("a+b") as log:
            config_file.write(config)
            config_file.flush()
            self._process = subprocess.Popen(
                [BINARY, "standalone", "--config", f"/proc/self/fd/{config_file.fileno()}"],
                stdin=subprocess.PIPE,
                stdout=subprocess.DEVNULL,
                stderr=log,
                pass_fds=[config_file.fileno()],
                env=environment,
                # Ctrl-C must not reach the broker: fixtures still need it, and stop() would be its second signal.
                start_new_session=True,
            )
            self._log = os.dup(log.fileno())
            _running.add(self)
        self.pid = self._process.pid

    def log(self) -> str:
        """Returns all that the broker has logged, also after it has stopped."""
        with _lock:
            if self._final_log is not None:
                return self._final_log
            return os.pread(self._log, os.fstat(self._log).st_size, 0).decode(errors="replace")

    def stop(self) -> None:
        """Shuts the broker down and waits for it to exit. Does nothing a second time, or in a forked child."""
        if os.getpid() != self._owner:
            return
        try:
            self._process.terminate()
            self._process.wait(STOP_TIMEOUT_SECONDS)
        except subprocess.TimeoutExpired:
            message = f"chronik did not stop within {STOP_TIMEOUT_SECONDS} s, and was killed:\n{log_tail(self)}"
            raise BrokerError(message) from None
        finally:
            self._release()

    def __enter__(self) -> Broker:  # noqa: PYI034 - typing.Self needs Python 3.11
        return self

    def __exit__(self, *exception: object) -> None:
        self.stop()

    def __repr__(self) -> str:
        return f"<chronik.Broker {getattr(self, 'bootstrap', 'starting')} pid={self.pid}>"

    def _wait_until_ready(self, timeout: float) -> str:
        deadline = time.monotonic() + timeout
        while not (ready := READY.search(self.log())):
            if (code := self._process.poll()) is not None:
                raise BrokerError(f"chronik exited with code {code} before it was ready:\n{log_tail(self)}", code)
            if time.monotonic() >= deadline:
                raise BrokerError(f"chronik was not ready within {timeout} s; raise `timeout`:\n{log_tail(self)}")
            time.sleep(0.001)
        return f"{LOOPBACK.get(ready[1], ready[1])}:{ready[2]}"

    def _release(self) -> None:
        self._process.kill()
        self._process.wait()
        with _lock:
            if self in _running:
                _running.remove(self)
                self._close_stdin()
                self._final_log = self.log()
                os.close(self._log)

    def _close_stdin(self) -> None:
        if self._process.stdin:
            self._process.stdin.close()


def start(
    settings: _settings.Settings | None = None,
    *,
    data_dir: str | os.PathLike[str] | None = None,
    apply_file: str | os.PathLike[str] | None = None,
    timeout: float = 60,
) -> Broker:
    """Starts a broker on a free port, and returns when it is ready. It exits with this process at the latest.

    `settings` are broker settings, such as `{"num.partitions": 3}`; `CHRONIK_*` variables are ignored. Data is deleted
    when the broker stops, unless `data_dir` is given. `apply_file` is a file for `chronik apply`, whose resources
    exist when this returns. Raises `BrokerError` if the broker exits, or is not ready within `timeout` seconds.
    """
    if not (isinstance(timeout, (int, float)) and timeout >= 0):
        raise TypeError(f"timeout must be a number of seconds, not {timeout!r}")
    resolved = _settings.resolve({} if settings is None else settings, data_dir, apply_file)
    broker = Broker(_settings.to_toml(resolved))
    try:
        broker.bootstrap = broker._wait_until_ready(timeout)
    except BaseException:
        broker.stop()
        raise
    broker.url = f"{'https' if _settings.uses_tls(resolved) else 'http'}://{broker.bootstrap}"
    return broker


def log_tail(broker: Broker) -> str:
    """Returns the last lines of a broker's log."""
    # The caller passed settings, and knows nothing of the file that carried them.
    lines = re.sub(r"/proc/self/fd/\d+:\d+", "settings", broker.log()).splitlines()
    if len(lines) > LOG_TAIL_LINES:
        lines[:-LOG_TAIL_LINES] = [f"({len(lines) - LOG_TAIL_LINES} earlier lines omitted)"]
    return "\n".join(lines)


def _stop_all() -> None:
    for broker in list(_running):
        broker.stop()


def _disown_after_fork() -> None:
    for broker in _running:
        broker._close_stdin()
    _lock.release()


atexit.register(_stop_all)
os.register_at_fork(before=_lock.acquire, after_in_parent=_lock.release, after_in_child=_disown_after_fork)

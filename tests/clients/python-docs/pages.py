"""Turns a Markdown page into a shell script, and runs it in a temporary directory."""

import contextlib
import functools
import os
import re
import signal
import socket
import subprocess
import sys
import time
from dataclasses import dataclass
from pathlib import Path

HERE = Path(__file__).resolve().parent
BROKER_MARKER = "<!-- test: broker -->"
FENCE = re.compile(r"( *)```(\w*)")
UNSHARE = ["unshare", "--map-root-user", "--net"]
# The ports that pages may use.
PORTS = range(9092, 9100)
# Pages share the machine's file system, so this catches blocks that were marked `sh` by mistake.
SYSTEM_ACCESS = re.compile(r"\b(sudo|systemctl|kubectl|docker)\s|(?<![\w.}])/(etc|var|usr|opt|srv|mnt|backup)/")
# On one line, so that the script keeps the line numbers of the page.
PRELUDE = """set -e -o pipefail; trap 'echo "line $LINENO failed with exit code $?: $BASH_COMMAND" >&2' ERR; """


@dataclass
class Outcome:
    """The exit code of a page's script, or `None` after a timeout, and what it printed."""

    exit_code: int | None
    output: str
    errors: str


def script_of(markdown: str) -> str:
    """Returns the page with every line outside its `sh` blocks blanked."""
    lines, language, indent = [], None, ""
    for line in markdown.splitlines():
        fence = FENCE.match(line)
        if fence and language is None:
            indent, language = fence.groups()
        elif fence:
            language = None
        lines.append(line.removeprefix(indent) if language == "sh" and not fence else "")
    return "\n".join(lines) + "\n"


@functools.cache
def can_isolate() -> bool:
    """Returns whether this user may create and configure a network namespace."""
    probe = [*UNSHARE, sys.executable, str(HERE / "run_script.py"), "--isolated", os.devnull]
    try:
        return subprocess.run(probe, capture_output=True, check=False).returncode == 0
    except FileNotFoundError:
        return False


def ports_in_use() -> list[int]:
    """Returns the ports of `PORTS` that another program listens on."""
    used = []
    for port in PORTS:
        with socket.socket() as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            try:
                probe.bind(("127.0.0.1", port))
            except OSError:
                used.append(port)
    return used


def running_in_session(session: int) -> list[int]:
    """Returns the processes of a session that have not exited."""
    processes = []
    for stat in Path("/proc").glob("[0-9]*/stat"):
        with contextlib.suppress(OSError):
            fields = stat.read_bytes().rpartition(b")")[2].split()
            state, its_session, threads = fields[0], int(fields[3]), int(fields[17])
            # A zombie keeps its ports until its other threads have exited too.
            if its_session == session and (state != b"Z" or threads > 1):
                processes.append(int(stat.parent.name))
    return processes


def kill_session(session: int) -> None:
    """Kills a session. A process group is not enough: `timeout` and `set -m` create their own."""
    while processes := running_in_session(session):
        for process in processes:
            with contextlib.suppress(ProcessLookupError):
                os.kill(process, signal.SIGKILL)
        time.sleep(0.02)


def prepare_home(home: Path) -> dict[str, str]:
    """Fills the home directory of a page, and returns its environment, without the caller's settings and proxies."""
    for name in ("bin", "tmp", "work"):
        (home / name).mkdir()
    (home / "bin/chronik").symlink_to(os.environ["BROKER"])
    (home / ".curlrc").write_text("fail\nsilent\nshow-error\n")
    return {
        "HOME": str(home),
        "TMPDIR": str(home / "tmp"),
        "PATH": f"{home / 'bin'}:{os.environ['PATH']}",
        "LANG": "C.UTF-8",
        "PYTHONPATH": str(HERE.parent),
        "PYTHONDONTWRITEBYTECODE": "1",
    }


def run(markdown: str, home: Path, timeout: float = 80) -> Outcome:
    """Runs the `sh` blocks of a page in one shell, in an empty directory, then kills all that they started."""
    script = script_of(markdown)
    if access := SYSTEM_ACCESS.search(script):
        raise ValueError(f"`{access[0]}` reaches outside the page's directory: use a `console` block")
    command = [sys.executable, str(HERE / "run_script.py"), str(home / "page.sh")]
    if BROKER_MARKER in markdown:
        command.append("--broker")
    if can_isolate():
        command = [*UNSHARE, *command, "--isolated"]
    elif used := ports_in_use():
        # The page would otherwise change the data of a broker that is not its own.
        raise RuntimeError(f"ports {used} are in use; free them, or allow `{' '.join(UNSHARE)}`")
    (home / "page.sh").write_text(PRELUDE + script)
    with open(home / "output.log", "wb") as output, open(home / "errors.log", "wb") as errors:
        process = subprocess.Popen(
            command,
            env=prepare_home(home),
            cwd=home / "work",
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=errors,
            start_new_session=True,
        )
    try:
        exit_code = process.wait(timeout)
    except subprocess.TimeoutExpired:
        exit_code = None
    finally:
        kill_session(process.pid)
        process.wait()
    return Outcome(exit_code, *((home / name).read_text(errors="replace") for name in ("output.log", "errors.log")))

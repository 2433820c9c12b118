"""Child processes, waits, and the log of the test's steps."""

import os
import subprocess
import time
from collections.abc import Callable
from pathlib import Path

from nodes import Node

RUN = Path(os.environ["RUN_DIRECTORY"])
# Only a failing test waits this long.
TIMEOUT = 180
JAVA = ["java", "-Xmx256m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData", "-cp", f"{RUN}:{os.environ['CLIENT_JARS']}/*"]
JAVA += ["-Dlog4j2.loggerContextFactory=org.apache.logging.log4j.simple.SimpleLoggerContextFactory", "-Dlog4j2.simplelogLevel=INFO"]

running: list["Process"] = []
watched_nodes: list[Node] = []


class Process:
    """A program that exits when its standard input closes. It prints to NAME.out and NAME.log."""

    def __init__(self, name: str, command: list[str]) -> None:
        self.name = name
        self.output, self.log = RUN / f"{name}.out", RUN / f"{name}.log"
        with self.output.open("ab") as output, self.log.open("ab") as log:
            self.child = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=output, stderr=log)
        running.append(self)

    def stop(self) -> None:
        note(f"stopping {self.name}")
        self.child.communicate(timeout=TIMEOUT)
        running.remove(self)
        assert self.child.returncode == 0, failure(self.child, self.log)

    def kill(self) -> None:
        self.child.kill()
        self.child.communicate()
        running.remove(self)


def failure(child: subprocess.Popen[bytes], log: Path) -> str:
    return f"{log.stem} exited with {child.returncode}; {log} ends with:\n{log.read_text()[-2000:]}"


def note(text: str) -> None:
    with (RUN / "steps.log").open("a") as log:
        print(time.strftime("%H:%M:%S", time.gmtime()), text, file=log)


def wait_until(what: str, holds: Callable[[], object]) -> None:
    """Waits for a condition. Fails at once if a process or a node exits."""
    note(f"waiting until {what}")
    deadline = time.monotonic() + TIMEOUT
    while not holds():
        for process in running:
            assert process.child.poll() is None, failure(process.child, process.log)
        for node in watched_nodes:
            assert node.process is None or node.process.poll() is None, failure(node.process, node.log)
        assert time.monotonic() < deadline, f"timed out waiting until {what}; see {RUN}/steps.log"
        time.sleep(0.1)

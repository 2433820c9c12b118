"""Runs Chronik, Apache Kafka, MinIO and the latency proxy on loopback. Each stops when its `ExitStack` closes."""

import os
import shutil
import socket
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from pathlib import Path

MIB = 1 << 20
TIMEOUT_SECONDS = 300
REMOTE_SEGMENT_BYTES = 32 * MIB
UPLOAD_INTERVAL_SECONDS = 1
ACCESS_KEY, SECRET_KEY = "benchmark", "benchmark-dummy-key"
# Servers inherit no settings, cloud credentials or HTTP proxies.
ENVIRONMENT = {"PATH": os.environ.get("PATH", os.defpath)}
# The same as in xtask/src/apache_kafka.rs: those of the stock distribution.
JVM_OPTIONS = """-Xms1G -Xmx1G -server -XX:+UseG1GC -XX:MaxGCPauseMillis=20 -XX:InitiatingHeapOccupancyPercent=35
    -XX:+ExplicitGCInvokesConcurrent -Djava.awt.headless=true""".split()


class BenchmarkError(Exception):
    """A row could not be measured."""


def free_port() -> int:
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return int(probe.getsockname()[1])


def run(*command: str | Path) -> str:
    done = subprocess.run(command, env=ENVIRONMENT, capture_output=True, text=True, timeout=TIMEOUT_SECONDS)
    if done.returncode:
        raise BenchmarkError(f"{' '.join(map(str, command))} failed: {done.stdout}{done.stderr}")
    return done.stdout.strip()


class Server:
    """A process with its own port, and a directory that is deleted afterwards."""

    process: subprocess.Popen[bytes]

    def __init__(self, stack: ExitStack, parent: Path, name: str) -> None:
        self.name, self.port = name, free_port()
        self.address = f"127.0.0.1:{self.port}"
        self.home = Path(tempfile.mkdtemp(prefix=f"{name}-", dir=parent))
        stack.callback(shutil.rmtree, self.home)
        stack.callback(self.kill)

    def spawn(self, command: Sequence[str | Path], **variables: str) -> None:
        with open(self.home / "log", "ab") as log:
            environment = {**ENVIRONMENT, "HOME": str(self.home), **variables}
            self.process = subprocess.Popen(command, env=environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def kill(self) -> None:
        if hasattr(self, "process"):
            self.process.kill()
            self.process.wait()

    def log(self) -> str:
        return (self.home / "log").read_text(errors="replace")

    def until(self, what: str, condition: Callable[[], object], interval: float = 0.1) -> None:
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while self.process.poll() is None and time.monotonic() < deadline:
            try:
                if condition():
                    return
            except OSError:  # not listening or not ready yet, or a file was just deleted
                pass
            time.sleep(interval)
        cause = "timed out" if self.process.poll() is None else f"exited with code {self.process.returncode}"
        tail = "\n".join(self.log().splitlines()[-15:])
        raise BenchmarkError(f"{self.name} {cause} before {what}:\n{tail}")

    def get(self, path: str) -> str:
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with opener.open(f"http://{self.address}{path}", timeout=30) as response:
            return str(response.read().decode())

    def cpu_seconds(self) -> float:
        """Reads the process's CPU clock, as clock_getcpuclockid(3) does. /proc counts only in steps of 10 ms."""
        return time.clock_gettime(~self.process.pid << 3 | 2)

    def memory_mib(self, field: str = "VmRSS") -> float:
        lines = Path(f"/proc/{self.process.pid}/status").read_text().splitlines()
        return next(int(line.split()[1]) for line in lines if line.startswith(f"{field}:")) / 1024


class Minio(Server):
    def __init__(self, stack: ExitStack, parent: Path, binary: Path) -> None:
        super().__init__(stack, parent, "minio")
        (self.home / "data" / "bucket").mkdir(parents=True)
        self.spawn(
            [binary, "server", "--quiet", "--address", self.address, self.home / "data"],
            MINIO_ROOT_USER=ACCESS_KEY,
            MINIO_ROOT_PASSWORD=SECRET_KEY,
            MINIO_UPDATE="off",
            MINIO_BROWSER="off",
        )
        self.until("it was ready", lambda: self.get("/minio/health/cluster") is not None)


class Proxy(Server):
    def __init__(self, stack: ExitStack, parent: Path, upstream: Server, milliseconds: float) -> None:
        super().__init__(stack, parent, "proxy")
        script = Path(__file__).with_name("latency_proxy.py")
        self.spawn([sys.executable, script, str(self.port), str(upstream.port), str(milliseconds)])
        self.until("it was ready", lambda: self.get("/minio/health/live") is not None)


class Chronik(Server):
    def __init__(self, stack: ExitStack, parent: Path, binary: Path) -> None:
        super().__init__(stack, parent, "chronik")
        self.binary = binary

    def start(self, store: Server | Path | None, *flags: str, mode: str = "standalone") -> "Chronik":
        """Starts or restarts the node. `store` is an S3 endpoint or a directory; `None` turns tiering off."""
        if hasattr(self, "process"):
            self.process.terminate()
            self.process.wait(TIMEOUT_SECONDS)
        command: list[str | Path] = [self.binary, mode, f"--listen={self.address}", f"--data-dir={self.home}/data"]
        if isinstance(store, Server):
            credentials = self.home / "credentials"
            credentials.write_text(f"aws_access_key_id={ACCESS_KEY}\naws_secret_access_key={SECRET_KEY}\n")
            command += ["--remote-storage-url=s3://bucket/chronik", f"--remote-storage-endpoint=http://{store.address}"]
            command += [f"--remote-storage-credentials-file={credentials}"]
        elif store:
            command += [f"--remote-storage-url=file://{store}"]
        if store:
            command += [f"--remote-segment-bytes={REMOTE_SEGMENT_BYTES}", "--log-retention-check-interval-ms=1000"]
            command += [f"--remote-upload-interval-ms={UPLOAD_INTERVAL_SECONDS * 1000}"]
        self.spawn([*command, *flags])
        if mode == "standalone":
            self.until("it was ready", lambda: self.get("/health/ready") is not None)
        return self

    def cli(self, *arguments: str) -> str:
        return run(self.binary, *arguments, "--bootstrap-server", self.address)

    def metric(self, name: str, label: str = "") -> float:
        """Returns the sum of the series that contain `label`."""
        lines = [line for line in self.get("/metrics").splitlines() if line.startswith((f"{name} ", f"{name}{{"))]
        if not lines:
            raise BenchmarkError(f"chronik does not export {name}")
        return sum(float(line.split()[-1]) for line in lines if label in line)

    def local_bytes(self, topic: str) -> float:
        """Returns the local size of a topic's only partition, or -1 if the node does not lead it."""
        series = f'chronik_partition_size_bytes{{topic="{topic}"'
        return next((float(line.split()[-1]) for line in self.get("/metrics").splitlines() if line.startswith(series)), -1)


class Kafka(Server):
    """One KRaft node with `LocalTieredStorage`."""

    def __init__(self, stack: ExitStack, parent: Path, distribution: Path) -> None:
        super().__init__(stack, parent, "kafka")
        controller, properties = f"127.0.0.1:{free_port()}", self.home / "server.properties"
        (self.home / "bucket").mkdir()
        properties.write_text(f"""\
process.roles=broker,controller
node.id=1
controller.quorum.voters=1@{controller}
listeners=PLAINTEXT://{self.address},CONTROLLER://{controller}
advertised.listeners=PLAINTEXT://{self.address}
controller.listener.names=CONTROLLER
log.dirs={self.home}/data
offsets.topic.replication.factor=1
offsets.topic.num.partitions=1
log.initial.task.delay.ms=1000
log.retention.check.interval.ms=1000
log.segment.delete.delay.ms=1000
remote.log.storage.system.enable=true
remote.log.manager.task.interval.ms=1000
remote.log.storage.manager.class.name=org.apache.kafka.server.log.remote.storage.LocalTieredStorage
remote.log.metadata.manager.listener.name=PLAINTEXT
rsm.config.dir={self.home}/bucket
rlmm.config.remote.log.metadata.topic.replication.factor=1
rlmm.config.remote.log.metadata.topic.min.isr=1
rlmm.config.remote.log.metadata.topic.num.partitions=1
""")
        java = [os.environ.get("JAVA", "java"), "-cp", f"{distribution}/libs/*"]
        java += [f"-Dlog4j2.configurationFile={distribution}/log4j2.properties"]
        run(*java, "kafka.tools.StorageTool", "format", "-t", "AChronikXtaskClusterAA", "-c", properties)
        self.spawn([*java, *JVM_OPTIONS, "kafka.Kafka", properties])
        self.until("it was ready", lambda: "Kafka Server started" in self.log())

    def local_bytes(self, topic: str) -> float:
        return sum(segment.stat().st_size for segment in (self.home / "data" / f"{topic}-0").glob("*.log"))

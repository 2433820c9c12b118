"""Runs the Chronik services of a Compose file as local processes, in place of a container engine.

Each service has its own network namespace and root directory, so it sees the ports, paths and mounts of a container.
The calling process is the host: it must have its own network and mount namespaces.
"""

import contextlib
import os
import shutil
import socket
import subprocess
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import yaml

IMAGE = "chronik:0.3.0"
SUBNET = "10.77.0"
DEADLINE_SECONDS = 120

# Waits until the host has added the network interface. Arguments: root, address, mounts as SOURCE:TARGET, --, command.
CONTAINER = """
echo; read -r _
root=$1; ip address add "$2/24" dev eth0; ip link set eth0 up; ip link set lo up; shift 2
while [ "$1" != -- ]; do mount --rbind "${1%%:*}" "$root${1#*:}"; shift; done
shift; exec "$@" >&2
"""


def ip(command: str) -> None:
    subprocess.run(["ip", *command.split()], check=True)


def prepare_host(hosts: Path) -> None:
    """Creates the bridge, and makes `hosts` this process's /etc/hosts."""
    for command in ["link set lo up", "link add name br0 type bridge", f"address add {SUBNET}.1/24 dev br0", "link set br0 up"]:
        ip(command)
    hosts.write_text("127.0.0.1 localhost\n")
    subprocess.run(["mount", "--bind", hosts, "/etc/hosts"], check=True)


def wait_for(what: str, condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + DEADLINE_SECONDS
    while not condition():
        assert time.monotonic() < deadline, f"timed out waiting for {what}"
        time.sleep(0.1)


def publish(port: int, target: tuple[str, int]) -> socket.socket:
    """Forwards a port of the host, until the returned socket is shut down."""

    def copy(source: socket.socket, destination: socket.socket) -> None:
        with contextlib.suppress(OSError):
            while data := source.recv(65536):
                destination.sendall(data)
        with contextlib.suppress(OSError):
            destination.shutdown(socket.SHUT_RDWR)

    def serve(client: socket.socket) -> None:
        with client, contextlib.suppress(OSError), socket.create_connection(target) as node:
            threading.Thread(target=copy, args=(node, client), daemon=True).start()
            copy(client, node)

    def accept() -> None:
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=serve, args=(server.accept()[0],), daemon=True).start()

    server = socket.create_server(("127.0.0.1", port))
    threading.Thread(target=accept, daemon=True).start()
    return server


class Project:
    """A Compose project. Bind mounts and named volumes are in `home`."""

    started = 0

    def __init__(self, file: Path, home: Path, environment: dict[str, str]) -> None:
        services: dict[str, Any] = yaml.safe_load(file.read_text())["services"]
        self.services = {name: service for name, service in services.items() if service["image"] == IMAGE}
        self.home = home
        self.environment = environment
        # No address is reused, because the host remembers hardware addresses.
        self.addresses = {name: f"{SUBNET}.{Project.started + 2 + index}" for index, name in enumerate(self.services)}
        Project.started += len(self.services)
        self.processes: dict[str, subprocess.Popen[bytes]] = {}
        self.ports: list[socket.socket] = []

    def up(self) -> None:
        lines = ["127.0.0.1 localhost"]
        for name, service in self.services.items():
            lines.append(f"{self.addresses[name]} {name} {service.get('hostname', '')}")
        Path("/etc/hosts").write_text("\n".join(lines) + "\n")
        for name in self.services:
            self.start(name)

    def command(self, name: str, *arguments: str) -> list[str]:
        given = self.services[name].get("environment", {})
        variables = given if isinstance(given, list) else [f"{key}={value}" for key, value in given.items()]
        variables = ["CHRONIK_CONTAINER=true", *variables, *(f"{key}={value}" for key, value in self.environment.items())]
        return ["env", "-i", *variables, shutil.which("chroot") or "chroot", str(self.home / name), "/chronik", *arguments]

    def start(self, name: str) -> None:
        service, root = self.services[name], self.home / name
        mounts = [(Path(path), path) for path in ["/usr", "/lib", "/lib64", "/proc", "/dev", "/etc/hosts"] if Path(path).exists()]
        mounts.append((Path(os.environ["BROKER"]), "/chronik"))
        for volume in service.get("volumes", []):
            source, target = volume.split(":")[:2]
            if not source.startswith("."):
                (self.home / source).mkdir(exist_ok=True)
            mounts.append((self.home / source, target))
        for source, target in mounts:
            point = root / target.lstrip("/")
            (point if source.is_dir() else point.parent).mkdir(parents=True, exist_ok=True)
            point.touch()
        arguments = [str(root), self.addresses[name], *(f"{source}:{target}" for source, target in mounts), "--"]
        with (self.home / f"{name}.log").open("w") as log:
            self.processes[name] = process = subprocess.Popen(
                ["unshare", "--net", "--mount", "sh", "-ec", CONTAINER, "sh", *arguments, *self.command(name, "start")],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=log,
            )
        assert process.stdin and process.stdout
        with process.stdin, process.stdout:
            process.stdout.readline()
            ip(f"link add name v{process.pid} type veth peer name eth0 netns {process.pid}")
            ip(f"link set v{process.pid} master br0 up")
            process.stdin.write(b"\n")
        for mapping in service.get("ports", []):
            host, container = mapping.split(":")
            self.ports.append(publish(int(host), (self.addresses[name], int(container))))

    def exec(self, name: str, *arguments: str) -> subprocess.CompletedProcess[str]:
        """Runs `chronik` in a service's container."""
        enter = ["nsenter", "--net", "--mount", "--target", str(self.processes[name].pid)]
        return subprocess.run([*enter, *self.command(name, *arguments)], capture_output=True, text=True, check=False)

    def log(self, name: str) -> str:
        return (self.home / f"{name}.log").read_text()

    def wait_until_healthy(self) -> None:
        def is_healthy(name: str) -> bool:
            assert self.processes[name].poll() is None, self.log(name)
            # Until the first log line, the container's mounts may be missing.
            return bool(self.log(name)) and self.exec(name, "health").returncode == 0

        for name in self.services:
            wait_for(f"{name} to be healthy", lambda: is_healthy(name))

    def down(self) -> None:
        for process in self.processes.values():
            process.kill()
            process.wait()
        for port in self.ports:
            port.shutdown(socket.SHUT_RDWR)
            port.close()
        self.ports.clear()

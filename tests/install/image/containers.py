"""Runs containers with runc, on a network like that of a container engine: a bridge, DNS and published ports."""

import contextlib
import copy
import ctypes
import json
import os
import shutil
import socket
import socketserver
import subprocess
import threading
import time
import uuid
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any

# A range for documentation, which exists only in this process's network namespace.
SUBNET = "192.0.2"
GATEWAY = f"{SUBNET}.1"
CLONE_NEWNS, CLONE_NEWNET = 0x20000, 0x40000000
TIMEOUT = 180


def run(*command: str | Path, stdin: str = "") -> str:
    """Returns the output of a command that must succeed."""
    done = subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=TIMEOUT, check=False)
    assert done.returncode == 0, f"{command} exited with {done.returncode}:\n{done.stdout}{done.stderr}"
    return done.stdout


def wait_until(condition: Callable[[], bool], description: str) -> None:
    deadline = time.monotonic() + TIMEOUT
    while not condition():
        assert time.monotonic() < deadline, f"timed out waiting until {description}"
        time.sleep(0.1)


def isolate() -> str | None:
    """Gives this process its own network and mounts, so that every port is free. Returns the reason if it cannot."""
    if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNS | CLONE_NEWNET) != 0:
        return f"cannot create namespaces: {os.strerror(ctypes.get_errno())}"
    run("mount", "--make-rprivate", "/")
    run("ip", "-batch", "-", stdin=f"link set lo up\nlink add hub up type bridge\naddress add {GATEWAY}/24 dev hub\n")
    return None


def serve(server: socketserver.BaseServer, cleanup: contextlib.ExitStack) -> None:
    threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
    cleanup.callback(server.server_close)
    cleanup.callback(server.shutdown)


def name_server(addresses: Mapping[str, str]) -> socketserver.BaseServer:
    """Returns a DNS server with an A record for each name."""

    class Handler(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            query, connection = self.request
            end = query.index(0, 12) + 5
            address = addresses.get(query[13 : end - 5].decode())
            record = b""
            if address and query[end - 4 : end - 2] == b"\0\1":
                record = bytes.fromhex("c00c 0001 0001 00000000 0004") + socket.inet_aton(address)
            header = bytes([0x85, 0x80 if address else 0x83, 0, 1, 0, bool(record), 0, 0, 0, 0])
            connection.sendto(query[:2] + header + query[12:end] + record, self.client_address)

    return socketserver.UDPServer((GATEWAY, 53), Handler)


def port_forwarder(port: int, target: tuple[str, int]) -> socketserver.BaseServer:
    """Returns a server that forwards a loopback port, as an engine's proxy does."""

    def relay(source: socket.socket, destination: socket.socket) -> None:
        with contextlib.suppress(OSError):
            while data := source.recv(65536):
                destination.sendall(data)
        with contextlib.suppress(OSError):
            destination.shutdown(socket.SHUT_RDWR)

    class Handler(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            with contextlib.suppress(OSError), socket.create_connection(target) as upstream:
                threading.Thread(target=relay, args=(upstream, self.request), daemon=True).start()
                relay(self.request, upstream)

    class Server(socketserver.ThreadingTCPServer):
        allow_reuse_address = daemon_threads = True

    return Server(("127.0.0.1", port), Handler)


class Container:
    """A process that runc started from a bundle."""

    def __init__(self, bundle: Path, health_check: Sequence[str]) -> None:
        self.id = f"chronik-{uuid.uuid4().hex}"
        self.runc = ["runc", "--root", str(bundle / "state")]
        self.health_check = health_check
        self.stdout, self.stderr, self.pid_file = bundle / "stdout", bundle / "stderr", bundle / "pid"
        with self.stdout.open("w") as stdout, self.stderr.open("w") as stderr:
            command = [*self.runc, "run", "--bundle", str(bundle), "--pid-file", str(self.pid_file), self.id]
            self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=stdout, stderr=stderr)

    def execute(self, *command: str, stdin: str = "") -> str:
        return run(*self.runc, "exec", self.id, *command, stdin=stdin)

    def exit_code(self, *command: str) -> int:
        return subprocess.run([*self.runc, "exec", self.id, *command], capture_output=True, timeout=TIMEOUT, check=False).returncode

    def copy(self, path: str, text: str) -> None:
        """Writes an executable file as root, like `docker cp`."""
        wait_until(self.pid_file.exists, "the container runs")
        target = f"/proc/{self.pid_file.read_text()}/root{path}"
        partial = Path(f"{target}.partial")
        partial.write_text(text)
        partial.chmod(0o755)
        partial.rename(target)

    def check_running(self) -> None:
        assert self.process.poll() is None, f"exited with {self.process.returncode}:\n{self.stderr.read_text()}"

    def log(self) -> str:
        self.check_running()
        return self.stdout.read_text() + self.stderr.read_text()

    def is_healthy(self) -> bool:
        self.check_running()
        return self.exit_code(*self.health_check) == 0

    def wait_until_healthy(self) -> "Container":
        wait_until(self.is_healthy, f"the health check passes; see {self.stderr}")
        return self

    def wait(self) -> int:
        return self.process.wait(TIMEOUT)

    def stop(self) -> int:
        """Sends SIGTERM to the container's process 1, and returns its exit code."""
        run(*self.runc, "kill", self.id, "TERM")
        return self.wait()

    def remove(self) -> None:
        subprocess.run([*self.runc, "delete", "--force", self.id], capture_output=True, check=False)
        self.process.kill()
        self.process.wait()


class Engine:
    """Runs an unpacked image as its configuration says, without capabilities, and by default with a read-only root."""

    # Interfaces of removed containers disappear asynchronously, so names and addresses are not reused.
    hosts = 1

    def __init__(self, bundle: Path, config: Mapping[str, Any], directory: Path, cleanup: contextlib.ExitStack) -> None:
        self.rootfs, self.config, self.directory, self.cleanup = bundle / "rootfs", config, directory, cleanup
        self.template = json.loads((bundle / "config.json").read_text())
        self.addresses: dict[str, str] = {}
        (directory / "resolv.conf").write_text(f"nameserver {GATEWAY}\n")
        (directory / "resolv.conf").chmod(0o644)
        serve(name_server(self.addresses), cleanup)

    def network(self, name: str, ports: Mapping[int, int]) -> Path:
        """Returns the network namespace of a host name. Its first use creates it, and publishes the ports."""
        namespace = self.directory / f"{name}.net"
        if name not in self.addresses:
            Engine.hosts += 1
            address = f"{SUBNET}.{Engine.hosts}"
            namespace.touch()
            commands = [
                f"link add eth0 up type veth peer name host{Engine.hosts} netns {os.getpid()}",
                "link set lo up",
                f"address add {address}/24 dev eth0",
                f"route add default via {GATEWAY}",
            ]
            run("unshare", f"--net={namespace}", "ip", "-batch", "-", stdin="\n".join(commands) + "\n")
            self.cleanup.callback(run, "umount", "--lazy", namespace)
            run("ip", "link", "set", f"host{Engine.hosts}", "up", "master", "hub")
            self.addresses[name] = address
            for published, target in ports.items():
                serve(port_forwarder(published, (address, target)), self.cleanup)
        return namespace

    def volume(self, name: str, target: str) -> Path:
        """Returns a volume. A new one is a copy of the image's directory, or else belongs to root."""
        volume, original = self.directory / f"{name}.volume", self.rootfs / target.lstrip("/")
        if not volume.exists() and original.exists():
            run("cp", "--archive", original, volume)
        volume.mkdir(exist_ok=True)
        return volume

    def start(
        self,
        name: str = "broker",
        command: Sequence[str] | None = None,
        environment: Mapping[str, str] | None = None,
        ports: Mapping[int, int] | None = None,
        volumes: Mapping[str, str] | None = None,
        user: str | None = None,
        health_check: Sequence[str] | None = None,
        is_writable: bool = False,
    ) -> Container:
        """Starts a container. `ports` maps host ports to its ports, and `volumes` maps its paths to volume names."""
        bundle = self.directory / uuid.uuid4().hex
        bundle.mkdir()
        spec = copy.deepcopy(self.template)
        uid, gid = map(int, (user or self.config["User"]).split(":"))
        spec["process"] |= {
            "terminal": False,
            "user": {"uid": uid, "gid": gid},
            "args": [*self.config.get("Entrypoint", []), *(command or self.config["Cmd"])],
            "env": [*self.config["Env"], f"HOSTNAME={name}", *map("=".join, (environment or {}).items())],
            "capabilities": {},
            "rlimits": [],
        }
        root = bundle / "rootfs" if is_writable else self.rootfs
        if is_writable:
            run("cp", "--archive", self.rootfs, root)
            self.cleanup.callback(shutil.rmtree, root)
        spec |= {"hostname": name, "root": {"path": str(root), "readonly": not is_writable}}
        network = str(self.network(name, ports or {}))
        for namespace in spec["linux"]["namespaces"]:
            if namespace["type"] == "network":
                namespace["path"] = network
        names = {target: uuid.uuid4().hex for target in self.config["Volumes"]} | dict(volumes or {})
        sources = {target: self.volume(volume, target) for target, volume in sorted(names.items())}
        sources["/etc/resolv.conf"] = self.directory / "resolv.conf"
        spec["mounts"] = [mount for mount in spec["mounts"] if mount["destination"] not in sources] + [
            {"destination": target, "source": str(source), "type": "bind", "options": ["bind"]}
            for target, source in sources.items()
        ]
        (bundle / "config.json").write_text(json.dumps(spec))
        container = Container(bundle, (health_check or self.config["Healthcheck"]["Test"])[1:])
        self.cleanup.callback(container.remove)
        return container

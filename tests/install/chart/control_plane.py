"""A Kubernetes control plane on the loopback interface: etcd, the API server and the controllers that the chart needs."""

import json
import os
import secrets
import socket
import ssl
import subprocess
import time
import urllib.error
import urllib.request
from collections.abc import Callable
from pathlib import Path
from typing import Any, TypeVar

BROKER = os.environ["BROKER"]
CONTROLLERS = "statefulset,job,garbagecollector,serviceaccount,root-ca-cert-publisher,pvc-protection,disruption,endpointslice"
ZONE = "topology.kubernetes.io/zone"
# The Kubernetes nodes and their zones. The last one has none.
NODES = {"worker-a": "zone-a", "worker-b": "zone-b", "worker-c": "zone-c", "unlabelled": None}
CUSTOM_RESOURCES = [
    ("cert-manager.io", "Certificate", ["secretName", "issuerRef"]),
    ("monitoring.coreos.com", "ServiceMonitor", ["selector", "endpoints"]),
    ("monitoring.coreos.com", "PrometheusRule", ["groups"]),
]

T = TypeVar("T")
Json = Any


def until(what: str, condition: Callable[[], T | None], seconds: float = 180) -> T:
    """Returns the first true result of `condition`."""
    deadline = time.monotonic() + seconds
    while not (result := condition()):
        assert time.monotonic() < deadline, f"timed out waiting for {what}"
        time.sleep(0.1)
    return result


def free_ports(count: int) -> list[int]:
    sockets = [socket.create_server(("127.0.0.1", 0)) for _ in range(count)]
    ports = [one.getsockname()[1] for one in sockets]
    for one in sockets:
        one.close()
    return ports


def http(request: urllib.request.Request | str, tls: ssl.SSLContext | None = None) -> tuple[int, str]:
    """Returns the status and the body; status 0 without a response. No proxy is used."""
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=tls))
    try:
        with opener.open(request, timeout=60) as response:
            return response.status, response.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()
    except OSError as error:
        return 0, str(error)


def certificates(directory: Path, names: list[str]) -> Path:
    """Creates a CA, and node.pem and node.key for these names."""
    flags = [f"--name={name}" for name in names]
    subprocess.run([BROKER, "tls", "dev", "--out", directory, *flags], check=True, capture_output=True)
    return directory


class ControlPlane:
    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.processes: list[subprocess.Popen[bytes]] = []
        self.token = secrets.token_hex(16)
        self.kubeconfig = directory / "kubeconfig"
        self.certs = certificates(directory / "certs", ["127.0.0.1"])
        self.tls = ssl.create_default_context(cafile=self.certs / "ca.pem")
        self.port, self.etcd_port, self.etcd_peer_port = free_ports(3)

    def start(self) -> None:
        etcd, etcd_peer = f"http://127.0.0.1:{self.etcd_port}", f"http://127.0.0.1:{self.etcd_peer_port}"
        self.spawn("etcd", data_dir=self.directory / "etcd", listen_client_urls=etcd, advertise_client_urls=etcd,
                   listen_peer_urls=etcd_peer, initial_advertise_peer_urls=etcd_peer,
                   initial_cluster=f"default={etcd_peer}")
        (self.directory / "tokens.csv").write_text(f"{self.token},admin,1,system:masters\n")
        cert, key = self.certs / "node.pem", self.certs / "node.key"
        self.spawn("kube-apiserver", etcd_servers=etcd, bind_address="127.0.0.1", advertise_address="127.0.0.1",
                   secure_port=self.port, endpoint_reconciler_type="none", tls_cert_file=cert, tls_private_key_file=key,
                   token_auth_file=self.directory / "tokens.csv", authorization_mode="RBAC",
                   service_account_issuer="https://issuer.invalid", service_account_key_file=cert,
                   service_account_signing_key_file=key, service_cluster_ip_range="10.96.0.0/16",
                   enable_priority_and_fairness="false")
        cluster = {"server": f"https://127.0.0.1:{self.port}", "certificate-authority": str(self.certs / "ca.pem")}
        self.kubeconfig.touch(0o600)
        self.kubeconfig.write_text(json.dumps({
            "apiVersion": "v1", "kind": "Config", "current-context": "test",
            "clusters": [{"name": "test", "cluster": cluster}],
            "users": [{"name": "test", "user": {"token": self.token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
        }))
        until(f"the API server (see {self.directory})", lambda: self.send("GET", "/readyz")[0] == 200)
        for group, kind, required in CUSTOM_RESOURCES:
            self.define(group, kind, required)
        for name, zone in NODES.items():
            self.call("POST", "/api/v1/nodes", {"metadata": {"name": name, "labels": {ZONE: zone} if zone else {}}})
        self.spawn("kube-controller-manager", kubeconfig=self.kubeconfig, controllers=CONTROLLERS, secure_port=0,
                   leader_elect="false", root_ca_file=self.certs / "ca.pem", kube_api_qps=200, kube_api_burst=200)

    def stop(self) -> None:
        for process in reversed(self.processes):
            process.kill()
            process.wait()

    def spawn(self, program: str, **flags: object) -> None:
        arguments = [f"--{name.replace('_', '-')}={value}" for name, value in flags.items()]
        with (self.directory / f"{program}.log").open("w") as log:
            self.processes.append(subprocess.Popen([program, *arguments], stdout=log, stderr=log))

    def define(self, group: str, kind: str, required: list[str]) -> None:
        """Defines a custom resource whose spec has at least the `required` fields."""
        plural, anything = f"{kind.lower()}s", {"x-kubernetes-preserve-unknown-fields": True}
        spec = {"type": "object", "required": required, "properties": dict.fromkeys(required, anything), **anything}
        schema = {"openAPIV3Schema": {"type": "object", "properties": {"spec": spec}}}
        self.call("POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", {
            "metadata": {"name": f"{plural}.{group}"},
            "spec": {"group": group, "scope": "Namespaced", "names": {"kind": kind, "plural": plural},
                     "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}]},
        })
        until(f"the resource {plural}", lambda: self.send("GET", f"/apis/{group}/v1/{plural}")[0] == 200)

    def send(self, method: str, path: str, body: Json = None) -> tuple[int, str]:
        content_type = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": content_type}
        data = None if body is None else json.dumps(body).encode()
        url = f"https://127.0.0.1:{self.port}{path}"
        return http(urllib.request.Request(url, data, headers, method=method), self.tls)

    def call(self, method: str, path: str, body: Json = None) -> Json:
        status, text = self.send(method, path, body)
        assert 200 <= status < 300, f"{method} {path}: {status} {text}"
        return json.loads(text)

    def find(self, path: str) -> Json:
        """Returns the object, or `None` if it does not exist."""
        status, text = self.send("GET", path)
        assert status in (200, 404), f"GET {path}: {status} {text}"
        return json.loads(text) if status == 200 else None

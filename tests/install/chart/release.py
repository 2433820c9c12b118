"""A Helm release in its own namespace, which enforces the restricted Pod Security Standard."""

import base64
import itertools
import json
import os
import subprocess
from pathlib import Path

import yaml
from control_plane import BROKER, ControlPlane, Json, free_ports, until
from kubelet import Kubelet, Pod

REPO = Path(__file__).resolve().parents[3]
CHART = REPO / "deploy/helm/chronik"
NUMBERS = itertools.count(1)


class Release:
    def __init__(self, api: ControlPlane, directory: Path, program: str) -> None:
        self.api, self.directory, self.program = api, directory, program
        number = next(NUMBERS)
        self.namespace = f"test-{number}"
        self.base = f"/api/v1/namespaces/{self.namespace}"
        self.stateful_set = f"/apis/apps/v1/namespaces/{self.namespace}/statefulsets/chronik"
        labels = {"pod-security.kubernetes.io/enforce": "restricted"}
        api.call("POST", "/api/v1/namespaces", {"metadata": {"name": self.namespace, "labels": labels}})
        self.kubelet = Kubelet(api, self.namespace, directory / "pods", f"127.{os.getpid() % 250 + 1}.{number}")
        self.ports = dict(zip(["internal", "peer", "external", "metrics"], free_ports(4), strict=True))
        self.values: dict[str, object] = {}

    def run_pods(self) -> None:
        """Runs the namespace's pods from now on, on free ports."""
        self.values |= {f"listeners.{name}.port": port for name, port in self.ports.items()}
        self.kubelet.thread.start()

    def try_helm(self, *arguments: object) -> subprocess.CompletedProcess[str]:
        env = {"PATH": os.environ["PATH"], "HOME": str(self.api.directory), "KUBECONFIG": str(self.api.kubeconfig)}
        command = [self.program, *map(str, arguments), "--namespace", self.namespace]
        return subprocess.run(command, env=env, capture_output=True, text=True, check=False)

    def helm(self, *arguments: object) -> str:
        result = self.try_helm(*arguments)
        assert result.returncode == 0, f"{result.stderr}\n{self.logs()}"
        return result.stdout

    def arguments(self, values: dict[str, object]) -> list[object]:
        """Returns the arguments that install or upgrade the release, with these values in addition."""
        flags = [f"--set-json={name}={json.dumps(value)}" for name, value in (self.values | values).items()]
        if self.program == "helm":
            # Helm 4 applies on the server, which validates too. Parsing the schema is most of Helm's CPU time.
            flags.append("--disable-openapi-validation")
        return ["upgrade", "--install", "chronik", CHART, "--reset-values", *flags]

    def apply(self, values: dict[str, object]) -> str:
        """Installs or upgrades with hooks, waits for the rolling update, and returns the notes."""
        notes = self.helm(*self.arguments(values))
        self.values |= values
        self.settle()
        return notes

    def settle(self) -> None:
        def is_settled() -> bool:
            assert not self.kubelet.errors, self.kubelet.errors
            found = self.api.call("GET", self.stateful_set)
            status, wanted = found["status"], found["spec"]["replicas"]
            counts = [status.get(name, 0) for name in ("replicas", "readyReplicas", "updatedReplicas")]
            return status.get("observedGeneration") == found["metadata"]["generation"] and counts == [wanted] * 3

        until(f"the pods in {self.kubelet.directory}", is_settled)

    def logs(self) -> str:
        tails = [f"--- {pod.name}\n{pod.log()[-1500:]}" for pod in list(self.kubelet.pods.values())[-6:]]
        return "\n".join([*self.kubelet.errors, *tails])

    def pod(self, prefix: str) -> Pod:
        return until(f"the pod {prefix}", lambda: self.kubelet.latest(prefix))

    def hooks(self) -> list[Json]:
        return [hook for hook in yaml.safe_load_all(self.helm("get", "hooks", "chronik")) if hook]

    def secret(self, name: str = "chronik-credentials") -> dict[str, str]:
        data = self.api.call("GET", f"{self.base}/secrets/{name}")["data"]
        return {key: base64.b64decode(value).decode() for key, value in data.items()}

    def put_secret(self, name: str, files: dict[str, str]) -> None:
        body = {"metadata": {"name": name}, "stringData": files}
        if self.api.send("PUT", f"{self.base}/secrets/{name}", body)[0] == 404:
            self.api.call("POST", f"{self.base}/secrets", body)

    def try_chronik(self, *arguments: object) -> subprocess.CompletedProcess[str]:
        """Runs a command as the notes show it: as `admin` on the peer port if clients must authenticate."""
        password = self.pod("chronik-0").directory / "root/etc/chronik/secrets/admin-password"
        flags = [f"--bootstrap-server={self.kubelet.address(0)}:{self.ports['peer']}", "--user=admin",
                 f"--user-password-file={password}"]
        if not self.values.get("auth.enabled"):
            flags = [f"--bootstrap-server={self.kubelet.address(0)}:{self.ports['internal']}"]
        command = [BROKER, *map(str, arguments), *flags]
        return subprocess.run(command, env={}, capture_output=True, text=True, check=False)

    def chronik(self, *arguments: object) -> str:
        result = self.try_chronik(*arguments)
        assert result.returncode == 0, f"{result.stdout}{result.stderr}"
        return result.stdout

    def status(self) -> Json:
        """Waits until the cluster is healthy and no replicas are moving."""
        self.chronik("topic", "reassign", "--watch")
        return json.loads(self.chronik("cluster", "status", "--wait", "--json"))

"""Schedules the pods of one namespace, and runs their containers as local processes.

Only addresses and paths are translated: each pod gets a loopback address for its DNS name and its listeners, and a
directory in which the container's volumes are linked at their mount paths. An image with the tag `missing` never starts.
"""

import base64
import re
import shutil
import subprocess
import threading
import time
import traceback
import uuid
from pathlib import Path

from control_plane import BROKER, NODES, ControlPlane, Json, http, until

POD_HOST = re.compile(r"[a-z0-9-]+-(\d+)\.[a-z0-9-]+-headless\.[a-z0-9-]+\.svc\.[a-z.]+")
MOUNT_PATH = re.compile(r"/etc/chronik|/var/lib/chronik|/mnt/")


class Kubelet:
    def __init__(self, api: ControlPlane, namespace: str, directory: Path, network: str) -> None:
        self.api, self.directory, self.network = api, directory, network
        self.base = f"/api/v1/namespaces/{namespace}"
        # Every pod that was seen, oldest first.
        self.pods: dict[str, Pod] = {}
        # The Kubernetes node of a pod, if it is not the next one with a zone.
        self.placement: dict[str, str] = {}
        # These pods stay pending.
        self.unschedulable: set[str] = set()
        # Whether a node that exits by itself is an error.
        self.expects_crashes = False
        self.errors: list[str] = []
        self.stopping = threading.Event()
        self.thread = threading.Thread(target=self.watch)

    def address(self, ordinal: int) -> str:
        return f"{self.network}.{ordinal + 1}"

    def resolve(self, text: str) -> str:
        return POD_HOST.sub(lambda host: self.address(int(host[1])), text)

    def latest(self, prefix: str) -> "Pod | None":
        return next((pod for pod in reversed(list(self.pods.values())) if pod.name.startswith(prefix)), None)

    def watch(self) -> None:
        try:
            while not self.stopping.wait(0.2):
                listed = {one["metadata"]["uid"]: one for one in self.api.call("GET", f"{self.base}/pods")["items"]}
                for uid, pod in self.pods.items():
                    if uid not in listed or "deletionTimestamp" in listed[uid]["metadata"]:
                        pod.deleted.set()
                for uid, manifest in listed.items():
                    if uid not in self.pods and manifest["metadata"]["name"] not in self.unschedulable:
                        self.pods[uid] = Pod(self, manifest)
                        self.pods[uid].thread.start()
        except Exception:
            self.errors.append(traceback.format_exc())

    def stop(self) -> None:
        self.stopping.set()
        if self.thread.is_alive():
            self.thread.join()
        for pod in self.pods.values():
            pod.deleted.set()
        for pod in self.pods.values():
            pod.thread.join()


class Pod:
    def __init__(self, kubelet: Kubelet, manifest: Json) -> None:
        self.kubelet, self.api, self.manifest = kubelet, kubelet.api, manifest
        self.name, self.uid = manifest["metadata"]["name"], manifest["metadata"]["uid"]
        self.path = f"{kubelet.base}/pods/{self.name}"
        self.ordinal = int(manifest["metadata"]["labels"].get("apps.kubernetes.io/pod-index", 200))
        self.address = kubelet.address(self.ordinal)
        self.directory = kubelet.directory / f"{self.name}.{self.uid[:8]}"
        self.directory.mkdir(parents=True)
        self.log_file = self.directory / "log"
        self.log_file.touch()
        self.projected: dict[str, dict[str, str]] = {}
        self.is_running = self.is_ready = False
        self.deleted = threading.Event()
        self.thread = threading.Thread(target=self.run)

    def log(self) -> str:
        return self.log_file.read_text()

    def translate(self, text: str) -> str:
        text = self.kubelet.resolve(text).replace("://:", f"://{self.address}:")
        return MOUNT_PATH.sub(lambda path: f"{self.directory}/root{path[0]}", text)

    def run(self) -> None:
        try:
            if self.bind():
                self.run_containers()
            self.deleted.wait()
            if not self.kubelet.stopping.is_set():
                self.api.send("DELETE", self.path, {"gracePeriodSeconds": 0, "preconditions": {"uid": self.uid}})
        except Exception:
            self.kubelet.errors.append(traceback.format_exc())

    def bind(self) -> bool:
        node = self.kubelet.placement.get(self.name, list(NODES)[self.ordinal % 3])
        binding = {"metadata": {"name": self.name}, "target": {"kind": "Node", "name": node}}
        self.api.send("POST", f"{self.path}/binding", binding)
        # Binding sets the node's name and, in later versions of Kubernetes, the zone label.
        self.manifest = self.api.find(self.path)
        return self.manifest is not None

    def run_containers(self) -> None:
        spec = self.manifest["spec"]
        [main], setup = spec["containers"], spec.get("initContainers", [])
        if main["image"].endswith(":missing"):
            return
        if spec["restartPolicy"] == "Never":
            self.report("Running")
            is_complete = all(self.execute(container) == 0 for container in [*setup, main])
            self.report("Succeeded" if is_complete else "Failed")
            return
        for container in setup:
            while self.execute(container) != 0:
                if self.deleted.wait(1):
                    return
        while not self.deleted.is_set():
            self.is_running = True
            self.report("Running")
            code = self.execute(main)
            self.is_running = self.is_ready = False
            # SIGTERM during startup, as when a removed voter restarts as an observer, gives 143.
            if code not in (0, 143) or not self.deleted.is_set():
                self.report("Running")
                if not self.kubelet.expects_crashes:
                    self.kubelet.errors.append(f"{self.name} exited with {code}:\n{self.log()[-2000:]}")
                self.deleted.wait(1)

    def report(self, phase: str) -> None:
        now = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
        ready = {"type": "Ready", "status": str(self.is_ready), "lastTransitionTime": now}
        state = {"running" if self.is_running else "waiting": {}}
        container = {"name": self.manifest["spec"]["containers"][0]["name"], "ready": self.is_ready, "state": state}
        status = {"phase": phase, "conditions": [ready], "containerStatuses": [container]}
        patch = {"metadata": {"uid": self.uid}, "status": status}
        self.api.send("PATCH", f"{self.path}/status", patch)

    def command(self, container: Json) -> tuple[list[str], dict[str, str]]:
        """Mounts the container's volumes, and returns its command line and environment."""
        assert "command" not in container, "the image's entrypoint is the only program"
        shutil.rmtree(self.directory / "root", ignore_errors=True)
        for mount in container["volumeMounts"]:
            link = Path(f"{self.directory}/root{mount['mountPath']}")
            link.parent.mkdir(parents=True, exist_ok=True)
            link.symlink_to(self.volume(mount["name"]))
        env = {"CHRONIK_CONTAINER": "true", "KUBERNETES_SERVICE_HOST": "127.0.0.1",
               "KUBERNETES_SERVICE_PORT": str(self.api.port)}
        for source in container.get("envFrom", []):
            env |= self.files({"secret": {"secretName": source["secretRef"]["name"]}})
        env |= {variable["name"]: self.translate(self.value(variable)) for variable in container.get("env", [])}
        expanded = [re.sub(r"\$\((\w+)\)", lambda name: env.get(name[1], name[0]), arg) for arg in container["args"]]
        return [BROKER, *map(self.translate, expanded)], env

    def value(self, variable: Json) -> str:
        if "valueFrom" not in variable:
            return variable.get("value", "")
        path = variable["valueFrom"]["fieldRef"]["fieldPath"]
        if label := re.fullmatch(r"metadata\.labels\['(.*)'\]", path):
            return self.manifest["metadata"]["labels"].get(label[1], "")
        section, field = path.split(".")
        return self.manifest[section][field]

    def execute(self, container: Json) -> int:
        """Runs a container until it exits or the pod is deleted, and returns its exit code."""
        arguments, env = self.command(container)
        with self.log_file.open("a") as log:
            process = subprocess.Popen(arguments, env=env, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        try:
            while process.poll() is None:
                if self.deleted.wait(0.3 if self.is_ready else 0.1):
                    self.is_ready = False
                    if self.kubelet.stopping.is_set():
                        return 0
                    process.terminate()
                    return process.wait(self.manifest["spec"]["terminationGracePeriodSeconds"])
                if "readinessProbe" in container:
                    self.check(container)
            return process.returncode
        finally:
            process.kill()
            process.wait()

    def check(self, container: Json) -> None:
        is_ready = self.probe(container, "readinessProbe")
        if is_ready != self.is_ready:
            assert not is_ready or self.probe(container, "livenessProbe"), f"{self.name} is ready but not live"
            self.is_ready = is_ready
            self.report("Running")

    def probe(self, container: Json, kind: str) -> bool:
        get = container[kind]["httpGet"]
        [port] = [port["containerPort"] for port in container["ports"] if port["name"] == get["port"]]
        return http(f"{get['scheme'].lower()}://{self.address}:{port}{get['path']}")[0] == 200

    def volume(self, name: str) -> Path:
        """Returns the directory of a volume, with its current content."""
        [volume] = [volume for volume in self.manifest["spec"]["volumes"] if volume["name"] == name]
        directory = self.directory / "volumes" / name
        if claim := volume.get("persistentVolumeClaim"):
            path = f"{self.kubelet.base}/persistentvolumeclaims/{claim['claimName']}"
            uid = until(path, lambda: self.api.find(path))["metadata"]["uid"]
            directory = self.kubelet.directory / "claims" / uid
            (directory / "lost+found").mkdir(parents=True, exist_ok=True)
        directory.mkdir(parents=True, exist_ok=True)
        files: dict[str, str] = {}
        for source in volume.get("projected", {}).get("sources", [volume]):
            files |= self.files(source)
        if files and files != self.projected.get(name):
            self.projected[name] = files
            project(directory, files)
        return directory

    def files(self, source: Json) -> dict[str, str]:
        if token := source.get("serviceAccountToken"):
            path = f"{self.kubelet.base}/serviceaccounts/{self.manifest['spec']['serviceAccountName']}/token"
            return {token["path"]: self.api.call("POST", path, {"spec": {}})["status"]["token"]}
        if reference := source.get("secret"):
            path, decode = f"secrets/{reference['secretName']}", lambda text: base64.b64decode(text).decode()
        elif reference := source.get("configMap"):
            path, decode = f"configmaps/{reference['name']}", self.translate
        else:
            return {}
        path = f"{self.kubelet.base}/{path}"
        found = self.api.find(path) if reference.get("optional") else until(path, lambda: self.api.find(path))
        if not found:
            return {}
        if "binaryData" in found:
            return {key: base64.b64decode(text).decode() for key, text in found["binaryData"].items()}
        items = reference.get("items") or [{"key": key, "path": key} for key in found["data"]]
        present = [item for item in items if item["key"] in found["data"] or not reference.get("optional")]
        return {item["path"]: decode(found["data"][item["key"]]) for item in present}


def project(directory: Path, files: dict[str, str]) -> None:
    """Replaces the files at once, as the kubelet does: each is a link through the link `..data`."""
    version = directory / f"..{uuid.uuid4()}"
    version.mkdir()
    for name, text in files.items():
        (version / name).write_text(text)
        (version / name).chmod(0o440)
        if not (directory / name).is_symlink():
            (directory / name).symlink_to(f"..data/{name}")
    (directory / "..new").symlink_to(version.name)
    (directory / "..new").rename(directory / "..data")

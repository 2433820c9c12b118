"""Installs and upgrades the chart. The controllers create the pods, but no node runs."""

import json
import re
import subprocess
from pathlib import Path

import pytest
import yaml
from control_plane import BROKER, Json, until
from kubelet import Pod
from release import CHART, REPO, Release

VALUES = Path(__file__).parent / "values"
RELEASED = Path(__file__).parent / "released/chronik-0.2.0.tgz"
HELMS = ["helm", pytest.param("helm3", marks=pytest.mark.long)]


def template(*arguments: object) -> subprocess.CompletedProcess[str]:
    command = ["helm", "template", "chronik", CHART, "--namespace=shop", *map(str, arguments)]
    return subprocess.run(command, capture_output=True, text=True, check=False)


def rendered(name: str) -> dict[str, Json]:
    """Returns the objects of a values file, by KIND/NAME."""
    result = template("--values", VALUES / f"{name}.yaml")
    assert result.returncode == 0, result.stderr
    return {f"{one['kind']}/{one['metadata']['name']}": one for one in yaml.safe_load_all(result.stdout) if one}


def bound_pod(release: Release, ordinal: int) -> Pod:
    pod = Pod(release.kubelet, until("the pod", lambda: release.api.find(f"{release.base}/pods/chronik-{ordinal}")))
    assert pod.bind()
    return pod


def settings(release: Release, ordinal: int) -> str:
    """Runs a pod's init container, and returns what `chronik config` prints in its main container."""
    pod = bound_pod(release, ordinal)
    spec = pod.manifest["spec"]
    assert pod.execute(spec["initContainers"][0]) == 0, pod.log()
    _, env = pod.command(spec["containers"][0])
    result = subprocess.run([BROKER, "config", "--changed"], env=env, capture_output=True, text=True, check=False)
    assert (result.returncode, result.stderr) == (0, "")
    return result.stdout


@pytest.mark.parametrize("release", HELMS, indirect=True)
@pytest.mark.parametrize("name", sorted(path.stem for path in VALUES.iterdir()))
def test_install_and_upgrade(release: Release, name: str) -> None:
    file = VALUES / f"{name}.yaml"
    if name == "node-port":
        # Kubernetes assigns the ports of other services above 30085 first.
        release.values["listeners.external.firstNodePort"] = 30010 if release.program == "helm" else 30030
    for secret in ("certificate", "chronik-tls", "mine", "bucket"):
        release.put_secret(secret, dict.fromkeys(["tls.crt", "admin-password", "cluster-secret"], "unused"))
    notes = release.helm(*release.arguments({}), "--values", file, "--no-hooks")
    assert f"chronik.{release.namespace}.svc." in notes
    credentials = "mine" if name == "existing-secrets" else "chronik-credentials"
    before = release.secret(credentials)
    # A pod exists only if it meets the Pod Security Standard.
    assert re.search(r"^node\.id +(= )?1\b", settings(release, 0), re.MULTILINE)
    upgraded = release.helm(*release.arguments({"replicas": 6, "image.tag": "next"}), "--values", file, "--no-hooks", "-ojson")
    assert re.search(r"^join ", settings(release, 5), re.MULTILINE)
    assert release.secret(credentials) == before
    hooks = [yaml.safe_load(hook["manifest"]) for hook in json.loads(upgraded)["hooks"]]
    assert len(hooks) == 2
    for job in hooks:
        dry_run = "dryRun=All&fieldValidation=Strict"
        release.api.call("POST", f"/apis/batch/v1/namespaces/{release.namespace}/jobs?{dry_run}", job)
        release.api.call("POST", f"{release.base}/pods?{dry_run}", {"metadata": {"name": "job"}, "spec": job["spec"]["template"]["spec"]})


@pytest.mark.parametrize(("values", "reason"), [
    ("replicas=0", "replicas"),
    ("replicaCount=3", "replicaCount"),
    ("tls.enable=true", "enable"),
    ("persistence.size=10GB", "size"),
    ("journalVolume.enabled=true,persistence.enabled=false", "needs persistence.enabled"),
    ("config.journal.dir=/tmp", "from journalVolume"),
    ("listeners.internal.port=80", "port"),
    ("listeners.internal.port=9093", "are both 9093"),
    ("listeners.internal.protocol=SSL", "needs a certificate"),
    ("tls.enabled=true", "set either tls.existingSecret or"),
    ("tls.existingSecret=a", "have no effect without TLS"),
    ("listeners.external.enabled=true", "need the address of each pod"),
    ("listeners.external.enabled=true,listeners.external.host=a", "the same external address"),
    ("listeners.external.enabled=true,listeners.external.hosts={a,b}", "has 2 entries"),
    ("listeners.external.enabled=true,listeners.external.hosts={a,b,c}", "full access"),
    ("minInsyncReplicas=4", "exceeds replicationFactor"),
    ("rack.enabled=true,rack.source=pod,rack.nodeLabel=row", "does not copy the label row"),
    ("metrics.prometheusRule.enabled=true", "set metrics.serviceMonitor.enabled"),
    ("networkPolicy.from[0].ipBlock.cidr=10.0.0.0/8", "set networkPolicy.enabled=true"),
    (
        "listeners.external.enabled=true,listeners.external.type=NodePort,"
        "listeners.external.loadBalancerSourceRanges={10.0.0.0/8}",
        "use type LoadBalancer",
    ),
    ("config.sasl.jaas.config=a", "sasl.jaas.config is secret"),
    ("config.sasl.users=a", "sasl.users is secret"),
    ("config.ssl.key.password=a", "ssl.key.password is secret"),
    ("fullnameOverride=on", "fullnameOverride"),
    (r"commonLabels.app\.kubernetes\.io/name=a", "sets app.kubernetes.io/name itself"),
    ("ingress.enabled=true", "set ingress.hosts"),
    ("ingress.enabled=true,ingress.hosts={a.example.com}", "without a password"),
    ("listeners.external.enabled=true,listeners.external.type=NodePort,listeners.external.loadBalancerClass=a", "has no effect"),
    ("config.peers=a", "derives peers from replicas"),
    ("config.node.id=1", "derives node.id from"),
    ("apply.file=cluster.yaml", "use --set-file"),
    ("sidecars[0].name=chronik,sidecars[0].image=a", "a container named chronik"),
    ("sidecars[0].name=config,sidecars[0].image=a", "a container named config"),
    ("commonLabels.team=Data Platform", "Data Platform"),
    ("podLabels.my team=a", "my team"),
    (f"persistence.labels.tier={'a' * 64}", "tier"),
    ("extraEnvFrom[0].name=b", "set either secretRef.name or"),
    ("extraEnvFrom[0].secretRef=b", "set either secretRef.name or"),
    ("image.repository=chronik:0.3.0", "move it to image.tag"),
])
def test_bad_values_are_rejected(values: str, reason: str) -> None:
    result = template("--set", values)
    assert result.returncode != 0
    assert reason in result.stderr[result.stderr.index("Error"):]


@pytest.mark.parametrize("release", HELMS, indirect=True)
@pytest.mark.parametrize("mode", ["--reuse-values", "--reset-then-reuse-values"])
def test_the_released_chart_upgrades_and_rolls_back(release: Release, mode: str) -> None:
    flags = ["--no-hooks", "--disable-openapi-validation"]
    release.helm("install", "chronik", RELEASED, *flags)
    notes = release.helm("upgrade", "chronik", CHART, mode, "--set=commonLabels.team=billing", *flags)
    # The previous default, IfNotPresent, is among the reused values.
    assert ("public registry" in notes) == (mode == "--reuse-values")
    assert release.api.call("GET", f"{release.base}/services/chronik")["spec"]["publishNotReadyAddresses"]
    assert release.api.find(f"{release.base}/serviceaccounts/chronik-repair")
    release.helm("rollback", "chronik", "--no-hooks")


@pytest.mark.parametrize(("values", "policy"), [
    ("image.tag=next", "Never"),
    ("image.repository=registry.invalid:5000/chronik", "IfNotPresent"),
    (f"image.repository=registry.invalid/chronik:1,image.digest=sha256:{'0' * 64}", "IfNotPresent"),
    ("image.repository=registry.invalid/chronik", "IfNotPresent"),
    ("image.pullPolicy=Always", "Always"),
])
def test_the_default_image_is_never_pulled(values: str, policy: str) -> None:
    manifests = template("--set", values).stdout
    assert re.findall(r"imagePullPolicy: (\w+)", manifests) == [policy] * 5


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
@pytest.mark.parametrize(("text", "reason"), [
    ("cluster:\r\n  configs:\r\n    default.replication.factor: '1'", "remove default.replication.factor from"),
    ('{"cluster": {"configs": {"min.insync.replicas": 1}}}', "remove min.insync.replicas from"),
    ("schemas: [{subject: a, file: schemas/a.avsc}]", "replace `file` with `schema`"),
    ("# nothing", "no content"),
    ("schemas: [{subject: a, file: /mnt/schemas/a.avsc}, {subject: b, schema: '{}'}]", ""),
    ("cluster: {configs: }\ntopics: [{name: a, configs: {min.insync.replicas: 1}}]", ""),
    ("{}", ""),
])
def test_the_apply_file_must_suit_the_chart(tmp_path: Path, text: str, reason: str, encoding: str) -> None:
    file = tmp_path / "cluster.yaml"
    file.write_text(text, encoding=encoding)
    result = template(f"--set-file=apply.file={file}", "--set=extraVolumeMounts[0].mountPath=/mnt/schemas")
    assert (result.returncode != 0) == bool(reason) and reason in result.stderr, result.stderr


def test_a_reused_apply_file_in_utf_16_is_rejected(release: Release, tmp_path: Path) -> None:
    file = tmp_path / "cluster.yaml"
    file.write_text("topics: []", encoding="utf-16")
    release.helm(*release.arguments({}), f"--set-file=apply.file={file}", "--no-hooks")
    assert "save it as UTF-8" in release.try_helm("upgrade", "chronik", CHART, "--reuse-values", "--no-hooks").stderr


def test_env_from_cannot_override_the_chart(release: Release) -> None:
    release.put_secret("leftovers", {
        "KAFKA_LOG_DIRS": "/a", "KAFKA_CFG_LOG_DIR": "/b", "CHRONIK_DATA_DIR": "/c", "CHRONIK_EPHEMERAL": "true",
        "KAFKA_BROKER_ID": "7", "CHRONIK_PEERS": "7@localhost:1", "KAFKA_CONTROLLER_QUORUM_VOTERS": "7@localhost:1",
        "KAFKA_PROCESS_ROLES": "controller", "KAFKA_LISTENERS": "PLAINTEXT://:1", "CHRONIK_ADVERTISE": "localhost:1",
        "CHRONIK_SECURITY": "open", "KAFKA_NUM_PARTITIONS": "5",
    })
    release.helm(*release.arguments({
        "auth.enabled": True, "config": {"num.partitions": 2}, "extraEnvFrom": [{"secretRef": {"name": "leftovers"}}],
        "extraEnv": [{"name": "CHRONIK_ADMIN_PASSWORD_FILE", "value": "/mnt/password"}],
    }), "--no-hooks")
    overridden = re.findall(r"^(\S+) .*\b(?:environment|KAFKA_)", settings(release, 0), re.MULTILINE)
    assert sorted(overridden) == ["admin.password.file", "container", "num.partitions"]


def test_labels_annotations_and_containers_reach_their_objects() -> None:
    objects = rendered("platform")
    for name, one in objects.items():
        assert one["metadata"]["labels"]["team"] == ("grafana" if "dashboard" in name else "billing"), name
        if pod := one.get("spec", {}).get("template"):
            assert pod["metadata"]["labels"].items() >= {("team", "streaming"), ("cost-centre", "42")}, name
    for name in ("chronik", "chronik-http", "chronik-headless"):
        assert objects[f"Service/{name}"]["metadata"]["annotations"] == {"example.com/for": name}
    assert objects["Service/chronik-0-external"]["spec"]["loadBalancerClass"] == "example.com/internal"
    spec = objects["StatefulSet/chronik"]["spec"]
    claim = {"name": "data", "annotations": {"example.com/backup": "daily"}, "labels": {"tier": "gold"}}
    assert spec["volumeClaimTemplates"][0]["metadata"] == claim
    node, sidecar = spec["template"]["spec"]["containers"]
    assert (node["envFrom"], sidecar["name"]) == ([{"secretRef": {"name": "bucket"}}], "agent")
    backend = objects["Ingress/chronik"]["spec"]["rules"][0]["http"]["paths"][0]["backend"]["service"]
    assert objects[f"Service/{backend['name']}"]["spec"]["ports"][0]["name"] == backend["port"]["name"]


def test_clients_can_bootstrap_while_no_pod_is_ready(release: Release) -> None:
    def routed(service: str) -> list[bool]:
        slices = f"/apis/discovery.k8s.io/v1/namespaces/{release.namespace}/endpointslices"
        found = release.api.call("GET", f"{slices}?labelSelector=kubernetes.io/service-name={service}")["items"]
        return [endpoint["conditions"]["ready"] for one in found for endpoint in one["endpoints"] or []]

    release.helm(*release.arguments({"replicas": 1}), "--no-hooks")
    pod = bound_pod(release, 0)
    pod.report("Running")
    # An endpoint cannot be a loopback address. Nothing connects to this one.
    release.api.call("PATCH", f"{pod.path}/status", {"status": {"podIP": "192.0.2.1"}})
    assert until("the endpoints", lambda: routed("chronik")) == [True]
    assert until("the endpoints", lambda: routed("chronik-http")) == [False]


def test_the_repair_job_deletes_only_outdated_pods_whose_node_does_not_run(release: Release) -> None:
    def repair_pods() -> list[Json]:
        listed = release.api.call("GET", f"{release.base}/pods?labelSelector=app.kubernetes.io/component=repair")
        return [pod for pod in listed["items"] if pod["spec"]["containers"][0]["image"].endswith(":next")]

    release.helm(*release.arguments({"replicas": 4}), "--no-hooks")
    for ordinal, state in enumerate([(True, True), (True, False), (False, False)]):
        pod = bound_pod(release, ordinal)
        pod.is_running, pod.is_ready = state
        pod.report("Running")
    bound_pod(release, 3)
    # The rolling update waits for the new pod 4.
    release.helm(*release.arguments({"replicas": 5, "image.tag": "next"}), "--no-hooks")
    until("pod 4", lambda: release.api.call("GET", release.stateful_set)["status"]["replicas"] == 5)
    [manifest] = until("the Job", repair_pods)
    arguments, env = Pod(release.kubelet, manifest).command(manifest["spec"]["containers"][0])
    result = json.loads(subprocess.check_output([*arguments, "--wait=1s", "--json"], env=env))
    assert result == {"deleted": ["chronik-2", "chronik-3"], "unready": ["chronik-1"]}
    assert "repair" not in template("--set=replaceBrokenPods=false").stdout


def test_numbers_are_exact_or_rejected() -> None:
    assert '"log.retention.bytes" = 107374182400\n' in rendered("settings")["ConfigMap/chronik"]["data"]["chronik-0.toml"]
    assert "put it in quotes" in template("--set-json", 'config={"log.retention.ms":9223372036854775807}').stderr


@pytest.mark.parametrize("release", HELMS, indirect=True)
def test_changes_that_would_break_the_cluster_are_rejected(release: Release) -> None:
    release.helm(*release.arguments({"scaling.admissionPolicy": True}), "--no-hooks")
    for values, reason in [
        ({"persistence.size": "40Gi"}, "enlarge-the-volumes"),
        ({"persistence.annotations": {"a": "b"}}, "enlarge-the-volumes"),
        ({"journalVolume.enabled": True}, "journalVolume cannot change"),
        ({"listeners.peer.port": 9099}, "cannot change from 9093 to 9099"),
        ({"fullnameOverride": "other"}, "would start a new cluster"),
    ]:
        assert reason in release.try_helm(*release.arguments(values), "--no-hooks").stderr

    def kubectl_scale(replicas: int) -> tuple[int, str]:
        return release.api.send("PATCH", f"{release.stateful_set}/scale?dryRun=All", {"spec": {"replicas": replicas}})

    until("the admission policy", lambda: "run `helm upgrade`" in kubectl_scale(2)[1])
    assert [kubectl_scale(replicas)[0] for replicas in (0, 3, 5)] == [200, 200, 422]

    # What `helm template` generates cannot replace the installed secrets.
    generated = {"data": rendered("defaults")["Secret/chronik-credentials"]["data"]}
    assert "immutable" in release.api.send("PATCH", f"{release.base}/secrets/chronik-credentials", generated)[1]

    # The guide's way to larger volumes.
    release.api.call("DELETE", release.stateful_set, {"propagationPolicy": "Orphan"})
    until("the deletion", lambda: not release.api.find(release.stateful_set))
    release.helm(*release.arguments({"persistence.size": "40Gi"}), "--no-hooks")


def test_with_existing_secrets_the_output_is_constant() -> None:
    assert rendered("existing-secrets") == rendered("existing-secrets")


def test_the_first_hook_passes_before_the_installation(release: Release) -> None:
    release.run_pods()
    job = rendered("existing-secrets")["Job/chronik-drain"]
    job["metadata"]["namespace"] = release.namespace
    jobs = f"/apis/batch/v1/namespaces/{release.namespace}/jobs"
    release.api.call("POST", jobs, job)
    until("the Job", lambda: release.api.call("GET", f"{jobs}/chronik-drain")["status"].get("succeeded"))


def test_external_addresses_agree() -> None:
    objects = rendered("load-balancer")
    assert "EXTERNAL://kafka-2.example.com:9094" in objects["ConfigMap/chronik"]["data"]["chronik-1.toml"]
    assert list(objects["Service/chronik-1-external"]["metadata"]["annotations"].values()) == ["kafka-2.example.com"]
    names = {"kafka-2.example.com", "*.chronik-headless.shop.svc.cluster.local", "chronik.shop.svc.cluster.local"}
    assert names <= set(objects["Certificate/chronik"]["spec"]["dnsNames"])
    objects = rendered("node-port")
    assert "EXTERNAL://192.0.2.10:31092" in objects["ConfigMap/chronik"]["data"]["chronik-2.toml"]
    assert objects["Service/chronik-2-external"]["spec"]["ports"][0]["nodePort"] == 31092


def test_alerts_and_dashboard_are_those_of_deploy() -> None:
    def rules(spec: Json) -> list[Json]:
        return [rule for group in spec["groups"] for rule in group["rules"]]

    objects = rendered("monitoring")
    dashboard = objects["ConfigMap/chronik-dashboard"]["data"]["chronik.json"]
    assert dashboard == (REPO / "deploy/grafana/chronik.json").read_text()
    originals = rules(yaml.safe_load((REPO / "deploy/prometheus/alerts.yml").read_text()))
    job = objects["ServiceMonitor/chronik"]["spec"]["endpoints"][0]["relabelings"][0]["replacement"]
    for rule, original in zip(rules(objects["PrometheusRule/chronik"]["spec"]), originals, strict=True):
        assert rule["annotations"] == original["annotations"]
        assert f'job="{job}"' in rule["expr"] and not re.search(r"chronik_\w+\b(?!\{job)", rule["expr"])
        unscoped = rule["expr"].replace(f'{{job="{job}"}}', "").replace(f'job="{job}", ', "")
        assert unscoped == original["expr"].replace('{job="chronik"}', "")


def test_the_chart_has_the_version_of_the_broker() -> None:
    chart = yaml.safe_load((CHART / "Chart.yaml").read_text())
    version = subprocess.run([BROKER, "--version"], capture_output=True, text=True, check=True).stdout.split()[1]
    assert (chart["version"], chart["appVersion"]) == (version, version)

"""Runs the chart's pods and hooks, while the real controllers roll and scale them."""

import base64
import json
import socket
import ssl
import urllib.request

import pytest
from confluent_kafka import TopicPartition
from control_plane import ZONE, certificates, http, until
from release import Release
from traffic import PARTITIONS, TOPIC, Traffic

# The timeouts suit a debug binary on a loaded machine.
CONFIG = {"offsets.topic.num.partitions": 3, "quorum.election.timeout.ms": 2000, "broker.session.timeout.ms": 6000}


def start(release: Release, values: dict[str, object], **client: object) -> Traffic:
    release.run_pods()
    release.apply({"config": CONFIG} | values)
    create = ["topic", "create", TOPIC, "--partitions", PARTITIONS, "--if-not-exists"]
    until("the topic", lambda: release.try_chronik(*create).returncode == 0)
    return Traffic({"bootstrap.servers": f"{release.kubelet.address(0)}:{release.ports['internal']}", **client})


def check(release: Release, traffic: Traffic, nodes: int, voters: int) -> str:
    """Checks the members, the replicas and the records, and returns the cluster id."""
    status, ids = release.status(), list(range(1, nodes + 1))
    assert [(broker["id"], broker["cordoned"]) for broker in status["brokers"]] == [(one, False) for one in ids]
    assert sorted(voter["id"] for voter in status["metadata"]["voters"]) == ids[:voters]
    replicas = traffic.replicas()
    for topic in {TOPIC, "__consumer_offsets"} & set(replicas):
        assert {len(one) for one in replicas[topic]} == {min(nodes, 3)}, topic
    assert sorted({node for partitions in replicas.values() for one in partitions for node in one}) == ids
    traffic.verify()
    return status["cluster_id"]


def scale(release: Release, traffic: Traffic, steps: list[tuple[int, int]]) -> None:
    """Goes through sizes, each with its number of voters. The cluster and a committed offset must remain."""
    cluster, consumer = release.status()["cluster_id"], traffic.consumer()
    consumer.commit(offsets=[TopicPartition(TOPIC, 0, 7)], asynchronous=False)
    consumer.close()
    for nodes, voters in steps:
        release.apply({"replicas": nodes})
        assert check(release, traffic, nodes, voters) == cluster
    consumer = traffic.consumer()
    assert consumer.committed([TopicPartition(TOPIC, 0)], timeout=60)[0].offset == 7
    consumer.close()


def replace_pod(release: Release, name: str, *, loses_volume: bool = False) -> None:
    old = release.pod(name)
    if loses_volume:
        release.kubelet.unschedulable.add(name)
    # A rolling update may have deleted it already.
    release.api.send("DELETE", old.path, {"preconditions": {"uid": old.uid}})
    if loses_volume:
        old.thread.join()
        claim = f"{release.base}/persistentvolumeclaims/data-{name}"
        uid = release.api.call("GET", claim)["metadata"]["uid"]
        release.api.call("DELETE", claim)
        until("the claim's deletion", lambda: (release.api.find(claim) or {}).get("metadata", {}).get("uid") != uid)
        release.kubelet.unschedulable.clear()
    until(f"a new {name}", lambda: release.pod(name) is not old)


def test_replicas_alone_scales_up_and_down(release: Release) -> None:
    with start(release, {"replicas": 1}) as traffic:
        scale(release, traffic, [(3, 3), (1, 1)])


@pytest.mark.parametrize(("fault", "flags"), [
    ({"config": {"no.such.setting": 1}}, []),
    pytest.param({"image.tag": "missing"}, ["--wait"], marks=pytest.mark.long),
])
def test_an_upgrade_repairs_all_pods(release: Release, fault: dict[str, object], flags: list[str]) -> None:
    release.run_pods()
    release.kubelet.expects_crashes = True
    release.helm(*release.arguments(fault), "--no-hooks")
    broken = [release.pod(f"chronik-{ordinal}") for ordinal in range(3)]
    release.helm(*release.arguments({"config": CONFIG}), *flags)
    release.settle()
    assert all(pod.deleted.is_set() for pod in broken)


@pytest.mark.parametrize(("replicas", "factor"), [(1, 1), pytest.param(3, 2, marks=pytest.mark.long)])
def test_the_nodes_apply_the_declared_topics(release: Release, replicas: int, factor: int) -> None:
    release.run_pods()
    values = {"replicas": replicas, "replicationFactor": factor, "auth.enabled": True, "config": CONFIG}
    for topic in ("orders", "payments"):
        release.apply(values | {"apply.file": f"# {{{{ größe }}}}\r\ntopics:\r\n  - {{name: {topic}, partitions: 2}}"})
        until(topic, lambda name=topic: name in release.chronik("topic", "list"))
    topics = json.loads(release.chronik("export", "--only=topics", "--json"))["topics"]
    assert {one["name"]: one["replication_factor"] for one in topics} == {"orders": factor, "payments": factor}


def test_a_leftover_variable_does_not_hide_the_topics(release: Release) -> None:
    release.run_pods()
    release.apply({"replicas": 1})
    release.chronik("topic", "create", TOPIC)
    release.put_secret("leftovers", {"KAFKA_LOG_DIRS": str(release.directory / "other")})
    release.apply({"extraEnvFrom": [{"secretRef": {"name": "leftovers"}}]})
    assert TOPIC in release.chronik("topic", "list")


def test_http_accepts_every_name_of_the_release(release: Release) -> None:
    def status(host: str) -> int:
        url = f"http://{release.kubelet.address(0)}:{release.ports['internal']}/subjects"
        return http(urllib.request.Request(url, headers={"Host": f"{host}:9092"}))[0]

    release.run_pods()
    ingress = {"enabled": True, "hosts": ["chronik.example.com"], "allowAnonymous": True}
    release.apply({"replicas": 1, "clusterDomain": "corp.example", "ingress": ingress})
    names = [f"{name}.{release.namespace}" for name in ("chronik", "chronik-http", "chronik-0.chronik-headless")]
    names += [f"chronik-http.{release.namespace}.svc.corp.example", "chronik-0.chronik-headless", "chronik.example.com"]
    assert {name: status(name) for name in names} == dict.fromkeys(names, 200)
    assert status("chronik.other") == 421


@pytest.mark.long
@pytest.mark.parametrize("release", ["helm", "helm3"], indirect=True)
def test_every_size_and_old_volumes(release: Release) -> None:
    with start(release, {"replicas": 1}) as traffic:
        scale(release, traffic, [(3, 3), (5, 5), (3, 3), (1, 1), (2, 2), (4, 3), (5, 5)])
        voters = [release.pod(f"chronik-{ordinal}") for ordinal in range(5)]
        scale(release, traffic, [(7, 5)])
        assert not any(pod.deleted.is_set() for pod in voters), "adding observers restarts no pod"
        scale(release, traffic, [(1, 1)])


@pytest.mark.long
def test_internal_topics_can_be_created_after_scaling_down(release: Release) -> None:
    with start(release, {"replicas": 3}) as traffic:
        release.apply({"replicas": 1})
        scale(release, traffic, [(3, 3)])


@pytest.mark.long
@pytest.mark.parametrize("release", ["helm", "helm3"], indirect=True)
def test_a_rollback_drains_too(release: Release) -> None:
    with start(release, {"replicas": 1}) as traffic:
        release.apply({"replicas": 3})
        for revision, nodes in [(1, 1), (2, 3)]:
            release.helm("rollback", "chronik", revision)
            release.settle()
            check(release, traffic, nodes, nodes)


@pytest.mark.long
def test_scaling_down_is_refused_with_the_reason(release: Release) -> None:
    def refused(values: dict[str, object]) -> str:
        assert release.try_helm(*release.arguments(values)).returncode != 0
        assert release.api.call("GET", release.stateful_set)["spec"]["replicas"] == 3
        return release.pod("chronik-drain").log()

    with start(release, {"replicas": 3}) as traffic:
        reason = refused({"replicas": 1, "scaling.lowerReplicationFactor": False})
        assert "topic orders has replication factor 3" in reason
        release.kubelet.unschedulable.add("chronik-1")
        down = release.pod("chronik-1")
        release.api.call("DELETE", down.path)
        down.thread.join()
        assert "these nodes must be running: 2" in refused({"replicas": 2, "scaling.refuseAfter": "2s"})
        release.kubelet.unschedulable.clear()
        check(release, traffic, 3, 3)


@pytest.mark.long
def test_an_upgrade_reverts_a_drain_whose_pods_were_never_removed(release: Release) -> None:
    with start(release, {"replicas": 3}) as traffic:
        release.chronik("cluster", "scale", 1, "--prepare", "--voters=1", "--replication-factor=1",
                        "--min-insync-replicas=1", "--lower-replication-factor")
        release.chronik("topic", "create", "single")
        release.apply({})
        check(release, traffic, 3, 3)


@pytest.mark.long
def test_the_journal_has_its_own_volume(release: Release) -> None:
    with start(release, {"replicas": 1, "journalVolume.enabled": True}) as traffic:
        replace_pod(release, "chronik-0")
        until("pod 0", lambda: release.pod("chronik-0").is_ready)
        check(release, traffic, 1, 1)
        pod = release.pod("chronik-0")
        assert (pod.volume("data") / "data/journal").resolve().is_relative_to(pod.volume("journal").resolve())


@pytest.mark.long
def test_pod_0_loses_its_volume_after_scaling_up(release: Release) -> None:
    with start(release, {"replicas": 1}) as traffic:
        release.apply({"replicas": 3})
        cluster = check(release, traffic, 3, 3)
        release.chronik("topic", "create", "single", "--replication-factor=2")
        replace_pod(release, "chronik-0", loses_volume=True)
        until("pod 0", lambda: release.pod("chronik-0").is_ready)
        release.apply({})
        assert check(release, traffic, 3, 3) == cluster
        assert [len(one) for one in traffic.replicas()["single"]] == [2], "a chosen replication factor stays"


@pytest.mark.long
def test_kubectl_scale_loses_nothing(release: Release) -> None:
    def kubectl_scale(replicas: int) -> None:
        release.api.call("PATCH", f"{release.stateful_set}/scale", {"spec": {"replicas": replicas}})

    with start(release, {"replicas": 3}) as traffic:
        kubectl_scale(4)
        until("the reason", lambda: "run `helm upgrade` with more `replicas`" in release.pod("chronik-3").log())
        for replicas in (1, 0):
            kubectl_scale(replicas)
            until("the pods", lambda n=replicas: release.api.call("GET", release.stateful_set)["status"]["replicas"] == n)
        kubectl_scale(3)
        release.settle()
        check(release, traffic, 3, 3)


@pytest.mark.long
def test_a_reinstallation_finds_its_data(release: Release) -> None:
    with start(release, {"replicas": 3}) as traffic:
        cluster = check(release, traffic, 3, 3)
        release.helm("uninstall", "chronik")
        until("the pods to stop", lambda: not release.api.call("GET", f"{release.base}/pods")["items"])
        release.apply({})
        assert check(release, traffic, 3, 3) == cluster


@pytest.mark.long
def test_a_pod_without_its_zone_does_not_start(release: Release) -> None:
    release.run_pods()
    release.kubelet.placement["chronik-0"] = "unlabelled"
    for values, reason in [
        ({"rack.createClusterRole": False}, "must be allowed to get nodes"),
        ({}, f"node unlabelled has no label {ZONE}"),
        ({"rack.source": "pod"}, "has no zone label"),
    ]:
        release.helm(*release.arguments({"replicas": 1, "rack.enabled": True, **values}), "--no-hooks")
        replace_pod(release, "chronik-0")
        until(reason, lambda text=reason: text in release.pod("chronik-0").log())
        assert not (release.pod("chronik-0").directory / "volumes/config/chronik.toml").exists()
    # Kubernetes 1.35 would add this label when it binds the pod.
    release.apply({"replicas": 1, "rack.enabled": True, "rack.source": "pod", "podLabels": {ZONE: "zone-x"}})
    assert release.status()["brokers"][0]["rack"] == "zone-x"


@pytest.mark.long
def test_a_secured_cluster_with_racks_rolls_and_renews_its_certificate(release: Release) -> None:
    addresses = [release.kubelet.address(ordinal) for ordinal in range(3)]
    service = f"chronik.{release.namespace}.svc.cluster.local"

    def issue(name: str) -> str:
        issued = certificates(release.directory / name, [*addresses, service])
        names = {"tls.crt": "node.pem", "tls.key": "node.key", "ca.crt": "ca.pem"}
        release.put_secret("certificate", {key: (issued / file).read_text() for key, file in names.items()})
        return str(issued / "ca.pem")

    ca = issue("first")
    release.put_secret("mine", {"admin-password": "admin pw\n", "cluster-secret": "3q2+7w" * 8, "metrics-password": "m3trics"})
    values = {
        "auth.enabled": True, "secrets.existingSecret": "mine", "tls.enabled": True, "tls.existingSecret": "certificate",
        "rack.enabled": True, "metrics.serviceMonitor.enabled": True,
        "listeners.external.enabled": True, "listeners.external.hosts": addresses,
    }
    client = {
        "bootstrap.servers": f"{addresses[0]}:{release.ports['external']}", "security.protocol": "SASL_SSL",
        "sasl.mechanism": "SCRAM-SHA-512", "sasl.username": "admin", "sasl.password": "admin pw", "ssl.ca.location": ca,
    }
    with start(release, values, **client) as traffic:
        assert [broker["rack"] for broker in release.status()["brokers"]] == ["zone-a", "zone-b", "zone-c"]
        old = [release.pod(f"chronik-{ordinal}") for ordinal in range(3)]
        release.apply({"podAnnotations": {"restarted": "once"}})
        assert all(pod.deleted.is_set() for pod in old)
        check(release, traffic, 3, 3)

    # Scrape as the ServiceMonitor specifies.
    monitor = f"/apis/monitoring.coreos.com/v1/namespaces/{release.namespace}/servicemonitors/chronik"
    [endpoint] = release.api.call("GET", monitor)["spec"]["endpoints"]
    references = [endpoint["basicAuth"]["username"], endpoint["basicAuth"]["password"], endpoint["tlsConfig"]["ca"]["secret"]]
    user, password, trusted = [release.secret(one["name"])[one["key"]] for one in references]
    port, tls = release.ports[endpoint["port"]], ssl.create_default_context(cadata=trusted)
    url = f"{endpoint['scheme']}://{addresses[1]}:{port}{endpoint['path']}"
    basic = {"Authorization": f"Basic {base64.b64encode(f'{user}:{password}'.encode()).decode()}"}
    status, page = http(urllib.request.Request(url, headers=basic), tls)
    assert status == 200 and "chronik_ready 1" in page, page
    for listener, scheme in [("internal", "https"), ("external", "https"), ("metrics", "https"), ("peer", "http")]:
        assert http(f"{scheme}://{addresses[1]}:{release.ports[listener]}/v1/topics", tls)[0] == 401, listener

    renewed, pod = ssl.create_default_context(cafile=issue("second")), release.pod("chronik-1")
    pod.volume("tls")
    until("the renewed certificate", lambda: http(urllib.request.Request(url, headers=basic), renewed)[0] == 200)
    with socket.create_connection((addresses[1], port)) as connection:
        renewed.wrap_socket(connection, server_hostname=endpoint["tlsConfig"]["serverName"]).close()
    assert not pod.deleted.is_set()

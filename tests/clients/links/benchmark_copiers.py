"""The two ways to copy a topic that benchmark.py compares."""

import os
import signal

from clusters import Chronik, Cluster
from processes import RUN, Process

BATCH_BYTES = 256 * 1024


class Link:
    name, topic = "link", "by-link"

    def __init__(self, kafka: Cluster, chronik: Chronik) -> None:
        self.chronik = chronik
        self.pids = chronik.pids()
        chronik.run("link", "create", self.name, "--from", kafka.bootstrap, "--topics", self.topic, "--replication-factor", "3")

    def pause(self) -> None:
        self.chronik.run("link", "pause", self.name)

    def resume(self) -> None:
        self.chronik.run("link", "resume", self.name)


class MirrorMaker:
    """Pauses by signal, so that it keeps its tasks, connections and compiled code."""

    name, topic = "MirrorMaker 2", "by-mirror-maker"

    def __init__(self, kafka: Cluster, chronik: Chronik) -> None:
        settings = {
            "clusters": "kafka,chronik",
            "kafka.bootstrap.servers": kafka.bootstrap,
            "chronik.bootstrap.servers": chronik.bootstrap,
            "kafka->chronik.enabled": "true",
            "kafka->chronik.topics": self.topic,
            "replication.policy.class": "org.apache.kafka.connect.mirror.IdentityReplicationPolicy",
            "replication.factor": 3,
            "offset-syncs.topic.replication.factor": 1,
            "tasks.max": len(os.sched_getaffinity(0)),
            "emit.heartbeats.enabled": "false",
            "emit.checkpoints.enabled": "false",
            "sync.topic.acls.enabled": "false",
            "chronik.producer.batch.size": BATCH_BYTES,
            # A pause must not cause a rebalance.
            "chronik.session.timeout.ms": 60_000,
        }
        properties = RUN / "mirror-maker.properties"
        properties.write_text("".join(f"{name}={value}\n" for name, value in settings.items()))
        java = ["java", "-Xms1G", "-Xmx1G", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20", "-cp", f"{os.environ['CLIENT_JARS']}/*"]
        self.process = Process("mirror-maker", [*java, "org.apache.kafka.connect.mirror.MirrorMaker", str(properties)])
        self.pids = [*chronik.pids(), self.process.child.pid]

    def pause(self) -> None:
        self.process.child.send_signal(signal.SIGSTOP)

    def resume(self) -> None:
        self.process.child.send_signal(signal.SIGCONT)


Copier = Link | MirrorMaker

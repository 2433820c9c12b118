"""What Testcontainers' Kafka modules send to a container, and the log line that each awaits.

The commands are those of Java 2.0.5, Go 0.40.0 and Python 4.15.0, for the host `broker` and the published port 19092.
"""

from dataclasses import dataclass


@dataclass
class Module:
    # The container's port that is published.
    port: int
    environment: dict[str, str]
    # Where the module copies its script, once it knows the published port.
    path: str
    # The program that runs the script, with a space.
    interpreter: str
    script: list[str]
    awaited: str

    def command(self) -> list[str]:
        return ["sh", "-c", f"while [ ! -f {self.path} ]; do sleep 0.1; done; {self.interpreter}{self.path}"]


CLUSTER_ID = "4L6g3nShT-eMCtK--X86sw"
COMMON = {
    "KAFKA_INTER_BROKER_LISTENER_NAME": "BROKER",
    "KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR": "1",
    "KAFKA_OFFSETS_TOPIC_NUM_PARTITIONS": "1",
    "KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS": "0",
}
JAVA_AND_GO = COMMON | {
    "KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR": "1",
    "KAFKA_TRANSACTION_STATE_LOG_MIN_ISR": "1",
    "KAFKA_LOG_FLUSH_INTERVAL_MESSAGES": str(2**63 - 1),
}
PYTHON = COMMON | {"KAFKA_BROKER_ID": "1", "KAFKA_LOG_FLUSH_INTERVAL_MESSAGES": "10000000"}
ZOOKEEPER = {
    "KAFKA_BROKER_ID": "1",
    "KAFKA_LISTENERS": "PLAINTEXT://0.0.0.0:9093,BROKER://0.0.0.0:9092",
    "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "BROKER:PLAINTEXT,PLAINTEXT:PLAINTEXT",
}
KRAFT = {
    "CLUSTER_ID": CLUSTER_ID,
    "KAFKA_NODE_ID": "1",
    "KAFKA_PROCESS_ROLES": "broker,controller",
    "KAFKA_CONTROLLER_LISTENER_NAMES": "CONTROLLER",
    "KAFKA_CONTROLLER_QUORUM_VOTERS": "1@localhost:9094",
    "KAFKA_LISTENERS": "PLAINTEXT://0.0.0.0:9093,BROKER://0.0.0.0:9092,CONTROLLER://0.0.0.0:9094",
    "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "BROKER:PLAINTEXT,PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT",
}

SCRIPTS = "/etc/confluent/docker"
ADVERTISE = "export KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:19092,BROKER://"
RUNNING = ".*Transitioning from RECOVERY to RUNNING.*"
STARTED = r".*\[KafkaServer id=\d+\] started.*"


def start_zookeeper(file: str) -> list[str]:
    return [
        f"echo 'clientPort=2181' > {file}",
        f"echo 'dataDir=/var/lib/zookeeper/data' >> {file}",
        f"echo 'dataLogDir=/var/lib/zookeeper/log' >> {file}",
        f"zookeeper-server-start {file} &",
    ]


def format_storage(cluster_id: str) -> list[str]:
    return [
        f"sed -i '/KAFKA_ZOOKEEPER_CONNECT/d' {SCRIPTS}/configure",
        f"echo 'kafka-storage format --ignore-formatted -t {cluster_id} -c /etc/kafka/kafka.properties' >> {SCRIPTS}/configure",
    ]


def java(run: str) -> Module:
    listeners = {"KAFKA_LISTENERS": "CONTROLLER://0.0.0.0:9094,BROKER://0.0.0.0:9093,PLAINTEXT://0.0.0.0:9092"}
    return Module(9092, JAVA_AND_GO | KRAFT | listeners, "/tmp/testcontainers_start.sh", "", [f"{ADVERTISE}broker:9093", run], RUNNING)


def python(environment: dict[str, str], boot: list[str], awaited: str) -> Module:
    advertise = f"{ADVERTISE}$(hostname -i):9092"
    script = [*boot, advertise, f". {SCRIPTS}/bash-config", f"{SCRIPTS}/configure", f"{SCRIPTS}/launch"]
    return Module(9093, PYTHON | environment, "/tc-start.sh", "sh ", script, awaited)


MODULES = {
    "java-apache": java("/etc/kafka/docker/run"),
    "java-confluent": java(f"{SCRIPTS}/run"),
    "java-with-listener": Module(
        9092,
        JAVA_AND_GO
        | KRAFT
        | {
            "KAFKA_LISTENERS": "TC-0://broker:29092,PLAINTEXT://0.0.0.0:9092,BROKER://0.0.0.0:9093,CONTROLLER://0.0.0.0:9094",
            "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": KRAFT["KAFKA_LISTENER_SECURITY_PROTOCOL_MAP"] + ",TC-0:PLAINTEXT",
        },
        "/tmp/testcontainers_start.sh",
        "",
        [f"{ADVERTISE}broker:9093,TC-0://broker:29092", "/etc/kafka/docker/run"],
        RUNNING,
    ),
    "java-deprecated": Module(
        9093,
        JAVA_AND_GO | ZOOKEEPER | {"KAFKA_ZOOKEEPER_CONNECT": "localhost:2181"},
        "/tmp/testcontainers_start.sh",
        "",
        [f"{ADVERTISE}broker:9092", f"echo '' > {SCRIPTS}/ensure", *start_zookeeper("/tmp/zookeeper.properties"), f"{SCRIPTS}/run"],
        STARTED,
    ),
    "go": Module(
        9093,
        JAVA_AND_GO | KRAFT | {"KAFKA_BROKER_ID": "1", "KAFKA_REST_BOOTSTRAP_SERVERS": KRAFT["KAFKA_LISTENERS"]},
        "/usr/sbin/testcontainers_start.sh",
        "bash ",
        [
            f"source {SCRIPTS}/bash-config",
            f"{ADVERTISE}broker:9092",
            "echo Starting Kafka KRaft mode",
            *format_storage('"$(kafka-storage random-uuid)"'),
            f"echo '' > {SCRIPTS}/ensure",
            f"{SCRIPTS}/configure",
            f"{SCRIPTS}/launch",
        ],
        RUNNING,
    ),
    "python": python(ZOOKEEPER, [*start_zookeeper("zookeeper.properties"), "export KAFKA_ZOOKEEPER_CONNECT='localhost:2181'"], STARTED),
    "python-kraft": python(KRAFT, format_storage(CLUSTER_ID), ".*Kafka Server started.*"),
}

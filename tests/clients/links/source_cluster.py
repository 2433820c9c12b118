"""Three Kafka brokers that a test can kill and restart, and the servers around them."""

import base64
import json
import os
import subprocess
import threading
import time
from contextlib import ExitStack
from http.server import BaseHTTPRequestHandler, HTTPServer

from chronik_pytest import reserve_address
from object_stores import responds

from clusters import Cluster, retried
from processes import RUN, Process, wait_until

JVM = ["java", "-Xmx512m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData"]
CLIENT_CREDENTIALS = "link", "link-secret"
TOKEN_SECONDS = 10
# Kafka's default validator accepts unsigned tokens, and checks their subject and their lifetime.
SETTINGS = """
process.roles=broker,controller
controller.listener.names=CONTROLLER
inter.broker.listener.name=PLAINTEXT
listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,OAUTH:SASL_PLAINTEXT
listener.name.oauth.sasl.enabled.mechanisms=OAUTHBEARER
listener.name.oauth.oauthbearer.sasl.jaas.config=\\
  org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required unsecuredLoginStringClaim_sub="broker";
connections.max.reauth.ms=3600000
default.replication.factor=3
min.insync.replicas=2
offsets.topic.num.partitions=1
log.retention.check.interval.ms=1000
log.initial.task.delay.ms=1000
broker.heartbeat.interval.ms=500
broker.session.timeout.ms=6000
"""


class ThreeBrokers(Cluster):
    """`oauth_bootstrap` has a second listener of each broker."""

    def __init__(self, stack: ExitStack) -> None:
        addresses = {node: [reserve_address(stack) for _ in range(3)] for node in (1, 2, 3)}
        voters = ",".join(f"{node}@{controller}" for node, (_, _, controller) in addresses.items())
        self.java = [*JVM, "-cp", f"{os.environ['SOURCE_JARS']}/*", f"-Dlog4j2.configurationFile={os.environ['SOURCE_JARS']}/../log4j2.properties"]
        self.brokers: dict[int, Process] = {}
        for node, (plain, oauth, controller) in addresses.items():
            listeners = f"PLAINTEXT://{plain},OAUTH://{oauth}"
            own = f"node.id={node}\ncontroller.quorum.voters={voters}\nlog.dirs={RUN}/source{node}\n"
            own += f"listeners={listeners},CONTROLLER://{controller}\nadvertised.listeners={listeners}"
            properties = RUN / f"source{node}.properties"
            properties.write_text(own + SETTINGS)
            subprocess.run([*self.java, "kafka.tools.StorageTool", "format", "-t", "AChronikThreeBrokersAA", "-c", properties], check=True, capture_output=True)
        self.oauth_bootstrap = ",".join(oauth for _, oauth, _ in addresses.values())
        stack.callback(lambda: self.kill(*self.brokers))
        super().__init__(",".join(plain for plain, _, _ in addresses.values()))
        self.start(1, 2, 3)

    def start(self, *nodes: int) -> None:
        for node in nodes:
            self.brokers[node] = Process(f"source{node}", [*self.java, "kafka.Kafka", str(RUN / f"source{node}.properties")])
        wait_until("Kafka has three brokers", lambda: len(retried("Metadata", lambda: self.admin.list_topics(timeout=5)).brokers) == 3)

    def kill(self, *nodes: int) -> None:
        for node in nodes:
            self.brokers.pop(node).kill()


class TokenEndpoint(HTTPServer):
    """Issues short-lived, unsigned tokens for CLIENT_CREDENTIALS."""

    class Handler(BaseHTTPRequestHandler):
        server: "TokenEndpoint"

        def do_POST(self) -> None:
            self.rfile.read(int(self.headers["Content-Length"]))
            is_known = self.headers["Authorization"] == "Basic " + base64.b64encode(":".join(CLIENT_CREDENTIALS).encode()).decode()
            parts = {"alg": "none"}, {"sub": "link", "iat": time.time(), "exp": time.time() + TOKEN_SECONDS}
            token = "".join(base64.urlsafe_b64encode(json.dumps(part).encode()).decode().rstrip("=") + "." for part in parts)
            body = json.dumps({"access_token": token, "expires_in": TOKEN_SECONDS} if is_known else {"error": "invalid_client"})
            self.server.issued += is_known
            self.send_response(200 if is_known else 401)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body.encode())

        def log_message(self, *_: object) -> None:
            pass

    def __init__(self, stack: ExitStack) -> None:
        super().__init__(("127.0.0.1", 0), self.Handler)
        self.url, self.issued = f"http://127.0.0.1:{self.server_port}/token", 0
        threading.Thread(target=self.serve_forever, daemon=True).start()
        stack.callback(self.shutdown)


def start_registry(stack: ExitStack, kafka: Cluster) -> str:
    """Starts Apicurio Registry, which stores its schemas in `kafka`. Returns the URL of its Confluent-compatible API."""
    address, management = reserve_address(stack), reserve_address(stack)
    settings = {
        "quarkus.http.host": "127.0.0.1",
        "quarkus.http.port": address.split(":")[1],
        "quarkus.management.host": "127.0.0.1",
        "quarkus.management.port": management.split(":")[1],
        "apicurio.storage.kind": "kafkasql",
        "apicurio.kafkasql.bootstrap.servers": kafka.bootstrap,
    }
    flags = [f"-D{name}={value}" for name, value in settings.items()]
    registry = Process("registry", [*JVM, *flags, "-jar", f"{os.environ['REGISTRY_DIRECTORY']}/quarkus-run.jar"])
    stack.callback(registry.kill)
    wait_until("the registry responds", lambda: responds(address, "/apis/ccompat/v7/subjects"))
    return f"http://{address}/apis/ccompat/v7"

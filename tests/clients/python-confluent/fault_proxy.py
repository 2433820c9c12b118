"""An HTTP proxy that injects faults between a node and an S3 server."""

import enum
import http.client
import re
import threading
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

SLOW_DOWN_BODY = b"<Error><Code>SlowDown</Code><Message>Injected by the test</Message></Error>"


class Fault(enum.Enum):
    HANG = "the request is neither executed nor responded to"
    HANG_RESPONSE = "the request is executed, but never responded to"
    DISCONNECT = "the connection closes before the request is executed"
    LOSE_RESPONSE = "the connection closes after the request is executed"
    SLOW_DOWN = "the response is 503 SlowDown"


@dataclass
class Rule:
    fault: Fault
    pattern: str
    once_per_request: bool
    # The requests that matched, and those of them whose fault has taken effect.
    matched: set = field(default_factory=set)
    hits: list = field(default_factory=list)


class FaultProxy(ThreadingHTTPServer):
    """Forwards requests to `upstream`, each after `latency` seconds.

    `requests` lists those that have arrived, and `completed` those that the server has executed.
    """

    request_queue_size = 128

    def __init__(self, upstream):
        super().__init__(("127.0.0.1", 0), ProxyHandler)
        self.upstream, self.address = upstream, f"127.0.0.1:{self.server_port}"
        self.latency, self.rules, self.requests, self.completed = 0, [], [], []
        self.lock, self.closing = threading.Lock(), threading.Event()
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()

    @classmethod
    def in_front_of(cls, stack, bucket):
        """Runs a proxy until `stack` closes, and routes the nodes of `bucket` through it."""
        proxy = cls(bucket.address)
        stack.callback(proxy.close)
        bucket.address = proxy.address
        return proxy

    def inject(self, fault, pattern="", once_per_request=False):
        """Applies `fault` where `pattern` is found in "METHOD PATH", and returns the growing list of those requests.

        With `once_per_request`, retries succeed. The first matching rule applies.
        """
        rule = Rule(fault, pattern, once_per_request)
        with self.lock:
            self.rules.append(rule)
        return rule.hits

    def heal(self, keep=None):
        """Removes all rules, except the one for which `inject` returned `keep`. Requests that hang keep hanging."""
        with self.lock:
            self.rules = [rule for rule in self.rules if rule.hits is keep]

    def match(self, request):
        with self.lock:
            self.requests.append(request)
            for rule in self.rules:
                if re.search(rule.pattern, request) and not (rule.once_per_request and request in rule.matched):
                    rule.matched.add(request)
                    return rule.fault, rule.hits
        return None, []

    def close(self):
        self.closing.set()
        self.shutdown()
        self.server_close()


class ProxyHandler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def handle(self):
        try:
            super().handle()
        except ConnectionError:
            pass  # Tests kill nodes in the middle of requests.

    def log_message(self, *_):
        pass

    def proxy(self):
        length = int(self.headers.get("Content-Length", 0))
        body, request = self.rfile.read(length), f"{self.command} {self.path}"
        if len(body) < length:
            raise ConnectionResetError
        latency = self.server.latency
        fault, hits = self.server.match(request)
        self.server.closing.wait(latency)
        response = 503, [("Content-Length", len(SLOW_DOWN_BODY))], SLOW_DOWN_BODY
        if fault in (None, Fault.HANG_RESPONSE, Fault.LOSE_RESPONSE):
            response = self.forward(body)
            self.server.completed.append(request)
        hits.append(request)
        if fault in (None, Fault.SLOW_DOWN):
            self.respond(*response)
            return
        if fault in (Fault.HANG, Fault.HANG_RESPONSE):
            self.server.closing.wait()
        self.close_connection = True

    do_GET = do_PUT = do_POST = do_DELETE = proxy

    def forward(self, body):
        connection = http.client.HTTPConnection(self.server.upstream, timeout=60)
        try:
            # The signature covers the Host header, so that stays unchanged too.
            connection.request(self.command, self.path, body, dict(self.headers))
            response = connection.getresponse()
            body = response.read()
        finally:
            connection.close()
        framing = ("connection", "content-length", "transfer-encoding")
        headers = [(name, value) for name, value in response.getheaders() if name.lower() not in framing]
        return response.status, [*headers, ("Content-Length", len(body))], body

    def respond(self, status, headers, body):
        self.send_response_only(status)
        for name, value in headers:
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)

#!/usr/bin/env python3
"""A loopback TCP proxy that adds a fixed time to every round trip, without limiting the bandwidth.

    benchmarks/latency_proxy.py PORT UPSTREAM_PORT MILLISECONDS

Requests carry the whole delay, so that responses can be spliced without a copy. TCP handshakes are not delayed.
"""

import contextlib
import fcntl
import os
import queue
import socket
import sys
import threading
import time

CHUNK_BYTES = 1 << 20


def forward_requests(client: socket.socket, server: socket.socket, delay: float) -> None:
    """Sends each chunk `delay` after its arrival, so that the delays of a long request overlap."""
    chunks: queue.SimpleQueue[tuple[float, bytes]] = queue.SimpleQueue()

    def receive() -> None:
        with contextlib.suppress(OSError):
            while chunk := client.recv(CHUNK_BYTES):
                chunks.put((time.monotonic() + delay, chunk))
        chunks.put((0, b""))

    threading.Thread(target=receive, daemon=True).start()
    with contextlib.suppress(OSError):
        for due, chunk in iter(chunks.get, (0, b"")):
            if (early := due - time.monotonic()) > 0:
                time.sleep(early)
            server.sendall(chunk)
        server.shutdown(socket.SHUT_WR)


def forward_responses(server: socket.socket, client: socket.socket) -> None:
    source, sink = os.pipe()
    with contextlib.suppress(OSError):  # a smaller pipe only costs more system calls
        fcntl.fcntl(sink, fcntl.F_SETPIPE_SZ, CHUNK_BYTES)
    with contextlib.suppress(OSError):
        while pending := os.splice(server.fileno(), sink, CHUNK_BYTES):
            while pending:
                pending -= os.splice(source, client.fileno(), pending)
    os.close(source)
    os.close(sink)


def serve(client: socket.socket, upstream_port: int, delay: float) -> None:
    with client, socket.create_connection(("127.0.0.1", upstream_port)) as server:
        for side in (client, server):
            side.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        requests = threading.Thread(target=forward_requests, args=(client, server, delay), daemon=True)
        requests.start()
        forward_responses(server, client)
        for side in (client, server):
            with contextlib.suppress(OSError):
                side.shutdown(socket.SHUT_RDWR)
        requests.join()


def main() -> None:
    if len(sys.argv) != 4:
        raise SystemExit(__doc__)
    port, upstream_port, delay = int(sys.argv[1]), int(sys.argv[2]), float(sys.argv[3]) / 1000
    with socket.create_server(("127.0.0.1", port), backlog=1024) as listener:
        while True:
            threading.Thread(target=serve, args=(listener.accept()[0], upstream_port, delay), daemon=True).start()


if __name__ == "__main__":
    main()

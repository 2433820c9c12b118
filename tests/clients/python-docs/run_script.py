"""Runs the script of one page: `run_script.py [--isolated] [--broker] SCRIPT`.

This is a program of its own so that `unshare` can start it, and the broker, in a new network namespace.
"""

import argparse
import fcntl
import socket
import struct
import subprocess
import sys

from chronik_pytest import Chronik

SIOCSIFFLAGS = 0x8914
IFF_UP = 0x1


def enable_loopback() -> None:
    """Does what `ip link set lo up` does, without needing iproute2."""
    with socket.socket() as handle:
        fcntl.ioctl(handle, SIOCSIFFLAGS, struct.pack("16sH22x", b"lo", IFF_UP))


def main() -> int:
    parser = argparse.ArgumentParser()
    parser.add_argument("--isolated", action="store_true", help="this process is in a new network namespace")
    parser.add_argument("--broker", action="store_true", help="start a broker on localhost:9092 first")
    parser.add_argument("script")
    arguments = parser.parse_args()
    if arguments.isolated:
        enable_loopback()
    # The broker shuts down when this process exits and so closes its standard input.
    _broker = Chronik("chronik", listen="127.0.0.1:9092") if arguments.broker else None
    return subprocess.run(["bash", arguments.script], check=False).returncode


if __name__ == "__main__":
    sys.exit(main())

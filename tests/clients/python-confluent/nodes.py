"""The nodes of a test's own cluster."""

import os
import subprocess

import pytest
from chronik_pytest import reserve_address
from object_stores import http_get, responds


class Node:
    """A node that keeps its address and its data across restarts."""

    def __init__(self, stack, folder):
        if "BROKER" not in os.environ:
            pytest.skip("needs BROKER, the binary to start")
        self.address, self.data, self.log = reserve_address(stack), folder, folder.with_suffix(".log")
        self.process = None
        stack.callback(self.kill)

    def launch(self, *arguments):
        own = [f"--listen={self.address}", f"--data-dir={self.data}", "--until-stdin-closes"]
        with open(self.log, "a") as log:
            command = [os.environ["BROKER"], *arguments, *own]
            self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=log, stderr=log)

    def is_ready(self):
        assert self.process.poll() is None, f"the node exited: {self.log.read_text()}"
        return responds(self.address, "/health/ready")

    def stop(self):
        self.process.communicate(timeout=60)
        self.process = None

    def kill(self):
        if self.process:
            self.process.kill()
            self.process.communicate()
            self.process = None

    def samples(self, name, label=""):
        lines = (line for line in http_get(self.address, "/metrics").splitlines() if label in line)
        return [float(line.split()[-1]) for line in lines if line.startswith((name + " ", name + "{"))]


def create_nodes(stack, count, folder_of):
    """Returns the nodes of a cluster by id. They end when `stack` closes."""
    return {id: Node(stack, folder_of(id)) for id in range(1, count + 1)}


def launch_member(nodes, id, *flags):
    """Starts one of `nodes` as a voter, or as a standalone node if it is the only one."""
    peers = ",".join(f"{id}@{node.address}" for id, node in nodes.items())
    mode = ["raft-cluster", f"--peers={peers}"] if len(nodes) > 1 else ["standalone"]
    nodes[id].launch(*mode, f"--node-id={id}", *flags)

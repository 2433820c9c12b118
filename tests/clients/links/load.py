"""The producers and groups of the topic `orders`, and the checks of what they reported."""

import sys
from pathlib import Path

from clusters import Cluster, assert_same
from processes import JAVA, RUN, Process, wait_until

CLIENTS = {
    "java": [*JAVA, "Worker"],
    "franz-go": [str(RUN / "worker")],
    "librdkafka": [sys.executable, str(Path(__file__).with_name("worker.py"))],
}
PARTITIONS = {0, 1, 2}

# Partition, offset and value.
Order = tuple[int, int, str]


def orders_in(cluster: Cluster) -> list[Order]:
    return [(record.partition, record.offset, record.value.decode()) for record in cluster.read("orders")]


class Worker(Process):
    """Runs worker.py, or its equivalent for another client."""

    def orders(self) -> list[Order]:
        complete_lines = self.output.read_text().split("\n")[:-1]
        return [(int(partition), int(offset), value) for partition, offset, value in map(str.split, complete_lines)]


class OrderProducer(Worker):
    def __init__(self, client: str, cluster: Cluster, side: str) -> None:
        name = f"{client}-producer-{side}"
        super().__init__(name, [*CLIENTS[client], "produce", cluster.bootstrap, name])
        self.is_idempotent = client != "librdkafka"

    def check(self, log: list[Order]) -> None:
        acknowledged = self.orders()
        lost = sorted(set(acknowledged) - set(log))
        assert not lost, f"{len(lost)} records of {self.name} are not at their acknowledged offsets: {lost[:5]}"
        if self.is_idempotent:
            as_sent = sorted(acknowledged, key=lambda order: (order[0], int(order[2].split(":")[1])))
            assert_same(f"the records of {self.name}", as_sent, [order for order in log if order[2].startswith(self.name)])


class Group(Worker):
    """A group of one member. A later instance for the same client appends to the same output."""

    def __init__(self, client: str, cluster: Cluster) -> None:
        name = f"{client}-group"
        self.cluster = cluster
        # Committed offsets, each with the number of records that had been consumed by then.
        self.commits: list[tuple[dict[int, int], int]] = []
        super().__init__(name, [*CLIENTS[client], "consume", cluster.bootstrap, name])

    def committed(self) -> dict[int, int]:
        return self.cluster.committed(self.name, "orders")

    def record_commits(self) -> dict[int, int]:
        offsets = self.committed()
        self.commits.append((offsets, len(self.orders())))
        return offsets

    def check(self, log: list[Order]) -> None:
        last_orders = {order[0]: order for order in log}
        wait_until(f"{self.name} reaches the end", lambda: set(last_orders.values()) <= set(self.orders()))
        consumed = self.orders()
        assert_same(f"the records that {self.name} consumed", log, sorted(set(consumed)))
        for offsets, count in self.commits:
            repeated = [order for order in consumed[count:] if order[1] < offsets[order[0]]]
            assert not repeated, f"{self.name} committed {offsets}, and then consumed {repeated[:5]}"


def wait_for_commits(groups: list[Group]) -> None:
    """Waits until each group commits again, which shows that it has found its coordinator."""
    for group, earlier in [(group, group.committed()) for group in groups]:
        wait_until(f"{group.name} commits", lambda: group.committed() != earlier)


def wait_for_progress(when: str, *workers: Worker) -> None:
    """Waits until each worker reports further records in all partitions."""
    for worker, count in [(worker, len(worker.orders()) + 20) for worker in workers]:
        wait_until(f"{worker.name} makes progress {when}", lambda: {order[0] for order in worker.orders()[count:]} == PARTITIONS)

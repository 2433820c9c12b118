"""The leader epochs, the producers and the log start offset of records that are only remote."""

import struct

from fault_proxy import Fault
from tiered_cluster import TIERED, TieredCluster, eventually, numbered, string

pytest_plugins = ["tiered_fixtures"]


def write_in_three_epochs(cluster, topic):
    """Writes 10 records in each, and returns the epochs."""
    epochs = []
    for number in range(3):
        cluster.restart()
        cluster.write(topic, numbered(10))
        epochs += struct.unpack_from(">i", eventually("a batch", lambda at=10 * number: first_batch(cluster, topic, at)), 12)
    cluster.wait_until_remote(topic)
    assert 0 < epochs[0] < epochs[1] < epochs[2]
    return epochs


def first_batch(cluster, topic, offset):
    records = cluster.fetch([(topic, 0, offset)])[0].records
    return records and records[: 12 + struct.unpack_from(">i", records, 8)[0]]


def test_remote_records_keep_their_leader_epochs(tiered):
    topic = tiered.create("events", **TIERED)
    first, second, third = write_in_three_epochs(tiered, topic)
    tiered.restart()
    eventually("the first epoch", lambda: tiered.earliest(topic) == (0, 0, first))
    ends = [tiered.end_of_epoch(topic, epoch) for epoch in [first - 1, first, second, third]]
    assert ends == [(0, first - 1, 0), (0, first, 10), (0, second, 20), (0, third, 30)]
    tiered.delete_records(topic, 12)
    assert tiered.earliest(topic) == (0, 12, second)
    assert tiered.end_of_epoch(topic, first) == (0, first, 12)

    batch = first_batch(tiered, topic, 25)
    request = struct.pack(">hhii", -1, 1, 30_000, 1) + string(topic) + struct.pack(">iii", 1, 0, len(batch))
    read = tiered.call(0, 5, request + bytes(8) + batch[8:])
    error, base_offset, _, log_start = read(f">ih{len(topic)}siihqqq")[-4:]
    assert (error, base_offset, log_start) == (0, 30, 12)


def test_a_hanging_store_fails_neither_list_offsets_nor_offset_for_leader_epoch(proxied, proxy):
    topic = proxied.create("events", **TIERED)
    first, _, _ = write_in_three_epochs(proxied, topic)
    proxy.inject(Fault.HANG, r"^GET .*\.manifest$")
    proxied.restart()
    eventually("the offset without its epoch", lambda: proxied.earliest(topic) == (0, 0, -1))
    assert proxied.end_of_epoch(topic, first) == (0, first, 30)


def test_a_new_replica_knows_the_producers_of_remote_records(stack, tmp_path, directory):
    cluster = TieredCluster(stack, tmp_path, directory, nodes=3)
    topic, producer = cluster.create("events", **TIERED), cluster.producer(enable_idempotence=True)
    cluster.write(topic, numbered(10), producer)
    cluster.wait_until_remote(topic)
    leader = cluster.describe(topic).partitions[0].leader.id
    new = min(set(cluster.nodes) - {leader})
    others = [str(number) for number in cluster.nodes if number != new]
    cluster.reassign(topic, others)
    cluster.reassign(topic, [str(new)])
    cluster.restart()

    def producers():
        request = b"\0\2" + bytes([len(topic) + 1]) + topic.encode() + b"\2" + bytes(6)
        read = cluster.call(61, 0, request, node=new)
        error, _, count = read(f">xixx{len(topic)}sxihbb")[-3:]
        return not error and [read(">qiiqiqx")[2] for _ in range(count - 1)]

    assert eventually("the last sequences", producers) == [9]

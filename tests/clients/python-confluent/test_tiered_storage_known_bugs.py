"""Bugs that other brokers' tiered storage has had. Each test is named after the project and its issue or pull request.

The projects are apache/kafka, Aiven-Open/tiered-storage-for-apache-kafka, redpanda-data/redpanda and AutoMQ/automq.
"""

import contextlib
import json
import pathlib
import re

import pytest
from confluent_kafka.admin import OffsetSpec
from fault_proxy import Fault, FaultProxy
from object_stores import Bucket
from tiered_cluster import HOUR_MS, TIERED, UPLOADED, TieredCluster, eventually, now_ms, numbered

pytest_plugins = ["tiered_fixtures"]

MIB = 1 << 20


@pytest.fixture(scope="module")
def stalled(moto, tmp_path_factory):
    """A node whose first upload of the topic `stalled` never gets a response.

    The first and the last test share it, so that the other tests run during the 30 s until the timeout.
    """
    with contextlib.ExitStack() as stack:
        bucket = Bucket(moto)
        proxy = FaultProxy.in_front_of(stack, bucket)
        cluster = TieredCluster(stack, tmp_path_factory.mktemp("stalled"), bucket)
        topic = cluster.create("stalled", **TIERED)
        hanging = proxy.inject(Fault.HANG, cluster.uploads(topic))
        cluster.write(topic, numbered(20))
        eventually("an upload hangs", lambda: hanging)
        proxy.heal()
        yield cluster


def test_aiven_820_a_hanging_upload_is_visible_and_blocks_no_other_partition(stalled):
    eventually("an upload lag", lambda: stalled.metric("chronik_remote_upload_lag_seconds") > 0)
    assert stalled.metric("chronik_remote_pending_bytes") > 0
    other = stalled.create("other", **TIERED)
    stalled.write(other, numbered(5))
    stalled.wait_until_remote(other)
    assert not stalled.segments("stalled")
    assert stalled.values("stalled") == numbered(20)


def test_kafka_20007_local_segments_are_deleted_after_a_failed_initialization(stack, tmp_path, bucket, proxy):
    proxy.inject(Fault.DISCONNECT)
    cluster, values = TieredCluster(stack, tmp_path, bucket), numbered(30)
    topic = cluster.create("events", **TIERED, segment_bytes=2048)
    cluster.write(topic, values)
    eventually("the failure is reported", lambda: "tiered storage is failing" in cluster.problems())
    assert cluster.values(topic) == values

    proxy.heal()
    cluster.wait_until_remote(topic)
    eventually("the failure is over", lambda: not cluster.is_failing())
    assert cluster.values(topic) == values


@pytest.mark.parametrize("limit", ["ms", "bytes"])
def test_kafka_21049_retention_applies_while_the_store_is_down(proxied, proxy, limit):
    topic, values = proxied.create("events", **TIERED, segment_bytes=2048), numbered(80)
    proxied.write(topic, values[:20], timestamp=now_ms() - 2 * HOUR_MS)
    proxied.wait_until_remote(topic)
    proxy.inject(Fault.SLOW_DOWN)
    proxied.write(topic, values[20:60], timestamp=now_ms() - 2 * HOUR_MS)
    proxied.write(topic, values[60:])
    eventually("the failure is reported", proxied.is_failing)
    before = proxied.local_bytes(topic)

    # Either limit keeps the last 20 records, and at most one more local segment.
    proxied.alter(topic, **{f"retention_{limit}": HOUR_MS if limit == "ms" else 6000})
    eventually("records that were never uploaded expire", lambda: proxied.log_start(topic) >= 40)
    eventually("their disk space is free", lambda: proxied.local_bytes(topic) < before * 0.8)
    assert proxied.values(topic, 60) == values[60:]

    proxy.heal()
    eventually("the rest is uploaded", lambda: proxied.local_bytes(topic) == 0)
    eventually("the expired segments are gone", lambda: proxied.segments(topic)[0][0] >= 40)
    assert proxied.values(topic, 60) == values[60:]


def test_kafka_22661_an_election_deletes_nothing_within_retention(stack, tmp_path, directory):
    cluster, values = TieredCluster(stack, tmp_path, directory, nodes=3), numbered(105)
    topic = cluster.create("events", **UPLOADED, segment_bytes=2048)
    cluster.write(topic, values[:100])
    eventually("all records are in both tiers", lambda: cluster.has_exactly(topic, 0, 100))
    # A leader that counted both copies of a record would exceed this.
    size = int(cluster.local_bytes(topic))
    cluster.alter(topic, retention_bytes=size * 5 // 4)

    cluster.kill_leader(topic)
    cluster.write(topic, values[100:])
    eventually("the new leader has uploaded", lambda: any(end == 105 for _, end in cluster.segments(topic)))
    assert cluster.values(topic) == values
    eventually("each record is in the store", lambda: cluster.has_exactly(topic, 0, 105))

    cluster.alter(topic, retention_bytes=size // 2)
    eventually("the new leader applies retention", lambda: cluster.log_start(topic) > 0)


def test_kafka_15817_16237_overlapping_copies_neither_leak_nor_lower_the_log_start(stack, tmp_path, bucket, proxy):
    cluster, values, old_ms = TieredCluster(stack, tmp_path, bucket, nodes=3), numbered(30), now_ms() - 2 * HOUR_MS
    topic = cluster.create("events", **TIERED)
    # The first leader stores a segment and its manifest, but never commits them.
    stored = proxy.inject(Fault.HANG_RESPONSE, cluster.uploads(topic, "manifest"))
    cluster.write(topic, values[:1], timestamp=old_ms)
    eventually("an uncommitted manifest", lambda: stored)
    cluster.write(topic, values[1:20], timestamp=old_ms)
    proxy.heal()
    cluster.kill_leader(topic)
    cluster.wait_until_remote(topic)
    copies = [request for request in proxy.completed if re.search(cluster.uploads(topic, "segment"), request)]
    assert len({request for request in copies if re.search(r"/\d+-\d+-0-\d+-\w+\.segment", request)}) >= 2
    cluster.write(topic, values[20:])
    cluster.wait_until_remote(topic)
    assert cluster.values(topic) == values

    cluster.alter(topic, retention_ms=HOUR_MS)
    starts = []
    eventually(
        "only the recent segments are left",
        lambda: starts.append(cluster.log_start(topic)) or cluster.has_exactly(topic, 20, 30),
    )
    starts.append(cluster.log_start(topic))
    assert starts == sorted(starts) and starts[-1] == 20
    assert cluster.values(topic) == values[20:]


def test_kafka_17335_failed_uploads_leak_no_objects_even_if_the_cleanup_fails(proxied, proxy):
    topic, values = proxied.create("events", **TIERED), numbered(15)
    proxy.inject(Fault.SLOW_DOWN, proxied.uploads(topic, "manifest"))
    proxied.write(topic, values[:1])
    eventually("a segment without a manifest", lambda: proxied.segments(topic))
    proxied.write(topic, values[1:])
    eventually("a longer copy of it", lambda: len(proxied.segments(topic)) > 1)

    # The upload now succeeds, and only deletions fail.
    deletions = proxy.inject(Fault.SLOW_DOWN, "^(POST|DELETE) ")
    proxy.heal(keep=deletions)
    proxied.wait_until_remote(topic)
    eventually("a failed deletion is reported", lambda: deletions and "delete" in proxied.problems())
    assert not proxied.has_exactly(topic, 0, 15)

    proxy.heal()
    eventually("the orphans are gone without another write", lambda: proxied.has_exactly(topic, 0, 15))
    assert proxied.values(topic) == values


def test_kafka_20654_remote_fetches_of_many_partitions_keep_no_memory(stack, tmp_path, directory):
    cache_bytes, partitions, batches = 16 * MIB, 8, 8
    cluster = TieredCluster(stack, tmp_path, directory, remote_cache_bytes=cache_bytes, remote_segment_bytes=2 * MIB)
    status = pathlib.Path(f"/proc/{cluster.nodes[1].process.pid}/status")
    if not status.exists():
        pytest.skip("needs /proc, for the node's memory use")
    topic, producer = cluster.create("events", partitions, **TIERED), cluster.producer(batch_num_messages=1)
    for partition in range(partitions):
        cluster.produce(topic, [bytes(MIB // 2)] * batches, producer, partition=partition)
    cluster.wait_until_remote(topic)

    def read_all():
        """Reads twice the size of the cache, and returns the node's memory use."""
        for offset in range(batches):
            positions = [(topic, partition, offset) for partition in range(partitions)]

            def fetch_missing(positions=positions):
                fetched = cluster.fetch(positions, max_bytes=50 * MIB)
                positions[:] = [position for position, one in zip(positions, fetched) if not one.records]
                return not positions

            eventually("each partition is served", fetch_missing)
            assert 0 < cluster.metric("chronik_remote_cache_bytes") <= cache_bytes
        return int(re.search(r"RssAnon:\s*(\d+) kB", status.read_text())[1]) << 10

    # The later reads total 192 MiB.
    first, *later = [read_all() for _ in range(7)]
    assert later[-1] - first < 96 * MIB


def test_kafka_20706_only_one_remote_batch_may_exceed_the_fetch_limits(tiered):
    topic, producer = tiered.create("events", 5, **TIERED), tiered.producer(batch_num_messages=1)
    for partition in range(5):
        tiered.produce(topic, [bytes(30_000)] * 2, producer, partition=partition)
    tiered.wait_until_remote(topic)
    positions = [(topic, partition, 0) for partition in range(5)]

    def batches(**limits):
        fetched = tiered.fetch(positions, **limits)
        assert not any(one.error for one in fetched)
        return sum(len(one.records) for one in fetched) // 30_000

    assert eventually("a batch from the store", lambda: batches(max_bytes=1000)) == 1
    eventually("each partition is cached", lambda: all(one.records for one in tiered.fetch(positions)))
    assert batches(max_bytes=1000) == 1
    assert batches(partition_max_bytes=1000) == 1
    assert batches(max_bytes=70_000) == 2


def test_kafka_17659_a_read_committed_fetch_needs_no_later_segment(proxied, proxy):
    topic = proxied.create("events", **TIERED)
    producer = proxied.producer(transactional_id="aborts")
    producer.init_transactions(60)
    producer.begin_transaction()
    proxied.write(topic, numbered(80), producer)
    producer.abort_transaction(60)
    eventually("the marker is uploaded", lambda: proxied.has_exactly(topic, 0, 81))
    proxied.wait_until_remote(topic)
    _, *later = proxied.objects(topic, ".segment")
    assert len(later) >= 3

    proxy.inject(Fault.HANG, f"^GET .*({'|'.join(later)})")
    fetched = eventually(
        "the first batch",
        lambda: [one for one in proxied.fetch([(topic, 0, 0)], max_bytes=1, committed=True) if one.records],
    )
    assert fetched[0].aborted == [0]


def test_kafka_17676_aborted_records_stay_hidden_from_any_fetch_offset(tiered):
    topic, committed = tiered.create("events", **TIERED), {}
    producers = [tiered.producer(transactional_id=f"producer-{number}") for number in range(2)]
    for producer in producers:
        producer.init_transactions(60)
    # The transactions interleave and span segments, and each producer both commits and aborts.
    for turn in range(3):
        commits, aborts = producers[turn % 2], producers[1 - turn % 2]
        commits.begin_transaction()
        aborts.begin_transaction()
        for step in range(3):
            tiered.produce(topic, [b"aborted " * 100] * 2, aborts)
            for message in tiered.produce(topic, [b"%d %d " % (turn, step) * 100], commits):
                committed[message.offset()] = message.value()
        commits.commit_transaction(60)
        aborts.abort_transaction(60)
    eventually("the last marker is uploaded", lambda: tiered.has_exactly(topic, 0, 33))
    tiered.wait_until_remote(topic)

    for start in range(0, 33, 4):
        expected = [value for offset, value in committed.items() if offset >= start]
        limit = 1 if start % 8 else 3000
        assert tiered.values(topic, start, isolation_level="read_committed", max_partition_fetch_bytes=limit) == expected


@pytest.mark.parametrize("fault", [Fault.HANG, Fault.HANG_RESPONSE], ids=["before_the_manifest", "before_the_commit"])
def test_redpanda_8959_the_manifest_catches_up_after_a_crash_without_another_write(proxied, proxy, bucket, fault):
    topic, values = proxied.create("events", **TIERED), numbered(6)
    proxied.write(topic, values[:5])
    proxied.wait_until_remote(topic)
    hanging = proxy.inject(fault, proxied.uploads(topic, "manifest"))
    proxied.write(topic, values[5:])
    eventually("the manifest's upload hangs", lambda: hanging)
    assert proxied.has_exactly(topic, 0, 6)
    proxied.kill()
    proxy.heal()
    proxied.start()

    proxied.wait_until_remote(topic)
    eventually("no orphans", lambda: proxied.has_exactly(topic, 0, 6))
    manifest = json.loads(bucket.read(proxied.objects(topic, ".manifest")[-1]).partition(b"\n")[2])
    assert (manifest["start"], manifest["end"]) == (0, 6)
    assert [(extent["base"], extent["end"]) for extent in manifest["extents"]] == proxied.segments(topic)
    assert proxied.values(topic) == values


@pytest.mark.parametrize("compression", ["none", "zstd"])
def test_redpanda_18112_a_lookup_by_time_never_returns_an_offset_below_the_log_start(tiered, compression):
    topic, values, first_ms = tiered.create("events", **TIERED), numbered(10), now_ms() - HOUR_MS
    # One batch, in which offset 2 has the largest timestamp.
    producer = tiered.producer(compression_type=compression, linger_ms=10_000, batch_num_messages=10)
    producer.list_topics(topic, 30)
    for offset, value in enumerate(values):
        producer.produce(topic, value, partition=0, timestamp=first_ms + (100 if offset == 2 else offset))
    assert producer.flush(30) == 0
    tiered.wait_until_remote(topic)
    assert tiered.offset(topic, OffsetSpec.for_timestamp(first_ms + 50)) == 2

    tiered.delete_records(topic, 5)
    for after_ms, expected in [(-1, 5), (0, 5), (4, 5), (5, 5), (7, 7), (50, -1)]:
        assert tiered.offset(topic, OffsetSpec.for_timestamp(first_ms + after_ms)) == expected, after_ms
    assert tiered.offset(topic, OffsetSpec.max_timestamp()) not in range(5)
    assert tiered.values(topic) == values[5:]


def test_automq_3177_a_node_starts_while_the_store_responds_with_slow_down(proxied, proxy):
    topic, values = proxied.create("events", **TIERED), numbered(30)
    proxied.write(topic, values[:20])
    proxied.wait_until_remote(topic)
    proxied.kill()
    proxy.inject(Fault.SLOW_DOWN)
    proxied.start()

    proxied.write(topic, values[20:])
    assert proxied.values(topic, 20) == values[20:]
    assert proxied.log_start(topic) == 0
    eventually("the status has the cause", lambda: "SlowDown" in proxied.problems())

    proxy.heal()
    assert proxied.values(topic) == values
    proxied.wait_until_remote(topic)
    eventually("the failure is over", lambda: not proxied.is_failing())


def test_aiven_820_a_hanging_upload_times_out_and_is_retried(stalled):
    stalled.wait_until_remote("stalled")
    assert re.search("tiered storage failed.*stalled", stalled.nodes[1].log.read_text())
    assert stalled.has_exactly("stalled", 0, 20)
    assert stalled.values("stalled") == numbered(20)

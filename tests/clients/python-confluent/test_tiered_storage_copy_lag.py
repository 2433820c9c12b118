"""`remote.copy.lag.ms` and `remote.copy.lag.bytes` delay uploads (KIP-1241)."""

from tiered_cluster import HOUR_MS, SEGMENT_BYTES, TIERED, UPLOADED, eventually, now_ms, numbered

pytest_plugins = ["tiered_fixtures"]


def wait_for_due_uploads(cluster):
    """Lets two uploads of another topic complete, so that an upload that was due before has had its turn."""
    if "control" not in cluster.topic_ids:
        cluster.create("control", **TIERED)
    for _ in range(2):
        cluster.write("control", [b"tick"])
        cluster.wait_until_remote("control")


def test_records_are_uploaded_once_the_lag_bytes_follow_them(tiered):
    lag_bytes, values = 20_000, [b"%04d" % number * 250 for number in range(50)]
    topic = tiered.create("events", **UPLOADED, remote_copy_lag_ms=HOUR_MS, remote_copy_lag_bytes=lag_bytes)
    producer = tiered.producer(batch_num_messages=1)
    tiered.write(topic, values[:15], producer)
    wait_for_due_uploads(tiered)
    assert not tiered.segments(topic)

    tiered.write(topic, values[15:], producer)
    batch_bytes = tiered.local_bytes(topic) / len(values)

    def waiting_bytes():
        return (len(values) - max((end for _, end in tiered.segments(topic)), default=0)) * batch_bytes

    eventually("the eligible segments are uploaded", lambda: waiting_bytes() < lag_bytes + SEGMENT_BYTES)
    wait_for_due_uploads(tiered)
    assert waiting_bytes() >= lag_bytes

    tiered.alter(topic, remote_copy_lag_bytes=0)
    eventually("the rest is uploaded", lambda: tiered.has_exactly(topic, 0, len(values)))


def test_only_records_older_than_the_lag_are_uploaded(tiered):
    topic = tiered.create("events", **UPLOADED, remote_copy_lag_ms=HOUR_MS)
    tiered.write(topic, numbered(10), timestamp=now_ms() - 2 * HOUR_MS)
    tiered.write(topic, numbered(10), timestamp=now_ms() - HOUR_MS // 2)
    eventually("the old records are uploaded", lambda: tiered.has_exactly(topic, 0, 10))
    wait_for_due_uploads(tiered)
    assert tiered.has_exactly(topic, 0, 10)


def test_a_future_timestamp_does_not_delay_uploads(tiered):
    topic = tiered.create("events", **UPLOADED, remote_copy_lag_ms=HOUR_MS, message_timestamp_after_max_ms=48 * HOUR_MS)
    tiered.write(topic, numbered(5), timestamp=now_ms() + 24 * HOUR_MS)
    tiered.write(topic, numbered(5), timestamp=now_ms() - 2 * HOUR_MS)
    eventually("all records are uploaded", lambda: tiered.has_exactly(topic, 0, 10))


def test_the_lag_applies_to_records_after_an_uploaded_future_timestamp(tiered):
    topic = tiered.create("events", **UPLOADED, remote_copy_lag_ms=HOUR_MS)
    tiered.write(topic, numbered(1), timestamp=now_ms() + HOUR_MS // 2)
    eventually("the record is uploaded", lambda: tiered.has_exactly(topic, 0, 1))
    tiered.write(topic, numbered(5))
    wait_for_due_uploads(tiered)
    assert tiered.segments(topic) == [(0, 1)]


def test_the_lag_bytes_count_bytes_when_record_sizes_differ(tiered):
    topic = tiered.create("events", **UPLOADED)
    tiered.write(topic, [bytes(100_000)] * 5)
    eventually("the large records are uploaded", lambda: tiered.has_exactly(topic, 0, 5))
    tiered.alter(topic, remote_copy_lag_ms=HOUR_MS, remote_copy_lag_bytes=100_000)
    # About 1 KB.
    tiered.write(topic, numbered(5))
    wait_for_due_uploads(tiered)
    assert tiered.has_exactly(topic, 0, 5), tiered.segments(topic)

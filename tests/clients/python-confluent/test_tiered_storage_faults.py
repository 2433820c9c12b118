"""Tiered storage with a faulty store, lost objects and a wrong URL."""

import re

from confluent_kafka import KafkaError
from conftest import done
from fault_proxy import Fault
from tiered_cluster import TIERED, TieredCluster, eventually, numbered

pytest_plugins = ["tiered_fixtures"]


def read_error(cluster, topic):
    """Returns the error of a read from offset 0."""

    def attempt():
        (fetched,) = cluster.fetch([(topic, 0, 0)])
        assert not fetched.records
        return fetched.error not in (0, KafkaError.NOT_LEADER_FOR_PARTITION) and fetched.error

    return eventually("a failed read", attempt)


def test_a_retry_that_meets_its_own_write_succeeds(proxied, proxy):
    # This includes the writes of the probe.
    lost = proxy.inject(Fault.LOSE_RESPONSE, "^PUT ", once_per_request=True)
    proxied.restart()
    topic, values = proxied.create("events", **TIERED), numbered(30)
    proxied.write(topic, values)
    proxied.wait_until_remote(topic)
    assert all(any(part in request for request in lost) for part in ("/probe-", ".segment", ".manifest"))
    assert proxied.has_exactly(topic, 0, 30)
    assert proxied.values(topic) == values
    assert "tiered storage failed" not in proxied.nodes[1].log.read_text()


def test_a_hanging_remote_read_does_not_delay_the_rest_of_its_fetch(proxied, proxy):
    remote, local = proxied.create("remote", **TIERED), proxied.create("local")
    for topic in (remote, local):
        proxied.write(topic, numbered(5))
    proxied.wait_until_remote(remote)
    hanging = proxy.inject(Fault.HANG, r"^GET .*\.segment")

    def fetch_both():
        waiting, served = proxied.fetch([(remote, 0, 0), (local, 0, 0)])
        # A fetch that had waited for the store would report the timeout.
        assert (waiting.error, waiting.records) == (0, b"")
        assert served.records
        return hanging

    eventually("a hanging read", fetch_both)
    fetch_both()


def test_a_topic_that_is_deleted_during_a_slow_upload_leaves_no_objects(proxied, proxy):
    topic = proxied.create("events", **TIERED)
    proxied.write(topic, numbered(5))
    proxied.wait_until_remote(topic)

    def uploads():
        return [request for request in proxy.requests if re.search(proxied.uploads(topic), request)]

    before, proxy.latency = len(uploads()), 1.5
    proxied.write(topic, numbered(1))
    slow = eventually("an upload is in flight", lambda: uploads()[before:])[0]
    # The deletion overtakes it.
    proxy.latency = 0
    done(proxied.admin.delete_topics([topic]))
    eventually("the upload has arrived", lambda: slow in proxy.completed)
    eventually("no objects are left", lambda: not proxied.objects(topic))


def test_a_lost_manifest_is_reported_and_deleting_the_remote_records_resumes_uploads(tiered):
    topic, values = tiered.create("events", **TIERED), numbered(60)
    tiered.write(topic, values[:30])
    tiered.wait_until_remote(topic)
    tiered.kill()
    manifest = tiered.objects(topic, ".manifest")[-1]
    tiered.store.delete(manifest)
    tiered.start()

    assert read_error(tiered, topic) == KafkaError.KAFKA_STORAGE_ERROR
    tiered.write(topic, values[30:])
    eventually("the status names the manifest", lambda: manifest in tiered.problems())
    eventually("the log names the manifest", lambda: manifest in tiered.nodes[1].log.read_text())
    assert tiered.is_failing()
    assert tiered.values(topic, 30) == values[30:]
    assert tiered.has_exactly(topic, 0, 30)

    tiered.delete_records(topic, 30)
    tiered.wait_until_remote(topic)
    eventually("the unlisted segments are gone", lambda: tiered.has_exactly(topic, 30, 60))
    eventually("the failure is over", lambda: not tiered.is_failing())
    assert tiered.values(topic) == values[30:]


def test_a_wrong_url_after_a_restart_is_reported_and_loses_nothing(tiered):
    values, right = numbered(40), tiered.store.path
    for topic in ("kept", "deleted"):
        tiered.create(topic, **TIERED)
        tiered.write(topic, values[:20])
        tiered.wait_until_remote(topic)
    tiered.store.path = right.with_name("wrong")
    tiered.restart()

    eventually("the status names the setting", lambda: "remote.storage.url" in tiered.problems())
    assert tiered.is_failing()
    assert read_error(tiered, "kept") == KafkaError.KAFKA_STORAGE_ERROR
    done(tiered.admin.delete_topics(["deleted"]))
    tiered.write("kept", values[20:])
    eventually("an upload has failed", lambda: "tiered storage failed" in tiered.nodes[1].log.read_text())
    assert tiered.values("kept", 20) == values[20:]
    assert not tiered.objects("kept")

    tiered.store.path = right
    tiered.restart()
    tiered.wait_until_remote("kept")
    assert tiered.values("kept") == values
    eventually("the deleted topic's objects are gone", lambda: not tiered.objects("deleted"))
    eventually("the failure is over", lambda: not tiered.is_failing())


def test_a_batch_that_exceeds_the_cache_is_downloaded_once(stack, tmp_path, directory):
    cluster = TieredCluster(stack, tmp_path, directory, remote_cache_bytes="16MiB")
    topic, values = cluster.create("events", max_message_bytes=30 << 20, **TIERED), [b"a", bytes(20 << 20), b"b"]
    producer = cluster.producer(message_max_bytes=30 << 20)
    for value in values:
        cluster.produce(topic, [value], producer)
    cluster.wait_until_remote(topic)
    before = cluster.metric("chronik_remote_operations_total", "get")
    assert cluster.values(topic) == values
    assert cluster.metric("chronik_remote_operations_total", "get") - before < 30

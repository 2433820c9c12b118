"""The requests and bytes that tiered storage costs."""

import os
import re
import subprocess

from confluent_kafka import TopicPartition
from confluent_kafka.admin import OffsetSpec
from fault_proxy import Fault
from tiered_cluster import HOUR_MS, TIERED, UPLOADED, TieredCluster, eventually, now_ms, numbered

pytest_plugins = ["tiered_fixtures"]

SEGMENT_READS = r"^GET .*\.segment"


def test_lookups_by_time_and_reads_of_small_segments_run_in_parallel(proxied, proxy):
    wide, long = proxied.create("wide", 8, **TIERED), proxied.create("long", **TIERED)
    for partition in range(8):
        proxied.write(wide, numbered(1), partition=partition)
    proxied.write(long, numbered(150))
    for topic in (wide, long):
        proxied.wait_until_remote(topic)
    hanging = proxy.inject(Fault.HANG, SEGMENT_READS)
    proxied.admin.list_offsets({TopicPartition(wide, partition): OffsetSpec.for_timestamp(1) for partition in range(8)})
    proxied.fetch([(long, 0, 0)])
    for id in proxied.topic_ids.values():
        eventually("eight reads at once", lambda id=id: len({request for request in hanging if id in request}) >= 8)


def test_small_changes_of_a_large_snapshot_are_merged_without_uploading_it_again(stack, tmp_path, directory):
    settings = {"remote_segment_bytes": "1MiB", "remote_upload_interval_ms": 10, "remote_deletion_delay_ms": "1h"}
    cluster = TieredCluster(stack, tmp_path, directory, **settings)
    topic, producer = cluster.create("table", cleanup_policy="compact", **UPLOADED), cluster.producer()
    for offset, size in enumerate([900_000] * 2 + [10] * 36):
        cluster.produce(topic, [bytes(size)], producer, key=b"%d" % offset)
        eventually("the upload", lambda offset=offset: any(end > offset for _, end in cluster.segments(topic)))
    assert sum((directory.path / key).stat().st_size for key in cluster.objects(topic, ".segment")) < 2_000_000
    assert (2, 18) in cluster.segments(topic)


def test_small_fetches_of_more_partitions_than_the_cache_holds_download_them_about_once(stack, tmp_path, directory):
    cluster = TieredCluster(stack, tmp_path, directory, remote_cache_bytes="16MiB", remote_segment_bytes="1MiB")
    topic, producer = cluster.create("events", 24, **TIERED), cluster.producer(batch_num_messages=1)
    for partition in range(24):
        cluster.produce(topic, [os.urandom(60_000)] * 16, producer, partition=partition)
    cluster.wait_until_remote(topic)
    cluster.settings["remote_deletion_delay_ms"] = "1h"
    cluster.restart()
    consumer = cluster.consumer(max_partition_fetch_bytes=128 << 10)
    consumer.assign([TopicPartition(topic, partition, 0) for partition in range(24)])
    cluster.read(consumer, 24 * 16)
    # Each leader reads its manifest, and looks for a later one.
    manifests = 2 * 24
    assert cluster.metric("chronik_remote_operations_total", "get") - manifests < 2 * len(cluster.segments(topic))


def test_a_future_timestamp_keeps_no_uploaded_records_on_the_disk(tiered):
    topic = tiered.create("events", **TIERED)
    tiered.write(topic, numbered(1), timestamp=now_ms() + HOUR_MS // 2)
    tiered.wait_until_remote(topic)


def test_records_that_are_deleted_during_an_outage_delay_no_recovery_point(proxied, proxy):
    topic = proxied.create("events", **UPLOADED)
    proxy.inject(Fault.SLOW_DOWN, proxied.uploads(topic))
    proxied.write(topic, numbered(5))
    eventually("a waiting recovery point", lambda: "events-0" in (proxied.storage()["recovery_point_delay"] or ""))
    known = len(proxy.completed)
    proxied.delete_records(topic, 5)
    eventually("a recovery point", lambda: any(re.search(r"^PUT .*\.point", one) for one in proxy.completed[known:]))
    assert not proxied.segments(topic)


def test_expired_objects_are_deleted_while_a_topic_is_restored(stack, tmp_path, bucket, proxy):
    cluster = TieredCluster(stack, tmp_path, bucket, remote_deletion_delay_ms="1h")
    for topic in ["expired", "restored"]:
        cluster.write(cluster.create(topic, **UPLOADED), numbered(30))
    chronik = [os.environ["BROKER"], "topic"]
    server = f"--bootstrap-server={cluster.config['bootstrap.servers']}"
    for topic in ["expired", "restored"]:
        subprocess.run([*chronik, "delete", topic, server], check=True, timeout=90)
        eventually("a later point", lambda topic=topic: topic in str(cluster.storage()["deleted_topics"]))
        subprocess.run([chronik[0], "storage", "sync", server], check=True, timeout=90)
    kept = cluster.objects("restored", ".segment")
    reads = proxy.inject(Fault.HANG, rf"^GET .*/{cluster.topic_ids['restored']}/.*\.segment")
    stack.callback(subprocess.Popen([*chronik, "restore", "restored", server]).kill)
    eventually("a running restore", lambda: reads)
    shorten = [chronik[0], "cluster", "alter", "--set", "remote.deletion.delay.ms=1", server]
    subprocess.run(shorten, check=True, timeout=90)
    eventually("the deletion", lambda: not cluster.objects("expired"))
    assert cluster.objects("restored", ".segment") == kept

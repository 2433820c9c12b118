"""Tiered storage on real S3 servers."""

import pytest
from conftest import done
from nodes import Node
from object_stores import SECRET_KEY, Bucket, S3Server
from tiered_cluster import TIERED, TieredCluster, eventually, numbered

pytest_plugins = ["tiered_fixtures"]


@pytest.fixture
def minio(stack, tmp_path):
    return S3Server(stack, tmp_path, "minio")


@pytest.mark.parametrize("server", ["minio", "moto"])
def test_records_are_uploaded_read_back_and_deleted(request, stack, tmp_path, server):
    bucket = Bucket(request.getfixturevalue(server))
    cluster, values = TieredCluster(stack, tmp_path, bucket), numbered(60)
    for topic in ("deleted", "kept"):
        cluster.create(topic, **TIERED)
        cluster.write(topic, values)
    for topic in ("deleted", "kept"):
        cluster.wait_until_remote(topic)
        assert cluster.has_exactly(topic, 0, 60)
    assert all(key.startswith(f"{bucket.prefix}/") for key in bucket.keys())

    # The restart empties the cache.
    cluster.restart()
    assert cluster.values("deleted") == values
    done(cluster.admin.delete_topics(["deleted"]))
    eventually("the topic's objects are gone", lambda: not cluster.objects("deleted"))
    assert cluster.values("kept") == values
    assert SECRET_KEY not in cluster.nodes[1].log.read_text()


def test_a_store_that_ignores_conditional_writes_is_refused_at_startup(stack, tmp_path):
    bucket, node = Bucket(S3Server(stack, tmp_path, "rclone")), Node(stack, tmp_path / "node")

    def has_exited():
        # On a busy machine, the probe can take longer than startup waits for it.
        if node.process is None or "the object store is unavailable" in node.log.read_text():
            node.kill()
            node.log.write_text("")
            node.launch("standalone", *bucket.flags())
        return node.process.poll() is not None

    eventually("the node has exited", has_exited)
    assert node.process.returncode > 0
    assert "ignores conditional writes" in node.log.read_text()
    assert SECRET_KEY not in node.log.read_text()
    assert all("/probe-" in key for key in bucket.keys())


def test_a_bucket_with_object_lock_works_and_a_topic_is_restored_by_server_side_copies(stack, tmp_path, minio):
    bucket = Bucket(minio, ObjectLockEnabledForBucket=True)
    rule = {"ObjectLockEnabled": "Enabled", "Rule": {"DefaultRetention": {"Mode": "GOVERNANCE", "Days": 1}}}
    minio.s3.put_object_lock_configuration(Bucket=bucket.name, ObjectLockConfiguration=rule)
    TieredCluster(stack, tmp_path, bucket, remote_deletion_delay_ms="1h").check_topic_restore()

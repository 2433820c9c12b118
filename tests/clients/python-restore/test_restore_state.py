"""A restore brings back what belongs to a topic, whatever else the clusters do."""

import contextlib
import json
import os
import subprocess

import pytest
from chronik_pytest import until
from confluent_kafka import ConsumerGroupTopicPartitions, KafkaError, TopicPartition
from conftest import done
from nodes import Node
from restored_cluster import ONLY_ON_SYNC, TIERED, numbered
from tiered_cluster import HOUR_MS, now_ms

pytest_plugins = ["restored_cluster"]


def commit(cluster, group, topic, offset):
    done(cluster.admin.alter_consumer_group_offsets([ConsumerGroupTopicPartitions(group, [TopicPartition(topic, 0, offset)])]))


def jobs(cluster, *words):
    result = cluster.attempt("consume", "jobs", "--share-group", "workers", *words)
    assert result.returncode == 0, result.stderr
    return result.stdout.split()


@pytest.mark.parametrize("nodes", [1, 3])
def test_a_deleted_topic_comes_back_with_its_offsets_and_queues(start, nodes):
    cluster = start("cluster", ONLY_ON_SYNC, nodes=nodes)
    cluster.run("cluster", "status", "--wait")
    cluster.run("topic", "create", "jobs", "-p", "1", "--config", "remote.storage.enable=true")
    cluster.run("group", "alter", "workers", "--set=share.auto.offset.reset=earliest", "--set=share.delay.header=due")
    cluster.produce("jobs", [b"later"], headers={"due": "2200-01-01T00:00:00Z"})
    cluster.produce("jobs", [b"%d" % number for number in range(30)])
    # The progress is later than the last point with new records.
    cluster.run("storage", "sync")
    completed = jobs(cluster, "--max", "10")
    groups = [f"billing-{number}" for number in range(5)]
    for offset, group in enumerate(groups):
        commit(cluster, group, "jobs", offset)
    cluster.run("storage", "sync")
    [warning] = cluster.run("topic", "restore", "jobs", "--as", "copy")["warnings"]
    assert "6 groups" in warning["what"] and "stay with the existing topic" in warning["what"]
    completed += jobs(cluster, "--max", "5")

    cluster.run("topic", "delete", "jobs")
    report = cluster.run("topic", "restore", "jobs")
    assert (report["groups"], report["warnings"]) == ([*groups, "workers"], [])
    assert [cluster.committed(group) for group in groups] == [{("jobs", 0): offset} for offset in range(5)]
    assert sorted(map(int, completed + jobs(cluster))) == list(range(30))
    assert '"delayed": 1' in json.dumps(cluster.run("group", "describe", "workers"))


def test_an_open_transaction_in_another_topic_does_not_cost_a_deleted_topic_its_records(start):
    cluster = start("cluster", "--remote-upload-interval-ms=200")
    sink, source = (cluster.producer(transactional_id=name) for name in ["sink", "source"])
    for producer in [sink, source]:
        producer.init_transactions(30)
        producer.begin_transaction()
    cluster.produce(cluster.create("checkpointed", **TIERED), [b"open"], sink)
    until("a delayed point", lambda: cluster.run("storage", "status")["waits_for_transactions"])
    cluster.produce(cluster.create("events", **TIERED), numbered(0, 100), source)
    source.commit_transaction(30)
    assert cluster.values("events") == numbered(0, 100)

    cluster.run("topic", "delete", "events")
    assert [one["records"] for one in cluster.run("topic", "restore", "events")["partitions"]] == ["complete"]
    assert cluster.values("events") == numbered(0, 100)
    sink.commit_transaction(30)
    until("a complete point", lambda: cluster.run("storage", "status")["recovery_point"]["incomplete_partitions"] == 0)


def transactional(cluster, name):
    producer = cluster.producer(transactional_id=name)
    producer.init_transactions(30)
    producer.begin_transaction()
    return producer


def completeness(report):
    return [one["records"] for one in report["partitions"]]


@pytest.mark.parametrize("nodes, policy", [(1, "delete"), (1, "compact"), (3, "delete")])
def test_a_deleted_topic_keeps_the_records_behind_its_own_open_transaction(start, nodes, policy):
    cluster = start("cluster", ONLY_ON_SYNC, "--remote-segment-bytes=1MiB", nodes=nodes)
    cluster.run("cluster", "status", "--wait")
    cluster.create("events", **TIERED, cleanup_policy=policy)
    cluster.produce("events", numbered(0, 10), key=b"first")
    cluster.run("storage", "sync")
    sink, source = transactional(cluster, "sink"), transactional(cluster, "source")
    cluster.produce("events", [b"open"], sink, key=b"open")
    cluster.produce("events", [b"aborted"], source, key=b"aborted")
    source.abort_transaction(30)
    source.begin_transaction()
    cluster.produce("events", numbered(10, 90), source, key=b"later")
    source.commit_transaction(30)
    # The commit's marker is written before the next transaction's first record.
    source.begin_transaction()
    cluster.produce("events", [b"open too"], source, key=b"open")

    cluster.run("topic", "delete", "events")
    report = cluster.run("topic", "restore", "events", "--config=min.compaction.lag.ms=1h")
    assert (completeness(report), report["partitions"][0]["aborted_transactions"]) == (["complete"], 2)
    assert cluster.values("events") == numbered(0, 100)


def test_a_deletion_that_cannot_save_the_records_behind_a_transaction_must_be_forced(start):
    cluster = start("cluster", ONLY_ON_SYNC)
    sink = transactional(cluster, "sink")
    for topic in ["kept", "forced"]:
        cluster.produce(cluster.create(topic, **TIERED), [b"before"])
        cluster.produce(topic, [b"open"], sink)
        cluster.produce(topic, numbered(0, 50))
        cluster.produce(topic, numbered(50, 50))
    cluster.produce(cluster.create("other", **TIERED), numbered(0, 5))

    refusal = cluster.fails("topic", "delete", "kept", "other")
    assert "open at offset 1 of kept-0" in refusal and "--force" in refusal and "deleted other" in refusal
    # The latest point has the topic's end offset, but not its records.
    assert "open at offset 1 of kept-0" in cluster.fails("topic", "delete", "kept")
    hasty = cluster.admin.delete_topics(["kept"], operation_timeout=0.1)["kept"]
    assert hasty.exception().args[0].code() == KafkaError.POLICY_VIOLATION
    cluster.run("topic", "delete", "forced", "--force")
    assert completeness(cluster.run("topic", "restore", "forced")) == ["partial"]
    assert cluster.values("forced")[:1] == [b"before"]
    sink.abort_transaction(30)
    cluster.run("topic", "delete", "kept")
    assert completeness(cluster.run("topic", "restore", "kept")) == ["complete"]
    assert cluster.values("kept") == [b"before", *numbered(0, 100)]


def test_an_open_transaction_in_the_offsets_topic_does_not_cost_a_deleted_topic_its_groups(start):
    flags = [ONLY_ON_SYNC, "--offsets-topic-num-partitions=1", "--remote-segment-bytes=1MiB"]
    cluster = start("cluster", *flags)
    cluster.create("jobs", **TIERED)
    cluster.run("group", "alter", "workers", "--set=share.auto.offset.reset=earliest")
    cluster.produce("jobs", [b"%d" % number for number in range(20)])
    commit(cluster, "processor", "jobs", 1)
    cluster.run("storage", "sync")
    processor, group = transactional(cluster, "processor"), cluster.consumer(group_id="processor")
    processor.send_offsets_to_transaction([TopicPartition("jobs", 0, 9)], group.consumer_group_metadata(), 30)
    completed = jobs(cluster, "--max", "8")
    commit(cluster, "billing", "jobs", 7)

    cluster.run("topic", "delete", "jobs")
    processor.abort_transaction(30)
    report = cluster.run("topic", "restore", "jobs")
    assert (report["groups"], report["warnings"]) == (["billing", "processor", "workers"], [])
    assert [cluster.committed(name) for name in ["billing", "processor"]] == [{("jobs", 0): 7}, {("jobs", 0): 1}]
    assert sorted(map(int, completed + jobs(cluster))) == list(range(20))


def test_a_cluster_restore_reads_offsets_that_were_bundled_with_an_open_transaction(start):
    flags = [ONLY_ON_SYNC, "--offsets-topic-num-partitions=1", "--remote-segment-bytes=1MiB"]
    source = start("source", *flags)
    for topic in ["events", "deleted"]:
        source.produce(source.create(topic, **TIERED), numbered(0, 10))
    commit(source, "processor", "events", 1)
    source.run("storage", "sync")
    processor, group = transactional(source, "processor"), source.consumer(group_id="processor")
    processor.send_offsets_to_transaction([TopicPartition("events", 0, 9)], group.consumer_group_metadata(), 30)
    commit(source, "billing", "events", 7)
    source.run("topic", "delete", "deleted")
    source.kill()

    restored = start("restored", *flags)
    assert set(completeness(restored.restore())) == {"complete"}
    commit(restored, "processor", "events", 2)
    assert [restored.committed(name) for name in ["billing", "processor"]] == [{("events", 0): 7}, {("events", 0): 2}]
    # No transaction has stayed open.
    restored.run("storage", "sync")


def test_the_groups_of_an_interrupted_restore_can_be_restored_alone(start):
    cluster = start("cluster", ONLY_ON_SYNC)
    cluster.produce(cluster.create("events", **TIERED), numbered(0, 5))
    commit(cluster, "billing", "events", 3)
    cluster.run("topic", "delete", "events")
    cluster.create("events", **TIERED)
    assert "no topic events was restored" in cluster.fails("topic", "restore", "events", "--groups-only")
    cluster.run("topic", "restore", "events", "--as=copy")
    # This leaves the topic as a crash after its creation would.
    cluster.run("group", "delete", "billing")

    assert "--groups-only" in cluster.fails("topic", "restore", "events", "--as=copy")
    assert cluster.run("topic", "restore", "events", "--as=copy", "--groups-only", "--dry-run")["groups"] == ["billing"]
    assert cluster.committed("billing") == {}
    cluster.run("topic", "restore", "events", "--as=copy", "--groups-only")
    assert cluster.committed("billing") == {("copy", 0): 3}


def test_groups_are_not_restored_from_another_point_than_their_topic(start):
    cluster = start("cluster", ONLY_ON_SYNC)
    cluster.produce(cluster.create("events", **TIERED), numbered(0, 5))
    commit(cluster, "billing", "events", 3)
    at = f"--at={cluster.run('storage', 'sync')['time_ms']}"
    cluster.produce("events", numbered(5, 5))
    commit(cluster, "billing", "events", 9)
    cluster.run("topic", "delete", "events")
    cluster.run("topic", "restore", "events", at)
    cluster.run("group", "delete", "billing")
    assert "an --at that chooses its recovery point" in cluster.fails("topic", "restore", "events", "--groups-only")
    cluster.run("topic", "restore", "events", at, "--groups-only")
    assert cluster.committed("billing") == {("events", 0): 3}


def test_a_copy_of_an_existing_topic_is_partial_without_its_latest_records(start):
    cluster = start("cluster", ONLY_ON_SYNC)
    cluster.produce(cluster.create("events", **TIERED), numbered(0, 5))
    cluster.run("storage", "sync")
    assert completeness(cluster.run("topic", "restore", "events", "--as=copy", "--dry-run")) == ["complete"]
    cluster.produce("events", numbered(5, 2))
    [partition] = cluster.run("topic", "restore", "events", "--as=copy")["partitions"]
    assert (partition["records"], "ends at offset 7" in partition["cause"]) == ("partial", True)


def test_a_cluster_restore_names_the_links_that_stay_behind(start, tmp_path):
    origin = start("origin", ONLY_ON_SYNC, url=f"file://{tmp_path / 'other-bucket'}")
    source = start("source", ONLY_ON_SYNC)
    source.create("events", **TIERED)
    source.run("storage", "sync")
    source.run("link", "create", "upstream", f"--from={origin.bootstrap}", "--topics=orders")
    source.run("storage", "sync")
    source.kill()
    [warning] = start("restored", ONLY_ON_SYNC).restore()["warnings"]
    assert warning["what"] == "the cluster links (upstream) are not restored"


def test_a_cluster_restore_keeps_expired_records_and_takes_configs(start):
    source = start("source", ONLY_ON_SYNC)
    source.create("events", **{**TIERED, "retention_ms": 24 * HOUR_MS})
    source.produce("events", [b"old"], timestamp=now_ms() - 24 * HOUR_MS + 120_000)
    source.run("storage", "sync")
    source.kill()
    restored = start("restored", ONLY_ON_SYNC)
    restored.run("cluster", "status", "--wait")
    assert "retention.ms" in restored.fails("cluster", "restore", "--from", restored.url, "--config=retention.sm=1")
    assert restored.restore("--dry-run", "--config=retention.ms=1y")["warnings"] == []
    [warning] = restored.restore("--config=max.message.bytes=2000")["warnings"]
    assert "of events is raised from 1 day to 2 days" in warning["what"]
    [topic] = restored.run("export", "--only=topics")["topics"]
    assert (topic["configs"]["retention.ms"], "max.message.bytes" in topic["configs"]) == ("2 days", True)


@pytest.mark.parametrize("nodes", [1, 3])
def test_a_cluster_with_declared_resources_is_restored_and_gets_them_afterwards(start, tmp_path, nodes):
    source = start("source", ONLY_ON_SYNC)
    source.produce(source.create("events", **TIERED), numbered(0, 5))
    commit(source, "billing", "events", 3)
    schema = source.http("/subjects/events-value/versions", {"schema": '"string"'})["id"]
    source_id = source.run("storage", "sync")["cluster_id"]
    source.kill()
    file = tmp_path / "cluster.yaml"
    topics = [{"name": "events", "configs": {"max.message.bytes": 5000}}, {"name": "new"}]
    schemas = [{"subject": "new-value", "schema": '"long"'}, {"subject": "events-value", "schema": '"string"'}]
    file.write_text(json.dumps({"topics": topics, "schemas": schemas}))

    def replacement(name, nodes):
        cluster = start(name, ONLY_ON_SYNC, f"--apply-file={file}", nodes=nodes)
        until("the declared resources", lambda: cluster.attempt("diff", str(file)).returncode == 0)
        return cluster

    restored = replacement("restored", nodes)
    assert restored.restore(f"--cluster-id={source_id}")["warnings"] == []
    assert restored.attempt("diff", str(file)).returncode == 0
    assert (restored.values("events"), restored.committed("billing")) == (numbered(0, 5), {("events", 0): 3})
    assert restored.http("/subjects/events-value/versions/1")["id"] == schema
    restored.kill()

    used = replacement("used", 1)
    arguments = ["cluster", "restore", "--from", used.url, f"--cluster-id={source_id}"]
    used.produce("new", [b"valuable"], used.producer(enable_idempotence=False))
    assert "has records in the topic new" in used.fails(*arguments)
    used.http("/subjects/other-value/versions", {"schema": '"int"'})
    assert "has the topic _schemas" in used.fails(*arguments)


def test_a_restore_finds_a_corrupt_segment(start, bucket_path):
    source = start("source", ONLY_ON_SYNC)
    source.produce(source.create("events", **TIERED), [b"x" * 3000])
    source.run("storage", "sync")
    [segment] = bucket_path.rglob("*.segment")
    segment.write_bytes(segment.read_bytes().replace(b"xxx", b"xyx", 1))
    assert segment.name in source.fails("topic", "restore", "events", "--as", "copy")
    target = start("target", ONLY_ON_SYNC)
    assert segment.name in target.fails("cluster", "restore", "--from", target.url)
    assert completeness(target.restore("--skip-damaged")) == ["missing"]


def test_an_earlier_topic_is_not_restored_in_place_of_one_that_an_outage_has_lost(start, bucket_path):
    cluster = start("cluster", ONLY_ON_SYNC)
    cluster.produce(cluster.create("events", **TIERED), [b"first"])
    cluster.run("storage", "sync")
    at = str(now_ms())
    cluster.run("topic", "delete", "events")
    cluster.run("storage", "sync")
    unmounted = bucket_path.rename(bucket_path.with_name("unmounted"))
    cluster.produce(cluster.create("events", **TIERED), [b"second"])
    cluster.run("topic", "delete", "events")
    unmounted.rename(bucket_path)

    def is_refused():
        return "cannot be restored" in cluster.fails("topic", "restore", "events")

    until("a refusal", is_refused)
    for topic in ["other", "another"]:
        cluster.produce(cluster.create(topic, **TIERED), [b"new"])
        cluster.run("storage", "sync")
    cluster.stop(1)
    cluster.launch(1)
    cluster.run("cluster", "status", "--wait")
    assert is_refused()
    cluster.run("topic", "restore", "events", "--at", at)
    assert cluster.values("events") == [b"first"]
    cluster.run("topic", "delete", "events")
    assert completeness(cluster.run("topic", "restore", "events")) == ["complete"]


def test_a_follower_that_has_missed_uploads_is_recovered_instead_of_promoted(start, tmp_path):
    leader = start("leader", ONLY_ON_SYNC)
    with contextlib.ExitStack() as stack:
        follower = Node(stack, tmp_path / "follower")
        flags = [f"--remote-storage-url={leader.url}", "--http-writes=on"]
        follower.launch("standalone", f"--join={leader.bootstrap}", *flags)
        until("a follower", follower.is_ready)
        leader.run("topic", "create", "events", "-p", "1", "--replication-factor", "2", "--config", "remote.storage.enable=true")
        leader.run("cluster", "status", "--wait")
        follower.stop()
        leader.produce("events", [b"missed"], leader.producer(acks=1))
        leader.run("topic", "alter", "events", "--set", "min.insync.replicas=1")
        leader.run("storage", "sync")
        leader.kill()

        follower.launch("standalone", *flags)
        leader.bootstrap = leader.config["bootstrap.servers"] = follower.address
        until("a refusal", lambda: "cluster recover" in leader.fails("cluster", "promote", "--voters-are-gone"))
        follower.stop()
        subprocess.run([os.environ["BROKER"], "cluster", "recover", f"--data-dir={follower.data}", "--voters-are-gone"], check=True)
        follower.launch("standalone", *flags)
        until("a recovered node", follower.is_ready)
        leader.attempt("topic", "elect", "events", "--unclean")
        assert leader.values("events") == [b"missed"]
        leader.run("storage", "sync")


def test_dead_letters_without_a_copy_are_redriven_from_a_restored_topic(start):
    cluster = start("cluster", ONLY_ON_SYNC)
    cluster.create("dlq.jobs", errors_deadletterqueue_group_enable="true")
    cluster.run("group", "alter", "workers", "--set=share.auto.offset.reset=earliest")
    cluster.run("group", "alter", "workers", "--set=errors.deadletterqueue.topic.name=dlq.jobs")
    cluster.produce(cluster.create("jobs", **TIERED), [b"failed"])
    cluster.attempt("consume", "jobs", "--share-group", "workers", "--exec", "exit 65")
    until("a dead letter", lambda: cluster.values("dlq.jobs"))
    cluster.run("topic", "delete", "jobs")
    cluster.run("topic", "restore", "jobs")
    assert cluster.attempt("group", "redrive", "workers", "--all").returncode == 0
    assert jobs(cluster) == ["failed"]

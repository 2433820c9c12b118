"""A restore brings back what belongs to a topic, whatever else the clusters do."""

import json

import pytest
from chronik_pytest import until
from confluent_kafka import ConsumerGroupTopicPartitions, TopicPartition
from conftest import done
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

"""Consumers cannot distinguish remote records from local ones."""

import pytest
from chronik_pytest import until
from confluent_kafka import KafkaException
from confluent_kafka.admin import OffsetSpec
from conftest import done
from tiered_cluster import TIERED, now_ms, numbered

pytest_plugins = ["tiered_fixtures"]


def test_offsets_times_and_deletion_hold_for_remote_records(tiered, name):
    tiered.create(name, **TIERED)
    values, first_ms, producer = numbered(100), now_ms() - 10_000, tiered.producer()
    for at in range(0, 100, 5):
        tiered.produce(name, values[at : at + 5], producer, timestamp=first_ms + at)
    tiered.wait_until_remote(name)
    assert tiered.values(name) == values
    assert tiered.offset(name, OffsetSpec.earliest()) == 0
    assert tiered.offset(name, OffsetSpec.for_timestamp(first_ms + 41)) == 45
    assert tiered.offset(name, OffsetSpec.max_timestamp()) == 95

    segments = len(tiered.segments(name))
    tiered.delete_records(name, 62)
    assert tiered.offset(name, OffsetSpec.for_timestamp(first_ms)) == 62
    assert tiered.values(name) == values[62:]
    until("the deleted segments are gone", lambda: len(tiered.segments(name)) < segments)

    done(tiered.admin.delete_topics([name]))
    until("the topic's objects are gone", lambda: not tiered.objects(name))


def test_aborted_transactions_stay_hidden(tiered, name):
    tiered.create(name, **TIERED)
    producer = tiered.producer(transactional_id=name, message_timeout_ms=10000)
    producer.init_transactions(30)
    values, committed = numbered(120), []
    # Each transaction spans segments, so some markers are in a later one than their records.
    for turn in range(4):
        producer.begin_transaction()
        part = values[30 * turn : 30 * turn + 30]
        for at in range(0, 30, 5):
            tiered.produce(name, part[at : at + 5], producer)
        if turn % 2:
            producer.commit_transaction(30)
            committed += part
        else:
            producer.abort_transaction(30)
    tiered.wait_until_remote(name)
    assert tiered.values(name, isolation_level="read_committed") == committed
    assert tiered.values(name, isolation_level="read_uncommitted") == values


def test_an_existing_topic_is_tiered_expires_and_is_turned_off(tiered, name):
    tiered.create(name)
    values = numbered(30)
    tiered.produce(name, values)
    tiered.alter(name, **TIERED)
    tiered.wait_until_remote(name)
    assert tiered.values(name) == values

    tiered.alter(name, retention_ms=1)
    until("the records expired", lambda: not tiered.segments(name))
    assert tiered.offset(name, OffsetSpec.earliest()) == 30

    tiered.alter(name, retention_ms=-1, local_retention_ms=-2)
    tiered.produce(name, values)
    until("an upload", lambda: tiered.segments(name))
    with pytest.raises(KafkaException, match="remote.log.delete.on.disable"):
        tiered.alter(name, remote_storage_enable="false")
    tiered.alter(name, remote_storage_enable="false", remote_log_delete_on_disable="true")
    until("the remote log is deleted", lambda: not tiered.segments(name))
    assert tiered.values(name) == values


def test_nothing_is_dropped_while_the_store_is_down(tiered, name):
    tiered.create(name, **TIERED)
    store, away = tiered.store.path.parent, tiered.store.path.parent.with_name("away")
    store.rename(away)
    store.touch()
    values = numbered(50)
    tiered.produce(name, values)
    until("the failure is reported", lambda: tiered.metric("chronik_remote_storage_failing") == 1)
    assert "tiered storage is failing" in tiered.problems()
    assert tiered.values(name) == values

    store.unlink()
    away.rename(store)
    tiered.wait_until_remote(name)
    until("the failure is over", lambda: tiered.metric("chronik_remote_storage_failing") == 0)
    assert tiered.values(name) == values

"""Transactions are atomic."""

import contextlib
import os

import pytest
from chronik_pytest import Chronik, paused, until
from confluent_kafka import KafkaException, TopicPartition
from conftest import Client


def transactional(client, name):
    producer = client.producer(transactional_id=name)
    producer.init_transactions(30)
    return producer


def write(client, producer, topic, first, last, commit):
    producer.begin_transaction()
    client.produce(topic, [b"%d" % i for i in range(first, last)], producer)
    if commit:
        producer.commit_transaction(30)
    else:
        producer.abort_transaction(30)


def read(client, topic, count, level="read_committed"):
    consumer = client.consumer(isolation_level=level)
    consumer.assign([TopicPartition(topic, partition, 0) for partition in range(3)])
    found = []

    def poll():
        message = consumer.poll(0.1)
        if message is not None:
            assert message.error() is None, message.error()
            found.append(int(message.value()))
        return len(found) >= count

    until(f"{count} messages read", poll)
    client.close(consumer)
    return sorted(found)


def test_only_what_is_committed_is_read(client, name):
    topic = client.create(name, partitions=3)
    producer = transactional(client, name)
    write(client, producer, topic, 0, 30, commit=True)
    write(client, producer, topic, 30, 60, commit=False)
    write(client, producer, topic, 60, 90, commit=True)
    assert read(client, topic, 60) == [*range(30), *range(60, 90)]
    assert read(client, topic, 90, "read_uncommitted") == [*range(90)]


def test_a_second_producer_fences_the_first(client, name):
    topic = client.create(name, partitions=3)
    first = transactional(client, name)
    first.begin_transaction()
    client.produce(topic, [b"1"], first)
    second = transactional(client, name)
    with pytest.raises(KafkaException) as error:
        first.commit_transaction(30)
    assert error.value.args[0].fatal()
    write(client, second, topic, 2, 3, commit=True)
    assert read(client, topic, 1) == [2]


def test_offsets_count_with_their_transaction(client, name):
    topic = client.create(name)
    client.produce(topic, [b"%d" % i for i in range(10)])
    consumer = client.consumer(name)
    consumer.subscribe([topic])
    until("a message", lambda: consumer.poll(0.1))
    producer = transactional(client, name)
    for offset, commit, counts in [(4, True, 4), (7, False, 4), (9, True, 9)]:
        producer.begin_transaction()
        producer.send_offsets_to_transaction(
            [TopicPartition(topic, 0, offset)], consumer.consumer_group_metadata(), 30
        )
        if commit:
            producer.commit_transaction(30)
        else:
            producer.abort_transaction(30)
        assert consumer.committed([TopicPartition(topic, 0)], 30)[0].offset == counts


@pytest.mark.skipif("BOOTSTRAP" in os.environ, reason="pauses a broker of its own")
def test_no_record_is_lost_after_an_abort_with_a_request_that_timed_out(name: str) -> None:
    """librdkafka gives the sequence of such a request to the next transaction, also if its records were stored."""
    with contextlib.closing(Chronik(os.environ["BROKER"])) as broker:
        client = Client(broker.bootstrap)
        topic = client.create(name, partitions=3)
        # A request that has timed out is not retried before the abort.
        timeouts = {"socket_timeout_ms": 1000, "retry_backoff_ms": 15000, "retry_backoff_max_ms": 15000}
        producer = client.producer(transactional_id=name, **timeouts)
        producer.init_transactions(30)
        producer.begin_transaction()
        client.produce(topic, [b"1"], producer, partition=0)
        with paused(broker.process):
            producer.produce(topic, b"2", partition=0)
            # The client's only event is that it has closed the connection.
            until("a timeout", lambda: producer.poll(0.05))
        assert read(client, topic, 2, "read_uncommitted") == [1, 2]
        producer.abort_transaction(30)

        producer.begin_transaction()
        producer.produce(topic, b"3", partition=0)
        with pytest.raises(KafkaException) as error:
            producer.commit_transaction(30)
        assert error.value.args[0].txn_requires_abort()
        producer.abort_transaction(30)
        write(client, producer, topic, 4, 5, commit=True)
        assert read(client, topic, 1) == [4]

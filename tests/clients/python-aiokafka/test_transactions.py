"""Transactions are atomic."""

import pytest
from aiokafka import TopicPartition
from aiokafka.errors import ProducerFenced
from conftest import until


async def numbers(client, topic, count, level):
    consumer = await client.consumer(topic, isolation_level=level, auto_offset_reset="earliest")
    found = [int((await consumer.getone()).value) for _ in range(count)]
    await client.stop(consumer)
    return sorted(found)


async def test_only_what_is_committed_is_read(client, name):
    topic = await client.create(name, partitions=3)
    producer = await client.producer(transactional_id=name)
    for first, commit in [(0, True), (10, False), (20, True)]:
        await producer.begin_transaction()
        for i in range(first, first + 10):
            await producer.send_and_wait(topic, b"%d" % i, partition=i % 3)
        await (producer.commit_transaction() if commit else producer.abort_transaction())
    assert await numbers(client, topic, 20, "read_committed") == [*range(10), *range(20, 30)]
    assert await numbers(client, topic, 30, "read_uncommitted") == [*range(30)]


async def test_a_second_producer_fences_the_first(client, name):
    topic = await client.create(name, partitions=1)
    first = await client.producer(transactional_id=name)
    await first.begin_transaction()
    await first.send_and_wait(topic, b"1")
    await client.producer(transactional_id=name)
    with pytest.raises(ProducerFenced):
        await first.commit_transaction()


async def test_offsets_count_with_their_transaction(client, name):
    topic = await client.create(name, partitions=1)
    partition = TopicPartition(topic, 0)
    consumer = await client.consumer(group=name)
    consumer.assign([partition])
    producer = await client.producer(transactional_id=name)
    for offset, commit, counts in [(4, True, 4), (7, False, 4), (9, True, 9)]:
        await producer.begin_transaction()
        await producer.send_offsets_to_transaction({partition: offset}, name)
        await (producer.commit_transaction() if commit else producer.abort_transaction())

        async def is_committed(expected=counts):
            return await consumer.committed(partition) == expected

        # The commit response arrives before the marker reaches the offsets partition.
        await until(f"offset {counts} counts", is_committed)

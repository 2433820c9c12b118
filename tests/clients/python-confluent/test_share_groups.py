"""Share groups (KIP-932). A delivery is a pair of an offset and a delivery count."""

import pytest
from chronik_pytest import until
from confluent_kafka import AcknowledgeType, ShareConsumer
from confluent_kafka.admin import AlterConfigOpType, ConfigEntry, ConfigResource, ResourceType
from conftest import done


@pytest.fixture
def join(client, name):
    """Creates a topic, and returns a function that adds a member to a group that reads it from the start."""
    client.create(name)
    reset = ConfigEntry("share.auto.offset.reset", "earliest", incremental_operation=AlterConfigOpType.SET)
    done(client.admin.incremental_alter_configs([ConfigResource(ResourceType.GROUP, name, incremental_configs=[reset])]))

    def join(mode):
        member = ShareConsumer({**client.config, "group.id": name, "share.acknowledgement.mode": mode})
        client.consumers.append(member)
        member.subscribe([name])
        return member

    return join


def receive(member):
    messages = until("records are delivered", lambda: list(member.poll(0.5)))
    assert [message.error() for message in messages] == [None] * len(messages)
    return messages


def deliveries(messages):
    return [(message.offset(), message.delivery_count()) for message in messages]


def commit(member):
    assert list(member.commit_sync().values()) == [None]


def test_implicit_acknowledgement(client, name, join):
    values = [b"%d" % i for i in range(10)]
    client.produce(name, values, client.producer(linger_ms=1000, compression_type="lz4"))
    first = join("implicit")
    assert [message.value() for message in receive(first)] == values
    commit(first)
    client.close(first)
    client.produce(name, [b"next"])
    assert deliveries(receive(join("implicit"))) == [(10, 1)]


def test_explicit_acknowledgement(client, name, join):
    client.produce(name, [b"accepted", b"released", b"rejected"], client.producer(linger_ms=1000))
    first = join("explicit")
    messages = receive(first)
    assert deliveries(messages) == [(0, 1), (1, 1), (2, 1)]
    for message, outcome in zip(messages, [AcknowledgeType.ACCEPT, AcknowledgeType.RELEASE, AcknowledgeType.REJECT]):
        first.acknowledge(message, outcome)
    commit(first)
    assert deliveries(receive(first)) == [(1, 2)]
    # Closing releases the record that the member holds.
    client.close(first)
    assert deliveries(receive(join("explicit"))) == [(1, 3)]

"""Shared fixtures: a client of the registry, and a way through a topic."""

import pytest
from chronik_pytest import until
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.serialization import MessageField, SerializationContext


@pytest.fixture
def registry(bootstrap):
    """The registry is at the same address as the broker."""
    return SchemaRegistryClient({"url": f"http://{bootstrap}"})


@pytest.fixture
def consumers_registry(bootstrap):
    """Has not seen what the producer registered, whose text would stand for the descriptor in the client's memory."""
    return SchemaRegistryClient({"url": f"http://{bootstrap}"})


@pytest.fixture
def through(bootstrap, name):
    """Writes a value to this test's topic, and reads it from there."""
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": "unused", "enable.auto.commit": False})
    context = SerializationContext(name, MessageField.VALUE)

    def round_trip(value, serializer, deserializer):
        positions = []
        producer = Producer({"bootstrap.servers": bootstrap, "linger.ms": 0})
        producer.produce(name, serializer(value, context), on_delivery=lambda error, sent: positions.append((error, sent)))
        assert producer.flush(30) == 0
        ((error, sent),) = positions
        assert error is None, error
        consumer.assign([TopicPartition(name, sent.partition(), sent.offset())])
        message = until("the value is read", lambda: consumer.poll(0.1))
        assert message.error() is None, message.error()
        return deserializer(message.value(), context)

    yield round_trip
    consumer.close()

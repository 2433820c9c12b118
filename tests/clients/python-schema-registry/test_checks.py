"""Broker-side schema validation."""

import json

from confluent_kafka import KafkaError, Producer
from confluent_kafka.admin import AdminClient, NewTopic
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.serialization import MessageField, SerializationContext


def send(bootstrap, topic, values, **settings):
    """Produces `values`, and returns their delivery results in order."""
    results = []
    producer = Producer({"bootstrap.servers": bootstrap, "linger.ms": 0, **settings})
    for value in values:
        producer.produce(topic, value, on_delivery=lambda error, sent: results.append((error, sent.offset())))
        producer.poll(0)
    assert producer.flush(30) == 0
    return results


def test_records_without_a_schema_of_the_topic_are_rejected(registry, bootstrap, name):
    settings = {"schema.validation.value": "true"}
    admin = AdminClient({"bootstrap.servers": bootstrap})
    admin.create_topics([NewTopic(name, 1, config=settings)])[name].result(30)
    # Each schema is new to the broker when its first record comes, while others are on their way.
    context = SerializationContext(name, MessageField.VALUE)
    schemas = [{"type": "record", "name": "R", "fields": [{"name": f"f{at}", "type": "int", "default": 0}]} for at in range(5)]
    serializers = [AvroSerializer(registry, json.dumps(schema)) for schema in schemas]
    values = (serializers[at // 100]({f"f{at // 100}": at}, context) for at in range(500))
    results = send(bootstrap, name, values, **{"enable.idempotence": True})
    assert results == [(None, at) for at in range(500)]

    ((error, _),) = send(bootstrap, name, [b"text"])
    assert error.code() == KafkaError.INVALID_RECORD, error
    other = AvroSerializer(registry, '{"type": "fixed", "name": "Other", "size": 1}')
    strange = other(b"x", SerializationContext("elsewhere", MessageField.VALUE))
    ((error, _),) = send(bootstrap, name, [strange])
    assert error.code() == KafkaError.INVALID_RECORD, error

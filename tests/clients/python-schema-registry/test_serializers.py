"""Values of each type of schema, from their serializer through a topic to their deserializer."""

import json
import os
import subprocess

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic
from confluent_kafka.schema_registry import Schema, header_schema_id_serializer
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.error import SchemaRegistryError
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory, timestamp_pb2

AVRO = {
    "type": "record",
    "name": "Order",
    "namespace": "shop",
    "fields": [{"name": "id", "type": "string"}, {"name": "count", "type": "int", "default": 1}],
}
JSON = {
    "title": "Order",
    "type": "object",
    "properties": {"id": {"type": "string"}, "count": {"type": "integer"}},
    "required": ["id"],
}


def order_types(package, **more):
    """The classes for `Order` and `Order.Line`, as protoc would make them. `more` are fields with their types."""
    field = descriptor_pb2.FieldDescriptorProto
    file = descriptor_pb2.FileDescriptorProto(name=f"{package}.proto", package=package, syntax="proto3")
    file.dependency.append("google/protobuf/timestamp.proto")
    order = file.message_type.add(name="Order")
    order.field.add(name="id", number=1, type=field.TYPE_STRING, label=field.LABEL_OPTIONAL)
    line = f".{package}.Order.Line"
    order.field.add(name="lines", number=2, type=field.TYPE_MESSAGE, type_name=line, label=field.LABEL_REPEATED)
    at = ".google.protobuf.Timestamp"
    order.field.add(name="at", number=3, type=field.TYPE_MESSAGE, type_name=at, label=field.LABEL_OPTIONAL)
    for number, (name, kind) in enumerate(more.items(), 4):
        order.field.add(name=name, number=number, type=kind, label=field.LABEL_OPTIONAL)
    order.nested_type.add(name="Note")
    line = order.nested_type.add(name="Line")
    line.field.add(name="count", number=1, type=field.TYPE_INT64, label=field.LABEL_OPTIONAL)
    pool = descriptor_pool.DescriptorPool()
    pool.AddSerializedFile(timestamp_pb2.DESCRIPTOR.serialized_pb)
    pool.Add(file)
    found = pool.FindMessageTypeByName(f"{package}.Order")
    return [message_factory.GetMessageClass(kind) for kind in (found, found.nested_types_by_name["Line"])]


def test_avro(registry, through, name):
    serializer = AvroSerializer(registry, json.dumps(AVRO))
    assert through({"id": "a", "count": 2}, serializer, AvroDeserializer(registry)) == {"id": "a", "count": 2}
    (version,) = registry.get_versions(f"{name}-value")
    assert json.loads(registry.get_version(f"{name}-value", version).schema.schema_str) == AVRO


def test_an_avro_schema_with_a_new_field_reads_old_values(registry, through, name):
    later = {**AVRO, "fields": [*AVRO["fields"], {"name": "note", "type": ["null", "string"], "default": None}]}
    deserializer = AvroDeserializer(registry, json.dumps(later))
    found = through({"id": "a", "count": 2}, AvroSerializer(registry, json.dumps(AVRO)), deserializer)
    assert found == {"id": "a", "count": 2, "note": None}


def test_json(registry, through):
    serializer = JSONSerializer(json.dumps(JSON), registry)
    value = {"id": "a", "count": 2}
    assert through(value, serializer, JSONDeserializer(None, schema_registry_client=registry)) == value
    with pytest.raises(Exception, match="required"):
        through({"count": 2}, serializer, None)


def test_protobuf(registry, consumers_registry, through, name):
    Order, _ = order_types("shop")
    order = Order(id="a", lines=[{"count": 2**40}], at={"seconds": 1})
    settings = {"use.deprecated.format": False}
    serializer = ProtobufSerializer(Order, registry, settings)
    assert through(order, serializer, ProtobufDeserializer(Order, settings, consumers_registry)) == order
    text = registry.get_latest_version(f"{name}-value").schema.schema_str
    assert "repeated .shop.Order.Line lines = 2;" in text
    # A text that a person wrote means the same.
    written = """syntax = "proto3"; package shop; import "google/protobuf/timestamp.proto";
        message Order { repeated Line lines = 2; string id = 1; google.protobuf.Timestamp at = 3;
            message Note {} message Line { int64 count = 1; } }"""
    registry.register_schema(f"{name}-written", Schema(written, "PROTOBUF"), normalize_schemas=True)
    registry.lookup_schema(f"{name}-written", Schema(text, "PROTOBUF"), normalize_schemas=True)


def test_a_protobuf_message_within_another_one(registry, consumers_registry, through):
    _, Line = order_types("shop")
    settings = {"use.deprecated.format": False}
    serializer = ProtobufSerializer(Line, registry, settings)
    found = through(Line(count=7), serializer, ProtobufDeserializer(Line, settings, consumers_registry))
    assert found == Line(count=7)


def test_an_incompatible_version_is_rejected(registry, consumers_registry, through, name):
    field = descriptor_pb2.FieldDescriptorProto
    settings = {"use.deprecated.format": False}
    for kind, fits in [(field.TYPE_STRING, True), (field.TYPE_BYTES, True), (field.TYPE_DOUBLE, False)]:
        Order, _ = order_types("shop", note=kind)
        serializer = ProtobufSerializer(Order, registry, settings)
        deserializer = ProtobufDeserializer(Order, settings, consumers_registry)
        if fits:
            assert through(Order(id="a"), serializer, deserializer) == Order(id="a")
        else:
            with pytest.raises(SchemaRegistryError, match="FIELD_SCALAR_KIND_CHANGED") as caught:
                through(Order(id="a"), serializer, deserializer)
            assert caught.value.http_status_code == 409
    assert registry.get_versions(f"{name}-value") == [1, 2]


@pytest.mark.parametrize("kind", ["avro", "protobuf"])
def test_a_schema_named_in_a_header(registry, bootstrap, name, kind):
    """The broker finds it there, and so does `chronik consume`."""
    if "BROKER" not in os.environ:
        pytest.skip("run by run.sh, without BOOTSTRAP: it reads with the broker's binary")
    settings = {"schema.validation.value": "true"}
    admin = AdminClient({"bootstrap.servers": bootstrap})
    admin.create_topics([NewTopic(name, 1, config=settings)])[name].result(30)
    in_header = {"schema.id.serializer": header_schema_id_serializer}
    if kind == "avro":
        value, serializer = {"id": "a", "count": 2}, AvroSerializer(registry, json.dumps(AVRO), conf=in_header)
    else:
        # The header also holds the message indexes.
        _, Line = order_types("shop")
        value, serializer = Line(count=2), ProtobufSerializer(Line, registry, {"use.deprecated.format": False, **in_header})
    headers, errors = [], []
    written = serializer(value, SerializationContext(name, MessageField.VALUE, headers))
    assert written[0] != 0 and headers[0][1][0] == 1
    producer = Producer({"bootstrap.servers": bootstrap})
    producer.produce(name, written, headers=headers, on_delivery=lambda error, _: errors.append(error))
    assert producer.flush(30) == 0 and errors == [None]
    consume = [os.environ["BROKER"], "consume", name, "--schema", "--json", "--bootstrap-server", bootstrap]
    shown = subprocess.run(consume, capture_output=True, text=True, check=True, timeout=60)
    record = json.loads(shown.stdout)
    assert record["value"] == ({"id": "a", "count": 2} if kind == "avro" else {"count": 2}), shown
    assert record["value_schema_id"] == registry.get_latest_version(f"{name}-value").schema_id

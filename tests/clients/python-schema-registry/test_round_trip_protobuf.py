"""Random Protobuf schemas and boundary values through every surface, compared with Google's Python library."""

import math
import random
import re
import struct

import pytest
from google.protobuf import descriptor_pb2, descriptor_pool, duration_pb2, json_format, message_factory, struct_pb2, timestamp_pb2, wrappers_pb2
from surfaces import READERS, SEED, TEXTS, WRITERS, Case, Number, Stored, Suite, check_writes

Field = descriptor_pb2.FieldDescriptorProto

INTEGERS = {
    **dict.fromkeys(["int32", "sint32", "sfixed32"], (-(2**31), 2**31 - 1)),
    **dict.fromkeys(["int64", "sint64", "sfixed64"], (-(2**63), 2**63 - 1)),
    **dict.fromkeys(["uint32", "fixed32"], (0, 2**32 - 1)),
    **dict.fromkeys(["uint64", "fixed64"], (0, 2**64 - 1)),
}
KEYS = [*INTEGERS, "bool", "string"]
SCALARS = [*KEYS, "float", "double", "bytes"]
WRAPPERS = [f"{name}Value" for name in "Double Float Int64 UInt64 Int32 UInt32 Bool String Bytes".split()]
TYPES = [*SCALARS, "State", "Inner", *(f"google.protobuf.{name}" for name in [*WRAPPERS, "Timestamp", "Duration", "Struct"])]
IMPORTS = [duration_pb2.DESCRIPTOR, struct_pb2.DESCRIPTOR, timestamp_pb2.DESCRIPTOR, wrappers_pb2.DESCRIPTOR]
FLOATS = [0.0, -0.0, 0.1, 1.17549435e-38, 3.4028234e38, 16777216.0, math.nan, math.inf, -math.inf]
DOUBLES = FLOATS + [5e-324, 1.7976931348623157e308, 2.0**53, 2.0**63, 1e23, 0.30000000000000004]


def add_field(fields, name, number, of, label="optional"):
    field = fields.add(name=name, number=number, label=Field.Label.Value(f"LABEL_{label.upper()}"))
    if of in SCALARS:
        field.type = Field.Type.Value(f"TYPE_{of.upper()}")
    else:
        field.type, field.type_name = Field.TYPE_ENUM if of == "State" else Field.TYPE_MESSAGE, f".{of}"
    return field


def build(syntax, fields):
    """Returns the text of a schema, and the class of its first message. A field is a type and its use: a label,
    `plain`, `oneof`, `extension`, or the key type of a map."""
    file = descriptor_pb2.FileDescriptorProto(name="root.proto", syntax=syntax, dependency=[each.name for each in IMPORTS])
    root, inner, state = file.message_type.add(name="Root"), file.message_type.add(name="Inner"), file.enum_type.add(name="State")
    add_field(inner.field, "id", 1, "sint64", "repeated")
    add_field(inner.field, "next", 2, "Inner")
    for name, number in [("OPEN", 0), ("CLOSED", -1)]:
        state.value.add(name=name, number=number)
    lines, choices, extensions = [], [], []
    # The members of a oneof must be adjacent, and the oneofs that stand for `optional` must follow it.
    if any(use == "oneof" for _, use in fields):
        root.oneof_decl.add(name="choice")
    for number, (of, use) in sorted(enumerate(fields, 1), key=lambda each: each[1][1] == "oneof"):
        name = f"field_x{number}"
        if use in KEYS:
            entry = root.nested_type.add(name=f"FieldX{number}Entry", options={"map_entry": True})
            add_field(entry.field, "key", 1, use)
            add_field(entry.field, "value", 2, of)
            add_field(root.field, name, number, f"Root.{entry.name}", "repeated")
            lines.append(f"map<{use}, {of}> {name} = {number};")
        elif use == "oneof":
            add_field(root.field, name, number, of).oneof_index = 0
            choices.append(f"{of} {name} = {number};")
        elif use == "extension":
            add_field(file.extension, name, 1000 + number, of).extendee = ".Root"
            extensions.append(f"extend Root {{ optional {of} {name} = {1000 + number}; }}")
        else:
            field = add_field(root.field, name, number, of, "optional" if use == "plain" else use)
            if (syntax, use) == ("proto3", "optional"):
                field.proto3_optional, field.oneof_index = True, len(root.oneof_decl)
                root.oneof_decl.add(name=f"_{name}")
            lines.append(f"{'' if use == 'plain' else use} {of} {name} = {number};")
    if choices:
        lines.append(f"oneof choice {{ {' '.join(choices)} }}")
    if extensions:
        root.extension_range.add(start=1000, end=2001)
        lines.append("extensions 1000 to 2000;")
    text = [
        f'syntax = "{syntax}";',
        *(f'import "{each.name}";' for each in IMPORTS),
        f"message Root {{ {' '.join(lines)} }}",
        "message Inner { repeated sint64 id = 1; optional Inner next = 2; }",
        "enum State { OPEN = 0; CLOSED = -1; }",
        *extensions,
    ]
    pool = descriptor_pool.DescriptorPool()
    for each in IMPORTS:
        pool.AddSerializedFile(each.serialized_pb)
    pool.Add(file)
    return "\n".join(text), message_factory.GetMessageClassesForFiles(["root.proto"], pool)["Root"]


class Generator(random.Random):
    def fields(self, syntax, types):
        uses = ["optional", "repeated", "oneof", "map"] + (["required", "extension"] if syntax == "proto2" else ["plain"] * 2)
        return [(of, self.choice(KEYS) if (use := self.choice(uses)) == "map" else use) for of in types]

    def integer(self, least, most):
        edges = [each for each in (0, 1, -1, 127, 128, 2**31, 2**53 + 1, -(2**53) - 1, 2**63) if least <= each <= most]
        return self.choice([least, most, self.choice(edges), self.choice(edges), self.randint(least, most)])

    def scalar(self, field):
        kind = Field.Type.Name(field.type).removeprefix("TYPE_").lower()
        if kind in INTEGERS:
            return self.integer(*INTEGERS[kind])
        if kind in ("float", "double"):
            (number,) = struct.unpack("<d", self.randbytes(8)) if kind == "double" else [self.randint(1, 999999) / 1000]
            return self.choice([*(FLOATS if kind == "float" else DOUBLES), math.nan if math.isnan(number) else number])
        # The padding of Base64 keeps bytes from looking like an integer.
        raw = self.randbytes(self.choice([0, 1, 2, 4]))
        return self.choice({"bool": [True, False], "string": TEXTS, "bytes": [raw], "enum": [0, -1]}[kind])

    def fill(self, message):
        message.SetInParent()
        descriptor = message.DESCRIPTOR
        if descriptor.name == "Timestamp":
            message.seconds, message.nanos = self.integer(-62135596800, 253402300799), self.integer(0, 10**9 - 1)
        elif descriptor.name == "Duration":
            sign = self.choice([1, -1])
            message.seconds, message.nanos = sign * self.integer(0, 315575999999), sign * self.integer(0, 10**9 - 1)
        elif descriptor.name == "Struct":
            message.update({self.choice(TEXTS): [None, True, 0.1, 1e300, self.choice(TEXTS), {}]})
        else:
            for field in [*descriptor.fields, *descriptor.file.pool.FindAllExtensions(descriptor)]:
                if field.is_required or self.random() < (0.3 if field.name == "next" else 0.8):
                    self.set(message, field)
        return message

    def set(self, message, field):
        value = message.Extensions[field] if field.is_extension else getattr(message, field.name)
        if field.message_type and field.message_type.GetOptions().map_entry:
            key, item = field.message_type.fields
            for name in (self.scalar(key), self.scalar(key)):
                if item.message_type:
                    self.fill(value[name])
                else:
                    value[name] = self.scalar(item)
        elif field.is_repeated:
            for _ in range(self.randint(1, 3)):
                if field.message_type:
                    self.fill(value.add())
                else:
                    value.append(self.scalar(field))
        elif field.message_type:
            self.fill(value)
        elif field.is_extension:
            message.Extensions[field] = self.scalar(field)
        else:
            setattr(message, field.name, self.scalar(field))


def readable(value):
    """Converts Protobuf's JSON mapping to the readable form, in which 64-bit integers are numbers."""
    if isinstance(value, dict):
        return {name: readable(each) for name, each in value.items()}
    if isinstance(value, list):
        return [readable(each) for each in value]
    return Number(value) if isinstance(value, str) and re.fullmatch("0|-?[1-9][0-9]*", value) else value


def case(message):
    standard = json_format.MessageToDict(message, always_print_fields_with_no_presence=True)
    written = json_format.MessageToDict(message, preserving_proto_field_name=True, use_integers_for_enums=True)
    # The leading 0 selects the schema's first message.
    return Case(b"\0" + message.SerializeToString(), readable(written), readable(standard), standard)


@pytest.fixture(scope="module")
def classes():
    """The class of the first message of each schema, by its text."""
    return {}


@pytest.fixture(scope="module")
def suites(classes):
    generator = Generator(SEED)

    def suite(syntax, fields, count=6, rejected=()):
        text, classes[text] = build(syntax, fields)
        return Suite("PROTOBUF", text, [case(generator.fill(classes[text]())) for _ in range(count)], list(rejected))

    two_messages = 'syntax = "proto3"; message Order { int32 qty = 1; } message Note { string qty = 1; }'
    classes[two_messages] = build("proto3", [("int32", "plain")])[1]
    return [
        *(suite(syntax, generator.fields(syntax, TYPES)) for syntax in ["proto2", "proto3"] * 3),
        suite("proto3", [(of, "plain") for of in ("float", "double", "google.protobuf.DoubleValue", "google.protobuf.FloatValue")], 20),
        suite("proto2", [("int32", "required")], 1, [{}, {"fieldX1": 2**31}, {"fieldX1": 1.5}, {"fieldX1": 1, "other": 1}]),
        suite("proto3", [("float", "plain"), ("uint64", "plain")], 1, [{"fieldX1": 1e39}, {"fieldX2": 2**64}]),
        Suite("PROTOBUF", two_messages, [Case(b"\0\x08\x02", *[{"qty": 2}] * 3)], [{"qty": "many"}]),
    ]


@pytest.fixture(scope="module")
def stored(bootstrap, suites):
    return Stored(bootstrap, suites)


@pytest.mark.parametrize("surface", WRITERS)
def test_json_is_written_as_protobuf_writes_it(bootstrap, suites, classes, surface):
    def parse(suite, payload):
        """The order of map entries is arbitrary."""
        return payload[:1], classes[suite.schema].FromString(payload[1:]).SerializeToString(deterministic=True)

    check_writes(bootstrap, surface, suites, parse)


@pytest.mark.parametrize("surface", READERS)
def test_what_protobuf_writes_is_shown_exactly(stored, surface):
    stored.check_reads(surface)

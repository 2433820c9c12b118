"""Every literal form of the `.proto` grammar, compared with protoc, and random messages of a schema that protoc has
compiled, compared with Google's Python library."""

import base64
import json
import math
import os
import random
import struct
import subprocess
from importlib.resources import files

import pytest
import requests
from google.protobuf import descriptor_pb2, descriptor_pool, json_format, message_factory
from grpc_tools import protoc

Field = descriptor_pb2.FieldDescriptorProto

INTEGERS = {
    **dict.fromkeys(["int32", "sint32", "sfixed32"], (-(2**31), 2**31 - 1)),
    **dict.fromkeys(["int64", "sint64", "sfixed64"], (-(2**63), 2**63 - 1)),
    **dict.fromkeys(["uint32", "fixed32"], (0, 2**32 - 1)),
    **dict.fromkeys(["uint64", "fixed64"], (0, 2**64 - 1)),
}
SCALARS = [*INTEGERS, "float", "double", "bool", "string", "bytes"]

UNSIGNED_FLOATS = "0 00 0x0 7 010 0x1F 0.0 0. .0 1.5 5. .25 1e3 1E3 1e+3 1e-3 1.e+2 .5E+1 1.25e-2 0e0 0.1 1e22 1e39 1e999 3e-308".split()
UNSIGNED_FLOATS += ["1.7976931348623157e308", "18446744073709551615", "123456789012345678901234567890", "inf", "nan"]
FLOATS = [sign + each for sign in ("", "-") for each in UNSIGNED_FLOATS] + ["- 1.5", "- /* sign */ inf"]
STRINGS = [
    *r"""  ""  ''  "plain"  'a"b'  "a'b"  "\a\b\f\n\r\t\v\\\'\"\?"  "//"  '/*'  "é€😀"  "010"  "inf"  """.split(),
    *r"""  "\1\12\101\1018"  "\x7\x41\x414"  "\X41"  "\177\x1b"  "\303\251"  "\xe2\x82\xAC"  "\\x41"  """.split(),
    *r"""  "\u0041\u00e9\u20AC5"  "\U0001F600\U000000e9"  "\ud83d\ude00"  "a"'b'"c"  "\xc3"'\xa9'  "\1""1"  """.split(),
    '"a" /* b */ \n // c \n "d"',
]
BYTES = [*STRINGS, r'"\377\x80\xfF"', r'"\351é"', r'"\xff\n\"\\" "1"', r'"\777"', r'"\xff\0001"']


def spellings(number):
    """Returns a number in each base."""
    sign, size = "-" * (number < 0), abs(number)
    texts = [f"{sign}{digits}" for digits in (size, f"0{size:o}", f"000{size:o}", f"0x{size:x}", f"0X00{size:X}")]
    return texts + [f"- {size}"] * (number < 0)


def literals(kind):
    if kind in INTEGERS:
        least, most = INTEGERS[kind]
        return [text for number in (least, -30, 0, 8, 30, most) if number >= least for text in spellings(number)]
    return {"float": FLOATS, "double": FLOATS, "bool": ["true", "false"], "string": STRINGS, "bytes": BYTES}[kind]


def defaults(pairs):
    fields = (f"optional {kind} f{number} = {number} [default = {text}];" for number, (kind, text) in enumerate(pairs, 1))
    return "message M {\n" + "\n".join(fields) + "\n}\nenum E { A = 1; inf = 2; }"


def numbers():
    """Field numbers, enum numbers and ranges."""
    text = "message M { optional int32 f = 1; }"
    for base in range(5):
        n = {each: spellings(each)[base] for each in (0, 8, 9, 30, 64, 100, 2**29 - 1, 2**30, 2**31 - 1, -8, -30, -(2**31))}
        text += f"""
        message Fields{base} {{ optional int32 a = {n[8]}; map<int32, int32> b = {n[9]}; oneof o {{ int32 c = {n[30]}; }}
            optional group G = {n[64]} {{ optional int32 d = {n[2**29 - 1]}; }} }}
        message Ranges{base} {{ reserved {n[8]}, {n[9]} to {n[30]}; reserved "a" 'b', "\\143"; extensions {n[64]}, {n[100]} to max; }}
        extend Ranges{base} {{ optional int32 e{base} = {n[100]}; }}
        enum Enum{base} {{ A{base} = {n[-(2**31)]}; B{base} = {n[0]}; C{base} = {n[2**31 - 1]}; reserved {n[-30]} to{n[-8]}, {n[8]} to {n[2**30]}; }}
        enum Open{base} {{ D{base} = - {n[8]}; reserved {n[9]} to max; }}"""
    return text


AGGREGATES = [
    "{}",
    "{ int32: 010 sint64: -0x10, uint64: 0xFFFFFFFFFFFFFFFF; }",
    "{ int32: [] sint32: [1, - 2, 0x3] sint32: 4 }",
    "{ double: [1e+3, .5, 5., -.5e-1, -0.0, inf, -inf, Infinity, - INFINITY, nan, NaN] }",
    "{ bool: [true, True, t, 1, false, False, f, 0] }",
    "{ e: A e: 2 e: [inf, 0x1] }",
    r"""{ string: "a" 'b' string: ["\u00e9" "\303\251", '}'] bytes: "\xff" }""",
    "{ all { int32: 1 } all: { all { all: {} } } }",
    "{ all < int32: 1 > all: < all <> > }",
    "{ all [{ int32: 1 }, < int32: 2 >] all: [{}] }",
    "{ [more]: 010 [ p.nested ] { int32: 1 } }",
    "{ any { [type.googleapis.com/p.All] { int32: 1 } } }",
    "{ names { key: 'a' value: 1 } }",
]


def options():
    """Custom options of every type, and aggregates."""
    fields = " ".join(f"repeated {kind} {kind} = {number};" for number, kind in enumerate(SCALARS, 1))
    singles = " ".join(f"optional {kind} of_{kind} = {number};" for number, kind in enumerate(SCALARS, 50001))
    settings = [f"(of_{kind}) = {text}" for kind in ("sint64", "uint64", "double", "bool", "string", "bytes") for text in literals(kind)]
    settings += [f"(all) = {text}" for text in AGGREGATES] + ["(.p.all).int32 = 010", "(all).(p.more) = -0x1", "(all).e = inf"]
    settings += [r"json_name = '\x61' " + r'"\u00e9"', "deprecated = true", "ctype = CORD"]
    used = "\n".join(f"optional string f{number} = {number} [{setting}];" for number, setting in enumerate(settings, 1))
    return f"""package p; import "google/protobuf/" 'descriptor\\x2eproto'; import "google/protobuf/any.proto";
        option java_package = "a" '.\\142'; option (file) = {{ double: -1e+2 }};
        message M {{ {used} }}
        message All {{ {fields} repeated E e = 20; repeated All all = 21; optional google.protobuf.Any any = 22;
            map<string, int32> names = 23; extensions 100 to 200; }}
        enum E {{ A = 1; inf = 2; }}
        extend google.protobuf.FieldOptions {{ optional All all = 50000; {singles} }}
        extend google.protobuf.FileOptions {{ optional All file = 50000; }}
        extend All {{ optional int32 more = 100; optional All nested = 101; }}"""


SCHEMAS = {
    "integer defaults": defaults((kind, text) for kind in INTEGERS for text in literals(kind)),
    "float defaults": defaults((kind, text) for kind in ("float", "double") for text in FLOATS),
    "other defaults": defaults([(kind, text) for kind in ("string", "bytes", "bool") for text in literals(kind)] + [("E", "inf")]),
    "numbers": numbers(),
    "options": options(),
}


@pytest.fixture
def compiled(tmp_path):
    """Returns protoc's descriptors of a text's imports, followed by its own."""

    def compile_text(text):
        (tmp_path / "default").write_text(text, encoding="utf-8")
        paths = [f"-I{tmp_path}", f"-I{files('grpc_tools') / '_proto'}", f"-o{tmp_path / 'out'}"]
        assert protoc.main(["protoc", *paths, "--include_imports", "default"]) == 0, text
        return list(descriptor_pb2.FileDescriptorSet.FromString((tmp_path / "out").read_bytes()).file)

    return compile_text


@pytest.fixture
def http(bootstrap):
    def send(method, path, body=None):
        response = session.request(method, f"http://{bootstrap}{path}", json=body, timeout=60)
        assert response.ok, response.text
        return response.json()

    with requests.Session() as session:
        session.trust_env = False
        yield send


def register(http, subject, text, query=""):
    return http("POST", f"/subjects/{subject}/versions{query}", {"schemaType": "PROTOBUF", "schema": text})["id"]


def pool_of(descriptors):
    pool = descriptor_pool.DescriptorPool()
    for each in descriptors:
        pool.Add(each)
    return pool


def meaning(descriptors, custom_options=True):
    """Returns the numbers, defaults, ranges and options of a file by name, however they are ordered or spelled."""
    file, pool, found = descriptors[-1], pool_of(descriptors), {}

    def options_of(element):
        if not custom_options:
            return json_format.MessageToDict(element.options)
        kind = message_factory.GetMessageClass(pool.FindMessageTypeByName(element.options.DESCRIPTOR.full_name))
        return str(kind.FromString(element.options.SerializeToString()))

    def add(scope, messages, enums, extensions):
        for field in extensions:
            found[scope + field.name] = field.number
        for each in [*messages, *enums]:
            ranges = [*each.reserved_range, *getattr(each, "extension_range", [])]
            found[scope + each.name] = sorted((one.start, one.end) for one in ranges), sorted(each.reserved_name)
        for enum in enums:
            found.update({scope + value.name: value.number for value in enum.value})
        for message in messages:
            for field in pool.FindMessageTypeByName(scope + message.name).fields:
                declared = next(each for each in message.field if each.name == field.name)
                settings = options_of(declared) if declared.HasField("options") else None
                found[field.full_name] = field.number, field.type, field.json_name, repr(field.default_value), settings or None
            add(f"{scope}{message.name}.", message.nested_type, message.enum_type, message.extension)

    add(f"{file.package}." if file.package else "", file.message_type, file.enum_type, file.extension)
    return found | {"": options_of(file) if file.HasField("options") else None}


@pytest.mark.parametrize("case", SCHEMAS)
def test_literals_mean_what_they_mean_to_protoc(http, compiled, name, case):
    text = f"\ufeffsyntax\f=\v'pro' \"to\\62\";\n{SCHEMAS[case]}"
    expected = compiled(text)
    id, normalized = register(http, f"{name}-value", text), register(http, name, text, "?normalize=true")
    for each in (id, normalized):
        served = http("GET", f"/schemas/ids/{each}")["schema"]
        assert meaning(compiled(served)) == meaning(expected)
        assert register(http, f"{name}-{each}", served) == each

    # As in Confluent's registry, a descriptor has no custom options.
    served = base64.b64decode(http("GET", f"/schemas/ids/{id}?format=serialized")["schema"])
    descriptors = [*expected[:-1], descriptor_pb2.FileDescriptorProto.FromString(served)]
    assert meaning(descriptors, custom_options=False) == meaning(expected, custom_options=False)

    http("POST", "/v1/topics", {"name": name, "partitions": 1})
    http("POST", f"/v1/topics/{name}/records", {"value_schema": id, "records": [{"value": {}}]})


def test_literals_that_protoc_cannot_read_back(http, compiled, name):
    """The grammar allows a plus sign, which protoc rejects. Confluent's canonical text has NUL without an escape."""
    nul = [("bytes", r'"\0"'), ("string", r'"a\x00"')]
    signed = [("int32", "010"), ("uint64", "0x10"), ("double", "1e+3"), ("float", ".5"), ("double", "inf")]
    id = register(http, name, defaults([(kind, f"+{text}") for kind, text in signed] + nul))
    served = base64.b64decode(http("GET", f"/schemas/ids/{id}?format=serialized")["schema"])
    assert meaning([descriptor_pb2.FileDescriptorProto.FromString(served)]) == meaning(compiled(defaults(signed + nul)))


WELL_KNOWN = [f"google.protobuf.{name}" for name in "Any Empty FieldMask Value ListValue FloatValue BytesValue".split()]


def random_schema(rng, syntax):
    """Returns three messages with the same field names, so that only its message indexes identify a record's type."""
    imports = "".join(f'import "google/protobuf/{name}.proto";' for name in "any empty field_mask struct wrappers".split())
    text = f'syntax = "{syntax}"; package p; {imports} enum E {{ option allow_alias = true; A = 0; B = -1; C = -1; D = -1; }}'
    for message in ("M0", "M1", "M2"):
        fields, members, extensions = [], [], []
        for index, number in enumerate(rng.sample([*range(1, 40), 2047, 2048, 99999], 24)):
            kind = rng.choice([*SCALARS, *WELL_KNOWN, "E", "E", "M1", "M2"])
            field = f"{kind} f_{index} = {number}"
            packed = f" [packed = {rng.choice(['true', 'false'])}]" * (kind in [*INTEGERS, "float", "double", "bool", "E"])
            uses = [(fields, f"optional {field};"), (fields, f"repeated {field}{packed};"), (members, f"{field};")]
            uses.append((fields, f"map<{rng.choice([*INTEGERS, 'bool', 'string'])}, {kind}> f_{index} = {number};"))
            if syntax == "proto3":
                uses += [(fields, f"{field};"), (fields, f'{field} [json_name = "F-{index}"];')]
            else:
                uses.append((fields, f"{rng.choice(['optional', 'repeated'])} group G{index} = {number} {{ required {field}; }}"))
                uses.append((extensions, f"repeated {kind} e_{index} = {100000 + index}{packed};"))
            place, line = rng.choice(uses)
            place.append(line)
        fields += [f"oneof o {{ {' '.join(members)} }}"] * bool(members)
        fields += [f"extensions 100000 to max; extend {message} {{ {' '.join(extensions)} }}"] * bool(extensions)
        text += f"\nmessage {message} {{ {' '.join(fields)} }}"
    return text


def random_scalar(rng, field):
    kind = Field.Type.Name(field.type).removeprefix("TYPE_").lower()
    if kind in INTEGERS:
        return rng.choice([*INTEGERS[kind], 0, rng.randint(*INTEGERS[kind])])
    if kind in ("float", "double"):
        number = struct.unpack_from("<" + kind[0], rng.randbytes(8))[0]
        return math.nan if math.isnan(number) else rng.choice([number, number, -0.0, 0.0, math.inf, -math.inf, math.nan])
    if kind == "enum":
        return rng.choice([0, -1] if field.enum_type.is_closed else [0, -1, 7, -(2**31)])
    return rng.choice({"bool": [True, False], "string": ["", "é\0😀", "NaN"], "bytes": [b"", rng.randbytes(5)]}[kind])


def fill(rng, message, depth=0):
    message.SetInParent()
    descriptor, pool = message.DESCRIPTOR, message.DESCRIPTOR.file.pool
    if descriptor.name == "Any":
        inner = message_factory.GetMessageClass(pool.FindMessageTypeByName(rng.choice(["p.M1", *WELL_KNOWN])))
        message.Pack(fill(rng, inner(), depth + 1), deterministic=True)
        # The unknown field 50000. With an empty value, a merge would pair this type with the value of another.
        message.value += b"\x80\xb5\x18\x00"
    elif descriptor.name == "FieldMask":
        message.paths.extend(rng.sample(["a", "b_c.d_e", "f1"], rng.randint(0, 3)))
    elif descriptor.name in ("Value", "ListValue"):
        value = rng.choice([None, False, "", 0.1, -1e300, [], {"k": [None, {}]}])
        json_format.ParseDict(value if descriptor.name == "Value" else [value], message)
    else:
        for field in [*descriptor.fields, *sorted(pool.FindAllExtensions(descriptor), key=lambda each: each.number)]:
            if field.is_required or rng.random() < 0.6 / (1 + depth) ** 2:
                fill_field(rng, message, field, depth + 1)
    return message


def fill_field(rng, message, field, depth):
    value = message.Extensions[field] if field.is_extension else getattr(message, field.name)
    if field.message_type and field.message_type.GetOptions().map_entry:
        key, item = field.message_type.fields
        if item.message_type:
            fill(rng, value[random_scalar(rng, key)], depth)
        else:
            value[random_scalar(rng, key)] = random_scalar(rng, item)
    elif field.is_repeated and field.message_type:
        fill(rng, value.add(), depth)
    elif field.is_repeated:
        value.extend(random_scalar(rng, field) for _ in range(2))
    elif field.message_type:
        fill(rng, value, depth)
    else:
        setattr(message, field.name, random_scalar(rng, field))


def comparable(value):
    """The readable form has 64-bit integers as numbers. Floats compare by their text, which includes the sign of zero."""
    if isinstance(value, dict):
        return {name: comparable(each) for name, each in value.items()}
    if isinstance(value, list):
        return [comparable(each) for each in value]
    if type(value) is float and 1e-9 < abs(value) < 1e9 and float(f"{value:.9g}") == value:
        # Two texts of the same length can be equally near to a 32-bit float: 4134550.25 ends in 2 or in 3.
        (value,) = struct.unpack("f", struct.pack("f", value))
    return repr(value) if type(value) in (int, float) else value


@pytest.mark.parametrize("syntax", ["proto2", "proto3"])
def test_random_messages_are_shown_as_json_format_does_and_written_back(bootstrap, http, compiled, name, syntax):
    if "BROKER" not in os.environ:
        pytest.skip("needs the binary: set CHRONIK_BIN instead of BOOTSTRAP")

    def cli(*arguments, lines=None):
        command = [os.environ["BROKER"], *arguments, "--bootstrap-server", bootstrap]
        result = subprocess.run(command, input=lines, capture_output=True, timeout=60)
        assert result.returncode == 0, result.stderr
        return result.stdout

    for round in range(2):
        rng = random.Random(f"{os.environ.get('ROUND_TRIP_SEED', 1)} {syntax} {round}")
        text, topic = random_schema(rng, syntax), f"{name}-{round}"
        pool, id = pool_of(compiled(text)), register(http, f"{topic}-value", text)
        records = []
        for index in [0, 1, 2] * 10:
            kind = message_factory.GetMessageClass(pool.FindMessageTypeByName(f"p.M{index}"))
            # Concatenated messages are merged, and their fields are out of order.
            payload = b"".join(fill(rng, kind()).SerializeToString(deterministic=True) for _ in range(rng.randint(1, 2)))
            prefix = b"\0" + id.to_bytes(4, "big") + (bytes([2, 2 * index]) if index else b"\0")
            records.append((prefix, payload, kind.FromString(payload)))
        http("POST", "/v1/topics", {"name": topic, "partitions": 1})
        values = [{"value_base64": base64.b64encode(prefix + payload).decode()} for prefix, payload, _ in records]
        http("POST", f"/v1/topics/{topic}/records", {"records": values})

        def mapping(message):
            return comparable(json_format.MessageToDict(message, True, descriptor_pool=pool))

        lines = cli("consume", topic, "--schema")
        for line, (_, _, message) in zip(lines.splitlines(), records, strict=True):
            shown = json.loads(line)
            assert shown.pop("@type", message.DESCRIPTOR.full_name) == message.DESCRIPTOR.full_name
            assert comparable(shown) == mapping(message), text

        cli("produce", topic, "--value-schema-id", str(id), lines=lines)
        written = cli("consume", topic, "--json").splitlines()[len(records) :]
        for line, (prefix, _, message) in zip(written, records, strict=True):
            record = json.loads(line)
            value = bytes.fromhex(record["value_hex"]) if "value_hex" in record else record["value"].encode()
            assert value.startswith(prefix), text
            assert mapping(type(message).FromString(value[len(prefix) :])) == mapping(message), text

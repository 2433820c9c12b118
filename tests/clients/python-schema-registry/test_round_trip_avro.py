"""Random Avro schemas and boundary values through every surface, compared with Apache Avro's Python library."""

import datetime
import io
import json
import math
import random
import struct
import uuid
from collections import namedtuple
from decimal import Decimal

import avro.io
import avro.schema
import pytest
from surfaces import READERS, SEED, TEXTS, WRITERS, Case, Number, Stored, Suite, check_writes

# One value: for Apache's library, as a user may write it, in the readable form, and in Avro's JSON encoding.
Datum = namedtuple("Datum", "native written shown standard")
Branch = namedtuple("Branch", "index native")

EPOCH = datetime.datetime(1970, 1, 1)
DIGITS = {"millis": 3, "micros": 6, "nanos": 9}
FLOATS = [0.0, -0.0, 0.1, 1e-45, 1.17549435e-38, 3.4028235e38, 16777216.0, math.nan, math.inf, -math.inf]
DOUBLES = FLOATS + [5e-324, 1.7976931348623157e308, 2.0**53, 2.0**63, 1e23, 0.30000000000000004]
PLAIN = ["boolean", "int", "long", "float", "double", "bytes", "string"]
LOGICAL = [
    ("int", "date"),
    ("int", "time-millis"),
    ("long", "time-micros"),
    *(("long", f"{local}timestamp-{unit}") for local in ("", "local-") for unit in DIGITS),
    ("string", "uuid"),
    ("bytes", "big-decimal"),
]


class BranchWriter(avro.io.DatumWriter):
    """Writes the given branch of a union. The library itself would use the last one that has the value's Python type."""

    def write_union(self, writers_schema, datum, encoder):
        encoder.write_long(datum.index)
        self.write_data(writers_schema.schemas[datum.index], datum.native, encoder)


def encode(schema, native):
    out = io.BytesIO()
    BranchWriter().write_data(schema, native, avro.io.BinaryEncoder(out))
    return out.getvalue()


def decimal_type(precision, scale, **fixed):
    return {"type": "fixed" if fixed else "bytes", **fixed, "logicalType": "decimal", "precision": precision, "scale": scale}


def record(*types, name="R"):
    return {"type": "record", "name": name, "fields": [{"name": f"f{at}", "type": of} for at, of in enumerate(types)]}


def tag(of):
    return of if isinstance(of, str) else of.get("name", of["type"])


def shape(of):
    """The JSON type of a type's values in the readable form."""
    if isinstance(of, dict):
        is_object = of["type"] in ("record", "map") or of.get("logicalType") == "duration"
        return dict if is_object else list if of["type"] == "array" else str
    return {"null": type(None), "boolean": bool, "bytes": str, "string": str, "Tree": dict}.get(of, Number)


def twos_complement(number, size=None):
    return number.to_bytes(size or (number + (number < 0)).bit_length() // 8 + 1, "big", signed=True)


def same(value):
    return Datum(value, value, value, value)


class Generator(random.Random):
    names = 0

    def name(self):
        self.names += 1
        return self.choice(["a", "shop.b"]) + f".N{self.names}"

    def leaves(self):
        """Returns one of each type that contains no other."""
        precision = self.choice([1, 9, 18, 20, 38, 39, 77, 300])
        size = self.choice([1, 8, 16, 17, 32])
        digits = len(str(2 ** (8 * size - 1))) - 1
        return [
            *PLAIN,
            *({"type": kind, "logicalType": logical} for kind, logical in LOGICAL),
            decimal_type(precision, self.randint(0, precision)),
            decimal_type(digits, self.randint(0, digits), name=self.name(), size=size),
            {"type": "fixed", "name": self.name(), "size": 16, "logicalType": "uuid"},
            {"type": "fixed", "name": self.name(), "size": 12, "logicalType": "duration"},
            {"type": "fixed", "name": self.name(), "size": 3},
            {"type": "enum", "name": self.name(), "symbols": ["A", "NaN", "null"]},
        ]

    def type(self, depth, may_be_union=True):
        kind = self.choice(["leaf"] * 3 + ["array", "map", "record"] + ["union"] * 3 * may_be_union) if depth else "leaf"
        if kind == "leaf":
            return self.choice(self.leaves())
        if kind == "record":
            return record(*(self.type(depth - 1) for _ in range(self.randint(0, 3))), name=self.name())
        if kind == "union":
            branches = ["null"] * self.randint(0, 1) + [self.type(depth - 1, False) for _ in range(self.randint(1, 4))]
            return self.sample(unique := list({tag(of): of for of in branches}.values()), len(unique))
        return {"type": kind, "items" if kind == "array" else "values": self.type(depth - 1)}

    def integer(self, least, most):
        """Returns an integer in this range: often at a limit of it, of a byte count or of a float."""
        edges = [sign * 2**bits + step for bits in (0, 7, 15, 24, 31, 53, 63, 127) for sign in (1, -1) for step in (-1, 0, 1)]
        edge = self.choice([each for each in edges if least <= each <= most])
        return self.choice([least, most, edge, edge, self.randint(least, most)])

    def value(self, of):
        if isinstance(of, list):
            return self.branch(of)
        of = TREE if of == "Tree" else {"type": of} if isinstance(of, str) else of
        kind, logical = of["type"], of.get("logicalType", "")
        if "decimal" in logical:
            return self.decimal(of)
        if "time" in logical or logical == "date":
            return self.time(logical)
        if logical == "uuid":
            id = uuid.UUID(int=self.getrandbits(128))
            return same(str(id)) if kind == "string" else Datum(id.bytes, str(id).upper(), str(id), id.bytes.decode("latin-1"))
        if logical == "duration":
            parts = {name: self.integer(0, 2**32 - 1) for name in ("months", "days", "millis")}
            packed = struct.pack("<3I", *parts.values())
            return Datum(packed, parts, parts, packed.decode("latin-1"))
        if kind in ("int", "long"):
            most = 2 ** (31 if kind == "int" else 63)
            number = self.integer(-most, most - 1)
            written = self.choice([str(number), f"{number}.0", f"{Decimal(number):e}"])
            return Datum(number, Number(written), Number(str(number)), number)
        if kind in ("float", "double"):
            return self.float("<f" if kind == "float" else "<d")
        if kind in ("bytes", "fixed"):
            raw = self.randbytes(of.get("size", self.randint(0, 5)))
            return same(raw.decode("latin-1"))._replace(native=raw)
        if kind == "array":
            items = [self.value(of["items"]) for _ in range(self.randint(0, 3))]
            return Datum(*([item[form] for item in items] for form in range(4)))
        if kind in ("map", "record"):
            fields = of["fields"] if kind == "record" else [{"name": key, "type": of["values"]} for key in self.sample(TEXTS, 2)]
            members = {field["name"]: self.value(field["type"]) for field in fields}
            return Datum(*({name: member[form] for name, member in members.items()} for form in range(4)))
        return same(self.choice(of.get("symbols") or {"null": [None], "boolean": [True, False], "string": TEXTS}[kind]))

    def branch(self, branches):
        index = self.randrange(len(branches))
        of, inner = branches[index], self.value(branches[index])
        standard = None if of == "null" else {tag(of): inner.standard}
        if [each for each in branches if shape(each) is type(inner.shown)] != [of]:
            return Datum(Branch(index, inner.native), {tag(of): inner.written}, {tag(of): inner.shown}, standard)
        # Without its name, a value in another notation may belong to another branch.
        is_alone = all(each in (of, "null") for each in branches)
        return Datum(Branch(index, inner.native), inner.written if is_alone else inner.shown, inner.shown, standard)

    def float(self, format):
        number = self.choice(FLOATS if format == "<f" else DOUBLES)
        packed = self.choice([struct.pack(format, number), self.randbytes(struct.calcsize(format))])
        (number,) = struct.unpack(format, packed)
        if not math.isfinite(number):
            return same(json.dumps(number))._replace(native=math.nan if math.isnan(number) else number)
        most = FLOATS[5] if format == "<f" else math.inf
        texts = (f"{number:.{digits}e}" for digits in range(17))
        shortest = next(text for text in texts if abs(float(text)) <= most and struct.pack(format, float(text)) == packed)
        return same(Number(repr(number) if format == "<d" else shortest))._replace(native=number)

    def decimal(self, of):
        most = 10 ** of.get("precision", 50) - 1
        unscaled, scale = self.integer(-most, most), of.get("scale", self.randint(0, 60))
        number, raw = Decimal(f"{unscaled}e-{scale}"), twos_complement(unscaled, of.get("size"))
        text = f"{number:f}"
        written = [text, Number(text), Number(f"{unscaled}e-{scale}")]
        if of["logicalType"] == "big-decimal":
            # Only Apache's Java library has this type: the unscaled bytes and the scale.
            native = raw = encode(avro.schema.parse(json.dumps(record("bytes", "int"))), {"f0": raw, "f1": scale})
        else:
            written += [Number(text + "00"), text.rstrip("0").rstrip(".")] if scale else []
            # Python's library spends a byte more than Java's on -128, -32768 and so on.
            native = raw if raw.rstrip(b"\0") == b"\x80" else number
        return Datum(native, self.choice(written), text, raw.decode("latin-1"))

    def time(self, logical):
        if logical == "date":
            days = self.integer(-719162, 2932896)
            date = EPOCH.date() + datetime.timedelta(days)
            return Datum(date, self.choice([days, date.isoformat()]), date.isoformat(), days)
        digits = DIGITS[logical.split("-")[-1]]
        least, most = (0, 86400) if logical.startswith("time-") else (-62135596800, 253402300800)
        number = self.integer(max(least * 10**digits, -(2**63)), min(most * 10**digits, 2**63) - 1)
        seconds, fraction = divmod(number, 10**digits)
        moment = EPOCH + datetime.timedelta(seconds=seconds)
        start = (moment.time() if logical.startswith("time-") else moment).isoformat()
        zone = "Z" if logical.startswith("timestamp") else ""
        text = start + f".{fraction:0{digits}}".rstrip("0").rstrip(".") + zone
        native = number
        if digits < 9 and not logical.startswith("local"):
            moment = moment.replace(microsecond=fraction * 10 ** (6 - digits), tzinfo=datetime.timezone.utc)
            native = moment if zone else moment.time()
        return Datum(native, self.choice([number, text, f"{start}.{fraction:0{digits}}0000{zone}"]), text, number)


TREE = record("long", ["null", "Tree"], name="Tree")


def suite(schema, data, rejected=()):
    parsed = avro.schema.parse(json.dumps(schema))
    cases = [Case(encode(parsed, datum.native), datum.written, datum.shown, datum.standard) for datum in data]
    return Suite("AVRO", json.dumps(schema), cases, list(rejected))


def boundary(of, datum, *rejected):
    """A suite for a record whose only field has this type."""
    return suite(record(of), [Datum(*({"f0": form} for form in datum))], [{"f0": each} for each in rejected])


def in_union(index, name, text, native):
    """A number that is written without its branch's name."""
    return Datum(Branch(index, native), Number(text), {name: Number(text)}, {name: Number(text)})


def in_decimal(written, shown, size=None):
    raw = twos_complement(int(shown.replace(".", "")), size)
    return Datum(Decimal(shown), written, shown, raw.decode("latin-1"))


@pytest.fixture(scope="module")
def suites():
    generator = Generator(SEED)
    schemas = [record(*generator.leaves()) for _ in range(3)]
    schemas += [record(*(generator.type(3) for _ in range(4))) for _ in range(12)]
    schemas += [TREE, "long", "double", "string"]
    return [
        *(suite(schema, [generator.value(schema) for _ in range(6)]) for schema in schemas),
        boundary(decimal_type(20, 2), in_decimal(Number("1234567890123456.78"), "1234567890123456.78"), Number("0.125"), Number("1e18")),
        boundary(decimal_type(77, 38), in_decimal("12.5", "12.5" + "0" * 37), Number("1e999999999")),
        boundary(decimal_type(76, 2, name="Wide", size=32), in_decimal(Number("12.5"), "12.50", 32)),
        boundary(["double", "long"], in_union(1, "long", "9007199254740993", 2**53 + 1), 2**64 + 1),
        boundary(["float", "double"], in_union(1, "double", "1e300", 1e300), Number("1e400"), {"float": 1e300}),
        boundary("float", Datum(0.1, 0.1, 0.1, 0.1), 2**24 + 1, 1e39, 1e-46),
        boundary("long", Datum(1000, Number("1e3"), 1000, 1000), 2**63, Number("1.0000000000000000001")),
        suite(record("int"), [same({"f0": 1})], [{}, {"f0": 1, "other": 2}]),
    ]


@pytest.fixture(scope="module")
def stored(bootstrap, suites):
    return Stored(bootstrap, suites)


@pytest.mark.parametrize("surface", WRITERS)
def test_json_is_written_as_apache_avro_writes_it(bootstrap, suites, surface):
    check_writes(bootstrap, surface, suites)


@pytest.mark.parametrize("surface", READERS)
def test_what_apache_avro_writes_is_shown_exactly(stored, surface):
    stored.check_reads(surface)


def test_search_compares_decimals_as_numbers(bootstrap):
    prices = ["9.00", "60.00", "100.00"]
    data = [Datum({"f0": Decimal(price)}, None, None, None) for price in prices]
    hits = Stored(bootstrap, [suite(record(decimal_type(9, 2)), data)]).search("f0:>50")
    assert list(hits) == [1, 2]

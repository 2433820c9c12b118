"""Random JSON Schemas and boundary values through every surface. The `jsonschema` package decides which are valid."""

import json
import random
from decimal import Decimal, localcontext

import pytest
from jsonschema import Draft7Validator, Draft202012Validator
from surfaces import READERS, SEED, TEXTS, WRITERS, Case, Number, Stored, Suite, check_writes, dumps

DRAFTS = {"http://json-schema.org/draft-07/schema#": Draft7Validator, "https://json-schema.org/draft/2020-12/schema": Draft202012Validator}

# Pairs that are the same as floats.
NUMBERS = [2**53, 2**53 + 1, 2**63 - 1, 2**63, 10**22, 10**22 + 1, -(2**63), -(2**63) - 1, 0, 7]
NUMBERS += map(Number, ["0.10", "0.10000000000000000001", "1234567890123456.78", "1234567890123456.785"])
STRINGS = [*TEXTS, "a b", "abc_12"]
PATTERNS = ["^[a-z0-9_]{6}$", "^(?!0)[0-9a-z]", "(?<=a) b", "(0)\\1"]


def random_schema(rng, depth):
    leaves = [
        lambda: {"type": rng.choice(["integer", "number", "string", "boolean", "array", "object"])},
        lambda: {"type": "number", rng.choice(["minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum"]): rng.choice(NUMBERS)},
        lambda: {"type": "number", "multipleOf": rng.choice([2, 7, Number("0.01")])},
        lambda: {"enum": rng.sample(NUMBERS + STRINGS, 6)},
        lambda: {"type": "string", "pattern": rng.choice(PATTERNS)},
        lambda: {"type": "string", "minLength": 1, "maxLength": 4},
    ]
    parents = [
        lambda inner: {rng.choice(["allOf", "anyOf", "oneOf"]): [inner(), inner()]},
        lambda inner: {"not": inner()},
        lambda inner: {"if": inner(), "then": inner(), "else": inner()},
        lambda inner: {"type": "array", rng.choice(["items", "contains"]): inner(), "uniqueItems": True},
        lambda inner: {"type": "object", "properties": {"a": inner()}, "additionalProperties": inner()},
    ]
    return rng.choice(parents)(lambda: random_schema(rng, depth - 1)) if depth else rng.choice(leaves)()


def random_value(rng, depth=2):
    kind = rng.randrange(5) if depth else None
    if kind == 0:
        return [random_value(rng, depth - 1) for _ in range(rng.randrange(3))]
    if kind == 1:
        return {name: random_value(rng, depth - 1) for name in rng.sample(["z", "a", "é"], rng.randrange(3))}
    return rng.choice([*NUMBERS, *STRINGS, False])


def suite(schema, valid, invalid):
    return Suite("JSON", dumps(schema), [Case(dumps(value).encode(), value, value, value) for value in valid], invalid)


def random_suite(rng, depth):
    draft = rng.choice(list(DRAFTS))
    schema = {"$schema": draft, "properties": {"v": random_schema(rng, depth)}}
    validator = DRAFTS[draft](json.loads(dumps(schema), parse_float=Decimal))
    valid, invalid = [], []
    with localcontext() as context:
        context.prec = 100
        for value in ({"v": random_value(rng)} for _ in range(60)):
            (valid if validator.is_valid(json.loads(dumps(value), parse_float=Decimal)) else invalid).append(value)
    return suite(schema, [{}, *valid[:6]], invalid[:3])


@pytest.fixture(scope="module")
def suites():
    rng = random.Random(SEED)
    return [
        *(random_suite(rng, at % 3) for at in range(15)),
        suite({"const": 12345678901234567890123}, [12345678901234567890123], [12345678901234567890124]),
        suite({"maximum": 2**63 - 1}, [2**63 - 1], [2**63]),
        suite({"pattern": "^\\w{6}$"}, ["abc_12"], ["a b"]),
        suite({"pattern": "^.{1,255}$"}, ["a"], [""]),
        suite({"format": "date-time"}, ["2026-12-26T04:00:00Z"], ["yesterday"]),
        suite({"type": "object"}, [{"$serde_json::private::Number": "1"}, {"$serde_json::private::RawValue": "1"}], []),
    ]


@pytest.fixture(scope="module")
def stored(bootstrap, suites):
    return Stored(bootstrap, suites)


@pytest.mark.parametrize("surface", WRITERS)
def test_valid_json_is_written_unchanged_and_the_rest_is_rejected(bootstrap, suites, surface):
    check_writes(bootstrap, surface, suites)


@pytest.mark.parametrize("surface", READERS)
def test_json_is_shown_exactly(stored, surface):
    stored.check_reads(surface)

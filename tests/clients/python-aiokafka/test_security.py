"""SASL authentication."""

import asyncio
import ssl

import pytest
from aiokafka import AIOKafkaConsumer, AIOKafkaProducer
from aiokafka.errors import KafkaError


def options(secured, mechanism, password="alice-secret"):
    bootstrap, folder = secured
    return {
        "bootstrap_servers": bootstrap,
        "security_protocol": "SASL_SSL",
        "ssl_context": ssl.create_default_context(cafile=f"{folder}/ca.pem"),
        "sasl_mechanism": mechanism,
        "sasl_plain_username": "alice",
        "sasl_plain_password": password,
    }


async def pass_a_record(secured, mechanism, topic):
    config = options(secured, mechanism)
    async with AIOKafkaProducer(**config) as producer:
        await producer.send_and_wait(topic, b"value")
    async with AIOKafkaConsumer(topic, auto_offset_reset="earliest", group_id=topic, **config) as consumer:
        assert (await consumer.getone()).value == b"value"


@pytest.mark.parametrize("mechanism", ["SCRAM-SHA-256", "SCRAM-SHA-512", "PLAIN"])
def test_records_pass(secured, name, mechanism):
    asyncio.run(asyncio.wait_for(pass_a_record(secured, mechanism, f"alice-{name}"), 60))


def test_a_wrong_password_is_rejected(secured):
    async def authenticate():
        async with AIOKafkaProducer(**options(secured, "SCRAM-SHA-512", "wrong")):
            pass

    with pytest.raises(KafkaError):
        asyncio.run(asyncio.wait_for(authenticate(), 60))

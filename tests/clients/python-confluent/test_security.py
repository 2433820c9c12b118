"""Authentication and authorization, and the errors that clients receive."""

import json
import time
from pathlib import Path

import jwt
import pytest
from chronik_pytest import until
from confluent_kafka import Consumer, KafkaError, KafkaException, Producer
from confluent_kafka.admin import AdminClient, NewTopic
from conftest import done
from cryptography.hazmat.primitives.asymmetric import ec
from jwt.algorithms import ECAlgorithm


def by_password(secured, mechanism="SCRAM-SHA-512", password="alice-secret"):
    bootstrap, folder = secured
    return {
        "bootstrap.servers": bootstrap,
        "log_level": 5,
        "security.protocol": "SASL_SSL",
        "ssl.ca.location": f"{folder}/ca.pem",
        "sasl.mechanism": mechanism,
        "sasl.username": "alice",
        "sasl.password": password,
    }


def by_certificate(secured):
    bootstrap, folder = secured
    return {
        "bootstrap.servers": bootstrap,
        "log_level": 5,
        "security.protocol": "SSL",
        "ssl.ca.location": f"{folder}/ca.pem",
        "ssl.certificate.location": f"{folder}/client.pem",
        "ssl.key.location": f"{folder}/client.key",
    }


@pytest.mark.parametrize("way", ["SCRAM-SHA-256", "SCRAM-SHA-512", "PLAIN", "certificate"])
def test_records_pass(secured, name, way):
    config = by_certificate(secured) if way == "certificate" else by_password(secured, way)
    topic = f"alice-{name}"
    admin = AdminClient(config)
    done(admin.create_topics([NewTopic(topic, 1, 1)]))
    errors = []
    producer = Producer(config)
    producer.produce(topic, b"value", on_delivery=lambda error, _: errors.append(error))
    assert producer.flush(30) == 0 and errors == [None]
    consumer = Consumer({**config, "group.id": topic, "auto.offset.reset": "earliest"})
    consumer.subscribe([topic])
    message = consumer.poll(30)
    assert message.error() is None and message.value() == b"value"
    consumer.close()


def test_a_token_of_an_identity_provider_authenticates(secured, name):
    bootstrap, folder = secured
    key = ec.generate_private_key(ec.SECP256R1())
    public = {**json.loads(ECAlgorithm.to_jwk(key.public_key())), "kid": "k", "use": "sig"}
    Path(folder, "jwks.json").write_text(json.dumps({"keys": [public]}))

    def token(_config):
        now = time.time()
        claims = {"sub": "alice", "aud": "chronik", "iat": int(now), "exp": int(now) + 300}
        return jwt.encode(claims, key, algorithm="ES256", headers={"kid": "k"}), now + 300

    config = {
        "bootstrap.servers": bootstrap,
        "log_level": 5,
        "security.protocol": "SASL_SSL",
        "ssl.ca.location": f"{folder}/ca.pem",
        "sasl.mechanism": "OAUTHBEARER",
        "oauth_cb": token,
    }
    delivered = []
    producer = Producer(config)
    producer.produce(f"alice-{name}", b"value", on_delivery=lambda error, _: delivered.append(error))
    # The broker fetches the keys at most every ten seconds.
    until("the record is delivered", lambda: producer.poll(0.1) and delivered, 60)
    assert delivered == [None]


def test_what_is_not_allowed_is_rejected(secured, name):
    admin = AdminClient(by_password(secured))
    with pytest.raises(KafkaException) as refused:
        done(admin.create_topics([NewTopic(name, 1, 1)]))
    assert refused.value.args[0].code() == KafkaError.TOPIC_AUTHORIZATION_FAILED


def test_a_wrong_password_is_reported(secured):
    problems = []
    admin = AdminClient({**by_password(secured, password="wrong"), "error_cb": problems.append})
    until("the client gets an error", lambda: admin.poll(0.1) or problems)
    assert problems[0].code() == KafkaError._AUTHENTICATION, problems

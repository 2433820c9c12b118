"""A real Kafka-compatible broker for tests.

with chronik.start({"num.partitions": 3}) as broker:
    producer = Producer({"bootstrap.servers": broker.bootstrap})
"""

from ._broker import BINARY, Broker, BrokerError, start
from ._settings import Settings

__all__ = ["BINARY", "Broker", "BrokerError", "Settings", "start"]

"""A producer that runs throughout a test, and the check that every acknowledged record can be read."""

import itertools
import threading
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Message, Producer, TopicPartition
from confluent_kafka.admin import AdminClient
from control_plane import until

TOPIC = "orders"
PARTITIONS = 6


class Traffic:
    def __init__(self, config: dict[str, Any]) -> None:
        self.config = config | {"log_level": 0, "reconnect.backoff.max.ms": 500}
        self.acknowledged: set[tuple[int, int, bytes]] = set()
        self.failures: list[KafkaError] = []
        self.stopping = threading.Event()
        self.thread = threading.Thread(target=self.produce)

    def __enter__(self) -> "Traffic":
        self.thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.stopping.set()
        self.thread.join()

    def produce(self) -> None:
        producer = Producer(self.config | {"enable.idempotence": True, "message.timeout.ms": 180_000})
        for number in itertools.count():
            producer.produce(TOPIC, str(number), partition=number % PARTITIONS, on_delivery=self.on_delivery)
            producer.poll(0)
            if self.stopping.wait(0.03):
                return

    def on_delivery(self, error: KafkaError | None, message: Message) -> None:
        if error:
            self.failures.append(error)
        else:
            self.acknowledged.add((message.partition(), message.offset(), message.value()))

    def consumer(self) -> Consumer:
        return Consumer(self.config | {"group.id": "billing", "enable.auto.commit": False})

    def verify(self) -> None:
        """Checks that every partition accepts records, and has all acknowledged ones at their offsets."""
        before = set(self.acknowledged)
        until("new records", lambda: len({record[0] for record in self.acknowledged - before}) == PARTITIONS)
        missing, consumer = set(self.acknowledged), self.consumer()
        consumer.assign([TopicPartition(TOPIC, partition, OFFSET_BEGINNING) for partition in range(PARTITIONS)])

        def is_complete() -> bool:
            missing.difference_update((one.partition(), one.offset(), one.value()) for one in consumer.consume(9999, 0.1))
            return not missing

        try:
            until("the acknowledged records", is_complete)
        finally:
            consumer.close()
        assert not self.failures

    def replicas(self) -> dict[str, list[list[int]]]:
        """Returns the replicas of each partition, by topic."""
        topics = AdminClient(self.config).list_topics(timeout=60).topics
        return {name: [one.replicas for one in topic.partitions.values()] for name, topic in topics.items()}

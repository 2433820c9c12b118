"""`worker.py produce|consume BOOTSTRAP NAME`: a librdkafka client of the topic `orders`, with default settings.

It runs until standard input closes, and prints `PARTITION OFFSET VALUE` for each acknowledged or consumed record.
A producer writes `NAME:0`, `NAME:1` and so on. A consumer joins the group NAME, and commits when it stops.
"""

import itertools
import select
import sys

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer

# librdkafka sends each record in its own request without waiting, so a slow broker would fall ever further behind.
MAX_UNACKNOWLEDGED = 20


def is_stopped(wait: float) -> bool:
    return bool(select.select([sys.stdin], [], [], wait)[0])


def report(error: KafkaError | None, record: Message) -> None:
    if error:
        raise KafkaException(error)
    print(record.partition(), record.offset(), record.value().decode(), flush=True)


def produce(bootstrap: str, name: str) -> None:
    producer = Producer({"bootstrap.servers": bootstrap})
    for number in itertools.count():
        if is_stopped(0.01):
            break
        producer.produce("orders", key=str(number), value=f"{name}:{number}", on_delivery=report)
        producer.poll(0)
        while len(producer) >= MAX_UNACKNOWLEDGED:
            producer.poll(0.1)
    producer.flush()


def consume(bootstrap: str, name: str) -> None:
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": name, "auto.offset.reset": "earliest"})
    consumer.subscribe(["orders"])
    while not is_stopped(0):
        if (record := consumer.poll(0.1)) is not None:
            report(record.error(), record)
    consumer.close()


if __name__ == "__main__":
    {"produce": produce, "consume": consume}[sys.argv[1]](*sys.argv[2:])

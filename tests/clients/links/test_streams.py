"""Moves a Kafka Streams application with its changelog and repartition topics."""

from clusters import Chronik, Cluster
from processes import JAVA, RUN, TIMEOUT, Process, wait_until

WORDS = [b"ash", b"birch", b"cedar", b"elm", b"fir"]


def write_each_word_ten_times(cluster: Cluster) -> None:
    producer = cluster.producer()
    for number, word in enumerate(WORDS * 10):
        producer.produce("counter-in", value=word, partition=number % 2)
    assert producer.flush(TIMEOUT) == 0


def count_to(total: int, cluster: Cluster) -> None:
    """Runs the application with an empty state directory, so that its state comes from the changelog."""
    write_each_word_ten_times(cluster)
    name = f"counter-to-{total}"
    application = Process(name, [*JAVA, "Counter", cluster.bootstrap, str(RUN / name)])
    wait_until(f"{name} has counted all words", lambda: len(cluster.read("counter-out")) >= total * len(WORDS))
    application.stop()
    counts = cluster.read("counter-out")
    for word in WORDS:
        assert [int(record.value) for record in counts if record.key == word] == list(range(1, total + 1))


def test_a_streams_application_moves_with_its_state(kafka: Cluster, chronik: Chronik) -> None:
    kafka.create("counter-in", [[1], [1]])
    kafka.create("counter-out", [[1]])
    count_to(10, kafka)
    # The application must find these at its committed offsets.
    write_each_word_ten_times(kafka)
    chronik.run("link", "create", "streams", "--from", kafka.bootstrap, "--topics", "counter-*")
    chronik.run("link", "status", "streams", "--wait")
    chronik.run("link", "promote", "streams", "--topics", "counter-*")
    count_to(30, chronik)
    chronik.run("link", "delete", "streams")

"""Queues lose no job when workers fail, and have retries, delays and redrive."""

import base64
import contextlib
import os
import signal
import socket
import subprocess
import sys
import time
import urllib.error
import urllib.request

import pytest
from chronik_pytest import until
from confluent_kafka import TopicPartition
from conftest import done
from tiered_cluster import HOUR_MS, eventually, now_ms

pytest_plugins = ["restored_cluster"]

LETTERS = "errors.deadletterqueue.topic.name=dlq.jobs"
COPIES = "errors.deadletterqueue.copy.record.enable=true"
DUE = "share.delay.header=due"
WORKER = """
import os, sys
from confluent_kafka import ShareConsumer
worker = ShareConsumer({"bootstrap.servers": sys.argv[1], "group.id": "workers", "fetch.wait.max.ms": sys.argv[2]})
worker.subscribe(["jobs"])
while True:
    values = [message.value() for message in worker.poll(0.2)]
    if b"poison" in values:
        os._exit(1)
"""


class Queue:
    def __init__(self, cluster, *configs, partitions=1, topic=(), letters=()):
        self.cluster = cluster
        cluster.run("topic", "create", "jobs", f"--partitions={partitions}", *(f"--config={one}" for one in topic))
        cluster.run("topic", "create", "dlq.jobs", *(f"--config={one}" for one in ["errors.deadletterqueue.group.enable=true", *letters]))
        cluster.run("group", "reset-offsets", "workers", "--share", "--topic=jobs", "--to-earliest", "--execute")
        for config in configs:
            cluster.run("group", "alter", "workers", "--set", config)

    def add(self, *records):
        records = [one if isinstance(one, dict) else {"value": one} for one in records]
        self.cluster.http("/v1/topics/jobs/records", {"records": records})

    def receive(self, query="limit=500"):
        return self.cluster.http(f"/v1/queues/workers/jobs/receive?{query}", {})["records"]

    def apply(self, outcome, records, **fields):
        self.cluster.http(f"/v1/queues/workers/jobs/{outcome}", {"receipts": [one["receipt"] for one in records], **fields})

    def counts(self, *names):
        counts = self.cluster.http("/v1/groups/workers")["queues"][0]
        return [{**counts, **counts["dropped"]}[name] for name in names]

    def warnings(self):
        return " ".join(self.cluster.http("/v1/groups/workers")["warnings"])

    def page(self, path, form=None):
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        return opener.open(f"http://{self.cluster.addresses[0]}{path}", form).read().decode()

    def metric(self, start):
        return sum(float(line.split()[-1]) for line in self.page("/metrics").splitlines() if line.startswith(start))

    def restart(self):
        self.cluster.nodes[1].kill()
        self.cluster.launch(1)
        self.cluster.run("cluster", "status", "--wait")

    def worker(self, wait_ms=50):
        return subprocess.Popen([sys.executable, "-c", WORKER, self.cluster.bootstrap, str(wait_ms)])


def deliveries(records):
    return [(one["value"], one["delivery_count"]) for one in records]


def test_abandoned_polls_spend_no_delivery(start):
    queue = Queue(start("cluster"))
    worker = queue.worker(20000)
    try:
        until("a share session", lambda: queue.metric("chronik_share_sessions") == 1)
        host, port = queue.cluster.addresses[0].split(":")
        polls = [socket.create_connection((host, port)) for _ in range(8)]
        for poll in polls:
            poll.sendall(b"POST /v1/queues/workers/jobs/receive?timeout=20000 HTTP/1.1\r\nHost: localhost\r\n\r\n")
        assert queue.receive("timeout=400") == []
    finally:
        worker.kill()
        worker.wait()
    for poll in polls:
        poll.close()
    queue.add("job")
    assert deliveries(queue.receive("timeout=10000")) == [("job", 1)]


@pytest.mark.parametrize("nodes", [1, 3])
def test_only_the_job_that_crashes_its_workers_is_archived(start, nodes):
    # A crashed member keeps its partitions for a session.
    sessions = ["--group-share-min-session-timeout-ms=3s", "--group-share-session-timeout-ms=3s"]
    queue = Queue(start("cluster", *sessions, nodes=nodes), LETTERS, COPIES, "share.delivery.count.limit=3", partitions=12)
    queue.add(*({"value": "poison" if number == 0 else "good", "partition": number % 12} for number in range(60)))
    workers = [queue.worker()]

    def is_drained():
        group = queue.cluster.http("/v1/groups/workers")
        if workers[-1].poll() is not None and not group["members"]:
            workers.append(queue.worker())
        return group["lag"] == 0

    try:
        eventually("the queue is drained", is_drained)
    finally:
        workers[-1].kill()
    assert queue.cluster.attempt("consume", "dlq.jobs").stdout.split() == ["poison"]


def test_dropped_jobs_are_counted_logged_and_announced(start):
    queue = Queue(start("cluster"), "share.delivery.count.limit=2", topic=["retention.ms=10h"])
    queue.add("rejected", "failed", *[{"value": "old", "timestamp": now_ms() - 8 * HOUR_MS}] * 3)
    for outcome in ["reject", "release", "release"]:
        queue.apply(outcome, queue.receive("limit=1"))
    queue.restart()
    eventually("the warning", lambda: "need 80% of retention.ms" in queue.warnings())
    assert queue.metric("chronik_share_retention_used_ratio") == 0.8
    assert 8 * 3600 <= queue.metric("chronik_share_oldest_record_age_seconds") < 9 * 3600
    queue.cluster.run("topic", "empty", "jobs")
    assert queue.counts("ready", "rejected", "delivery_limit", "retention") == [0, 1, 1, 3]
    assert queue.metric('chronik_share_records_dropped_total{group="workers",topic="jobs",reason="retention"}') == 3
    assert "1 at the delivery limit" in queue.cluster.attempt("group", "describe", "workers").stdout
    until("the log line", lambda: 'reason="retention" records=3' in (queue.cluster.folder / "1.log").read_text())


def test_keyless_and_deleted_jobs_get_letters_and_a_failing_topic_stops_nothing(start):
    letters = ["cleanup.policy=compact", "max.message.bytes=100"]
    queue = Queue(start("cluster"), LETTERS, COPIES, "share.partition.max.record.locks=100", letters=letters)
    queue.add(*range(101))
    held = queue.receive()
    done(queue.cluster.admin.delete_records([TopicPartition("jobs", 0, 1)]))
    queue.apply("reject", held)
    assert deliveries(queue.receive()) == [(100, 1)]
    until("the warnings", lambda: "dead letters wait" in queue.warnings() and "is compacted" in queue.warnings())
    queue.cluster.run("topic", "alter", "dlq.jobs", "--unset=max.message.bytes")
    until("the letters", lambda: queue.counts("archiving", "dead") == [0, 100])
    lines = queue.cluster.attempt("consume", "dlq.jobs", "--keys").stdout.splitlines()
    assert lines[:2] == ["jobs-0-0\t", "jobs-0-1\t1"]
    assert "has no copy" in queue.cluster.fails("group", "redrive", "workers", "0:0-1")
    assert [(one["key"], one["value"]) for one in queue.receive()] == [(None, 1)]


def test_a_receive_passes_compacted_offsets_in_one_step(start):
    compacted = ["cleanup.policy=compact", "segment.ms=100", "min.cleanable.dirty.ratio=0"]
    queue = Queue(start("cluster", "--log-cleaner-backoff-ms=100"), topic=compacted)
    queue.add(*({"key": number // 2000, "value": number} for number in range(4000)))

    def is_compacted():
        queue.add({"key": "roll", "value": 0})
        return queue.cluster.attempt("consume", "jobs", "--max=2").stdout.split() == ["1999", "3999"]

    eventually("compaction", is_compacted)
    assert deliveries(queue.receive("limit=2")) == [(1999, 1), (3999, 1)]
    assert queue.metric("chronik_share_records_acquired") == 2


def test_retries_back_off_and_a_release_has_its_own_delay(start):
    queue = Queue(start("cluster"), "share.retry.backoff.ms=200", "share.retry.backoff.multiplier=3", "share.record.lock.duration.ms=1h")
    queue.add("job")
    held = queue.receive()
    for fields, least in [({}, 0.2), ({}, 0.6), ({"delay_ms": 2500}, 2.5)]:
        released_at = time.time()
        queue.apply("release", held, **fields)
        held = queue.receive("timeout=20000")
        assert held and time.time() - released_at >= least
    with pytest.raises(urllib.error.HTTPError, match="400"):
        queue.apply("reject", held, delay_ms=1)
    queue.apply("release", held, delay_ms=HOUR_MS)
    queue.restart()
    assert (queue.receive("timeout=500"), queue.counts("ready", "in_flight", "delayed")) == ([], [0, 0, 1])


def test_delayed_jobs_block_no_others_and_survive_a_crash(start):
    queue = Queue(start("cluster"), DUE, "share.partition.max.record.locks=100")
    queue.add(*({"value": "later", "headers": {"due": str(now_ms() + HOUR_MS + number)}} for number in range(5000)))
    queue.add("ready", {"value": "invalid", "headers": {"due": "tomorrow"}})
    eventually("the counts", lambda: queue.counts("ready", "delayed", "invalid_due_times") == [2, 5000, 1])
    held = queue.receive()
    assert deliveries(held) == [("ready", 1), ("invalid", 1)] and "invalid due time" in queue.warnings()
    queue.apply("acknowledge", held)
    due = now_ms() + 3000
    queue.add({"value": "soon", "headers": {"due": str(due)}})
    queue.counts()
    queue.restart()
    assert deliveries(queue.receive("limit=500&timeout=20000")) == [("soon", 1)] and now_ms() >= due
    assert queue.counts("ready", "in_flight", "delayed") == [0, 1, 5000]


@pytest.mark.parametrize("nodes", [1, 3])
def test_rolling_restarts_spend_no_delivery(start, nodes):
    queue = Queue(start("cluster", nodes=nodes), "share.record.lock.duration.ms=1h", "share.delivery.count.limit=2", partitions=3)
    queue.add(*({"value": number, "partition": number} for number in range(3)))
    held = {}

    def receive_all():
        held.update({one["value"]: one for one in queue.receive("limit=500&timeout=500")})
        return queue.counts("in_flight") == [3]

    for id in queue.cluster.nodes:
        eventually("all jobs are held", receive_all)
        queue.cluster.stop(id)
        queue.cluster.launch(id)
        queue.cluster.run("cluster", "status", "--wait")
        eventually("the node is ready", queue.cluster.nodes[id].is_ready)
    eventually("all jobs are held", receive_all)
    assert sorted(deliveries(held.values())) == [(0, 1), (1, 1), (2, 1)]


def test_a_restart_spends_no_delivery_of_a_connected_worker(start):
    queue = Queue(start("cluster"), "share.record.lock.duration.ms=1h")
    queue.add("job")
    command = [os.environ["BROKER"], "consume", "jobs", "--share-group=workers", "--exec=sleep 600", "-b", queue.cluster.bootstrap]
    with subprocess.Popen(command, start_new_session=True) as worker:
        try:
            eventually("the job is held", lambda: queue.counts("in_flight") == [1])
            queue.cluster.stop(1)
        finally:
            os.killpg(worker.pid, signal.SIGKILL)
    queue.cluster.launch(1)
    queue.cluster.run("cluster", "status", "--wait")
    assert deliveries(queue.receive("timeout=20000")) == [("job", 1)]


@pytest.mark.parametrize("fault", ["missing", "hanging"])
def test_jobs_that_the_bucket_does_not_return_block_no_others(start, bucket_path, fault):
    topic = ["remote.storage.enable=true", "local.retention.ms=1"]
    queue = Queue(start("cluster", "--remote-upload-interval-ms=100"), DUE, "share.partition.max.record.locks=100", topic=topic)
    uploads = []
    for values in [range(150), range(150, 155)]:
        queue.add(*values)
        # With a due time header, a report reads all jobs.
        eventually("the jobs are read", lambda end=values.stop: queue.counts("ready") == [end])
        eventually("only remote jobs", lambda: queue.metric('chronik_partition_size_bytes{topic="jobs"') == 0)
        uploads.append({path: path.read_bytes() for path in bucket_path.rglob("*.segment")})
    queue.cluster.run("topic", "alter", "jobs", "--set=local.retention.ms=-2")
    queue.cluster.stop(1)
    broken = {path: content for path, content in uploads[0].items() if b"149" in content}
    for path in broken:
        path.unlink()
        if fault == "hanging":
            os.mkfifo(path)
    queue.cluster.launch(1)
    queue.cluster.run("cluster", "status", "--wait")

    def drain(count):
        received = []

        def attempt():
            with contextlib.suppress(urllib.error.HTTPError):
                held = queue.receive("limit=500&timeout=1000")
                queue.apply("acknowledge", held)
                received.extend(held)
            return len(received) >= count

        eventually(f"{count} jobs", attempt)
        return sorted(deliveries(received))

    queue.add(*range(155, 175))
    first = 150 if fault == "missing" else 155
    assert drain(175 - first) == [(value, 1) for value in range(first, 175)]
    with pytest.raises(urllib.error.HTTPError, match="503") as unavailable:
        queue.receive()
    assert b"retry once the disk or the object store" in unavailable.value.read()
    eventually("the warning", lambda: f"{first} ready records wait" in queue.warnings())
    if fault == "missing":
        for path, content in broken.items():
            path.write_bytes(content)
        assert drain(150) == [(value, 1) for value in range(150)]
        until("no warning", lambda: "records wait" not in queue.warnings())
        assert queue.receive() == []


def test_unreadable_letters_are_an_error_and_unreadable_jobs_keep_their_age(start, bucket_path):
    tiered = ["remote.storage.enable=true", "local.retention.ms=1", "retention.ms=10h"]
    queue = Queue(start("cluster", "--remote-upload-interval-ms=100"), LETTERS, topic=tiered, letters=tiered)
    queue.add(*[{"value": "old", "timestamp": now_ms() - 8 * HOUR_MS}] * 2)
    queue.apply("reject", queue.receive("limit=1&timeout=20000"))
    until("the letter", lambda: queue.counts("dead") == [1])
    for topic in ["jobs", "dlq.jobs"]:
        eventually("only remote records", lambda topic=topic: "note" in queue.cluster.http(f"/v1/topics/{topic}"))
    queue.cluster.stop(1)
    for path in bucket_path.rglob("*.segment"):
        path.unlink()
    queue.cluster.launch(1)
    queue.cluster.run("cluster", "status", "--wait")
    assert "reading dlq.jobs-0 at offset 0 has failed" in queue.cluster.fails("group", "dead-letters", "workers")
    eventually("the warning", lambda: "need 80% of retention.ms" in queue.warnings())


@pytest.mark.parametrize("isolation, jobs", [("read_committed", 6), ("read_uncommitted", 10)])
def test_markers_and_aborted_records_are_not_counted_as_jobs(start, isolation, jobs):
    queue = Queue(start("cluster"), f"share.isolation.level={isolation}")
    producer = queue.cluster.producer(transactional_id="jobs")
    producer.init_transactions()
    for end in [producer.commit_transaction, producer.abort_transaction] * 2 + [producer.commit_transaction]:
        producer.begin_transaction()
        queue.cluster.produce("jobs", [b"job"] * 2, producer)
        end()
    until("the last marker", lambda: queue.cluster.http("/v1/groups/workers")["lag"] == 15)
    until("the count", lambda: queue.counts("ready") == [jobs])
    queue.cluster.run("topic", "empty", "jobs")
    assert queue.counts("ready", "retention") == [0, jobs]


@pytest.mark.parametrize("copies", [[], [COPIES]])
def test_each_letter_is_redriven_once(start, copies):
    queue = Queue(start("cluster"), LETTERS, *copies)
    queue.add(*({"key": "k", "value": number, "headers": {"trace": "t"}} for number in range(6)))
    queue.apply("reject", queue.receive())
    until("the letters", lambda: queue.counts("dead") == [6])
    assert queue.cluster.run("group", "redrive", "workers", "0:3")["redriven"] == 1
    assert queue.cluster.http("/v1/groups/workers/redrive", {"letters": ["0:2-3"]})["redriven"] == 1
    assert "1 letter redriven" in queue.page("/console/groups/workers/redrive", b"letter=0:5")
    assert [one["id"] for one in queue.cluster.run("group", "dead-letters", "workers")["letters"]] == ["0:0", "0:1", "0:4"]
    assert [queue.cluster.run("group", "redrive", "workers", "--all")["redriven"] for _ in range(2)] == [3, 0]
    held = queue.receive()
    assert deliveries(held) == [(number, 1) for number in [3, 2, 5, 0, 1, 4]]
    assert (held[0]["key"], held[0]["headers"]) == ("k", {"trace": "t", "__dlq.redrive.group": "workers"})

    forged = {"group": "workers", "topic": queue.cluster.create("other"), "partition": "0", "offset": "0"}
    queue.cluster.produce("dlq.jobs", [b"forged"], headers={f"__dlq.errors.{name}": value for name, value in forged.items()})
    assert "does not read other-0" in queue.cluster.fails("group", "redrive", "workers", "--all")


def test_letters_show_their_values_and_can_be_discarded(start):
    queue = Queue(start("cluster"), LETTERS, COPIES)
    queue.add(*({"key": "k", "value": f"<job {number}>"} for number in range(5)))
    queue.apply("reject", queue.receive())
    until("the letters", lambda: queue.counts("dead") == [5])
    assert queue.cluster.run("group", "redrive", "workers", "0:0,0:3", "--discard")["discarded"] == 2
    assert queue.cluster.http("/v1/groups/workers/redrive", {"letters": ["0:2-3"], "discard": True})["discarded"] == 1
    page = queue.page("/console/groups/workers/redrive", b"letter=0:4&discard=true")
    assert "1 letter discarded" in page and "&lt;job" in page
    (letter,) = queue.cluster.run("group", "dead-letters", "workers")["letters"]
    assert (letter["key_preview"], letter["value_preview"]) == ("k", "<job 1>")
    assert queue.cluster.run("group", "redrive", "workers", "--all")["redriven"] == 1
    assert [one["value"] for one in queue.receive()] == ["<job 1>"]


def test_every_route_returns_exact_bytes(start):
    queue = Queue(start("cluster"), topic=["search.enabled=true"])
    headers = [("b", b"\xff"), ("a", None), ("b", b"")]
    queue.cluster.produce("jobs", [b'{ "n": 1.0 }\x80'], key=b"k", headers=headers)
    records = [
        until("the index", lambda: queue.cluster.http("/v1/search/jobs?base64=true")["hits"])[0],
        queue.cluster.http("/v1/search/jobs", {"base64": True})["hits"][0],
        queue.cluster.http("/v1/topics/jobs/keys/k?base64=true")["record"],
        queue.cluster.http("/v1/topics/jobs/partitions/0/records?base64=true")["records"][0],
        queue.receive("base64=true")[0],
    ]
    value = base64.b64encode(b'{ "n": 1.0 }\x80').decode()
    exact = [{"name": "Yg==", "value": "/w=="}, {"name": "YQ==", "value": None}, {"name": "Yg==", "value": ""}]
    assert [one["base64"] for one in records] == [{"key": "aw==", "value": value, "headers": exact, "headers_omitted": 0}] * 5
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(f"http://{queue.cluster.bootstrap}/v1/topics/jobs/tail?from_start=true&base64=true") as events:
        assert value in next(line for line in events if line.startswith(b"data")).decode()


def test_exec_acknowledges_by_exit_code_and_a_pipe_warns(start):
    queue = Queue(start("cluster", "--group-share-min-record-lock-duration-ms=3s"), "share.record.lock.duration.ms=3s")
    queue.add("sleep 4", "exit 65", "test $JOB_DELIVERY_COUNT = 2")
    consume = ["consume", "jobs", "--share-group=workers"]
    assert "not a valid shell command" in queue.cluster.fails(*consume, "--exec", "if")
    result = queue.cluster.attempt(*consume, "--max=4", "--exec", "echo $JOB_OFFSET; sh")
    assert (result.stdout.split(), queue.counts("ready", "rejected")) == (["0", "1", "2", "2"], [0, 1])
    queue.add("job")
    for script in ["./missing"] * 5 + ["true; ./missing"]:
        assert "cannot find" in queue.cluster.fails(*consume, "--exec", script)
    piped = queue.cluster.attempt(*consume, "--max=1")
    assert piped.stdout == "job\n" and "--exec" in piped.stderr


def test_a_worker_exits_if_its_topic_is_replaced_during_a_job(start):
    queue = Queue(start("cluster"))
    queue.add("job")
    replace = "; ".join(f"'{os.environ['BROKER']}' topic {verb} jobs -b {queue.cluster.bootstrap}" for verb in ["delete", "create"])
    # A heartbeat is due before the next fetch.
    assert "topic jobs was deleted, and then created" in queue.cluster.fails("consume", "jobs", "--share-group=workers", "-f", "--exec", f"{replace}; sleep 6")


@pytest.mark.parametrize("enabled", ["true", "false"])
def test_a_setting_hides_the_telemetry_apis(start, enabled):
    cluster = start("cluster", f"--telemetry-enabled={enabled}")
    script = f"import confluent_kafka as k; k.Producer({{'bootstrap.servers': '{cluster.bootstrap}', 'debug': 'feature'}}).list_topics()"
    log = subprocess.run([sys.executable, "-c", script], capture_output=True, text=True, check=True, timeout=60).stderr
    assert ("(71) Versions" in log) == (enabled == "true")


def test_the_first_receive_starts_the_partitions_of_all_leaders(start):
    queue = Queue(start("cluster", nodes=3), "share.auto.offset.reset=earliest", partitions=3)
    queue.cluster.run("group", "delete", "workers")
    queue.add(*({"value": number, "partition": number % 3} for number in range(30)))
    queue.apply("acknowledge", queue.receive("timeout=20000"))
    # This route requests no counts, which would start them too.
    plan = {"to": "earliest"}
    until("all start offsets", lambda: len(queue.cluster.http("/v1/groups/workers/offsets", plan)["offsets"]) == 3)
    until("the counts", lambda: queue.counts("ready") == [29])


def test_a_letter_without_a_copy_finds_its_record_by_the_age_of_the_topic(start):
    queue = Queue(start("cluster"), LETTERS, "share.auto.offset.reset=earliest")
    queue.add(*[{"value": "job", "timestamp": now_ms() + 60_000}] * 2)
    queue.apply("reject", queue.receive())
    until("the letters", lambda: queue.counts("dead") == [2])
    assert "0 failed" not in queue.page("/console/groups/workers/redrive", b"all=false")
    assert "no letter 0:5" in queue.cluster.fails("group", "redrive", "workers", "0:5")
    assert queue.cluster.run("group", "redrive", "workers", "0:1")["redriven"] == 1
    queue.cluster.run("topic", "delete", "jobs")
    queue.cluster.produce(queue.cluster.create("jobs"), [b"other"], timestamp=now_ms() - 60_000)
    queue.receive()
    assert "has no copy" in queue.cluster.fails("group", "redrive", "workers", "--all")


def test_a_job_that_fits_only_compressed_is_copied_and_redriven(start):
    queue, value = Queue(start("cluster"), LETTERS, COPIES), "x" * 3_000_000
    queue.add("small")
    queue.cluster.produce("jobs", [value.encode()], queue.cluster.producer(compression_type="zstd", message_max_bytes=4_000_000))
    queue.apply("reject", queue.receive())
    until("the letters", lambda: queue.counts("dead") == [2])
    queue.cluster.run("topic", "empty", "jobs")
    assert queue.cluster.run("group", "redrive", "workers", "--all")["redriven"] == 2
    assert [len(one["value"]) for one in queue.receive()] == [5, len(value)]


def test_long_delays_and_a_loop_of_letters_are_explained(start):
    queue = Queue(start("cluster"), DUE, LETTERS)
    queue.add(*({"value": "job", "headers": {"due": str(now_ms() + hours * HOUR_MS)}} for hours in [1, 720]))
    queue.cluster.http("/v1/queues/workers/dlq.jobs/receive", {})
    assert "shorter delays" in queue.warnings() and "its own dead-letter topic" in queue.warnings()
    note = queue.cluster.attempt("consume", "jobs", "--share-group=workers", "--exec=cat").stderr
    assert "2 delayed" in note and "reset-offsets" not in note

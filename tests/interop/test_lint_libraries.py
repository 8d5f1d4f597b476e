"""`trivet lint` is right about libraries, with and without hash tags: three shards of Valkey judge each request."""

import os
import re
import socket
import subprocess
import sys

import pytest

from tests.support.linting import SETTINGS, is_refused, refusing_rules, send, three_shards_of_valkey
from tests.support.tools import install_apart
from trivet_deploy import LocalServer
from trivet_deploy.calls import replies_from
from trivet_deploy.lint.calls import parse_call
from trivet_deploy.lint.linter import Linter
from trivet_deploy.lint.report import Report
from trivet_wire.quoting import split_words

pytestmark = pytest.mark.release

HEAD = "import sys; URL, NAME = sys.argv[1:]\n"
PROGRAMS = {
    "dramatiq": """
import dramatiq
from dramatiq.brokers.redis import RedisBroker
dramatiq.set_broker(broker := RedisBroker(url=URL, namespace=NAME))
actor = dramatiq.actor(lambda: None, actor_name="work")
actor.send()
(worker := dramatiq.Worker(broker, worker_threads=1, worker_timeout=50)).start()
broker.join("default")
worker.stop()
""",
    "limits": """
import limits, limits.strategies
storage = limits.storage.RedisStorage(URL, key_prefix=NAME)
for strategy in limits.strategies.STRATEGIES.values():
    limiter, limit = strategy(storage), limits.parse("2/minute")
    assert [limiter.hit(limit, strategy.__name__) for _ in range(3)][0]
    limiter.get_window_stats(limit, strategy.__name__)
    limiter.clear(limit, strategy.__name__)
""",
    "django": """
from django.core.cache.backends.redis import RedisCache
cache = RedisCache(URL, {"KEY_PREFIX": NAME})
cache.set_many({"a": 1, "b": 2})
assert cache.incr("a") == 2 and cache.get_many(["a", "b"]) == {"a": 2, "b": 2}
cache.delete_many(["a", "b"])
""",
    "celery": """
import celery
from celery.contrib.testing.worker import start_worker
app = celery.Celery(broker=URL, backend=URL)
if "{" in NAME:
    app.conf.broker_transport_options = app.conf.result_backend_transport_options = {"global_keyprefix": NAME}
@app.task(name="double")
def double(number): return 2 * number
with start_worker(app, perform_ping_check=False, shutdown_timeout=60):
    assert double.delay(2).get(60) == 4
""",
    "rq": """
import redis, rq, rq.job
# rq has no option for a prefix, and this reaches only some of its keys.
rq.Queue.redis_queue_namespace_prefix, rq.Queue.redis_queues_keys = f"{NAME}:queue:", f"{NAME}:queues"
rq.job.Job.redis_job_namespace_prefix = f"{NAME}:job:"
queue = rq.Queue(connection=redis.from_url(URL))
job = queue.enqueue(abs, -1)
# The end of its thread for orders can take a minute.
rq.SimpleWorker.subscribe = rq.SimpleWorker.unsubscribe = lambda self: None
rq.SimpleWorker([queue], connection=queue.connection).work(burst=True)
assert job.return_value() == 1
""",
    "channels": """
import asyncio
from channels_redis.core import RedisChannelLayer
async def main():
    layers = [RedisChannelLayer([URL], prefix=NAME) for _ in range(2)]
    channels = [await layer.new_channel() for layer in layers]
    for channel in channels:
        await layers[0].group_add("room", channel)
    await layers[0].group_send("room", {"type": "hello"})
    for layer, channel in zip(layers, channels):
        assert await layer.receive(channel) == {"type": "hello"}
asyncio.run(main())
""",
}
COMMAND, TRANSACTION, SCRIPT = "cross-slot-command", "cross-slot-transaction", "cross-slot-script"
CASES = [
    ("dramatiq", "app", {"undeclared-key"}),
    ("dramatiq", "{app}", set()),
    ("limits", "app", set()),
    ("limits", "{app}", set()),
    ("django", "app", {COMMAND, TRANSACTION}),
    ("django", "{app}", set()),
    ("celery", "app", {COMMAND, TRANSACTION, SCRIPT}),
    ("celery", "{app}", set()),
    ("rq", "app", {COMMAND, TRANSACTION}),
    ("rq", "{app}", {TRANSACTION}),
    ("channels", "app", {TRANSACTION, SCRIPT, "undeclared-key"}),
    # One of its scripts declares no key, so a client cannot know its shard.
    ("channels", "{app}", {"undeclared-key"}),
]


@pytest.fixture(scope="module")
def shards():
    with three_shards_of_valkey() as ports:
        yield ports


def monitored(program, name, environment):
    with LocalServer(settings=SETTINGS) as single, socket.create_connection(("127.0.0.1", single.port), 30) as link:
        link.sendall(b"MONITOR\r\n")
        assert next(replies_from(link)) == b"OK"
        subprocess.run([sys.executable, "-c", HEAD + program, single.url, name], check=True, env=environment)
        link.sendall(b"PING\r\n")
        return list(iter(replies_from(link).__next__, b"PONG"))


def requests_in(lines):
    """Return the lines of each request, with those of its scripts, in the order in which the requests have ended."""
    requests, transactions, in_multi, last = [], {}, set(), []
    for line in lines:
        client, name = re.match(rb'\S+ \[0 (\S+)\] "(.*?)"', line).groups()
        if client != b"lua":
            name = name.upper()
            in_multi |= {client} if name == b"MULTI" else set()
            if name in (b"EXEC", b"DISCARD") or (name == b"UNWATCH" and client not in in_multi):
                in_multi.discard(client)
                requests.append(last := transactions.pop(client, []))
            elif name == b"WATCH" or client in in_multi:
                last = transactions.setdefault(client, [])
            else:
                requests.append(last := [])
        last.append(line)
    return requests


def linted(lines):
    linter = Linter(Report())
    for line in lines:
        linter.feed(parse_call(line))
    linter.finish()
    return linter.report


@pytest.mark.parametrize(("library", "name", "rules"), CASES, ids=[f"{library}-{name}" for library, name, _ in CASES])
def test_the_cluster_agrees(shards, library, name, rules):
    packages = {"PYTHONPATH": str(install_apart("channels-redis>=4.3"))} if library == "channels" else {}
    lines = monitored(PROGRAMS[library], name, os.environ | packages)
    for port in shards:
        send(port, [["FLUSHALL"]])
    for request in requests_in(lines):
        commands = [split_words(line.partition(b"] ")[2]) for line in request if b"[0 lua]" not in line[:30]]
        assert bool(refusing_rules(linted(request))) == is_refused(shards, commands), request
    report = linted(lines)
    assert refusing_rules(report) == rules
    assert report.commands > 3 and report.gaps == report.notes == set()

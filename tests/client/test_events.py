"""The hook, the log, and spans of OpenTelemetry."""

import logging

import anyio
import pytest
from opentelemetry.sdk.metrics import MeterProvider
from opentelemetry.sdk.metrics.export import InMemoryMetricReader
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

from tests.support.client_checks import eventually
from tests.support.scripted_server import UNKNOWN, scripted
from trivet_client import CallEnded, ConnectionFailed, Retry, ServerError, TopologyChanged, WrongTypeError
from trivet_client.telemetry import Metrics, Spans

pytestmark = pytest.mark.long


async def test_a_retry_is_reported_without_secrets(shell, caplog):
    caplog.set_level(logging.DEBUG, "trivet_client")
    events, replies = [], [None, b"+OK\r\n"]

    async def node(request):
        return replies.pop(0) if request[0] == b"SET" else UNKNOWN

    async with (
        scripted(node) as server,
        shell.ClusterClient([server.address], password="secret", on_event=events.append) as client,
    ):
        await client.with_options(retry_lost="safe").set("secret key", "secret value")
    assert list(map(type, events)) == [TopologyChanged, ConnectionFailed, Retry, CallEnded]
    ended = events[-1]
    assert (ended.command, ended.address, ended.retries, ended.error) == ("SET", server.address, 1, None)
    # The probes of other tests' clients can still log.
    own = [record.levelname for record in caplog.records if str(server.address) in record.getMessage()]
    assert own == ["INFO", "WARNING", "DEBUG"]
    assert "secret" not in caplog.text + repr(events)


async def test_a_failing_hook_is_only_logged(shell, server, caplog):
    async with shell.Client(*server.address, on_event=lambda event: 1 / 0) as client:
        assert await client.incr("n") == 1
    assert "ZeroDivisionError" in caplog.text


async def test_spans_are_children_of_the_callers_span(shell, server):
    provider, exporter = TracerProvider(), InMemorySpanExporter()
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    async with shell.Client(*server.address, on_event=Spans(provider)) as client:
        with provider.get_tracer("test").start_as_current_span("request"):
            pipeline = client.pipeline()
            pipeline.rpush("list", 1)
            pipeline.rpush("list", 2)
            await pipeline.execute()
            with pytest.raises(WrongTypeError):
                await client.get("list")
    batch, failed, request = exporter.get_finished_spans()
    assert batch.parent == failed.parent == request.context
    assert (batch.name, batch.attributes["db.operation.batch.size"], batch.status.is_ok) == ("PIPELINE RPUSH", 2, True)
    assert (batch.attributes["db.operation.name"], batch.attributes["db.namespace"]) == ("PIPELINE RPUSH", "0")
    assert failed.attributes["error.type"] == "WRONGTYPE"
    assert (failed.name, failed.attributes["db.response.status_code"], failed.status.is_ok) == (
        "GET",
        "WRONGTYPE",
        False,
    )
    assert failed.attributes["server.port"] == server.port


async def test_spans_name_transactions_and_the_database(shell, server):
    provider, exporter = TracerProvider(), InMemorySpanExporter()
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    async with shell.Client(*server.address, database=3, on_event=Spans(provider)) as client:
        for transaction, second in ((True, "incr"), (True, "get"), (False, "get")):
            pipeline = client.pipeline(transaction)
            pipeline.incr("a")
            getattr(pipeline, second)("a")
            await pipeline.execute()
    spans = exporter.get_finished_spans()
    assert [span.name for span in spans] == ["MULTI INCR", "MULTI", "PIPELINE"]
    assert {span.attributes["db.namespace"] for span in spans} == {"3"}


async def test_the_span_of_a_recipe_has_its_name(shell, server):
    async def load():
        return await client.exists("a")

    provider, exporter = TracerProvider(), InMemorySpanExporter()
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    async with shell.Client(*server.address, on_event=Spans(provider)) as client, shell.Lock(client, "secret"):
        await shell.WorkQueue(client, "secret").enqueue("job")
        await shell.TokenBucket(client, "secret", limit=1, period_s=1).hit()
        await shell.SessionStore(client, "secret").create("ada")
        await shell.Cache(client, "secret", ttl_s=1, server_timeout_s=60, lease_s=600).get_or_load("a", load)
    assert [span.name for span in exporter.get_finished_spans()] == [
        *("Lock.acquire", "WorkQueue.enqueue", "TokenBucket.hit", "SessionStore.create"),
        *("Cache.get_or_load", "EXISTS", "Cache.store", "Lock.release"),
    ]


async def test_metrics_follow_an_outage(shell):
    async def node(request):
        return b"-LOADING wait\r\n" if is_loading and request[0] in (b"STRLEN", b"EXISTS") else b":0\r\n"

    def points(name):
        metrics = reader.get_metrics_data().resource_metrics[0].scope_metrics[0].metrics
        return [point for metric in metrics if metric.name == name for point in metric.data.data_points]

    def total(name):
        return sum(point.value for point in points(f"trivet.client.{name}"))

    reader, events, is_loading = InMemoryMetricReader(), [], True
    hook = Metrics(MeterProvider([reader]), then=events.append)
    async with scripted(node) as server, shell.Client(*server.address, on_event=hook, retry_timeout_s=60) as client:
        async with anyio.create_task_group() as tasks:
            for _ in range(12):
                tasks.start_soon(client.strlen, "secret")
            await eventually(lambda: (total("waiting_calls"), total("shard_failures")), (12, 1))
            await eventually(lambda: total("unavailable_shards") >= 1)
            is_loading = False
        assert total("waiting_calls") == 0 < total("retries")
    (durations,) = points("db.client.operation.duration")
    assert (durations.count, durations.attributes["db.operation.name"]) == (12, "STRLEN")
    assert sum(isinstance(event, CallEnded) for event in events) == 12


async def test_the_error_of_a_script_puts_no_key_into_spans_and_metrics(shell, server):
    provider, exporter, reader = TracerProvider(), InMemorySpanExporter(), InMemoryMetricReader()
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    hook = Metrics(MeterProvider([reader]), then=Spans(provider))
    async with shell.Client(*server.address, on_event=hook) as client:
        for key in ("user:1", "ADA"):
            with pytest.raises(ServerError, match=f"{key} has no credit"):
                await client.eval("return redis.error_reply(KEYS[1] .. ' has no credit')", 1, key)
    for span in exporter.get_finished_spans():
        assert span.attributes["error.type"] == span.attributes["db.response.status_code"] == "_OTHER"
    recorded = reader.get_metrics_data().to_json()
    assert "_OTHER" in recorded and "user:1" not in recorded and "ADA" not in recorded

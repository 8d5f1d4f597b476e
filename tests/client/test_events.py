"""The hook, the log, and spans of OpenTelemetry."""

import logging

import pytest
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

from tests.support.scripted_server import UNKNOWN, scripted
from trivet_client import CallEnded, ConnectionFailed, Retry, TopologyChanged, WrongTypeError
from trivet_client.telemetry import Spans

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
        await client.set("secret key", "secret value")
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

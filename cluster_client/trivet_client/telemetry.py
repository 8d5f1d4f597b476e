"""OpenTelemetry: `ClusterClient(nodes, on_event=Metrics(then=Spans()))`. It needs the extra `trivet[otel]`."""

import time
from collections.abc import Callable, Iterable
from typing import Final

from opentelemetry import metrics, trace

from trivet_client.callbacks import plain_function
from trivet_client.core.shards import ShardState, State
from trivet_client.errors import ServerError
from trivet_client.events import CallEnded, ConnectionFailed, Event, Gap, ShardFailed
from trivet_client.shells.shell import SHELLS
from trivet_wire.addresses import Address

# The default buckets are meant for milliseconds.
_BUCKETS_S: Final = (0.001, 0.005, 0.01, 0.05, 0.1, 0.5, 1.0, 5.0, 10.0)
# The first word of a script's error can be anything, such as a key. Each value would be a time series of its own.
_KNOWN_CODES: Final = frozenset(
    {"ASK", "BUSY", "BUSYGROUP", "BUSYKEY", "CLUSTERDOWN", "CROSSSLOT", "DENIED", "ERR", "EXECABORT", "INPROG"}
    | {"INVALIDOBJ", "IOERR", "LOADING", "MASTERDOWN", "MISCONF", "MOVED", "NOAUTH", "NOGOODSLAVE", "NOGROUP"}
    | {"NOHISTORY", "NOMASTERLINK", "NOPERM", "NOPROTO", "NOQUORUM", "NOREPLICAS", "NOSCRIPT", "NOSESSION", "NOSYNC"}
    | {"NOTBUSY", "OOM", "READONLY", "REDIRECT", "TRYAGAIN", "UNBLOCKED", "UNKILLABLE", "WRONGPASS", "WRONGTYPE"}
)


class Spans:
    """A hook that records each call as a child of the caller's span. Spans contain no keys, values or error texts.

    It is in `trivet_client.telemetry`, needs the extra `trivet[otel]`, and is a value for the option `on_event`. Its
    spans follow OpenTelemetry's conventions for Redis. A span has the name of its command, or a name such as `PIPELINE
    GET` or `MULTI`. The step of a recipe has a name such as `WorkQueue.enqueue`.
    """

    def __init__(self, tracer_provider: trace.TracerProvider | None = None) -> None:
        self._tracer = trace.get_tracer("trivet_client", tracer_provider=tracer_provider)

    def __call__(self, event: Event) -> None:
        if not isinstance(event, CallEnded):
            return
        ended_ns = time.time_ns()
        started_ns = ended_ns - int(event.duration_s * 1e9)
        attributes = _attributes(event)
        if event.size > 1:
            attributes["db.operation.batch.size"] = event.size
        if event.retries:
            attributes["trivet.retries"] = event.retries
        span = self._tracer.start_span(
            _operation(event), kind=trace.SpanKind.CLIENT, attributes=attributes, start_time=started_ns
        )
        if event.error is not None:
            span.set_status(trace.StatusCode.ERROR)
        span.end(ended_ns)


class Metrics:
    """A hook that records metrics for OpenTelemetry. Like `Spans`, it is in `trivet_client.telemetry`.

    then  another hook that gets each event too, such as `Spans()`

    - `db.client.operation.duration` is a histogram of the calls in seconds, by their operation, server and error.
      An error code that no server defines, such as a script's own, counts as `_OTHER`.
    - `trivet.client.retries`, `.connection_failures`, `.shard_failures` and `.gaps` count those events.
    - `trivet.client.waiting_calls` and `.unavailable_shards` are gauges. They add up all clients of the process.
    """

    def __init__(
        self, meter_provider: metrics.MeterProvider | None = None, *, then: Callable[[Event], object] | None = None
    ) -> None:
        self._then = None if then is None else plain_function("then", then)
        meter = metrics.get_meter("trivet_client", meter_provider=meter_provider)
        self._durations = meter.create_histogram(
            "db.client.operation.duration", "s", explicit_bucket_boundaries_advisory=_BUCKETS_S
        )
        self._retries, self._connection_failures, self._shard_failures, self._gaps = (
            meter.create_counter(f"trivet.client.{name}")
            for name in ("retries", "connection_failures", "shard_failures", "gaps")
        )
        # A meter ignores a second gauge of the same name, so the first must see the clients of all hooks.
        meter.create_observable_gauge("trivet.client.waiting_calls", [_sum_of(lambda shard: len(shard.queue))])
        meter.create_observable_gauge(
            "trivet.client.unavailable_shards", [_sum_of(lambda shard: shard.state is not State.WELL)]
        )

    def __call__(self, event: Event) -> object:
        match event:
            case CallEnded():
                self._durations.record(event.duration_s, _attributes(event))
                if event.retries:
                    self._retries.add(event.retries, _server(event.address))
            case ConnectionFailed():
                self._connection_failures.add(1, _server(event.address))
            case ShardFailed():
                self._shard_failures.add(1, _server(event.primary))
            case Gap():
                self._gaps.add(1)
        return None if self._then is None else self._then(event)


def _sum_of(measure: Callable[[ShardState], int]) -> Callable[[object], Iterable[metrics.Observation]]:
    def observe(_options: object) -> Iterable[metrics.Observation]:
        # This runs in the exporter's thread, so it reads only copies.
        machines = [shell.machine for shell in list(SHELLS) if not shell.is_closed]
        shards = [shard for machine in machines for shard in machine.shards.troubled.copy().values()]
        return [metrics.Observation(sum(map(measure, shards)))]

    return observe


def _server(address: Address | None) -> dict[str, str | int]:
    if address is None:
        return {}
    # A unix socket has the port 0.
    return {"server.address": address.host, **({"server.port": address.port} if address.port else {})}


def _operation(event: CallEnded) -> str:
    """Return a name such as `GET`, `PIPELINE GET` for several GETs, or `MULTI` for a transaction of mixed commands."""
    has_suffix = event.command in ("PIPELINE", "MULTI") and event.common_command is not None
    return event.recipe or (f"{event.command} {event.common_command}" if has_suffix else event.command)


def _attributes(event: CallEnded) -> dict[str, str | int]:
    attributes: dict[str, str | int] = {
        "db.system.name": "redis",
        "db.namespace": str(event.database),
        "db.operation.name": _operation(event),
        **_server(event.address),
    }
    if isinstance(event.error, ServerError):
        code = event.error.code if event.error.code in _KNOWN_CODES else "_OTHER"
        attributes["error.type"] = attributes["db.response.status_code"] = code
    elif event.error is not None:
        attributes["error.type"] = type(event.error).__name__
    return attributes

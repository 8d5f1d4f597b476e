"""The HTTP server of `trivet metrics`: `/metrics` for Prometheus, `/` and `/hotkeys` for people."""

import logging
from collections.abc import Collection, Iterable, Sequence
from typing import Final

import attrs
import h11
import jinja2
import trio
from prometheus_client.exposition import choose_encoder
from prometheus_client.metrics_core import Metric
from prometheus_client.registry import Collector

from trivet_client import Options
from trivet_deploy.admin.monitoring import views
from trivet_deploy.admin.monitoring.charts import history_charts, slot_shares
from trivet_deploy.admin.monitoring.families import families
from trivet_deploy.admin.monitoring.history import History, Period
from trivet_deploy.admin.monitoring.hot_keys import count_hot_keys
from trivet_deploy.admin.monitoring.monitor import Monitor
from trivet_deploy.admin.monitoring.overview import overview
from trivet_deploy.admin.monitoring.report import findings_view, status, summary
from trivet_deploy.admin.monitoring.views import View, failovers_view
from trivet_deploy.model.health import check
from trivet_deploy.model.sample import FleetSample
from trivet_wire.addresses import Address, is_loopback
from trivet_wire.slots import SLOT_COUNT

_LOG: Final = logging.getLogger(__name__)
_RECEIVE_BYTES: Final = 65536
# A client must send its request within this time.
_REQUEST_TIMEOUT_S: Final = 10.0
# How long /hotkeys counts.
_COUNTING_S: Final = 2.0
_FIRST_INTERVAL_S: Final = 1.0
_INTERVAL_S: Final = 2.0
# A large cluster is asked less often: the work for one sample grows with the square of the nodes.
_INTERVAL_PER_NODE_S: Final = 0.1
_TEMPLATE: Final = jinja2.Environment(
    loader=jinja2.PackageLoader(__package__, "."), autoescape=True, trim_blocks=True, lstrip_blocks=True
).get_template("page.html", globals={"views": views, "slot_count": SLOT_COUNT})


@attrs.frozen
class Page:
    """An answer to a request."""

    body: bytes
    content_type: str = "text/html; charset=utf-8"
    status: int = 200


_FAILED: Final = Page(b"the page has failed; see the output of trivet metrics\n", "text/plain", 500)
_CLOSED: Final = Page(
    b"other machines get only /metrics. Use a tunnel to this port, or start trivet metrics with --public-pages\n",
    "text/plain",
    403,
)


class _Sampled(Collector):
    def __init__(self, sample: FleetSample, ignored: Collection[str]) -> None:
        self._ignored = ignored
        self._sample = sample

    def collect(self) -> Iterable[Metric]:
        return families(self._sample, self._ignored)


class Site:
    """The pages. They show names of keys only if `hot_keys` has options for connections. `ignored` are rules.

    There is no login, and the pages for people can name users and keys. So other machines get them only if `is_public`.
    """

    def __init__(
        self,
        monitor: Monitor,
        hot_keys: Options | None = None,
        ignored: Collection[str] = (),
        *,
        is_public: bool = False,
    ) -> None:
        self._is_public = is_public
        self._ignored = ignored
        self._monitor = monitor
        self._hot_keys = hot_keys
        self._follower = Follower()
        # Only one sampling at a time can count on a node.
        self._counting = trio.Lock()
        self._counted: View | None = None

    async def serve(self, address: Address, task_status: trio.TaskStatus[Address]) -> None:
        """Serve requests until cancelled. Starts with the address that it listens on. Raises OSError if that fails."""
        listeners = await trio.open_tcp_listeners(address.port, host=address.host)
        task_status.started(Address(address.host, listeners[0].socket.getsockname()[1]))
        async with trio.open_nursery() as nursery:
            # A scrape of Prometheus must not wait while the follower waits for a server that hangs.
            nursery.start_soon(self._follower.run, self._monitor.copy())
            await trio.serve_listeners(self._serve_client, listeners)

    async def _serve_client(self, stream: trio.SocketStream) -> None:
        """Answer one request."""
        connection = h11.Connection(h11.SERVER)
        try:
            page = await self._page_for(connection, stream)
            headers = {"Content-Type": page.content_type, "Content-Length": str(len(page.body)), "Connection": "close"}
            response = h11.Response(status_code=page.status, headers=list(headers.items()))
            for event in (response, h11.Data(page.body), h11.EndOfMessage()):
                await stream.send_all(connection.send(event) or b"")
            # The client may still be sending. Closing with unread data would reset the connection, and lose the page.
            await stream.send_eof()
            with trio.move_on_after(_REQUEST_TIMEOUT_S):
                async for _ in stream:
                    pass
        except (OSError, h11.LocalProtocolError, trio.BrokenResourceError):
            # The client is gone, or has sent HEAD, whose response ends with the headers.
            pass
        finally:
            await trio.aclose_forcefully(stream)

    async def _page_for(self, connection: h11.Connection, stream: trio.SocketStream) -> Page:
        """Receive a request, and return its page or an error page."""
        is_trusted = self._is_public or is_loopback(stream.socket.getpeername()[0])
        try:
            with trio.fail_after(_REQUEST_TIMEOUT_S):
                request = await _receive_request(connection, stream)
        except h11.RemoteProtocolError as error:
            return Page(b"the request is too large or not valid\n", "text/plain", error.error_status_hint)
        except trio.TooSlowError:
            return Page(b"the request has not arrived in time\n", "text/plain", 408)
        if not is_trusted and request.target.partition(b"?")[0] != b"/metrics":
            return _CLOSED
        try:
            return await self._answer(request)
        except Exception:
            # An error must not end the exporter: the next request can succeed.
            _LOG.exception("Failed to answer the request for %r", request.target)
            return _FAILED

    async def _answer(self, request: h11.Request) -> Page:
        if request.method != b"GET":
            return Page(b"only GET is possible\n", "text/plain", 405)
        match request.target.partition(b"?")[0]:
            case b"/":
                return await self._live_page()
            case b"/metrics":
                encode, content_type = choose_encoder(dict(request.headers).get(b"accept", b"").decode("latin-1"))
                return Page(encode(_Sampled(await self._monitor.sample(), self._ignored)), content_type)
            case b"/hotkeys" if self._hot_keys is not None:
                return Page(
                    table_page(f"hot keys at {self._monitor.entry}", await self._count(self._hot_keys)).encode()
                )
        return Page(b"there is no such page\n", "text/plain", 404)

    async def _live_page(self) -> Page:
        hot_keys = [] if self._hot_keys is None else [await self._count(self._hot_keys)]
        samples = await self._follower.samples()
        if samples is None:
            return _FAILED
        name = f"servers at {self._monitor.entry}"
        return Page(live_page(name, samples, self._follower.history.periods, self._ignored, hot_keys).encode())

    async def _count(self, options: Options) -> View:
        """Return the hot keys. Requests that arrive during a count share its result."""
        earlier = self._counted
        async with self._counting:
            if self._counted is None or self._counted is earlier:
                self._counted = await count_hot_keys(await self._monitor.sample(), options, _COUNTING_S)
            return self._counted


async def _receive_request(connection: h11.Connection, stream: trio.SocketStream) -> h11.Request:
    while True:
        event = connection.next_event()
        if isinstance(event, h11.Request):
            return event
        if event is not h11.NEED_DATA:
            raise h11.RemoteProtocolError("the client sent no request")
        connection.receive_data(await stream.receive_some(_RECEIVE_BYTES))


class Follower:
    """Keeps the last two samples, and the `history`, while run() runs."""

    def __init__(self) -> None:
        self.history = History()
        self._samples: tuple[FleetSample, FleetSample] | None = None
        self._has_tried = trio.Event()

    async def samples(self) -> tuple[FleetSample, FleetSample] | None:
        """Return the last two samples, or None if sampling fails. Waits only for the first two."""
        await self._has_tried.wait()
        return self._samples

    async def run(self, monitor: Monitor) -> None:
        """Sample until cancelled, and close the monitor. An error is logged: the next attempt can succeed."""
        try:
            while True:
                try:
                    await self._follow(monitor)
                except Exception:
                    _LOG.exception("Failed to sample the servers for the page; trying again in %g s", _INTERVAL_S)
                self._samples = None
                self._has_tried.set()
                await trio.sleep(_INTERVAL_S)
        finally:
            await monitor.close()

    async def _follow(self, monitor: Monitor) -> None:
        before = await monitor.sample()
        await trio.sleep(_FIRST_INTERVAL_S)
        while True:
            now = await monitor.sample()
            self.history.add(before, now)
            self._samples, before = (before, now), now
            self._has_tried.set()
            await trio.sleep_until(now.time_s + max(_INTERVAL_S, _INTERVAL_PER_NODE_S * len(now.nodes)))


def live_page(
    name: str,
    samples: tuple[FleetSample, FleetSample],
    periods: Sequence[Period],
    ignored: Collection[str] = (),
    more: Sequence[View] = (),
) -> str:
    """Return the page of the servers called `name`. `samples` are the last two, and `more` are further tables."""
    before, now = samples
    findings = check(now, ignored)
    tables = [findings_view(findings), overview(before, now), failovers_view(now.failovers)]
    return _TEMPLATE.render(
        title=f"Trivet: {name}",
        status=status(findings),
        summary=summary(findings),
        shares=slot_shares(now),
        charts=history_charts(periods),
        tables=[*(view for view in tables if view.rows), *more],
    )


def table_page(name: str, view: View) -> str:
    """Return a page with only one table."""
    return _TEMPLATE.render(title=f"Trivet: {name}", tables=[view])

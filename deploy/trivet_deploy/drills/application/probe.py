"""Probes: HTTP requests to the application at a steady rate, as from one browser. They follow no redirect.

Each probe has a connection of its own, and leaves whether or not earlier ones have returned. Otherwise an outage would
meet only one request, and no pool of the application would run empty.
"""

import os
import re
import time
from bisect import insort
from collections import Counter, defaultdict, deque
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from email.utils import mktime_tz, parsedate_tz
from functools import cache
from http import HTTPStatus
from http.cookiejar import CookieJar, DefaultCookiePolicy
from itertools import cycle
from typing import Final
from urllib.parse import urlsplit

import attrs
import h11
import httpx
import trio

from trivet_deploy.drills.application.masking import masked
from trivet_deploy.drills.recorder import Recorder
from trivet_deploy.drills.recording import NO_RESPONSE, ApplicationRecord, Probe
from trivet_wire.host.certificates import trusting_context

RATE: Final = 10.0
# Each probe that waits has a socket, and macOS gives a process 256 files by default.
WAITING_MAX: Final = 150
# By default, probes keep an application that serves one request at a time busy for at most this share of the time.
_BUSY_SHARE: Final = 0.5
# The first request can begin a session, and the second can fill a cache.
_WARM_UP_ROUNDS: Final = 3
_TURN_PAUSE_S: Final = 0.05
_ABOUT_DATA: Final = frozenset(range(300, 500)) - {HTTPStatus.TOO_MANY_REQUESTS}
_BODY_BYTES_MAX: Final = 1024 * 1024
_WITH_METHOD: Final = re.compile(r"([A-Z]+) +(\S+)(?: +(.*))?", re.DOTALL)
# How many probes of a page show whether it uses Redis. Fewer than the minimum say nothing.
_TRACED_MIN: Final = 3
_TRACED_MAX: Final = 10


@attrs.frozen
class ProbedPage:
    """What a probe requests. `url` can be only a path."""

    url: str
    method: str = "GET"
    body: str = attrs.field(default="", repr=False)

    @classmethod
    def parse(cls, text: str) -> "ProbedPage":
        """Read `URL`, `METHOD URL` or `METHOD URL BODY`."""
        found = _WITH_METHOD.fullmatch(text)
        return cls(found[2], found[1], found[3] or "") if found else cls(text)


def named_pages(texts: Iterable[str], secrets: Collection[str]) -> dict[str, tuple[str, ProbedPage]]:
    """Return for each text a page, and its name in reports, which has neither a body nor a secret."""
    pages, counts = {}, Counter[str]()
    for text in dict.fromkeys(texts):
        page = ProbedPage.parse(text)
        name = masked(page.url if page.method == "GET" else f"{page.method} {page.url}", secrets)
        counts[name] += 1
        pages[text] = name if counts[name] == 1 else f"{name} ({counts[name]})", page
    return pages


@attrs.frozen
class Response:
    """`error` is empty for a whole response with a status below 400. `status` is 0 without one."""

    status: int
    error: str = ""


def check_url(url: str) -> None:
    """Raise ValueError unless a Browser can use this URL."""
    parts = urlsplit(url)
    if parts.scheme not in ("http", "https") or not parts.hostname or parts.port == 0:
        raise ValueError(
            "expected a URL such as http://127.0.0.1:8000/health, a path such as /health, or 'POST /orders BODY'"
        )
    if parts.username is not None:
        raise ValueError("the URL cannot have a user or a password")
    try:
        httpx.URL(url)
    except (httpx.InvalidURL, UnicodeError) as error:
        raise ValueError("the URL has a character that it cannot have") from error


def parse_header(text: str) -> tuple[str, str]:
    """Return the name and the value. Raises ValueError, without quoting what may be a secret."""
    name, colon, value = (each.strip() for each in text.partition(":"))
    try:
        h11.Request(method="GET", target="/", headers=[(name.encode(), value.encode())], http_version="1.0")
    except (h11.ProtocolError, UnicodeError):
        colon = ""
    if not colon:
        raise ValueError("expected one line such as 'Authorization: Bearer abc'")
    if name.lower() in ("content-length", "transfer-encoding"):
        raise ValueError("the drill sets this header itself; give a body as in --probe 'POST /orders BODY'")
    return name, value


class _Cookies:
    """`given` is the value of a Cookie header. Those go to each URL for which the server has not replaced them.

    `Secure` is ignored, because an application with the settings of production runs without TLS in a drill.
    """

    def __init__(self, given: str) -> None:
        policy = DefaultCookiePolicy(
            secure_protocols=("http", "https"), strict_ns_domain=DefaultCookiePolicy.DomainStrictNonDomain
        )
        self._given = _pairs(given)
        self._current = httpx.Cookies(CookieJar(policy))
        # The same without times of expiry, so that a given cookie does not return when the server deletes its own.
        self._ever = httpx.Cookies(CookieJar(policy))

    def header(self, url: httpx.URL) -> str:
        """Return the value of the Cookie header for a request, which can be empty."""
        current, ever = httpx.Request("GET", url), httpx.Request("GET", url)
        current.headers.encoding = ever.headers.encoding = "latin-1"
        self._current.set_cookie_header(current)
        self._ever.set_cookie_header(ever)
        replaced = _pairs(ever.headers.get("cookie", ""))
        given = [pair for name, pair in self._given.items() if name not in replaced]
        return "; ".join([*given, *current.headers.get_list("cookie")])

    def receive(self, set_cookie: str, url: httpx.URL) -> None:
        """Follow a Set-Cookie header as a browser does (RFC 6265).

        http.cookiejar has older rules, and drops a cookie for an attribute that a browser ignores, such as `Domain=`.
        So it gets only the attributes that count.
        """
        pair, *rest = set_cookie.split(";")
        attributes = {name.strip().lower(): value.strip() for name, _, value in (each.partition("=") for each in rest)}
        if "=" not in pair:
            return
        if (path := attributes.get("path", "")).startswith("/"):
            pair += f"; Path={path}"
        if domain := attributes.get("domain", "").removeprefix(".").lower():
            # An address, or a name such as `localhost`, can have cookies only for itself.
            if re.search(r"\.\D[^.]*$", url.host):
                pair += f"; Domain={domain}"
            elif domain.strip("[]") != url.host:
                return
        for cookies, text in ((self._current, pair + _max_age(attributes)), (self._ever, pair)):
            headers = httpx.Headers({"set-cookie": text}, encoding="latin-1")
            response = httpx.Response(HTTPStatus.OK, headers=headers, request=httpx.Request("GET", url))
            response.headers.encoding = "latin-1"
            cookies.extract_cookies(response)


def _max_age(attributes: Mapping[str, str]) -> str:
    """Return a cookie's expiry as an attribute, or an empty text if it has no valid one."""
    with suppress(ValueError):
        return f"; Max-Age={int(attributes.get('max-age', ''))}"
    with suppress(ValueError, OverflowError):
        if date := parsedate_tz(attributes.get("expires", "")):
            return f"; Max-Age={int(mktime_tz(date) - time.time())}"
    return ""


def _pairs(header: str) -> dict[str, str]:
    """Return each `name=value` of a Cookie header by its name."""
    return {each.partition("=")[0].strip(): each.strip() for each in header.split(";") if each.strip()}


class Browser:
    """Sends `headers` with each request, and the cookies that it has got. Those replace given ones of the same name.

    It uses a bare transport of httpx. A client would log each URL with its secrets, take proxies from the environment,
    and fail at a redirect that it could not follow.
    """

    def __init__(self, timeout_s: float, headers: Sequence[tuple[str, str]] = ()) -> None:
        self.received_cookies: set[str] = set()
        self._timeout_s = timeout_s
        self._headers = {name.title(): value for name, value in headers if name.lower() != "cookie"}
        given = ";".join(value for name, value in headers if name.lower() == "cookie")
        # Headers are bytes, which Latin-1 keeps as they are.
        self._cookies = _Cookies(given.encode().decode("latin-1"))

    async def request(self, page: ProbedPage) -> Response:
        """Return the response. Its error can quote the server, and so can contain a secret."""
        try:
            async with httpx.AsyncHTTPTransport(verify=_tls_context()) as transport:
                with trio.fail_after(self._timeout_s):
                    return await self._request(transport, page)
        except trio.TooSlowError:
            return Response(0, f"{NO_RESPONSE} within {self._timeout_s:g} s")
        except httpx.ProtocolError as error:
            return Response(0, f"invalid response: {error}")
        except (httpx.TransportError, httpx.InvalidURL, OSError, UnicodeError) as error:
            cause = _first_cause(error)
            text = os.strerror(cause.errno) if isinstance(cause, ConnectionError) and cause.errno else cause
            return Response(0, f"{type(cause).__name__}: {text}")

    async def _request(self, transport: httpx.AsyncHTTPTransport, page: ProbedPage) -> Response:
        url, body = httpx.URL(page.url), os.fsencode(page.body)
        own = {"Host": url.netloc.decode(), "Accept-Encoding": "identity", "Connection": "close"}
        if body:
            is_json = body.startswith((b"{", b"["))
            own["Content-Type"] = "application/json" if is_json else "application/x-www-form-urlencoded"
        own |= self._headers
        # The application knows itself by the Host header, so that decides which cookies it may set.
        place = httpx.URL(f"{url.scheme}://{own['Host']}").copy_with(raw_path=url.raw_path)
        headers = {name.encode(): value.encode() for name, value in own.items()}
        if cookies := self._cookies.header(place):
            headers[b"Cookie"] = cookies.encode("latin-1")
        response = await transport.handle_async_request(httpx.Request(page.method, url, headers=headers, content=body))
        await _read_body(response)
        response.headers.encoding = "latin-1"
        for value in response.headers.get_list("set-cookie"):
            self._cookies.receive(value, place)
            self.received_cookies.add(value.partition(";")[0])
        error = f"HTTP {response.status_code} {response.reason_phrase}".strip()
        return Response(response.status_code, error if response.status_code >= HTTPStatus.BAD_REQUEST else "")


_tls_context: Final = cache(trusting_context)


async def _read_body(response: httpx.Response) -> None:
    """Return when the body has ended or is long enough."""
    try:
        # A `break` would leave the generators of httpx open.
        with trio.CancelScope() as reading:
            async for _ in response.aiter_raw():
                if response.num_bytes_downloaded >= _BODY_BYTES_MAX:
                    reading.cancel()
    except httpx.ReadError:
        # A body without a length ends with the connection. If the server has not read all of the request, that end is
        # a reset.
        if "content-length" in response.headers or "transfer-encoding" in response.headers:
            raise


def _first_cause(error: BaseException) -> BaseException:
    """Return the error of the system, which trio and httpx wrap in their own."""
    if isinstance(error, BaseExceptionGroup):
        return _first_cause(error.exceptions[0])
    inner = error.__cause__ or error.__context__
    return error if inner is None or (isinstance(error, OSError) and error.errno) else _first_cause(inner)


class Prober:
    """Asks the `pages`, given by their names, in turn. `origin` is where those lead that are only a path.

    `count_requests` returns how many requests the application has sent to Redis, if the drill can see that.

    A probe joins the record only when all earlier ones of its page have. So the record never shows a success after a
    request that still hangs, and a page that hangs does not hide the successes of another.
    """

    def __init__(
        self, pages: Mapping[str, ProbedPage], browser: Browser, recorder: Recorder, record: ApplicationRecord
    ) -> None:
        self.origin = ""
        self.count_requests: Callable[[], Awaitable[int]] | None = None
        self._urls = pages
        # For the first probes of each URL, whether Redis got a request meanwhile.
        self._traces: dict[str, list[bool]] = defaultdict(list)
        self._browser = browser
        self._recorder = recorder
        self._record = record
        # The statuses of each URL before the fault.
        self._usual: dict[str, set[int]] = defaultdict(set)
        # At a low rate, a URL may get no probe before the fault. Its last status at the start counts then.
        self._at_start: dict[str, set[int]] = defaultdict(set)
        # By URL, for each probe that is not in the record, a list that gets it at its end.
        self._pending: dict[str, deque[list[Probe]]] = defaultdict(deque)
        self._waiting = 0

    def address(self, url: str) -> str:
        """Return a page's name or URL with the origin."""
        return re.sub(r"^([A-Z]+ )?(?=/)", lambda start: start[0] + self.origin, url)

    async def _request(self, url: str) -> Response:
        page = self._urls[url]
        return await self._browser.request(attrs.evolve(page, url=self.address(page.url)))

    async def first_error(self) -> str:
        """Ask the URLs until one fails, and return its address and error, or an empty text."""
        for url in self._urls:
            response = await self._request(url)
            if response.error:
                return f"{self.address(url)}: {response.error}"
            self._at_start[url] = {response.status}
        return ""

    async def bearable_rate(self) -> float:
        """Return RATE, or less if the application responds too slowly for it."""
        rounds_s: list[float] = []
        while len(rounds_s) < _WARM_UP_ROUNDS:
            started_s = trio.current_time()
            await self.first_error()
            rounds_s.append(trio.current_time() - started_s)
            if rounds_s[-1] * RATE <= _BUSY_SHARE * len(self._urls):
                return RATE
        return float(f"{_BUSY_SHARE * len(self._urls) / min(rounds_s):.2g}")

    async def run(self, stop: trio.Event) -> None:
        """Send probes at the rate of the record until `stop`, and wait for their responses."""
        rate, due_s = self._record.probe_rate, trio.current_time()
        async with trio.open_nursery() as nursery:
            for url in cycle(self._urls):
                if rate is None:
                    await self._traced_probe(url)
                elif self._waiting < WAITING_MAX:
                    nursery.start_soon(self._traced_probe, url)
                else:
                    self._record.unsent_probes += 1
                # After a stall of the machine, the probes that were due do not leave all at once.
                due_s = max(due_s + 1 / rate, trio.current_time()) if rate else trio.current_time() + _TURN_PAUSE_S
                with trio.move_on_at(due_s):
                    await stop.wait()
                if stop.is_set():
                    return

    async def _traced_probe(self, url: str) -> None:
        """Send a probe. Before the fault, note whether Redis gets a request during it."""
        traces, recorder = self._traces[url], self._recorder
        if not self.count_requests or len(traces) >= _TRACED_MAX or recorder.now_s() >= recorder.recording.baseline_s:
            await self._probe(url)
            return
        before = await self.count_requests()
        await self._probe(url)
        has_used_redis = await self.count_requests() > before
        if recorder.now_s() < recorder.recording.baseline_s:
            traces.append(has_used_redis)
            # The application's other work can send a request during any probe, so one such probe proves nothing.
            is_idle = len(traces) >= _TRACED_MIN and 2 * sum(traces) < len(traces)
            others = [each for each in self._record.without_redis if each != url]
            self._record.without_redis = [*others, url] if is_idle else others

    async def _probe(self, url: str) -> None:
        started_s, place, pending = self._recorder.now_s(), list[Probe](), self._pending[url]
        pending.append(place)
        self._waiting += 1
        response = await self._request(url)
        self._waiting -= 1
        error = response.error or self._unusual(url, response.status)
        # Once the sessions and records are gone, a page is right to redirect, or to answer 401 or 404.
        if self._record.has_lost_data and response.status in _ABOUT_DATA:
            error = ""
        place.append(Probe(started_s, self._recorder.now_s(), error, url, response.status))
        while pending and pending[0]:
            insort(self._record.probes, pending.popleft()[0], key=lambda each: each.started_s)

    def _unusual(self, url: str, status: int) -> str:
        """Return an error if a page has turned into a redirect, as to the login when its session is gone."""
        if self._recorder.now_s() < self._recorder.recording.baseline_s:
            self._usual[url].add(status)
        usual = self._usual[url] or self._at_start[url]
        if usual and max(usual) < HTTPStatus.MULTIPLE_CHOICES <= status != HTTPStatus.NOT_MODIFIED:
            return f"HTTP {status}, a redirect instead of {min(usual)}"
        return ""

"""The HTTP interface of the faults, which docs/faults.md describes.

Any web page can make a browser send requests to loopback, so listening only there is no protection. Each request needs
the token. A request that a browser has marked with its page's origin is refused even then, in case the token is weak.
"""

import asyncio
import concurrent.futures
import contextlib
import json
import logging
import secrets
import threading
from collections.abc import Iterator
from http import HTTPStatus
from typing import Annotated, Final
from urllib.parse import parse_qsl, unquote

import h11
import msgspec

from trivet_deploy.errors import LocalServerError
from trivet_deploy.faults.table import KEY, TIMEOUT, URL_VARIABLE, RequestError, checked_arguments
from trivet_deploy.faults.translation import Published
from trivet_deploy.network import LOOPBACK
from trivet_deploy.signals import start_without_signals
from trivet_deploy.testing.breakable import BreakableGroup
from trivet_deploy.testing.remote.control import Control, Json
from trivet_deploy.testing.remote.gateway import Gateway
from trivet_wire.addresses import Address

_LOG: Final = logging.getLogger(__name__)
_BODY_MAX_BYTES: Final = 65_536
# A client must send its request within this time.
_REQUEST_TIMEOUT_S: Final = 30.0
# A request that waits for health keeps its thread, and must not keep out the request that heals.
_THREADS_MAX: Final = 256
_ROUTES: Final = (
    "POST /faults/NAME, GET or DELETE /faults, GET or DELETE /faults/ID, GET /topology, GET /health, POST /reset, "
    "PUT /addresses"
)


class _Addresses(msgspec.Struct, forbid_unknown_fields=True):
    host: Annotated[str, msgspec.Meta(pattern=r"\A[A-Za-z0-9_.-]{1,253}\Z")] = LOOPBACK
    ports: dict[int, Annotated[int, msgspec.Meta(ge=1, le=65_535)]] = msgspec.field(default_factory=dict)


@contextlib.contextmanager
def faults_served(group: BreakableGroup, address: Address, token: str) -> Iterator[str]:
    """Serve the faults of a running group on a thread, and provide the URL. Raises LocalServerError."""
    control = Control(group)
    site = _Site(control, address, token)
    thread = threading.Thread(target=lambda: asyncio.run(site.serve()), name="trivet-faults-http", daemon=True)
    start_without_signals(thread)
    try:
        yield f"http://{LOOPBACK if address.host == '0.0.0.0' else address.host}:{site.port.result()}/{token}"
    finally:
        try:
            control.close()
        finally:
            site.end.set_result(None)
            thread.join()


class _Site:
    def __init__(self, control: Control, address: Address, token: str) -> None:
        self.port: concurrent.futures.Future[int] = concurrent.futures.Future()
        self.end: concurrent.futures.Future[None] = concurrent.futures.Future()
        self._control = control
        self._address = address
        self._token = token.encode()
        self._gateway = Gateway(address.host)

    async def serve(self) -> None:
        """Set `port`, and serve until `end` is set."""
        asyncio.get_running_loop().set_default_executor(concurrent.futures.ThreadPoolExecutor(_THREADS_MAX))
        try:
            await self._follow_servers()
            listener = await asyncio.start_server(self._serve_client, self._address.host, self._address.port)
        except (OSError, RequestError) as error:
            self.port.set_exception(LocalServerError(f"cannot serve the faults at {self._address}: {error}"))
        else:
            self.port.set_result(listener.sockets[0].getsockname()[1])
            await asyncio.wrap_future(self.end)
            listener.close()
        await self._gateway.follow({})

    async def _follow_servers(self) -> None:
        if self._gateway.is_needed:
            await self._gateway.follow(await asyncio.to_thread(self._control.ports))

    async def _serve_client(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Answer one request. Python 3.11 would print a traceback for a handler that ends as cancelled."""
        connection = h11.Connection(h11.SERVER)
        with contextlib.closing(writer), contextlib.suppress(OSError, h11.ProtocolError, asyncio.CancelledError):
            try:
                async with asyncio.timeout(_REQUEST_TIMEOUT_S):
                    request, body = await _receive(connection, reader, writer)
            except h11.RemoteProtocolError as error:
                status, answer = error.error_status_hint, {"error": str(error)}
            except TimeoutError:
                status, answer = 408, {"error": "the request has not arrived in time"}
            else:
                status, answer = await self._answer(request, body, writer.transport)
            text = json.dumps(answer).encode() + b"\n"
            headers = [
                ("Content-Type", "application/json"),
                ("Content-Length", f"{len(text)}"),
                ("Connection", "close"),
            ]
            response = h11.Response(status_code=status, headers=headers, reason=HTTPStatus(status).phrase)
            for event in (response, h11.Data(text), h11.EndOfMessage()):
                writer.write(connection.send(event) or b"")
            # The client may still be sending. Closing with unread data would reset the connection, and lose the answer.
            writer.write_eof()
            async with asyncio.timeout(_REQUEST_TIMEOUT_S):
                while await reader.read(_BODY_MAX_BYTES):
                    pass

    async def _answer(self, request: h11.Request, body: bytes, client: asyncio.BaseTransport) -> tuple[int, Json]:
        method = request.method.decode()
        try:
            path, query = self._admitted(request)
            answer = await asyncio.to_thread(self._route, method, path, _arguments(method, query, body), client)
            if method == "POST":
                await self._follow_servers()
        except RequestError as error:
            return error.status, {"error": str(error)}
        except LocalServerError as error:
            return 409, {"error": str(error)}
        except Exception as error:
            _LOG.exception("Failed to answer a request for faults")
            return 500, {"error": f"{error!r}; the output of trivet run has the traceback"}
        return 200, answer

    def _admitted(self, request: h11.Request) -> tuple[list[str], str]:
        """Return the parts of the path after the token, and the query. Raises RequestError."""
        headers = dict(request.headers)
        if b"origin" in headers:
            raise RequestError("web pages cannot cause faults. Send the request without the header Origin", 403)
        path, _, query = request.target.decode(errors="replace").partition("?")
        parts = [unquote(part) for part in path.removeprefix("/").split("/")]
        if secrets.compare_digest(parts[0].encode(), self._token):
            return parts[1:], query
        if secrets.compare_digest(headers.get(b"authorization", b""), b"Bearer " + self._token):
            return parts, query
        raise RequestError(f"the token is missing or wrong. Begin the path with it, as {URL_VARIABLE} does", 403)

    def _route(self, method: str, path: list[str], given: Json, client: asyncio.BaseTransport) -> Json:
        control = self._control
        match method, path:
            case "POST", ["faults", name]:
                return control.begin(name, given)
            case "GET" | "DELETE", ["faults", fault_id]:
                checked_arguments((), given)
                return control.fault(fault_id) if method == "GET" else control.heal(fault_id)
            case "GET" | "DELETE", ["faults"]:
                checked_arguments((), given)
                return {"faults": control.active() if method == "GET" else control.heal_all()}
            case "GET", ["health"]:
                with contextlib.suppress(KeyError, ValueError):
                    given[TIMEOUT.name] = float(given[TIMEOUT.name])
                control.wait_healthy(**checked_arguments([TIMEOUT], given))
                return {"healthy": True}
            case "GET", ["topology"]:
                checked_arguments([KEY], given)
            case "POST", ["reset"]:
                checked_arguments((), given)
                control.reset()
            case "PUT", ["addresses"]:
                self._gateway.publish(client, self._published(given))
            case _:
                raise RequestError(f"there is no such route. The routes are: {_ROUTES}", 404)
        return control.topology(self._gateway.published_for(client).address_of, given.get(KEY.name))

    def _published(self, given: Json) -> Published:
        try:
            addresses = msgspec.convert(given, _Addresses, strict=False, str_keys=True)
        except msgspec.ValidationError as error:
            raise RequestError(str(error)) from None
        if unknown := addresses.ports.keys() - (ports := self._control.ports()).keys():
            raise RequestError(f"no server has the port {min(unknown)}. The ports are: {', '.join(map(str, ports))}")
        if not self._gateway.is_needed:
            raise LocalServerError("these servers listen only on loopback. Other addresses need --faults-bind")
        return Published(addresses.host, addresses.ports)


def _arguments(method: str, query: str, body: bytes) -> Json:
    """The type of the content does not matter, because `curl -d` calls everything a form."""
    if body if method == "GET" else query:
        raise RequestError("GET takes its arguments in the query, and the other methods as JSON in the body")
    if method == "GET":
        return dict(parse_qsl(query, keep_blank_values=True))
    try:
        # PHP and Lua write an empty table as a list.
        return {} if body.strip() in (b"", b"[]") else msgspec.json.decode(body, type=Json)
    except (msgspec.DecodeError, UnicodeError, RecursionError) as error:
        raise RequestError(f"the body must be a JSON object: {error}") from None


async def _receive(
    connection: h11.Connection, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
) -> tuple[h11.Request, bytes]:
    """Return a request with its body. Raises h11.RemoteProtocolError."""
    request, body = None, b""
    while not isinstance(event := connection.next_event(), h11.EndOfMessage | h11.ConnectionClosed):
        if isinstance(event, h11.Request):
            request = event
        elif isinstance(event, h11.Data):
            body += event.data
            if len(body) > _BODY_MAX_BYTES:
                raise h11.RemoteProtocolError(f"the body has more than {_BODY_MAX_BYTES} bytes", 413)
        else:
            if connection.they_are_waiting_for_100_continue:
                writer.write(connection.send(h11.InformationalResponse(status_code=100, headers=[])) or b"")
            connection.receive_data(await reader.read(_BODY_MAX_BYTES))
    if request is None:
        raise h11.RemoteProtocolError("the client has sent no request")
    return request, body

"""The requests of probes, to a server on the loopback."""

import re
import socket
import ssl
import struct

import pytest
import trio
import trustme

from trivet_deploy.drills.application import probe
from trivet_deploy.drills.application.probe import Browser, ProbedPage, Response, parse_header

pytestmark = pytest.mark.long


async def serve(nursery, *responses, context=None):
    """Return the URL, and a list that gets the lines of each request. After an empty response, the server hangs."""
    requests, left = [], list(responses)

    async def answer(stream):
        stream = trio.SSLStream(stream, context, server_side=True, https_compatible=True) if context else stream
        try:
            request = await stream.receive_some()
            if request.endswith(b"\r\n\r\n") and re.search(rb"Content-Length: [1-9]", request):
                request += await stream.receive_some()
            requests.append(request.decode().splitlines())
            await stream.send_all(response := left.pop(0))
        except trio.BrokenResourceError:
            return
        if not response:
            await trio.sleep_forever()

    listeners = await trio.open_tcp_listeners(0, host="127.0.0.1")
    await nursery.start(trio.serve_listeners, answer, listeners)
    return f"http{'s' if context else ''}://127.0.0.1:{listeners[0].socket.getsockname()[1]}", requests


@pytest.mark.parametrize(
    ("response", "error"),
    [
        (b"HTTP/1.0 200 OK\r\nContent-Length: 5\r\n\r\nwhole", ""),
        (b"HTTP/1.0 200 OK\n\nuntil the end", ""),
        (
            b"HTTP/1.1 103 Early Hints\r\n\r\nHTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\nx\r\n0\r\n\r\n",
            "",
        ),
        (b"HTTP/1.1 302 Found\r\nContent-Length: 0\r\n\r\n", ""),
        (b"HTTP/1.1 503 Busy\r\nContent-Length: 0\r\n\r\n", "HTTP 503 Busy"),
        (b"HTTP/1.0 200 OK\r\nContent-Length: 5\r\n\r\nwh", "invalid response"),
        (b"HTTP/1.1 302 Found\r\nLocation: http://[\r\nContent-Length: 0\r\n\r\n", ""),
        (b"HTTP/1.0 200 OK\r\nContent-Encoding: gzip\r\n\r\nplain", ""),
        (b"-ERR\r\n\r\n", "invalid response"),
        (b"", "no response within 0.1 s"),
    ],
)
async def test_a_probe_says_what_went_wrong(nursery, response, error):
    url, _ = await serve(nursery, response)
    assert (await Browser(60 if response else 0.1).request(ProbedPage(f"{url}/grüner tee"))).error.partition(":")[
        0
    ] == error


async def test_a_refused_connection_is_named():
    with trio.socket.socket() as unused:
        await unused.bind(("127.0.0.1", 0))
        response = await Browser(60).request(ProbedPage(f"http://127.0.0.1:{unused.getsockname()[1]}/"))
    assert response == Response(0, "ConnectionRefusedError: Connection refused")


@pytest.mark.parametrize(("length", "error"), [(b"", ""), (b"Content-Length: 5\r\n", "ConnectionResetError")])
async def test_a_reset_ends_only_a_body_without_a_length(nursery, length, error):
    async def answer(stream):
        await stream.receive_some()
        await stream.send_all(b"HTTP/1.0 200 OK\r\n%s\r\nwh" % length)
        stream.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))

    listeners = await trio.open_tcp_listeners(0, host="127.0.0.1")
    await nursery.start(trio.serve_listeners, answer, listeners)
    response = await Browser(60).request(ProbedPage(f"http://127.0.0.1:{listeners[0].socket.getsockname()[1]}"))
    assert response.error.partition(":")[0] == error


async def test_a_probe_ignores_the_proxy_of_the_environment(nursery, monkeypatch):
    (url, _), (proxy, proxied) = [await serve(nursery, b"HTTP/1.0 200 OK\r\n\r\n") for _ in range(2)]
    for name, value in {"http_proxy": proxy, "all_proxy": proxy, "no_proxy": ""}.items():
        monkeypatch.setenv(name, value)
    assert (await Browser(60).request(ProbedPage(url)), proxied) == (Response(200), [])


async def test_a_probe_reads_only_the_beginning_of_a_long_body(nursery):
    url, _ = await serve(nursery, b"HTTP/1.0 200 OK\r\nContent-Length: 9000000\r\n\r\n" + bytes(3_000_000))
    assert await Browser(60).request(ProbedPage(url)) == Response(200)


async def test_probes_send_headers_and_keep_cookies(nursery):
    cookies = [b"sid=new; Secure; Path=/", b"other=1; Path=/elsewhere", b"sid=; Max-Age=0; Path=/", b"last=1"]
    url, requests = await serve(nursery, *(b"HTTP/1.0 200 OK\r\nSet-Cookie: %s\r\n\r\n" % each for each in cookies))
    headers = ["Cookie: sid=old; theme=dark", "host:shop.example", "Authorization: Bearer a:b"]
    browser = Browser(60, [parse_header(each) for each in headers])
    for _ in cookies:
        assert await browser.request(ProbedPage(f"{url}/cart")) == Response(200)
    assert {"Host: shop.example", "Authorization: Bearer a:b"} < set(requests[0])
    sent = [line.removeprefix("Cookie: ") for lines in requests for line in lines if line.startswith("Cookie")]
    assert sent == ["sid=old; theme=dark", "theme=dark; sid=new", "theme=dark; sid=new", "theme=dark"]


@pytest.mark.parametrize("is_trusted", [True, False])
async def test_a_probe_checks_the_certificate(nursery, monkeypatch, is_trusted):
    authority, server, client = trustme.CA(), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), ssl.create_default_context()
    authority.issue_cert("127.0.0.1").configure_cert(server)
    if is_trusted:
        authority.configure_trust(client)
        monkeypatch.setattr(probe, "_tls_context", lambda: client)
    url, _ = await serve(nursery, b"HTTP/1.0 200 OK\r\n\r\n", context=server)
    error = (await Browser(60).request(ProbedPage(url))).error
    assert error.partition(":")[0] == ("" if is_trusted else "SSLCertVerificationError")


@pytest.mark.parametrize(
    ("host", "cookie", "sent"),
    [
        ("", "sid=new; Domain=shop.example", "sid=old"),
        ("", "sid=; Max-Age=0; Domain=shop.example", "sid=old"),
        ("", "sid=new; Domain=0.0.1", "sid=old"),
        ("", "sid=new; Path=/elsewhere", "sid=old"),
        ("", "sid=new; Domain=127.0.0.1", "sid=new"),
        ("localhost:8000", "sid=new; Domain=localhost", "sid=new"),
        ("www.shop.example", "sid=new; domain=.Shop.example; Path=/", "sid=new"),
        ("www.shop.example", "sid=new; Domain=hop.example", "sid=old"),
        ("shop.example", "sid=x; Domain=shop.example; Expires=Thu, 01-Jan-1970 00:00:01 GMT", None),
        ("", "sid=new; Expires=Thu, 01 Jan 1970 00:00:00 GMT; Max-Age=600", "sid=new"),
        ("", 'sid="a b\\054ü€"; Version=1; SameSite=Lax', 'sid="a b\\054ü€"'),
        ("[::1]:8000", "sid=new", "sid=new"),
        ("web", "sid=new", "sid=new"),
        ("", "sid=new; Expires=never; Max-Age=", "sid=new"),
        ("", "sid=new; Domain=; Path=/", "sid=new"),
        ("shop.example", "sid=new; Domain; Path; Max-Age", "sid=new"),
        ("[::1]:8000", "sid=new; Domain=[::1]", "sid=new"),
        ("", 'sid=new; Version=1; Path="/"', "sid=new"),
        ("", "sid=new; Version=2; Port=80", "sid=new"),
        ("", "sid=new; Path=/elsewhere; path=/", "sid=new"),
        ("", "sid=new; Expires=Fri, 31 Dec 9999 23:59:59 GMT", "sid=new"),
        ("", "sid=x; Expires=Wed, 31 Dec 1969 23:59:59 GMT", None),
        ("", "sid=x; Expires=Thu, 01-Jan-70 00:00:01 GMT", None),
        ("", "sid=x; Expires=Mon, 01 Jan 0001 00:00:00 GMT", None),
        ("", "sid", "sid=old"),
    ],
)
async def test_a_given_cookie_gives_way_only_to_one_that_a_browser_would_send(nursery, host, cookie, sent):
    url, requests = await serve(nursery, *[b"HTTP/1.0 200 OK\r\nSet-Cookie: %s\r\n\r\n" % cookie.encode()] * 2)
    browser = Browser(60, [("Cookie", "sid=old"), *([("Host", host)] if host else [])])
    for _ in range(2):
        await browser.request(ProbedPage(f"{url}/cart"))
    assert next((line.removeprefix("Cookie: ") for line in requests[1] if line.startswith("Cookie")), None) == sent


@pytest.mark.parametrize(
    ("text", "headers", "lines"),
    [
        (
            'POST {} {"a": "ü"}',
            [],
            ["POST /x HTTP/1.1", "Content-Type: application/json", "Content-Length: 11", '{"a": "ü"}'],
        ),
        ("PUT {} a=1", [], ["PUT /x HTTP/1.1", "Content-Type: application/x-www-form-urlencoded", "a=1"]),
        ("PUT {} a b", [("content-type", "text/plain")], ["Content-Type: text/plain", "a b"]),
        ("POST {}", [], ["Content-Length: 0"]),
    ],
)
async def test_a_probe_sends_its_method_and_body(nursery, text, headers, lines):
    url, requests = await serve(nursery, b"HTTP/1.0 201 Created\r\n\r\n")
    assert await Browser(60, headers).request(ProbedPage.parse(text.replace("{}", f"{url}/x"))) == Response(201)
    assert set(lines) <= set(requests[0])


async def test_the_cookies_of_an_error_are_noted_for_masking(nursery):
    url, _ = await serve(nursery, b"HTTP/1.0 500 no\r\nSet-Cookie: sid=new; Path=/\r\n\r\n")
    browser = Browser(60)
    assert await browser.request(ProbedPage(url)) == Response(500, "HTTP 500 no")
    assert browser.received_cookies == {"sid=new"}

"""The probe of an application's endpoint."""

from http.server import BaseHTTPRequestHandler, HTTPServer
from threading import Thread

import pytest
import trio

from trivet_deploy.drills.application.probe import request

pytestmark = pytest.mark.long


@pytest.mark.parametrize(("body", "error"), [(b"whole", ""), (b"wh", "the response ended 3 bytes early")])
def test_only_a_complete_response_is_a_success(body: bytes, error: str) -> None:
    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.wfile.write(b"HTTP/1.0 200 OK\r\nContent-Length: 5\r\n\r\n" + body)

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        Thread(target=server.handle_request, daemon=True).start()
        assert trio.run(request, f"http://127.0.0.1:{server.server_port}/", 30) == error

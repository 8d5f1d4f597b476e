"""A web service that counts its visits in the key `visits`.

GET /visit counts one. GET /audit fails unless the cluster has exactly the visits that this service has confirmed.
"""

import os
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, HTTPServer

from trivet_client import ClientError
from trivet_client.sync import ClusterClient

# A request waits for the failover. With synchronous replication, the client then runs its INCR exactly once.
cluster = ClusterClient.from_url(
    os.environ["REDIS_URL"], password=os.environ.get("REDIS_PASSWORD") or None, retry_timeout_s=60
)


class Visits(BaseHTTPRequestHandler):
    confirmed = int(cluster.get("visits") or 0)

    def do_GET(self) -> None:
        try:
            status = self.answer()
        except ClientError:
            status = HTTPStatus.SERVICE_UNAVAILABLE
        self.send_response(status)
        self.end_headers()

    def answer(self) -> HTTPStatus:
        if self.path == "/visit":
            cluster.incr("visits")
            Visits.confirmed += 1
            return HTTPStatus.OK
        if self.path == "/audit":
            return HTTPStatus.OK if int(cluster.get("visits") or 0) == Visits.confirmed else HTTPStatus.CONFLICT
        return HTTPStatus.NOT_FOUND


HTTPServer(("", 8000), Visits).serve_forever()

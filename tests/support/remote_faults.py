"""A client of the HTTP interface for faults."""

import contextlib
import http.client
import json
from urllib.parse import urlsplit


class FaultsClient:
    def __init__(self, url):
        self.url = url

    def send(self, method, path, body=None, headers=None):
        """Return the status and the answer. A dict is sent as JSON, and any other body as it is."""
        url = urlsplit(self.url)
        with contextlib.closing(http.client.HTTPConnection(url.hostname, url.port, timeout=120)) as connection:
            connection.request(
                method, url.path + path, json.dumps(body) if isinstance(body, dict) else body, headers or {}
            )
            response = connection.getresponse()
            return response.status, json.load(response)

    def ask(self, method, path, body=None):
        status, answer = self.send(method, path, body)
        assert status == 200, answer
        return answer

    def begin(self, name, **arguments):
        return self.ask("POST", f"/faults/{name}", arguments)

    def heal(self, fault):
        return self.ask("DELETE", f"/faults/{fault['id']}")

    @contextlib.contextmanager
    def during(self, name, **arguments):
        yield (fault := self.begin(name, **arguments))
        self.heal(fault)

    def servers(self, field, key=None):
        return [each[field] for each in self.ask("GET", f"/topology?key={key}" if key else "/topology")["servers"]]

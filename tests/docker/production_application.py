"""An application for test_production.py, in a container: production_application.py FORM PASSWORD HOST HOST HOST

For each host and each of three lists, a thread appends unique values. The application answers each line of its input,
a JSON array with a method's name and its arguments, by a line of JSON.
"""

import contextlib
import itertools
import json
import socket
import ssl
import sys
import threading
import urllib.request

from trivet_client import ClientError
from trivet_client.sync import Client, ClusterClient

# One key of each shard.
KEYS = ("a", "b", "c")


class Application:
    def __init__(self, form, password, *hosts):
        self.password = password
        self.form, self.hosts = form, hosts
        self.connect()
        self.acknowledged = {(host, key): [] for host in hosts for key in KEYS}
        self.threads = [threading.Thread(target=self._write, args=each, daemon=True) for each in self.acknowledged]
        self.stopping = threading.Event()

    def connect(self, authorities=None):
        """Use new clients from now on, with TLS if there are `authorities`."""
        self.tls = authorities and ssl.create_default_context(cadata=authorities)
        kind, port = (ClusterClient, 7001) if self.form == "cluster" else (Client, 6379)
        self.clients = {host: self._client(kind, host, port) for host in self.hosts}

    def _client(self, kind, host, port, **options):
        url = f"{'rediss' if self.tls else 'redis'}://:{self.password}@{host}:{port}"
        return kind.from_url(url, decode_responses=True, tls=self.tls, **options)

    def answers_without_tls(self, host, port):
        with socket.create_connection((host, port), 60) as sock, contextlib.suppress(ConnectionResetError):
            sock.sendall(b"PING\r\n")
            return sock.recv(1) == b"-"
        return False

    def _write(self, host, key):
        for number in itertools.count():
            with contextlib.suppress(ClientError):
                self.clients[host].rpush(key, f"{host} {number}")
                self.acknowledged[host, key].append(f"{host} {number}")
            if self.stopping.wait(0.3):
                return

    def start(self):
        for thread in self.threads:
            thread.start()

    def stop(self):
        self.stopping.set()
        for thread in self.threads:
            thread.join()

    def counts(self, *hosts):
        return [len(self.acknowledged[host, key]) for host in hosts for key in KEYS]

    def damage(self, host):
        """Return how many acknowledged values are missing, and how many values are there twice."""
        expected = {(key, value) for (_, key), values in self.acknowledged.items() for value in list(values)}
        found = [(key, value) for key in KEYS for value in self.clients[host].lrange(key, 0, -1)]
        return [len(expected - set(found)), len(found) - len(set(found))]

    def flush(self, host):
        self.clients[host].flushall()

    def ask(self, host, port, *request):
        with self._client(Client, host, port, protocol=2) as client:
            return client.execute(*request)

    def metrics(self, host):
        with urllib.request.urlopen(f"http://{host}:9121/metrics", timeout=60) as response:
            return response.read().decode()


if __name__ == "__main__":
    application = Application(*sys.argv[1:])
    for line in sys.stdin:
        method, *arguments = json.loads(line)
        try:
            answer = {"result": getattr(application, method)(*arguments)}
        except (ClientError, OSError) as error:
            answer = {"error": repr(error)}
        sys.stdout.write(json.dumps(answer) + "\n")

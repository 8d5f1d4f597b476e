"""`trivet proxy` as a process, and clients that never retry."""

import socket
import sys

import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from tests.support.processes import HOST, ServerProcess, free_port, start_sentinel
from tests.support.tunnels import encoded
from trivet_deploy.calls import replies_from
from trivet_wire.reply_parsing import info_fields


def start_proxy(directory, sentinel_ports, *options, python=(sys.executable,)):
    port = free_port()
    sentinels = " ".join(f"{HOST}:{each}" for each in sentinel_ports)
    command = [*python, "-m", "trivet_proxy", "--port", str(port), "--sentinels", sentinels, *options]
    proxy = ProxyProcess(command, port, directory / str(port))
    proxy.start()
    return proxy


def start_sentinel_of(directory, port, *lines):
    return start_sentinel(directory, f"sentinel monitor mymaster {HOST} {port} 1", *lines)


class ProxyProcess(ServerProcess):
    """start() does not wait for a primary."""

    def info(self):
        return info_fields(self.call("PROXY", "INFO", timeout_s=5))

    def client(self, **options):
        return redis.Redis(**{"port": self.port, "socket_timeout": 60, "retry": Retry(NoBackoff(), 0), **options})

    def connect(self):
        return Line(self.port)

    def _answers(self):
        try:
            return bool(self.info())
        except OSError:
            return False


class Line:
    """One connection. Requests are written as for encoded()."""

    def __init__(self, port):
        self.sock = socket.create_connection((HOST, port), 60)
        self.replies = replies_from(self.sock)

    def write(self, lines):
        self.sock.sendall(encoded(lines))

    def send(self, lines):
        self.write(lines)
        return [next(self.replies) for _ in lines.split(";")]

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.sock.close()

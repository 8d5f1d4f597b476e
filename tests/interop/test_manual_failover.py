"""CLUSTER FAILOVER between two processes, while clients write."""

import os
import socket
import subprocess
import sys
import threading
from pathlib import Path

import pytest

from tests.support.cluster_processes import PATIENT, is_in_sync, nodes
from tests.support.clusters import form_cluster
from tests.support.processes import ServerProcess, read_reply, wait_until
from tests.support.tools import install_apart
from trivet_wire.connection import ErrorReply, encode_request

pytestmark = pytest.mark.long

_WRITERS = 4
# It prints the job that it has taken.
_WORKER = """
import sys, redis
client = redis.RedisCluster(sys.argv[1], int(sys.argv[2]))
if sys.argv[3] == "list":
    print(client.blpop("jobs")[1].decode())
else:
    print(client.xreadgroup("workers", "ada", {"entries": ">"}, block=0)[0][1][0][1][b"job"].decode())
"""


class Writer(threading.Thread):
    """Counts up a key until the node redirects it. `count` is the last reply."""

    def __init__(self, server: ServerProcess, key: str) -> None:
        super().__init__()
        self.server = server
        self.key = key
        self.count = 0
        self.last_reply = ""

    def run(self) -> None:
        with socket.create_connection(self.server.address, 20) as connection:
            while True:
                connection.sendall(encode_request(("INCR", self.key)))
                reply = read_reply(connection)
                if isinstance(reply, ErrorReply):
                    self.last_reply = str(reply)
                    return
                self.count = int(reply)


def test_no_acknowledged_write_is_lost(tmp_path: Path) -> None:
    with nodes(tmp_path, 2, *PATIENT) as (primary, replica):
        form_cluster([primary, replica], replicas=1)
        writers = [Writer(primary, f"key:{number}") for number in range(_WRITERS)]
        for writer in writers:
            writer.start()
        wait_until(lambda: all(writer.count > 100 for writer in writers), 20, "the writers are at work")
        assert replica.call("CLUSTER", "FAILOVER") == b"OK"
        for writer in writers:
            writer.join(20)
            assert writer.last_reply.startswith("MOVED"), writer.last_reply
            assert replica.call("GET", writer.key) == str(writer.count).encode()
        wait_until(lambda: primary.call("ROLE")[0] == b"slave" and is_in_sync(primary), 10, "the roles are exchanged")
        events = [step[3] for step in primary.call("CLUSTER", "TIMELINE")[0][-1]]
        assert events == [b"failover-requested", b"writes-paused", b"voted", b"promoted", b"demoted"]


@pytest.mark.release
@pytest.mark.parametrize("kind", ["list", "stream"])
def test_a_worker_of_redis_py_6_outlasts_the_stop_of_its_primary(tmp_path, kind):
    """That version ends at an UNBLOCKED."""
    variables = os.environ | {"PYTHONPATH": str(install_apart("redis==6.2.0"))}
    with nodes(tmp_path, 2, *PATIENT, "--shutdown-on-sigterm", "failover") as (primary, replica):
        form_cluster([primary, replica], replicas=1)
        assert primary.call("XGROUP", "CREATE", "entries", "workers", "$", "MKSTREAM") == b"OK"
        command = [sys.executable, "-c", _WORKER, *map(str, primary.address), kind]
        with subprocess.Popen(command, env=variables, stdout=subprocess.PIPE, text=True) as worker:
            try:
                wait_until(lambda: b"blocked_clients:1" in primary.call("INFO"), 60, "the worker waits")
                primary.process.terminate()
                wait_until(lambda: worker.poll() or b"blocked_clients:1" in replica.call("INFO"), 60, "it waits again")
                replica.call("RPUSH", "jobs", "tea")
                replica.call("XADD", "entries", "*", "job", "tea")
                assert worker.communicate(timeout=60)[0] == "tea\n"
            finally:
                worker.kill()

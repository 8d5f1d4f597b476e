"""Sessions on a TestNode, and on a node that runs as a process."""

import io
import socket

from tests.support.node import TestNode
from tests.support.processes import read_replies
from trivet_node.server.persistence.aof_loading import AofLoader

UNKNOWN = "NOSESSION This node does not know the session. Its requests may have run"


def opened(node, options=""):
    connection = node.connect()
    return connection, connection.run(f"RECEIPTS OPEN {options}")


def resume(node, session, received, sent):
    return node.connect().call("RECEIPTS", "RESUME", session, received, sent)


def pass_time(node, milliseconds):
    node.server.stopwatch.clock.time_us += milliseconds * 1000
    while node.tick(milliseconds):
        milliseconds = 0


def loaded(file):
    node = TestNode()
    loader = AofLoader(node.server, "file", io.BytesIO(file).read)
    while loader.step(100):
        pass
    return node


def write_in_session(node, second_key="a"):
    """Increment `a` and another key in one pipeline of a new session, and return its ID."""
    with socket.create_connection(node.address, 30) as connection:
        connection.sendall(f"RECEIPTS OPEN\r\nINCR a\r\nINCR {second_key}\r\n".encode())
        return read_replies(connection, 3)[0]


def load_in_session(node, result=7):
    """Load a script that returns `result` in a new session, and return its SHA-1."""
    with socket.create_connection(node.address, 30) as connection:
        connection.sendall(f"RECEIPTS OPEN\r\nSCRIPT LOAD 'return {result}'\r\n".encode())
        return read_replies(connection, 2)[1]

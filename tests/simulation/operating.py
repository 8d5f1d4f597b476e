"""What tests do with a simulated system: requests, writers, and the times of events."""

import contextlib

import pytest

from trivet_deploy.servers.simulated_host.clients import NoReply
from trivet_wire.connection import ErrorReply, encode_request

# The first of up to three shards has the slot of this key.
KEY = "b"
# A few messages cross the network within this time, also for a new connection.
MESSAGES_MS = 10
# An idle node does its periodic work once in this time.
TICK_MS = 250


def between(earliest_ms, latest_ms):
    """Return what equals each time from `earliest_ms` until some messages after `latest_ms`."""
    # Servers round their clocks down to a millisecond.
    first, last = earliest_ms - 1, latest_ms + MESSAGES_MS
    return pytest.approx((first + last) / 2, abs=(last - first) / 2)


def at(time_ms):
    return between(time_ms, time_ms)


def logged_at(machine, text):
    """Return the times of the machine's log lines that contain `text`."""
    return [line.time_ms for line in machine.world.timeline if line.source == machine.name and text in line.text]


def promoted_at(node):
    return logged_at(node, "role: a replica has become a primary")


def run_until_logged(system, machine, text):
    """Run until the machine logs `text` once more, and return the time of that line."""
    count = len(logged_at(machine, text))
    system.expect(lambda: len(logged_at(machine, text)) > count, f"{machine.name} to log {text!r}")
    return logged_at(machine, text)[count]


def run_until_info(system, node, **fields):
    def has_fields():
        found = system.info(node)
        return all(found.get(name) == text for name, text in fields.items())

    assert system.world.run_until(has_fields, 30_000, 50), f"{node.name} has not reported {fields}"


def demand(system, server, *request):
    assert system.call(server, *request) == b"OK"


def configure(system, nodes, *settings):
    for node in nodes:
        demand(system, node, "CONFIG", "SET", *settings)


def send(system, server, *requests):
    """Send requests in one piece. Return a list that gets each reply, as a pair with the time of its arrival."""
    replies = []

    async def exchange():
        async with system.operator.connection(server) as connection:
            await connection.send(b"".join(map(encode_request, requests)))
            for _ in requests:
                reply = await connection.receive()
                replies.append((reply, system.world.now_ms))

    system.operator.begin(exchange())
    return replies


def pipeline(system, server, *requests):
    """Send requests in one piece, and run until all replies are there. Return these."""
    replies = send(system, server, *requests)
    system.expect(lambda: len(replies) == len(requests), "the replies")
    return [reply for reply, _ in replies]


class Counter:
    """A client that increments KEY on one node all the time. It has the `acknowledged` values, and the `errors`."""

    def __init__(self, system, node):
        self.acknowledged = []
        self.errors = []
        system.operator.begin(self._count(system.operator, node))

    @property
    def has_ended(self):
        """Whether the node has said that it is no primary."""
        return any(error.startswith(("MOVED", "READONLY")) for error in self.errors[-1:])

    async def _count(self, machine, node):
        while not self.has_ended:
            reply = NoReply("the connection has failed")
            with contextlib.suppress(OSError):
                async with machine.connection(node) as connection:
                    while not isinstance(answer := await connection.call("INCR", KEY), ErrorReply):
                        self.acknowledged.append(answer)
                    reply = answer
            self.errors.append(str(reply))
            await machine.sleep(MESSAGES_MS)

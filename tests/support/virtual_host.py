"""A `Host` for unit tests of the client's core, with a virtual clock and connections in memory."""

import heapq
import itertools
import math
import random

import hiredis

from trivet_client.core.deadline import Stalls
from trivet_client.core.machine import Machine

# The longest delay of bytes in one direction.
DELAY_S = 0.002


def encode(reply):
    if isinstance(reply, Exception):
        return f"-{reply}\r\n".encode()
    if isinstance(reply, list):
        return b"*%d\r\n%b" % (len(reply), b"".join(map(encode, reply)))
    return b":%d\r\n" % reply if isinstance(reply, int) else b"$%d\r\n%b\r\n" % (len(reply), reply)


class Socket:
    """A connection. After a close by either side, the server reads no further request."""

    def __init__(self, host, link):
        self.host, self.link = host, link
        self.requests = hiredis.Reader()
        self.is_open = True
        self._arrives_at = {"request": 0, "reply": 0}
        self.on_request = None

    def request(self, data):
        self._transmit("request", data, self._arrive)

    def reply(self, reply):
        self._transmit("reply", encode(reply), self._receive)

    def _transmit(self, direction, data, receive):
        if not self.is_open:
            return
        cut = self.host.rng.randint(0, 4 * len(data))
        for piece in filter(None, (data[:cut], data[cut:])):
            self._later(direction, receive, piece)

    def _later(self, direction, *action):
        time = max(self._arrives_at[direction], self.host.time + self.host.rng.random() * DELAY_S)
        self._arrives_at[direction] = time
        self.host.at(time, *action)

    def _arrive(self, data):
        self.requests.feed(data)
        self.on_request()

    def _receive(self, data):
        if not self.link.is_closed:
            self.link.received(data)


class VirtualHost:
    """`accept(socket)` returns whether a server listens at the address of the socket's link."""

    def __init__(self, seed, source, options, accept):
        self.rng = random.Random(seed)
        self.time = 0.0
        self.sockets = {}
        self.events = []
        self._accept = accept
        self._agenda = []
        self._numbers = itertools.count()
        self._tick_at = math.inf
        self.stalls = Stalls()
        self.machine = Machine(self, source, options, self.rng)

    def at(self, time, function, *arguments):
        heapq.heappush(self._agenda, (max(time, self.time), next(self._numbers), function, arguments))

    def after(self, delay_s, *action):
        self.at(self.time + delay_s, *action)

    def run(self, duration_s, until=lambda: False):
        end = self.time + duration_s
        while not until():
            if not self._agenda or self._agenda[0][0] > end:
                self.time = end
                return
            time, _, function, arguments = heapq.heappop(self._agenda)
            self.time = max(self.time, time)
            function(*arguments)

    def complete(self, job):
        """Run the job, and return how many seconds it took."""
        started_at = self.time
        job.start(self.machine)
        self.run(60, lambda: job.is_done)
        assert job.is_done
        return self.time - started_at

    def now(self):
        return self.time

    def connect(self, link):
        self.after(DELAY_S, self._open, link)

    def fetch_credentials(self, options, on_end):
        """Here the function returns its duration in seconds, and its result."""
        duration_s, result = options.credentials()
        self.after(duration_s, on_end, result)
        return lambda: None

    def disconnect(self, link):
        if link in self.sockets:
            self.sockets.pop(link).is_open = False

    def flush_soon(self, link):
        self.after(0, self._flush, link)

    def read_now(self, link):
        """Links get their bytes at the moment of arrival."""

    def tick_by(self, time):
        if time < self._tick_at:
            self._tick_at = time
            self.at(time, self._tick, time)

    def wake(self, waiter):
        self.after(0, waiter)

    def run_in_background(self, job):
        job.start(self.machine)

    def report(self, event):
        self.events.append(event)

    def _open(self, link):
        if link.is_closed:
            return
        socket = self.sockets[link] = Socket(self, link)
        if self._accept(socket):
            link.connected()
        else:
            link.close(ConnectionRefusedError("refused"))

    def _flush(self, link):
        while link in self.sockets and (data := link.take_output()):
            self.sockets[link].request(data)

    def _tick(self, time):
        if time == self._tick_at and not self.machine.is_closed:
            self._tick_at = math.inf
            self.machine.tick()

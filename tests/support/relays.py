"""The relays of a proxy before a real engine, without sockets and in virtual time."""

from tests.support.node import TestNode, parse_replies
from trivet_proxy.machine.proxy import Proxy
from trivet_proxy.machine.relay import Relay
from trivet_proxy.machine.state import UP, WANTED
from trivet_wire.addresses import Address
from trivet_wire.quoting import split_words
from trivet_wire.replies import encode_command
from trivet_wire.requests import RequestParser

NO_RECEIPTS = {b"RECEIPTS": b"-ERR unknown command 'RECEIPTS'\r\n"}


def encoded(lines):
    """Return requests that are written as in redis-cli, and separated by semicolons."""
    return b"".join(encode_command(split_words(line.encode())) for line in lines.split(";"))


class Scene:
    """A proxy and its primary. The links break once, when `budget` bytes have passed in both directions.

    The primary answers the commands in `errors` with these bytes. If it `is_frozen`, it only accepts links.
    """

    def __init__(self, budget=-1, errors=()):
        self.node, self.budget, self.errors = TestNode(), budget, dict(errors)
        self.is_frozen = False
        self.proxy = Proxy("1", "mymaster", 0)
        self.proxy.follow(Address("127.0.0.1", 1))
        self.clients = []

    def connect(self, is_outsider=False):
        self.clients.append(Client(self, Relay(self.proxy, "client", is_outsider)))
        return self.clients[-1]

    def break_links(self):
        for client in self.clients:
            if client.relay.link == UP:
                client.relay.broken()

    def wait(self, milliseconds):
        """Move the clock, and tick as the driver does."""
        self.proxy.now_ms += milliseconds
        for client in self.clients:
            if client.relay.id in self.proxy.timed:
                client.relay.tick()
        self.settle()

    def settle(self):
        while sum(client.exchange() for client in self.clients):
            if self.budget == 0:
                self.budget = -1
                self.break_links()

    def passed(self, data):
        if self.budget >= 0:
            data = data[: self.budget]
            self.budget -= len(data)
        return data


class Client:
    def __init__(self, scene, relay):
        self.scene, self.relay, self.link = scene, relay, None

    def write(self, lines):
        """Give the relay requests, but let nothing pass its link yet."""
        self.relay.from_client(encoded(lines))

    def send(self, lines):
        self.write(lines)
        return self.read()

    def read(self):
        """Return what the client has received once nothing moves any more."""
        self.scene.settle()
        output = b"".join(self.relay.to_client)
        self.relay.to_client.clear()
        return parse_replies(output)

    def exchange(self):
        """Carry out what the relay asks for. Return whether anything has happened."""
        relay, scene = self.relay, self.scene
        if relay.drops_link:
            relay.drops_link = False
            if self.link is not None:
                self._forward()
                scene.node.disconnect(self.link)
            self.link = None
        if relay.link == WANTED:
            self.link = scene.node.connect()
            relay.connected()
            return True
        if relay.link != UP or scene.is_frozen:
            return False
        has_requests = bool(relay.to_primary)
        replies = scene.passed(self.link.read_bytes() + self._forward())
        if replies:
            relay.from_primary(replies)
        return has_requests or bool(replies)

    def _forward(self):
        parser = RequestParser()
        parser.feed(b"" if self.scene.is_frozen else self.scene.passed(b"".join(self.relay.to_primary)))
        self.relay.to_primary.clear()
        errors = self.scene.errors
        return b"".join(errors.get(each[0]) or self.link.send_request(*each) for each in iter(parser.next, None))

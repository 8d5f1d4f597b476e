"""The tunnels of a proxy before a real engine, without sockets and in virtual time."""

from tests.support.node import parse_replies
from tests.support.replication import ReplicationNode, synchronized
from trivet_node.server import output
from trivet_node.server.connections.lifecycle import remove_client
from trivet_proxy.machine.link import UP, WANTED
from trivet_proxy.machine.proxy import Proxy
from trivet_proxy.machine.tunnel import Tunnel
from trivet_wire.addresses import Address
from trivet_wire.quoting import split_words
from trivet_wire.replies import encode_command
from trivet_wire.requests import RequestParser

NO_RECEIPTS = {b"RECEIPTS": b"-ERR unknown command 'RECEIPTS'\r\n"}
NO_BOOKMARKS = {b"RECEIPTS BOOKMARKS": b"-ERR unknown subcommand 'BOOKMARKS'\r\n"}
UNKNOWN = "OUTCOMEUNKNOWN The proxy has lost the reply. The request may have run."


def encoded(lines):
    """Return requests that are written as in redis-cli, and separated by semicolons."""
    return b"".join(encode_command(split_words(line.encode())) for line in lines.split(";"))


class Scene:
    """A proxy and its primary. The links break once, when `budget` bytes have passed in both directions.

    The primary answers the commands in `errors` with these bytes. If it `is_frozen`, it only accepts links.
    """

    def __init__(self, budget=-1, errors=(), **settings):
        self.node, self.budget, self.errors = ReplicationNode("a", **settings), budget, dict(errors)
        self.settings, self.replication, self.on_budget = settings, None, self.break_links
        self.is_frozen = self.is_synchronous = False
        self.proxy = Proxy("1", "mymaster", 0)
        self.proxy.follow(Address("127.0.0.1", 1))
        self.clients = []

    def connect(self, is_remote=False):
        self.clients.append(Client(self, Tunnel(self.proxy, "client", is_remote)))
        return self.clients[-1]

    def break_links(self):
        for client in self.clients:
            if client.tunnel.link.status == UP:
                client.tunnel.broken()

    def add_replica(self):
        """From now on, the nodes claim to be synchronous, and no output leaves before a replica has the writes."""
        self.is_synchronous = True
        replica = ReplicationNode(chr(ord(self.node.name) + 1), **self.settings)
        replica.advance(self.node.keyspace.now_ms - replica.keyspace.now_ms)
        self.replication = synchronized(replica, self.node)

    def fail_over(self):
        """Promote the replica. The proxy has no primary until recover()."""
        self.replication.pump()
        self.replication.cut()
        self.node, self.replication = self.replication.replica, None
        self.node.run("REPLICAOF NO ONE")
        self.interrupt()

    def interrupt(self):
        """Break all links, and leave the proxy without a primary until recover()."""
        self.proxy.primary = None
        self.break_links()

    def recover(self):
        self.proxy.follow(Address("127.0.0.1", ord(self.node.name)))
        for client in self.clients:
            if not client.tunnel.is_closed:
                client.tunnel.primary_changed()
        self.settle()

    def end_burst(self):
        output.prepare(self.node.server)
        self.node.remove_closed_clients()
        if self.replication is not None:
            self.replication.pump()

    def wait(self, milliseconds, checks_all=True):
        """Move the clock, and tick as the drivers do."""
        self.proxy.now_ms += milliseconds
        self.node.tick(milliseconds)
        if self.replication is not None:
            self.replication.replica.advance(milliseconds)
        for client in self.clients:
            if checks_all:
                client.tunnel.check_lateness()
            if client.tunnel.id in self.proxy.expecting:
                client.tunnel.check_new_lateness()
            if client.tunnel.id in self.proxy.timed:
                client.tunnel.tick()
        self.settle()

    def settle(self):
        for _ in range(10_000):
            if not sum(client.exchange() for client in self.clients):
                return
            if self.budget == 0:
                self.budget = -1
                self.on_budget()
        raise AssertionError("the proxy and the node talk for ever")

    def passed(self, data):
        if self.budget >= 0:
            data = data[: self.budget]
            self.budget -= len(data)
        return data


class Client:
    def __init__(self, scene, tunnel):
        self.scene, self.tunnel, self.link = scene, tunnel, None
        # The proxy's end of `link`.
        self._near_end = tunnel.link

    def write(self, lines):
        """Give the tunnel requests, but let nothing pass its link yet."""
        self.tunnel.from_client(encoded(lines))

    def send(self, lines):
        self.write(lines)
        return self.read()

    def read(self):
        """Return what the client has received once nothing moves any more."""
        self.scene.settle()
        data = b"".join(self.tunnel.to_client)
        self.tunnel.to_client.clear()
        return parse_replies(data)

    def exchange(self):
        """Carry out what the tunnel asks for. Return whether anything has happened."""
        tunnel, scene = self.tunnel, self.scene
        if self._near_end is not tunnel.link:
            if self.link is not None:
                self._forward()
                remove_client(self.link.engine.server, self.link.client)
            self.link, self._near_end = None, tunnel.link
        if tunnel.link.status == WANTED:
            self.link = scene.node.connect()
            tunnel.connected()
            return True
        if tunnel.link.status != UP or scene.is_frozen or not tunnel.reads_link():
            return False
        has_requests = bool(tunnel.link.output)
        replies = self.link.read_bytes() + self._forward()
        scene.end_burst()
        if scene.is_synchronous:
            replies = replies.replace(b"$5\r\nasync\r\n", b"$4\r\nsync\r\n")
        replies = scene.passed(replies + self.link.read_bytes())
        if replies:
            tunnel.from_primary(replies)
        return has_requests or bool(replies)

    def _forward(self):
        parser = RequestParser()
        parser.feed(b"" if self.scene.is_frozen else self.scene.passed(b"".join(self._near_end.output)))
        self._near_end.output.clear()
        errors = self.scene.errors
        return b"".join(
            errors.get(each[0]) or errors.get(b" ".join(each[:2])) or self.link.send_request(*each)
            for each in iter(parser.next, None)
        )


def lose_reply(client, request):
    """Let the primary run a request, and break the link before the reply."""
    client.write(request)
    client.link.send(b"".join(client.tunnel.link.output))
    client.scene.break_links()

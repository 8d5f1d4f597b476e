"""A relay before a real engine."""

import pytest

from tests.support.node import TestNode, parse_replies
from trivet_proxy.machine.proxy import Proxy
from trivet_proxy.machine.relay import UP, WANTED, Relay
from trivet_wire.addresses import Address
from trivet_wire.replies import encode_command
from trivet_wire.requests import RequestParser


class Scene:
    """One client. The link breaks once, when `budget` bytes have passed in both directions."""

    def __init__(self, budget=-1, has_receipts=True, is_outsider=False):
        self.node, self.budget, self.has_receipts = TestNode(), budget, has_receipts
        self.proxy = Proxy("1", "mymaster", 0)
        self.proxy.follow(Address("127.0.0.1", 1))
        self.relay = Relay(self.proxy, "client", is_outsider)

    def send(self, lines):
        relay = self.relay
        relay.from_client(b"".join(encode_command(line.encode().split()) for line in lines.split(";")))
        while relay.link == WANTED or (relay.link == UP and relay.to_primary):
            if relay.link == WANTED:
                self.link = self.node.connect()
                relay.to_primary.clear()
                relay.connected()
            parser = RequestParser()
            parser.feed(self._passed(b"".join(relay.to_primary)))
            relay.to_primary.clear()
            relay.from_primary(self._passed(b"".join(map(self._run, iter(parser.next, None)))))
            if self.budget == 0:
                self.budget = -1
                relay.broken()
        output = b"".join(relay.to_client)
        relay.to_client.clear()
        return parse_replies(output)

    def _passed(self, data):
        if self.budget >= 0:
            data = data[: self.budget]
            self.budget -= len(data)
        return data

    def _run(self, request):
        if request[0] == b"RECEIPTS" and not self.has_receipts:
            return b"-ERR unknown command\r\n"
        return self.link.send_request(*request)


WORK = [
    "HELLO 3 SETNAME a;SELECT 1;GET n;INCR n;GET n;INCR n;RPUSH l x;BLPOP l 0;CLIENT GETNAME",
    "MULTI;INCR n;GET n;SELECT 2;INCR n;EXEC;GET n;MULTI;NOSUCH;INCR n;EXEC;GET n",
    "CLIENT REPLY SKIP;INCR n;INCR n;SUBSCRIBE a b;PING;UNSUBSCRIBE;INCR n;RESET;GET n",
]


def _without_id(replies):
    return [reply | {b"id": 0} if isinstance(reply, dict) else reply for reply in replies]


@pytest.mark.long
@pytest.mark.parametrize("has_receipts", [True, False])
@pytest.mark.parametrize("work", WORK)
def test_a_break_at_any_byte_changes_no_reply(work, has_receipts):
    whole = Scene(10**6, has_receipts)
    expected = _without_id(whole.send(work))
    for budget in range(1, 10**6 - whole.budget):
        scene = Scene(budget, has_receipts)
        replies = _without_id(scene.send(work))
        assert not (has_receipts and scene.relay.is_closed), budget
        assert replies == (expected[: len(replies)] if scene.relay.is_closed else expected), budget
        assert scene.node.keyspace.dirty <= whole.node.keyspace.dirty, budget


def test_a_break_after_watch_aborts_one_transaction():
    scene = Scene()
    scene.send("WATCH n")
    scene.relay.broken()
    assert scene.send("MULTI;INCR n;EXEC;MULTI;INCR n;EXEC")[2::3] == [None, [1]]


def test_held_requests_fail_after_the_hold_timeout():
    scene = Scene()
    scene.proxy.primary = None
    assert scene.send("INCR n;GET n") == []
    scene.proxy.now_ms = scene.proxy.hold_timeout_ms
    scene.relay.tick()
    assert b"".join(scene.relay.to_client).count(b"-MASTERDOWN") == 2


def test_an_outsider_is_refused_if_the_primary_has_no_password():
    assert Scene(is_outsider=True).send("GET n")[0].startswith("DENIED")

"""When the client calls the function `credentials`. The server is a model, and the clock is virtual."""

import math

import pytest

from tests.support.virtual_host import VirtualHost
from trivet_client import Address, AuthenticationError, ClusterUnavailable, CredentialsFailed, Options
from trivet_client.core.batch import Batch
from trivet_client.core.calls import CallMaker
from trivet_client.core.feeds import CHANNEL, Topic
from trivet_client.core.login import LONGEST_CALL_S, NoCredentials
from trivet_client.core.machine import Refresh
from trivet_client.core.sources import ClusterSource, FixedSource
from trivet_client.core.subscriber import Subscriber
from trivet_wire.reply_reader import ErrorReply

ADDRESSES = tuple(Address("node", port) for port in range(1, 7))
FAILURE = NoCredentials("credentials() raised OSError")


class Site:
    """A service that gives out `result`, and servers that accept `valid`. GET returns the connection's token."""

    def __init__(self, source):
        self.duration_s, self.result, self.valid = 0, ("app", "first"), {b"first"}
        self.calls, self.tokens = 0, {}
        self.host = VirtualHost(0, source, Options(credentials=self._credentials), self._accept)

    def get(self):
        call = CallMaker(self.host.machine.clustered).call(("GET", "k"))
        self.host.complete(Batch([call], self.host.machine.options))
        return call.outcome

    def disconnect(self):
        for link in list(self.host.sockets):
            link.close()

    def _credentials(self):
        self.calls += 1
        return self.duration_s, self.result

    def _accept(self, socket):
        def serve():
            while words := socket.requests.gets():
                socket.reply(self._reply(socket, words))

        socket.on_request = serve
        return True

    def _reply(self, socket, words):
        if b"AUTH" in words:
            if words[-1] not in self.valid:
                return ErrorReply("WRONGPASS")
            self.tokens[socket] = words[-1]
        if self.tokens[socket] not in self.valid:
            return ErrorReply("NOAUTH")
        node = [b"id", b"a", b"port", 1, b"role", b"master", b"health", b"online"]
        return [[b"slots", [0, 16383], b"nodes", [node]]] if words[0] == b"CLUSTER" else self.tokens[socket]


@pytest.fixture(params=["cluster", "server"])
def site(request):
    return Site(ClusterSource(ADDRESSES) if request.param == "cluster" else FixedSource(ADDRESSES[0]))


@pytest.mark.parametrize("duration_s", [1.3, 8])
def test_all_links_share_one_slow_call(site, duration_s):
    site.duration_s = duration_s
    assert site.get() == b"first"
    site.disconnect()
    assert (site.get(), site.calls) == (b"first", 1)


def test_a_failing_function_is_called_with_pauses_until_it_works(site):
    good, site.result = site.result, FAILURE
    error = site.get()
    assert isinstance(error, ClusterUnavailable) and str(FAILURE) in str(error)
    assert site.calls <= 10
    site.result = good
    assert site.get() == b"first"


def test_a_call_that_hangs_is_named_and_given_up(site):
    site.duration_s = math.inf
    subscriber, refresh = Subscriber(1), Refresh(1)
    subscriber.start(site.host.machine)
    subscriber.add([Topic(CHANNEL, b"news")])
    refresh.start(site.host.machine)
    for error in (site.get(), subscriber.error, *[refresh.failure] * site.host.machine.clustered):
        assert "credentials() has not returned" in str(error)
    subscriber.cancel()
    site.duration_s = 0
    site.host.run(LONGEST_CALL_S - 15)
    assert (site.get(), site.calls) == (b"first", 2)


def test_a_wrong_result_is_an_error_at_once_and_causes_no_flood(site):
    site.valid = set()
    assert isinstance(site.get(), AuthenticationError)
    assert site.host.time < 1
    while site.host.time < 10:
        assert isinstance(site.get(), AuthenticationError)
    assert site.calls <= 12


@pytest.mark.parametrize("disconnects", [True, False])
def test_an_expired_token_is_replaced(site, disconnects):
    site.get()
    site.result, site.valid = ("app", "second"), {b"second"}
    if disconnects:
        site.disconnect()
    assert (site.get(), site.calls) == (b"second", 2)


def test_an_open_link_gets_the_new_token_and_keeps_the_old_one_until_then():
    site = Site(FixedSource(ADDRESSES[0]))
    site.get()
    link = site.host.machine.nodes.at(ADDRESSES[0]).shared_link()
    site.result = ("app", "second")
    site.host.run(61)
    assert site.get() == b"first"
    assert CredentialsFailed("node:1 refuses the new result of credentials()") in site.host.events
    site.valid.add(b"second")
    site.host.run(61)
    assert (site.get(), site.calls, link.is_closed) == (b"second", 3, False)


def test_a_token_outlasts_an_outage_of_its_service(site):
    site.get()
    site.result = FAILURE
    site.host.run(200)
    site.disconnect()
    assert site.get() == b"first"
    assert 3 <= site.host.events.count(CredentialsFailed(str(FAILURE))) <= 12

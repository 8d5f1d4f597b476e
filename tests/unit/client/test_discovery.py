"""Searches for the topology, with model sentinels and a virtual clock."""

import math

import pytest

from tests.support.virtual_host import VirtualHost
from trivet_client.core.discovery import OLDER_EPOCHS_S
from trivet_client.core.machine import Refresh
from trivet_client.core.sources import SentinelSource
from trivet_client.errors import ClusterUnavailable
from trivet_client.options import Options
from trivet_wire.addresses import Address

ADDRESSES = tuple(Address("sentinel", port) for port in (1, 2, 3))
DOWN, HUNG = None, (0, math.inf)


class Sentinels:
    """`states` are DOWN or (epoch, delay), in the order of the first connections. The primary's port is the epoch."""

    def __init__(self, *states):
        self.states = states
        self.asked_at = {}
        self.host = VirtualHost(0, SentinelSource(ADDRESSES, "group", Options()), Options(), self._accept)

    def change(self, *states):
        self.states = states
        for link in list(self.host.sockets):
            link.close()

    def search(self):
        """Return the port of the primary, or the error."""
        job = Refresh(0)
        self.host.complete(job)
        return job.failure or self.host.machine.router.fetched.primaries[0].port

    def _accept(self, socket):
        self.asked_at.setdefault(socket.link.address, self.host.time)
        state = self.states[list(self.asked_at).index(socket.link.address)]
        socket.on_request = lambda: self._serve(socket, *state)
        return state is not DOWN

    def _serve(self, socket, epoch, delay_s):
        replies = {b"MASTER": [b"config-epoch", epoch], b"GET-MASTER-ADDR-BY-NAME": [b"node", epoch]}
        while words := socket.requests.gets():
            self.host.after(delay_s if words[0] == b"SENTINEL" else 0, socket.reply, replies.get(words[1], []))


def test_one_quick_answer_is_enough():
    sentinels = Sentinels((1, 0), (2, 0), (3, 0))
    assert sentinels.search() == 1
    assert len(sentinels.asked_at) == 1


@pytest.mark.parametrize(("state", "times"), [(HUNG, [0, 0.1, 0.2]), (DOWN, [0, 0, 0])])
def test_a_silent_server_costs_a_tenth_of_a_second_and_a_dead_one_nothing(state, times):
    sentinels = Sentinels(state, state, (3, 0))
    assert sentinels.search() == 3
    # The tenth follows the round trips of a new connection.
    assert list(sentinels.asked_at.values()) == pytest.approx(times, abs=0.02)


@pytest.mark.parametrize(("delay_s", "port"), [(0.25, 1), (0.5, 2)])
def test_the_first_answer_counts_even_if_it_is_late(delay_s, port):
    sentinels = Sentinels((1, delay_s), (2, 0.3), HUNG)
    assert sentinels.search() == port
    sentinels.host.run(0.5)
    assert sentinels.host.machine.router.fetched.primaries[0].port == port


def test_servers_that_owe_an_answer_are_asked_last():
    sentinels = Sentinels(HUNG, HUNG, (3, 0))
    sentinels.search()
    sentinels.host.run(0.3)
    assert all(sentinels.host.complete(Refresh(0)) < 0.02 for _ in range(10))


def test_the_error_names_each_server_with_its_cause():
    sentinels = Sentinels(DOWN, HUNG, DOWN)
    error = sentinels.search()
    assert isinstance(error, ClusterUnavailable)
    for address, cause in zip(sentinels.asked_at, ("refused", "no reply in time", "refused"), strict=True):
        assert f"{address}: {cause}" in str(error)


@pytest.mark.parametrize("outage", [(DOWN, DOWN, DOWN), (DOWN, (4, 0), DOWN)])
def test_an_older_epoch_is_passed_over_even_after_a_failed_search(outage):
    sentinels = Sentinels((5, 0))
    assert sentinels.search() == 5
    sentinels.change(*outage)
    assert isinstance(sentinels.search(), ClusterUnavailable)
    sentinels.change((5, 0.3), (4, 0), (4, 0))
    assert {sentinels.search() for _ in range(10)} == {5}


@pytest.mark.parametrize(("third", "wait_s"), [((1, 0), 0), (DOWN, OLDER_EPOCHS_S + 1)])
def test_sentinels_that_were_set_up_anew_are_accepted(third, wait_s):
    sentinels = Sentinels((5, 0))
    sentinels.search()
    sentinels.change((1, 0), (1, 0), third)
    assert "does not know the latest failover" in str(sentinels.search())
    sentinels.host.run(wait_s)
    assert sentinels.search() == 1

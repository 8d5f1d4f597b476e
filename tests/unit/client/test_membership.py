"""The client stays with its own cluster. The nodes are models, and the clock is virtual."""

import pytest

from tests.support.virtual_host import VirtualHost
from trivet_client import Address, ClusterUnavailable, Options, TopologyChanged
from trivet_client.core.batch import Batch
from trivet_client.core.calls import CallMaker
from trivet_client.core.machine import Refresh
from trivet_client.core.sources import SILENCE_S, ClusterSource
from trivet_wire.reply_reader import ErrorReply

DOWN, HUNG, LOADING = "down", "hung", "loading"


class Site:
    """Each cluster has one shard, whose first node is the primary. The reply to a write is the cluster's name."""

    def __init__(self, *url, seed=0):
        self.states, self.ids = {}, {}
        self.source = ClusterSource(tuple(Address("node", port) for port in url))
        self.open_shell(seed)

    def open_shell(self, seed=0):
        self.host = VirtualHost(seed, self.source, Options(), self._accept)

    def form(self, name, *ports, keeps_ids=True):
        for port in ports:
            self.states[port] = name, ports
            if not keeps_ids or port not in self.ids:
                self.ids[port] = b"%b-%d" % (name, port)

    def damage(self, state, *ports):
        self.states |= dict.fromkeys(ports, state)
        for link in list(self.host.sockets):
            link.close()

    def write(self):
        call = CallMaker(True).call(("SET", "k", "v"))
        self.host.complete(Batch([call], Options(retry_lost="safe")))
        return call.outcome

    def writes_between_searches(self):
        outcomes = set()
        for _ in range(8):
            outcomes.add(self.write())
            self.host.complete(Refresh(0))
        return outcomes

    def changes_of_cluster(self):
        return sum(event.is_new_cluster for event in self.host.events if isinstance(event, TopologyChanged))

    def _accept(self, socket):
        socket.on_request = lambda: self._serve(socket, socket.link.address.port)
        return self.states[socket.link.address.port] != DOWN

    def _serve(self, socket, port):
        while self.states[port] != HUNG and (words := socket.requests.gets()):
            socket.reply(ErrorReply("LOADING") if self.states[port] == LOADING else self._reply(port, words[0]))

    def _reply(self, port, command):
        name, ports = self.states[port]
        if command == b"SET":
            return name if port == ports[0] else ErrorReply(f"MOVED 7629 node:{ports[0]}")
        roles = dict.fromkeys(ports, b"replica") | {ports[0]: b"master"}
        nodes = [[b"id", self.ids[each], b"port", each, b"role", roles[each], b"health", b"online"] for each in ports]
        return [[b"slots", [0, 16383], b"nodes", nodes]]


@pytest.fixture
def site():
    site = Site(1)
    site.form(b"ours", 1, 2, 3)
    assert site.write() == b"ours"
    return site


def let_first_node_change_sides(site):
    site.form(b"ours", 2, 3)
    site.form(b"other", 1, 8, 9)
    site.host.complete(Refresh(0))


@pytest.mark.parametrize("keeps_ids", [True, False])
def test_neither_topologies_nor_redirections_lead_to_another_cluster(site, keeps_ids):
    site.form(b"ours", 2, 3)
    site.form(b"other", 8, 9, 1, keeps_ids=keeps_ids)
    assert site.writes_between_searches() == {b"ours"}
    assert site.changes_of_cluster() == 0


@pytest.mark.xfail(strict=True, reason="a request does not name the cluster that it is meant for")
def test_a_node_gets_no_write_in_another_cluster_before_the_next_search(site):
    site.form(b"ours", 2, 3)
    site.form(b"other", 1, 8, 9)
    assert site.write() == b"ours"


def test_one_known_node_is_enough_also_in_another_event_loop(site):
    let_first_node_change_sides(site)
    site.damage(HUNG, 3)
    site.open_shell()
    assert site.writes_between_searches() == {b"ours"}


@pytest.mark.parametrize("state", [DOWN, HUNG])
def test_the_client_outwaits_short_outages(site, state):
    let_first_node_change_sides(site)
    for _ in range(2):
        site.damage(state, 2, 3)
        site.host.after(SILENCE_S - 1, site.form, b"ours", 2, 3)
        assert site.write() == b"ours"
        site.host.run(2 * SILENCE_S)


@pytest.mark.parametrize("state", [LOADING, HUNG])
def test_the_id_of_a_node_that_has_left_unnoticed_proves_nothing(site, state):
    site.form(b"other", 8, 9, 1)
    site.damage(state, 2, 3)
    site.host.after(SILENCE_S - 1, site.form, b"ours", 2, 3)
    assert site.writes_between_searches() == {b"ours"}


def test_a_node_that_loads_still_answers(site):
    let_first_node_change_sides(site)
    site.damage(DOWN, 2)
    site.damage(LOADING, 3)
    assert isinstance(site.write(), ClusterUnavailable)
    assert "node:1: it belongs to another cluster" in str(site.host.machine.discovery.failure)


@pytest.mark.parametrize("state", [DOWN, HUNG])
def test_the_url_counts_again_when_all_known_nodes_are_gone(site, state):
    let_first_node_change_sides(site)
    site.damage(state, 2, 3)
    assert site.write() == b"other"
    assert site.host.time > SILENCE_S
    assert site.changes_of_cluster() == 1


@pytest.mark.parametrize("ports", [(1, 2, 3), (3, 2, 1), (2,), (8, 1)])
def test_a_cluster_that_is_made_anew_serves_at_once(site, ports):
    site.damage(DOWN, 1, 2, 3)
    site.form(b"new", *ports, keeps_ids=False)
    assert site.writes_between_searches() == {b"new"}
    assert site.host.time < 1
    assert site.changes_of_cluster() == 1


def test_most_nodes_can_be_replaced_between_two_searches(site):
    site.form(b"ours", 4, 5, 3)
    site.damage(DOWN, 1, 2)
    assert site.write() == b"ours"
    assert site.host.time < 1


@pytest.mark.parametrize("seed", range(6))
def test_a_new_client_takes_the_cluster_with_most_nodes_of_its_url(seed):
    site = Site(1, 2, 3, 4, seed=seed)
    site.form(b"other", 1, 8, 9)
    site.form(b"ours", 2, 3)
    site.damage(HUNG, 4)
    assert site.write() == b"ours"
    assert site.host.time < 1


def test_a_redirection_to_a_node_without_an_address_waits_for_the_failover(site):
    site.form(b"ours", 0, 1, 2, 3)
    site.states.pop(0)
    site.host.after(0.5, site.form, b"ours", 2, 1, 3)
    assert site.write() == b"ours"

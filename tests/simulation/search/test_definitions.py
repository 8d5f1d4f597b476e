"""All shards of a cluster come to have the same indexes and aliases."""

import pytest

from tests.simulation.failover_rules import voting_cluster
from tests.simulation.operating import configure, demand, pipeline
from tests.simulation.search.library import ALL, BY_YEAR, CREATE, EVERYTHING, SLOT, Library
from trivet_deploy.internal.selftest.operator import Operator
from trivet_deploy.internal.selftest.system import Deployment
from trivet_deploy.servers.simulated_host.servers import NODE_PORT
from trivet_node.cluster import messages, sending

pytestmark = pytest.mark.long

SHELVES = "FT.CREATE shelves PREFIX 1 book: SCHEMA shelf TAG"


def names_on(nodes):
    return [[entry.name for entry in node.server.search.catalog.entries() if entry.words] for node in nodes]


def test_any_node_changes_all_primaries_before_it_replies(library):
    first, second, third = library.replicas
    assert library.call(first, SHELVES) == b"OK"
    assert names_on(library.primaries) == [[b"books", b"shelves"]] * 3
    assert library.error(second, SHELVES) == "Index already exists"
    assert library.call(second, "FT.ALTER shelves SCHEMA ADD year NUMERIC") == b"OK"
    assert library.call(third, "FT.ALIASADD new shelves") == b"OK"
    assert library.call(first, "FT.SEARCH new '@year:[1901 1902]' NOCONTENT SORTBY year") == [2, *BY_YEAR[1:3]]
    assert library.call(second, "FT.DROPINDEX shelves") == b"OK"
    assert names_on(library.primaries) == [[b"books"]] * 3
    assert library.call(third, "FT.DROPINDEX books DD") == b"OK"
    library.world.run(10)
    assert [library.call(node, "DBSIZE") for node in library.system.nodes] == [0] * 6
    assert library.error(first, ALL) == "No such index books"


def test_of_concurrent_creations_one_succeeds(library):
    nodes = library.system.nodes
    creations = [library.ask(node, f"FT.CREATE same SCHEMA {node.name} TAG") for node in nodes]
    library.world.run(100)
    assert sorted(str(each.value) for each in creations) == ["Index already exists"] * 5 + ["b'OK'"]
    winner = nodes[[each.value for each in creations].index(b"OK")]
    for node in nodes:
        assert winner.name.encode() in node.server.search.catalog.resolve(b"same").words


def test_nothing_changes_while_a_shard_cannot_write(library):
    configure(library.system, library.primaries[2:], "min-replicas-to-write", 2)
    error = library.error(library.primaries[0], SHELVES)
    assert error == "CLUSTERDOWN Search needs all shards, but the node at 127.1.2.1:6379 refuses writes with NOREPLICAS"
    assert names_on(library.primaries) == [[b"books"]] * 3
    configure(library.system, library.primaries[2:], "min-replicas-to-write", 0)
    assert library.call(library.primaries[0], SHELVES) == b"OK"


def interrupt(library, command):
    """Send a change, and stop the last shard when the first has decided. Return the error."""
    decider, coordinator = library.primaries[:2]
    library.world.network.delays_us[coordinator.address] = 5000
    generation, change = decider.server.search.catalog.generation, library.ask(coordinator, command)
    assert library.world.run_until(lambda: decider.server.search.catalog.generation != generation, 100, 1)
    for node in library.system.shards[2]:
        node.kill()
    library.system.expect(lambda: change.is_done, "the reply")
    return str(change.value)


@pytest.mark.release
@pytest.mark.parametrize(("command", "names"), [(SHELVES, [b"books", b"shelves"]), ("FT.DROPINDEX books", [])])
def test_an_interrupted_change_reaches_all_shards_and_can_be_repeated(library, command, names):
    error = interrupt(library, command)
    assert error.startswith("ERR Only some shards may have the change, because the node at 127.1.2.1:6379 cannot be")
    library.system.heal()
    library.system.wait_until_whole()
    library.wait_for_indexes(library.system.nodes, names)
    assert library.call(library.primaries[1], command) == b"OK"
    assert library.error(library.primaries[1], command) in ("Index already exists", "Unknown Index name")


def test_a_promoted_replica_that_has_missed_changes_mixes_no_versions(library):
    library.world.cut(library.primaries[:1], library.replicas[:1])
    node = library.primaries[1]
    assert library.call(node, "FT.DROPINDEX books") == b"OK"
    assert library.call(node, "FT.CREATE books PREFIX 1 book:{b} SCHEMA year NUMERIC") == b"OK"
    library.primaries[0].kill()
    assert library.call(node, ALL) == [4, *BY_YEAR[::3]]
    assert library.replicas[0].is_primary


def test_a_new_shard_learns_the_definitions_and_forgets_them_when_it_leaves(library):
    node = library.add_primary()
    library.wait_for_indexes([node], [b"books"])
    assert library.call(node, ALL) == EVERYTHING
    # Without slots, this drops nothing.
    demand(library.system, node, "FLUSHALL")
    demand(library.system, node, "CLUSTER", "RESET")
    assert node.server.search.catalog.entries() == []
    node.kill()
    node.start()
    library.system.expect(lambda: node.is_ready, "the restart")
    assert node.server.search.catalog.entries() == []
    demand(library.system, node, "CLUSTER", "MEET", library.primaries[0].address, NODE_PORT)
    library.wait_for_indexes(library.system.nodes, [b"books"])
    demand(library.system, node, "CLUSTER", "REPLICATE", library.primaries[0].state.myself.id)
    library.system.expect(lambda: library.call(node, "DBSIZE") == 4, "the keys")


@pytest.mark.release
def test_an_operator_adds_a_shard_with_synchronous_replication(simulate):
    library = Library(simulate(Deployment(shards=2, mode="sync"))).filled()
    system, operator, primary = library.system, Operator(library.system), library.add_primary()
    replica = system.add_node(system.shards[-1])
    replica.start()
    system.expect(lambda: replica.is_ready, "the new node")
    demand(system, replica, "CLUSTER", "MEET", primary.address, NODE_PORT)
    library.wait_for_indexes([replica], [b"books"])
    system.operator.complete(operator.add_replica(replica, system.shards[-1]))
    system.operator.complete(operator.move_slot(SLOT, system.shards[-1], is_atomic=True))
    system.wait_until_whole()
    # The definitions that it had as a primary are no data to be set aside.
    assert not any("replaced-" in line for line in replica.log())
    library.fail_over(primary)
    assert library.call(replica, ALL) == EVERYTHING


def test_flushall_on_one_shard_drops_the_indexes_everywhere(library):
    demand(library.system, library.primaries[2], "FLUSHALL")
    library.world.run(50)
    assert names_on(library.system.nodes) == [[]] * 6
    assert library.call(library.primaries[0], CREATE) == b"OK"
    library.primaries[2].kill()
    library.system.heal()
    library.system.wait_until_whole()
    library.world.run(1500)
    assert library.call(library.primaries[0], ALL) == [8, *[key for key in BY_YEAR if b"{a}" not in key]]


def test_a_cluster_without_indexes_says_nothing_about_them(simulate):
    system = simulate(voting_cluster(3, 1))
    system.world.run(1000)
    for node in system.nodes:
        assert messages.SEARCH not in node.state.message_counts.sent
        assert b"search=" not in sending.encode_heartbeat(node.state, messages.PING, [])
        assert node.server.search.coordinator is None


def test_a_change_waits_for_the_members_of_all_shards(simulate):
    library = Library(simulate(Deployment(shards=2, mode="sync")))
    library.world.network.delays_us[library.replicas[1].address] = 30_000
    assert library.call(library.primaries[0], CREATE) == b"OK"
    assert names_on(library.system.nodes) == [[b"books"]] * 4


def test_a_session_counts_each_request_once_and_has_no_receipt_for_a_change(library):
    system, node = library.system, library.primaries[1]
    requests = ["RECEIPTS", "OPEN"], ALL.split(), SHELVES.split(), ["INCR", "{c}n"], ["FT.DROPINDEX", "shelves"]
    session, *replies = pipeline(system, node, *requests)
    assert replies == [EVERYTHING, b"OK", 1, b"OK"]
    last, receipts = system.call(node, "RECEIPTS", "RESUME", session, 1, 4)
    assert (last, receipts[-3:]) == (4, [None, b":1\r\n", None])


def test_a_change_goes_on_without_its_client(library):
    node = library.primaries[1]
    library.world.network.delays_us[library.primaries[2].address] = 20_000
    library.ask(node, SHELVES)
    library.world.run(10)
    demand(library.system, node, "CLIENT", "KILL", node.server.blocking.waits()[0].client.address)
    library.world.run(200)
    assert names_on(library.primaries) == [[b"books", b"shelves"]] * 3


@pytest.mark.parametrize("command", [SHELVES, "FT.DROPINDEX books DD"])
def test_wait_and_waitaof_cover_a_change_on_the_shard_of_the_client(library, command):
    system, node = library.system, library.primaries[1]
    assert pipeline(system, node, ["FT.ALIASADD", "new", "books"], ["WAITAOF", 1, 1, 3000]) == [b"OK", [1, 1]]
    library.world.cut([node], [library.replicas[1]])
    assert pipeline(system, node, command.split(), ["WAIT", 1, 50]) == [b"OK", 0]


def test_a_change_needs_rights_to_the_index_on_every_coordinator(library):
    node = library.replicas[1]
    assert library.call(node, "ACL SETUSER default resetkeys ~blog:*") == b"OK"
    for command in ("FT.ALTER books SCHEMA ADD title TEXT", "FT.ALIASADD alias books", "FT.DROPINDEX books"):
        assert library.error(node, command).startswith("NOPERM")
    assert library.call(node, "ACL SETUSER default ~book:*") == b"OK"
    assert library.call(node, "FT.DROPINDEX books") == b"OK"

"""A query to any node of a cluster covers all shards, or fails."""

import struct

import pytest

from tests.simulation.operating import configure, demand, pipeline, send
from tests.simulation.search.library import ALL, BY_YEAR, EVERYTHING, SLOT, YEARS, Library
from trivet_deploy.internal.selftest.system import Deployment
from trivet_node.cluster import messages
from trivet_node.server.search.cluster import answers

pytestmark = pytest.mark.long


def test_each_node_answers_for_all_shards(library):
    for node in library.system.nodes:
        assert library.call(node, ALL) == EVERYTHING
    node = library.replicas[1]
    page = library.call(node, "FT.SEARCH books '@year:[1902 +inf]' RETURN 1 year SORTBY year DESC LIMIT 2 2")
    assert page == [10, BY_YEAR[9], [b"year", b"1909"], BY_YEAR[8], [b"year", b"1908"]]
    assert sorted(library.call(node, "FT.TAGVALS books shelf")) == [b"a", b"b", b"c"]
    info = library.call(node, "FT.INFO books")
    assert int(info[info.index(b"num_docs") + 1]) == 12
    assert library.error(node, "FT.SEARCH films *") == "No such index films"
    assert "Syntax error" in library.error(node, "FT.SEARCH books (")


def test_a_cursor_stays_on_the_node_that_was_asked(library):
    node = library.replicas[0]
    (_, *rows), cursor = library.call(
        node, "FT.AGGREGATE books * LOAD 1 @year SORTBY 1 @year MAX 12 WITHCURSOR COUNT 7"
    )
    assert "Cursor not found" in library.error(library.primaries[0], f"FT.CURSOR READ books {cursor}")
    (_, *more), cursor = library.call(node, f"FT.CURSOR READ books {cursor}")
    assert ([int(row[1]) for row in rows + more], cursor) == (sorted(YEARS.values()), 0)


def test_the_nearest_vectors_are_those_of_all_shards(library):
    schema = "SCHEMA place VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2"
    assert library.call(library.primaries[2], f"FT.CREATE near PREFIX 1 book: {schema}") == b"OK"
    for key, year in YEARS.items():
        library.system.call(library.owner(key), "HSET", key, "place", struct.pack("<f", year))
    query = ("*=>[KNN 4 @place $here AS far]", "PARAMS", 2, "here", struct.pack("<f", 1905.25), "DIALECT", 2)
    found = library.system.call(library.primaries[1], "FT.SEARCH", "near", *query, "NOCONTENT", "SORTBY", "far")
    assert found == [4, BY_YEAR[5], BY_YEAR[6], BY_YEAR[4], BY_YEAR[7]]


def test_the_key_patterns_of_the_caller_hold_on_all_shards(library):
    node = library.primaries[0]
    demand(library.system, node, "ACL", "SETUSER", "reader", "on", ">secret", "+@all", "%R~book:{a}*", "~book:{b}1")
    _, found, refused = pipeline(
        library.system, node, ["AUTH", "reader", "secret"], ALL.split(), ["FT.DROPINDEX", "books", "DD"]
    )
    assert found == [5, *[key for key in BY_YEAR if key.startswith((b"book:{a}", b"book:{b}1"))]]
    assert str(refused).startswith("NOPERM")
    assert library.call(node, ALL) == EVERYTHING


def test_a_missing_shard_gives_an_error(library):
    for node in library.system.shards[2]:
        node.kill()
    began_ms = library.world.now_ms
    error = library.error(library.primaries[0], f"{ALL} TIMEOUT 300")
    assert error == "CLUSTERDOWN Search needs all shards, but the node at 127.1.2.1:6379 cannot be reached"
    assert 300 <= library.world.now_ms - began_ms < 320
    library.system.heal()
    library.system.wait_until_whole()
    assert library.call(library.primaries[0], ALL) == EVERYTHING


def test_a_query_outlasts_a_failover(library):
    library.primaries[1].kill()
    assert library.call(library.primaries[0], ALL) == EVERYTHING
    assert library.replicas[1].is_primary


def test_a_slot_that_moves_key_by_key_counts_each_document_once(library):
    source, target = library.primaries[0], library.add_primary()
    library.open_slot(source, target)
    # After a failed MIGRATE, too, both nodes have the key.
    library.migrate(source, target, "book:{b}0", "COPY")
    library.migrate(source, target, "book:{b}1")
    for node in (source, target, library.replicas[2]):
        assert library.call(node, ALL) == EVERYTHING
    info = library.call(source, "FT.INFO books")
    assert int(info[info.index(b"num_docs") + 1]) == 12
    # Clients see the source's value, although it is no document any more.
    demand(library.system, source, "SET", "book:{b}0", "text")
    assert library.call(target, ALL) == [11, *BY_YEAR[1:]]
    assert library.call(target, "FT.DROPINDEX books DD") == b"OK"
    assert [library.call(node, "KEYS *") for node in (*library.primaries[1:], target)] == [[], [], []]


def search_until_the_source_has_answered(library):
    """Begin a slow search. Return it when the source has named its keys, and the target is not asked yet."""
    source, _, coordinator = library.primaries
    library.world.network.delays_us[coordinator.address] = 20_000
    counts = source.state.message_counts.sent
    before, search = counts[messages.SEARCH], library.ask(coordinator, ALL)
    assert library.world.run_until(lambda: counts[messages.SEARCH] == before + 2, 1000, 1)
    return search


def test_a_key_moves_between_the_answers(library):
    source, target, _ = library.primaries
    library.open_slot(source, target)
    search = search_until_the_source_has_answered(library)
    library.migrate(source, target, "book:{b}0")
    library.system.expect(lambda: search.is_done, "the reply")
    assert search.value == EVERYTHING


def test_a_key_returns_between_the_answers(library):
    source, target, _ = library.primaries
    library.open_slot(source, target)
    library.migrate(source, target, "book:{b}0")
    search = search_until_the_source_has_answered(library)
    demand(library.system, source, "CLUSTER", "SETSLOT", SLOT, "STABLE")
    library.migrate(target, source, "book:{b}0")
    library.system.expect(lambda: search.is_done, "the reply")
    assert search.value == EVERYTHING


def test_an_atomic_move_counts_each_document_once(library):
    source, target, coordinator = library.primaries
    library.world.network.delays_us[target.address] = 2000
    demand(library.system, source, "CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", SLOT, SLOT, "NODE", target.state.myself.id)
    searches = []
    while source.claims(SLOT):
        searches.append(library.ask(coordinator, ALL))
        library.world.run(2)
    library.world.run(200)
    assert len(searches) > 5
    assert [search.value for search in searches] == [EVERYTHING] * len(searches)


def test_a_transaction_or_script_cannot_wait_for_other_shards(library):
    node = library.primaries[0]
    *_, (refused,) = pipeline(library.system, node, ["MULTI"], ALL.split(), ["EXEC"])
    assert str(refused) == "ERR FT.SEARCH needs other shards, so it cannot run in a transaction or a script"
    script = """EVAL "return redis.call('FT.DROPINDEX', 'books')" 0"""
    assert "FT.DROPINDEX needs other shards" in library.error(node, script)


def test_a_single_shard_needs_no_messages(simulate):
    library = Library(simulate(Deployment(shards=1, sentinels=0, mode="async"))).filled()
    primary, replica = library.system.nodes
    assert pipeline(library.system, primary, ["MULTI"], ALL.split(), ["EXEC"])[-1] == [EVERYTHING]
    assert pipeline(library.system, replica, ["READONLY"], ALL.split())[-1] == EVERYTHING
    assert messages.SEARCH not in primary.state.message_counts.received
    assert library.call(replica, ALL) == EVERYTHING


def test_clients_pipeline_leave_and_are_killed(library):
    system, node = library.system, library.primaries[0]
    delete, skip = ["DEL", BY_YEAR[0]], ["CLIENT", "REPLY", "SKIP"]
    assert pipeline(system, node, ALL.split(), delete, ALL.split()) == [EVERYTHING, 1, [11, *BY_YEAR[1:]]]
    library.primaries[1].pause()
    skipping = send(system, node, skip, ALL.split(), ["PING"])
    system.operator.begin(system.operator.call(node, *ALL.split(), limit_ms=20))
    library.world.run(50)
    killed = library.ask(node, ALL)
    library.world.run(10)
    assert len(node.server.search.coordinator.jobs) == 2
    demand(system, node, "CLIENT", "KILL", node.server.blocking.waits()[-1].client.address)
    library.primaries[1].resume()
    library.world.run(50)
    assert isinstance(killed.value, Exception)
    assert [reply for reply, _ in skipping] == [b"PONG"]
    assert (len(node.server.search.coordinator.jobs), len(node.server.blocking)) == (0, 0)


def test_a_large_part_neither_fills_the_link_nor_delays_heartbeats(library):
    system, coordinator, key = library.system, library.primaries[0], BY_YEAR[2]
    configure(system, system.nodes, "cluster-link-sendbuf-limit", 100_000)
    text = bytes(range(256)) * 8000
    system.call(library.owner(key), "HSET", key, "text", text)
    library.world.network.delays_us[library.owner(key).address] = 20_000
    assert library.call(coordinator, "FT.SEARCH books '@year:[1902 1902]' RETURN 1 text") == [1, key, [b"text", text]]
    assert [node.state.full_links for node in system.nodes] == [0] * 6
    assert not any(other.is_failing() for node in system.nodes for other in node.state.nodes.values())


@pytest.mark.release
def test_a_part_shows_no_write_that_may_still_be_lost(simulate):
    library = Library(simulate(Deployment(shards=2, mode="sync"))).filled()
    (primary, coordinator), member = library.primaries, library.replicas[0]
    library.world.cut([primary], [member, *library.system.sentinels])
    library.system.ask(primary, "DEL", BY_YEAR[0])
    library.world.run(5)
    searches = [library.ask(node, ALL) for node in (coordinator, primary)]
    library.system.expect(lambda: all(search.is_done for search in searches), "the replies")
    assert member.is_primary
    assert searches[0].value == EVERYTHING
    assert searches[1].value == EVERYTHING or isinstance(searches[1].value, Exception)


def slow_down(monkeypatch, node, each_s):
    """Let each question take so long on one node. Return the list of those that it works on."""
    answer, answered = answers.answer, []

    def slow_answer(server, state, question, turns):
        if server is node.server:
            answered.append(question)
            server.drivers.process.sleep(each_s)
        return answer(server, state, question, turns)

    monkeypatch.setattr(answers, "answer", slow_answer)
    return answered


def test_an_overloaded_shard_skips_the_queries_that_nobody_waits_for(library, monkeypatch):
    coordinator = library.primaries[0]
    answered = slow_down(monkeypatch, library.primaries[1], 0.1)
    searches = [library.ask(coordinator, f"{ALL} TIMEOUT 200") for _ in range(40)]
    library.system.expect(lambda: all(search.is_done for search in searches), "the replies")
    # This one would fail if it had to wait for all earlier ones to run.
    assert library.call(coordinator, f"{ALL} TIMEOUT 200") == EVERYTHING
    errors = {str(search.value) for search in searches if search.value != EVERYTHING}
    assert errors == {"Timeout limit was reached: the node at 127.1.1.1:6379 has too many queries to run"}
    assert len(answered) == 1 + sum(search.value == EVERYTHING for search in searches) > 5


@pytest.mark.release
def test_answers_do_not_wait_behind_the_questions_of_other_nodes(library, monkeypatch):
    coordinator, other = library.primaries[:2]
    slow_down(monkeypatch, coordinator, 0.1)
    search = library.ask(coordinator, f"{ALL} TIMEOUT 200")
    library.world.run(20)
    others = [library.ask(other, ALL) for _ in range(20)]
    library.system.expect(lambda: all(each.is_done for each in others), "the replies")
    assert [each.value for each in (search, *others)] == [EVERYTHING] * 21

"""The search indexes of one primary and its replica outlast restarts, crashes and failovers."""

import pytest

from tests.simulation.operating import demand, run_until_info
from tests.support.indexed_node import COUNT, CREATE, MANY
from trivet_deploy.internal.selftest.system import Deployment

pytestmark = pytest.mark.long

FILL = "for i = 1, ARGV[1] do redis.call('HSET', 'doc:' .. i, 'tag', 'red') end"
BY_ALIAS = COUNT.replace("docs", "other").split()


def prepare(system, primary, count):
    system.call(primary, "EVAL", FILL, 0, count)
    demand(system, primary, *CREATE.split())
    demand(system, primary, "FT.ALIASADD", "other", "docs")


@pytest.mark.parametrize("store", ["save point", "commands", "rewritten", "rewritten as commands"])
def test_files_keep_the_definitions(simulate, store):
    settings = {"aof-use-rdb-preamble": "no" if store == "rewritten as commands" else "yes"}
    appendfsync = "" if store == "save point" else "always"
    system = simulate(Deployment(replicas=0, sentinels=0, mode="async", appendfsync=appendfsync, settings=settings))
    (node,) = system.nodes
    system.call(node, "EVAL", FILL, 0, 20)
    system.world.run(3000)
    # This alone must reach a save point.
    prepare(system, node, 0)
    if store.startswith("rewritten"):
        system.call(node, "BGREWRITEAOF")
    system.world.run(3000)
    node.kill()
    node.start()
    system.wait_until_whole()
    assert system.call(node, *BY_ALIAS) == [20]
    if appendfsync:
        demand(system, node, "DEBUG", "LOADAOF")
        assert system.call(node, *BY_ALIAS) == [20]


def test_the_first_search_after_a_restart_waits_for_the_whole_index(simulate):
    system = simulate(Deployment(replicas=0, sentinels=0, mode="async", appendfsync="always"))
    (node,) = system.nodes
    prepare(system, node, MANY)
    node.kill()
    node.start()
    system.expect(lambda: node.is_ready, "the start")
    assert system.call(node, *BY_ALIAS) == [MANY]


@pytest.mark.release
@pytest.mark.parametrize("mode", ["sync", "async"])
def test_a_successor_and_the_returned_primary_find_all_documents(simulate, mode):
    system = simulate(Deployment(mode=mode))
    primary, replica = system.nodes
    prepare(system, primary, 20)
    system.call(primary, "PEXPIRE", "doc:1", 500)
    system.world.run(50)
    assert system.call(replica, *BY_ALIAS) == [20]
    primary.kill()
    system.wait_until_whole(without=frozenset([primary]))
    system.world.run(500)
    assert system.call(replica, *BY_ALIAS) == [19]
    demand(system, replica, "FT.ALTER", "docs", "SCHEMA", "ADD", "n", "NUMERIC")
    system.call(replica, "HSET", "doc:new", "tag", "red", "n", 5)
    system.heal()
    system.wait_until_whole()
    assert system.call(primary, "FT.SEARCH", "other", "@n:[5 5]", "NOCONTENT") == [1, b"doc:new"]
    assert system.call(primary, *BY_ALIAS) == [20]


@pytest.mark.release
@pytest.mark.parametrize("line", [COUNT, "FT._LIST", "FT.CREATE new SCHEMA a TAG"])
def test_replies_wait_for_the_members(simulate, line):
    system = simulate(Deployment())
    primary, replica = system.nodes
    prepare(system, primary, 1)
    replica.pause()
    if not line.startswith("FT.CREATE"):
        system.ask(primary, "HSET", "doc:new", "tag", "red")
        system.world.run(20)
    asked = system.ask(primary, *line.split())
    system.world.run(200)
    assert not asked.is_done
    replica.resume()
    system.world.run(50)
    assert asked.value == {COUNT: [2], "FT._LIST": [b"docs"]}.get(line, b"OK")


def test_a_definition_that_only_the_old_primary_has_is_set_aside(simulate):
    system = simulate(Deployment(mode="async"))
    primary, _ = system.nodes
    # The sentinels find each other.
    system.world.run(3000)
    system.world.cut([primary], system.others(primary))
    demand(system, primary, *CREATE.split())
    system.wait_until_whole(without=frozenset([primary]))
    system.heal()
    run_until_info(system, primary, role="slave", master_link_status="up")
    assert system.call(primary, "FT._LIST") == []
    (name,) = system.info(primary)["replaced_files"].split()
    assert b"trivet-search" in primary.storage.files()[name]

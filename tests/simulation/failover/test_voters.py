"""The sentinels that vote on the configuration of a shard: lost files, full disks, and replacement."""

import errno

import pytest

from tests.simulation.operating import KEY, between, demand, run_until_info, send
from tests.support.documented_rules import documented_rules
from trivet_deploy.admin.queries.connection import ServerConnection
from trivet_deploy.admin.queries.sampling import ask_sentinel
from trivet_deploy.internal.selftest.system import GROUP, Deployment
from trivet_deploy.internal.selftest.tools import SimulatedRuntime
from trivet_deploy.model.health import lost_voter
from trivet_deploy.model.sample import FleetSample
from trivet_deploy.servers.simulated_host.servers import SimulatedSentinel
from trivet_wire.addresses import Address
from trivet_wire.reply_parsing import as_dict

pytestmark = pytest.mark.long

REPLACING = (f"sentinel replace-lost-voters {GROUP} yes",)


def field_at(system, sentinel, name):
    """Return the words of a field of SENTINEL RECORD."""
    reply = system.call(sentinel, "SENTINEL", "RECORD", GROUP)
    return as_dict(reply if isinstance(reply, list) else []).get(name.encode(), b"").decode().split()


def run_until_count(system, sentinel, name, count):
    assert system.world.run_until(lambda: len(field_at(system, sentinel, name)) == count, 10_000, 100), name


def lost_voters(system, sentinel):
    """Return what the health rule `lost-voter` finds on one sentinel."""
    server = ServerConnection("", Address(sentinel.address, sentinel.port), runtime=SimulatedRuntime(system.operator))
    return list(lost_voter(FleetSample(0, [], [system.operator.complete(ask_sentinel(server))])))


def lose_file(sentinel, *lines):
    sentinel.kill()
    sentinel.storage.wipe()
    sentinel.lines += lines
    sentinel.start()


def kill_primary(system):
    demand(system, system.nodes[0], "SET", KEY, "last")
    system.nodes[0].kill()


def check_failover(system):
    system.wait_until_whole(without={server for server in system.servers if not server.is_up})
    assert system.call(system.nodes[1], "SET", KEY, "next", "GET") == b"last"


def test_a_sentinel_without_its_file_votes_after_its_replacement(simulate):
    system = simulate(Deployment())
    first, second, third = system.sentinels
    my_id = system.call(third, "SENTINEL", "MYID").decode()
    lose_file(third, f"sentinel myid {my_id}")
    run_until_count(system, first, "non-voters", 1)
    run_until_count(system, first, "usable-voters", 2)
    assert field_at(system, first, "missing-voters") == [my_id]
    assert my_id in lost_voters(system, first)[0]
    demand(system, first, "SENTINEL", "VOTERS", GROUP, "REPLACE", my_id, my_id)
    run_until_count(system, third, "usable-voters", 3)
    assert lost_voters(system, third) == []
    first.kill()
    second.kill()
    second.start()
    kill_primary(system)
    check_failover(system)


def test_a_voter_that_is_only_down_is_not_replaced_by_a_further_sentinel(simulate):
    system = simulate(Deployment(sentinel_lines=REPLACING))
    first, _, third = system.sentinels
    my_id = system.call(third, "SENTINEL", "MYID").decode()
    third.kill()
    SimulatedSentinel(system.world, "sentinel4", "127.2.0.4", first.lines).start()
    run_until_count(system, first, "non-voters", 1)
    system.world.run(5000)
    assert field_at(system, first, "missing-voters") == [my_id]


@pytest.mark.release
def test_a_lost_majority_needs_a_reset(simulate):
    system = simulate(Deployment(sentinel_lines=REPLACING))
    first, *others = system.sentinels
    for sentinel in others:
        lose_file(sentinel)
    for sentinel in system.sentinels:
        run_until_count(system, sentinel, "non-voters", 2)
    assert "Only 1 of 3 voters" in str(system.call(first, "SENTINEL", "CKQUORUM", GROUP))
    kill_primary(system)
    run_until_info(system, system.nodes[1], sync_state="promoting")
    system.world.run(10_000)
    assert not system.nodes[1].is_primary
    demand(system, first, "SENTINEL", "VOTERS", GROUP, "RESET")
    check_failover(system)


@pytest.mark.release
def test_three_of_five_voters_with_few_rights_decide(simulate):
    rules = documented_rules("`sentinel auth-user`")
    lines = (f"sentinel auth-user {GROUP} watcher", f"sentinel auth-pass {GROUP} secret")
    settings = {"user": " ".join(["watcher", "on", ">secret", *rules])}
    system = simulate(Deployment(sentinels=5, settings=settings, sentinel_lines=lines))
    run_until_count(system, system.sentinels[-1], "usable-voters", 5)
    for sentinel in system.sentinels[:2]:
        sentinel.kill()
    kill_primary(system)
    check_failover(system)


def test_a_sentinel_that_cannot_save_does_not_vote(simulate):
    system = simulate(Deployment())
    first, second, third = system.sentinels
    primary, replica = system.nodes
    third.kill()
    second.storage.write_error = errno.ENOSPC
    replica.kill()
    replies = send(system, primary, ("SET", KEY, "held"))
    system.world.run(2000)
    assert (replies, len(field_at(system, first, "members"))) == ([], 2)
    second.storage.write_error = 0
    repaired_ms = system.world.now_ms
    system.expect(lambda: replies, "the primary to go on alone")
    # The primary repeats its proposal every 300 ms.
    assert replies == [(b"OK", between(repaired_ms, repaired_ms + 300))]

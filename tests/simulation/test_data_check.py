"""`trivet cluster check --data` names each difference, raises no false alarm, and admits what it has not compared."""

import itertools
import time

import pytest
import trio

from tests.support import verdicts
from tests.support.commands import run_trivet
from tests.support.verdicts import Verdict, catch_up, meanwhile, pair_of, run, server_of, tamper, writing
from trivet_deploy import LocalCluster, LocalSentinels
from trivet_deploy.admin.monitoring.comparison import pair, pieces, walk
from trivet_deploy.admin.queries.connection import server_connections
from trivet_deploy.admin.queries.sampling import ask_difference
from trivet_deploy.model.info import key_counts
from trivet_wire.reply_parsing import entry_fields, info_fields

pytestmark = pytest.mark.long


@pytest.fixture
def group():
    with LocalSentinels(server="simulated") as servers:
        yield servers


@pytest.fixture
def no_observation(monkeypatch):
    """Most of a test's load would run while the check only waits for overdue PINGs."""
    monkeypatch.setattr("trivet_deploy.cli.check._OBSERVATION_MIN_S", 0)


@pytest.fixture(params=["digests", "reading"])
def method(request, group):
    """Without digests, as on Redis, the check reads all keys."""
    if request.param == "reading":
        refuse_digests(group)
    return request.param


def refuse_digests(group):
    for server in group.servers:
        if not server.is_sentinel:
            run(server, "ACL SETUSER default -scandigests")


def calls(server, command):
    stats = info_fields(server.call("INFO", "commandstats"))
    return int(entry_fields(stats.get(f"cmdstat_{command}", "calls=0"))["calls"])


def entry(group):
    return group.sentinels[0][1]


def has_begun(server):
    return b"cmdstat_scan" in server.call("INFO", "commandstats")


def fill(server, count, prefix="key"):
    server.call("MSET", *(word for number in range(count) for word in (f"{prefix}:{number}", 1)))


def test_split_copies_are_critical_and_keys_stay_text(group):
    primary, replica = pair_of(group)
    primary.call("MSET", b"\x1b[2J[red]\xff\n", 1, "", 1)
    catch_up(primary, replica)
    tamper(replica, "FLUSHALL")
    plain = Verdict(entry(group))
    assert (plain.status, plain.rules) == (2, {"copies-differ"})
    assert "has 0 keys, but its primary has 2" in plain.text
    shown = run_trivet("cluster", "check", primary.address, "--data").stdout
    assert r'missing on the replica (2 keys: "\x1b[2J[red]\xff\n", "")' in shown


@pytest.mark.release
@pytest.mark.usefixtures("method")
def test_each_kind_of_difference_is_named(group):
    verdicts.assert_names_each_difference(group, verdicts.CASES | verdicts.FIELD_CASES | verdicts.JSON_CASES)


@pytest.mark.release
def test_only_keys_whose_digests_differ_are_read(group, monkeypatch):
    monkeypatch.setattr(pair, "_DIGESTED_BYTES", 100_000)
    primary, replica = pair_of(group)
    fill(primary, 3000)
    catch_up(primary, replica)
    tamper(replica, "SET key:7 2; DEL key:2999; SET extra 1")
    found = Verdict(entry(group), "--data")
    assert (found.keys, {key for _, key in found.differences}) == (3000, {"key:7", "key:2999", "extra"})
    assert calls(primary, "type") == 3
    assert calls(primary, "scandigests") > 10


@pytest.mark.release
@pytest.mark.parametrize("place", [0, 1], ids=["primary", "replica"])
def test_if_one_node_lacks_digests_all_keys_are_read(group, place):
    primary, replica = pair_of(group)
    fill(primary, 10)
    catch_up(primary, replica)
    tamper(replica, "SET key:7 2")
    run(pair_of(group)[place], "ACL SETUSER default -scandigests")
    found = Verdict(entry(group), "--data", "--ignore", "users")
    assert (found.keys, list(found.differences), found.rules) == (10, [(0, "key:7")], {"copies-differ"})


def test_a_replica_with_far_more_keys_is_compared_in_small_steps(group, monkeypatch):
    monkeypatch.setattr(pair, "_DIGESTED_BYTES", 10_000)
    primary, replica = pair_of(group)
    fill(primary, 20)
    catch_up(primary, replica)
    tamper(replica, "DEL key:3; MSET " + " ".join(f"extra:{number} 1" for number in range(500)))
    found = Verdict(entry(group), "--data")
    assert (found.keys, len(found.differences), found.differences[0, "key:3"]) == (20, 501, "missing on the replica")
    assert calls(replica, "scandigests") > 5


@pytest.mark.release
@pytest.mark.usefixtures("no_observation")
@pytest.mark.parametrize("sync", [False, True])
def test_under_load_only_true_differences_are_named(sync):
    with LocalSentinels(server="simulated", sync=sync) as group:
        primary, replica = pair_of(group)
        wanted = verdicts.prepare_hot_keys(primary, replica)
        group.slow_down(primary.address.port, 25, replica.address.port)
        with writing(primary, verdicts.HOT + verdicts.HOT_FIELDS, 0.015):
            found = Verdict(entry(group), "--data")
        assert (found.differences, found.skipped, found.rules) == (wanted, {}, set() if sync else {"copies-differ"})


@pytest.mark.release
@pytest.mark.parametrize("is_refused", [False, True])
def test_without_pauses_a_hot_key_is_not_compared(group, is_refused):
    primary, replica = pair_of(group)
    run(primary, "MSET counter 1 calm 1")
    if is_refused:
        for server in (primary, replica):
            run(server, "ACL SETUSER default -client|pause")
    catch_up(primary, replica)
    tamper(replica, "SET calm 2")
    with group.clients_slow(30, replica.address.port), writing(primary, "INCR counter", 0.05):
        found = Verdict(entry(group), "--data", *(() if is_refused else ("--pause-ms", 0)))
    assert (list(found.differences), list(found.skipped), found.pauses) == ([(0, "calm")], [(0, "counter")], 0)
    assert found.rules == {"copies-differ", "not-compared"}
    assert ("refuses CLIENT PAUSE" in found.text) == is_refused


def test_numbers_of_keys_tell_split_copies_under_load(group):
    primary, replica = pair_of(group)
    fill(primary, 1000)
    group.slow_down(primary.address.port, 50, replica.address.port)
    with writing(primary, "SET new:# 1", 0.01):
        time.sleep(0.2)
        assert Verdict(entry(group)).text == ""
        tamper(replica, "FLUSHALL")
        assert Verdict(entry(group)).rules == {"copies-differ"}


@pytest.mark.release
@pytest.mark.parametrize("permission", ["-scan", "-getrange", "-hscan", "-function", "resetkeys ~other"])
def test_what_the_user_may_not_read_is_not_compared(group, permission):
    primary, replica = pair_of(group)
    run(primary, "SET a 1; HSET b a 1")
    for server in (primary, replica):
        run(server, f"ACL SETUSER default {permission}" + " -scandigests" * permission.startswith("-"))
    found = Verdict(entry(group), "--data")
    assert (found.status, found.rules) == (1, {"not-compared"})
    assert "NOPERM" in found.text


@pytest.mark.release
@pytest.mark.usefixtures("method")
def test_a_failover_during_the_comparison_is_no_difference(group, monkeypatch):
    monkeypatch.setattr(pair, "_DIGESTED_BYTES", 20_000)
    primary = pair_of(group)[0]
    fill(primary, 1000)

    def fail_over(_):
        if has_begun(primary) and group.primary.port == primary.address.port:
            group.failover()

    with group.clients_slow(100, group.nodes), meanwhile(fail_over, 0.5):
        found = Verdict(entry(group), "--data")
    assert "not-compared" in found.rules
    assert "copies-differ" not in found.rules


@pytest.mark.release
@pytest.mark.usefixtures("method")
def test_the_comparison_stops_at_its_limit_and_says_so(group, monkeypatch):
    monkeypatch.setattr(walk, "REPORTED_KEYS_MAX", 20)
    primary, replica = pair_of(group)
    fill(primary, 50)
    catch_up(primary, replica)
    tamper(replica, "FLUSHALL")
    found = Verdict(entry(group), "--data")
    assert (len(found.differences), found.rules) == (20, {"copies-differ", "not-compared"})


@pytest.fixture
def outpace(group, monkeypatch):
    """Return a function that runs the check, and writes before each exchange in which the primary gets `command`.

    `write` returns requests for 400 new numbers. The check fails if it needs more than `exchanges_max` such exchanges.
    """
    monkeypatch.setattr(pieces, "STEP_BYTES", 16 * 1024)
    monkeypatch.setattr(pieces, "_GROWTH_MARGIN", 100)
    ask, address, turns = pair.Copy.ask, pair_of(group)[0].address, itertools.count(1)
    monkeypatch.setattr(pair, "_DIGESTED_BYTES", 32 * 1024)

    def check(command, write, exchanges_max):
        if command != "SCANDIGESTS":
            # Digests would show at once that these small keys are equal.
            refuse_digests(group)

        async def write_and_ask(copy, requests):
            if copy.address == address and any(request[0] == command for request in requests):
                turn = next(turns)
                if turn > exchanges_max:
                    pytest.fail("the check does not end")
                await ask(copy, write(range(400 * turn, 400 * (turn + 1))))
            return await ask(copy, requests)

        monkeypatch.setattr(pair.Copy, "ask", write_and_ask)
        return Verdict(entry(group), "--data", "--pause-ms", 0)

    return check


@pytest.mark.release
@pytest.mark.parametrize(("command", "exchanges_max"), [("SCAN", 5), ("SCANDIGESTS", 60)])
def test_growth_of_a_database_ends_only_its_own_comparison(group, outpace, command, exchanges_max):
    primary, replica = pair_of(group)
    run(primary, "SET first 1; SELECT 1; SET calm 1")
    catch_up(primary, replica)
    tamper(replica, "SELECT 1; SET calm 2")
    found = outpace(command, lambda numbers: [("SELECT", 0), *(("SET", each, 1) for each in numbers)], exchanges_max)
    assert (list(found.differences), found.rules) == ([(1, "calm")], {"copies-differ", "not-compared"})
    assert "database 0 grows faster" in found.text


def test_growth_of_a_set_ends_its_scan(group, outpace):
    run(pair_of(group)[0], "SADD key a")
    found = outpace("SSCAN", lambda numbers: [("SADD", "key", *numbers)], 10)
    assert (list(found.skipped), found.rules) == ([(0, "key")], {"not-compared"})
    assert "grows faster" in found.text


@pytest.mark.release
@pytest.mark.parametrize("trims", [[], [("LTRIM", "key", 0, 9999)]], ids=["endless", "capped"])
def test_growth_of_a_list_ends_each_reading_after_two_steps(group, outpace, trims):
    pair_of(group)[0].call("RPUSH", "key", *range(10_000))
    readings = 2 * len(pair._PAUSE_SHARES)
    found = outpace("LRANGE", lambda numbers: [("LPUSH", "key", numbers[0]), *trims], 2 * readings)
    assert (list(found.skipped), found.rules) == ([(0, "key")], {"not-compared"})


@pytest.mark.release
@pytest.mark.parametrize("element", ["old", "other"])
def test_growth_of_a_list_hides_none_of_its_old_elements(group, outpace, element):
    primary, replica = pair_of(group)
    run(primary, "RPUSH key old")
    catch_up(primary, replica)
    tamper(replica, f"LSET key 0 {element}")
    writes = iter([[("LPUSH", "key", *range(400))]])
    found = outpace("LRANGE", lambda _: next(writes, []), 10)
    assert found.rules == (set() if element == "old" else {"copies-differ"})


def test_growth_of_a_stream_is_not_followed(group, outpace):
    run(pair_of(group)[0], "XADD key 1-1 a b")
    found = outpace("XRANGE", lambda numbers: [("XADD", "key", "*", "a", each) for each in numbers[:20]], 5)
    assert (found.status, found.keys) == (0, 1)


def test_growth_of_a_short_stream_does_not_leave_its_steps_short(group, outpace):
    primary = pair_of(group)[0]
    run(primary, "XADD key 1-1 a b")
    writes = iter([[("XADD", "key", "*", "a", "b")] * 400])
    assert outpace("XINFO", lambda _: next(writes, []), 10).status == 0
    assert calls(primary, "xrange") < 100


@pytest.mark.release
def test_moving_slots_are_no_difference():
    with LocalCluster(server="simulated") as cluster:
        for tag in "abc":
            fill(server_of(cluster, cluster.primary_of(tag)), 20, f"{{{tag}}}")
        port = cluster.nodes[0].port
        tags = list("abc" * 2)

        def move(_):
            if tags and has_begun(cluster.servers[0]):
                cluster.move_slot(tags.pop())

        with cluster.clients_slow(50), meanwhile(move, 0.1):
            found = Verdict(port, "--data", "--ignore", "open-slots")
        assert (found.text, tags) == ("", [])
        with cluster.slot_half_moved("{a}:1"):
            assert Verdict(port, "--data").rules == {"open-slots"}
            refuse_digests(cluster)
            found = Verdict(port, "--data")
        assert (found.rules, list(found.skipped)) == ({"open-slots", "not-compared"}, [(0, "{a}:1")])


@pytest.mark.release
def test_keys_that_arrive_with_an_atomic_move_are_no_split():
    with LocalCluster(server="simulated") as cluster:
        source, target = (server_of(cluster, cluster.primary_of(tag)) for tag in "ab")
        fill(source, 3000, "{a}")
        slot, target_id = source.call("CLUSTER", "KEYSLOT", "a"), target.call("CLUSTER", "MYID")
        shards = [(cluster.primary_of(tag), *cluster.replicas_of(tag)) for tag in "ab"]

        async def ask_until_moved(shard):
            async with server_connections((node.name, server_of(cluster, node).address) for node in shard) as pair:
                counts = []
                while not counts or counts[-1] != 3000 - counts[0]:
                    infos = [info_fields(await each.call("INFO", "replication", "keyspace")) for each in pair]
                    assert await ask_difference(*zip(pair, infos, strict=True)) is None
                    counts.append(key_counts(infos[1]).get(0, 0))
                    await trio.sleep(0.005)

        async def ask_both():
            async with trio.open_nursery() as nursery:
                for shard in shards:
                    nursery.start_soon(ask_until_moved, shard)

        with cluster.replicas_lagging(60):
            source.call("CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", slot, slot, "NODE", target_id)
            trio.run(ask_both)


def test_a_pause_needs_the_comparison():
    assert "--pause-ms needs --data" in run_trivet("cluster", "check", "--pause-ms", 5).stderr

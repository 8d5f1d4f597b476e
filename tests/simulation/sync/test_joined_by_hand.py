"""Servers that are joined as those of Redis are, and name no mode, with sentinels."""

import pytest

from tests.simulation.operating import KEY, Counter, configure, demand, logged_at, run_until_info
from tests.simulation.sync.stage import leads
from trivet_deploy.internal.selftest.system import GROUP, Deployment
from trivet_deploy.servers.simulated_host.servers import NODE_FILE, NODE_PORT

pytestmark = pytest.mark.long

BY_HAND = Deployment(names_mode=False, appendfsync="always")
THREE_NODES = Deployment(replicas=2, names_mode=False, appendfsync="always")
ASYNCHRONOUS = "Replication is asynchronous"


def increment(system, node, count=1):
    return [system.call(node, "INCR", KEY, limit_ms=10_000) for _ in range(count)][-1]


def primary_of(system):
    system.wait_until_whole()
    [primary] = filter(leads, system.nodes)
    return primary


def start_anew(system, sentinels):
    """The common Compose files write sentinel.conf at each start."""
    for each in sentinels:
        each.kill()
        each.storage.wipe()
        each.start()


def test_a_replica_that_was_cut_off_is_not_promoted(simulate):
    system = simulate(BY_HAND)
    primary, replica = system.nodes
    assert len(logged_at(primary, "Synchronous replication is active")) == 1
    repair = system.world.cut([replica], system.servers)
    assert increment(system, primary, 100) == 100
    primary.kill()
    repair()
    system.world.run(20_000)
    assert not replica.is_primary
    primary.start()
    assert increment(system, primary_of(system)) == 101
    assert not any(logged_at(node, ASYNCHRONOUS) for node in system.nodes)


@pytest.mark.parametrize(
    ("sentinels", "of_replica", "reason"),
    [
        (2, {}, "it needs 3 sentinels of Trivet that may send REPLCONF"),
        (3, {"appendonly": "no"}, "the replica 127.1.0.2:6379 lacks a setting"),
        (3, {"replication-mode": "async"}, "the replica 127.1.0.2:6379 has replication-mode async"),
    ],
)
def test_one_line_of_the_log_says_what_is_missing(simulate, sentinels, of_replica, reason):
    system = simulate(Deployment(sentinels=sentinels, mode="async", names_mode=False), is_formed=False)
    primary, replica = system.nodes
    replica.settings |= of_replica
    system.form()
    system.world.run(20_000)
    assert len(logged_at(primary, reason)) == len(logged_at(primary, ASYNCHRONOUS)) == 1
    assert system.info(primary)["sync_reason"].startswith(reason)


def test_the_mode_begins_when_the_replica_gets_its_missing_setting(simulate):
    system = simulate(Deployment(mode="async", names_mode=False), is_formed=False)
    primary, replica = system.nodes
    replica.settings["appendonly"] = "no"
    system.form()
    configure(system, [replica], "appendonly", "yes")
    run_until_info(system, primary, sync_members="2")


def test_a_sentinel_that_lacks_a_right_keeps_the_shard_asynchronous(simulate):
    system = simulate(Deployment(sentinels=4, mode="async", names_mode=False), is_formed=False)
    for node in system.nodes:
        node.lines.append("user watcher on >word allchannels +@all -replconf")
    system.sentinels[0].lines += [f"sentinel auth-user {GROUP} watcher", f"sentinel auth-pass {GROUP} word"]
    system.form()
    system.world.run(10_000)
    assert "1 of its sentinels" in system.info(system.nodes[0])["sync_reason"]


def test_a_rewritten_file_stays_one_that_redis_reads(simulate):
    system = simulate(BY_HAND)
    system.nodes[0].kill()
    system.expect(lambda: leads(system.nodes[1]), "a failover")
    system.heal()
    system.wait_until_whole()
    for node in system.nodes:
        demand(system, node, "CONFIG", "REWRITE")
        assert b"replication-mode" not in node.storage.files()[NODE_FILE]


def test_sentinels_that_lose_their_files_one_by_one_stay_the_voters(simulate):
    system = simulate(BY_HAND)
    for sentinel in system.sentinels:
        start_anew(system, [sentinel])
        system.world.run(5000)
    assert increment(system, system.nodes[0]) == 1
    system.nodes[0].kill()
    system.expect(lambda: leads(system.nodes[1]), "a failover", 1000)


def test_the_members_replace_sentinels_that_have_all_lost_their_files(simulate):
    system = simulate(THREE_NODES)
    counter = Counter(system, system.nodes[0])
    start_anew(system, system.sentinels)
    system.world.run(6000)
    assert counter.errors == []
    system.nodes[0].kill()
    system.expect(lambda: any(map(leads, system.nodes[1:])), "a failover", 1000)
    system.heal()
    assert increment(system, primary_of(system)) > counter.acknowledged[-1]


def test_late_hello_messages_of_the_lost_sentinels_do_not_prevent_that(simulate):
    """The bus of a cluster delivers them when a cut ends."""
    system = simulate(BY_HAND)
    primary, replica = system.nodes
    late = [f"{one.address},26379,{one.state.my_id},0,{GROUP},{primary.address},6379,0" for one in system.sentinels]
    start_anew(system, system.sentinels)
    system.world.run(500)
    for message in late:
        system.call(primary, "PUBLISH", "__sentinel__:hello", message)
    system.world.run(8000)
    assert [len(one.state.groups[GROUP].peers) for one in system.sentinels] == [2, 2, 2]
    primary.kill()
    system.expect(lambda: leads(replica), "a failover", 1000)


@pytest.mark.parametrize("files", ["rewritten files", "first files", "first files and other addresses"])
@pytest.mark.parametrize("failover", ["none", "whole", "alone"])
def test_all_servers_start_again_and_the_sentinels_have_lost_their_files(simulate, failover, files):
    """That is `docker compose down` and `up`."""
    system = simulate(THREE_NODES)
    first = system.nodes[0]
    if failover != "none":
        first.kill()
        system.expect(lambda: any(map(leads, system.nodes)), "a failover")
    if failover == "whole":
        first.start()
        system.wait_until_whole()
    assert increment(system, next(filter(leads, system.nodes)), 3) == 3
    for node in system.nodes:
        node.lose_power()
        if files != "rewritten files":
            node.storage.remove(NODE_FILE)
    if files.endswith("other addresses"):
        system.nodes[1].exchange_addresses(system.nodes[2])
    start_anew(system, system.sentinels)
    system.heal()
    assert increment(system, primary_of(system)) == 4


def test_a_primary_that_hears_of_its_shard_while_it_loads_can_still_replace_its_voters(simulate):
    system = simulate(Deployment(replicas=0))
    (primary,) = system.nodes
    assert increment(system, primary, 3) == 3
    primary.kill()
    primary.storage.sync_ms = 1000
    primary.start()
    system.world.run(500)
    assert primary.server.synchronous.voting.decided() is not None
    assert not primary.is_ready
    primary.storage.sync_ms = 0
    start_anew(system, system.sentinels)
    assert increment(system, primary_of(system)) == 4


def test_new_sentinels_cannot_bring_back_a_primary_that_was_replaced(simulate):
    system = simulate(BY_HAND)
    former, successor = system.nodes
    former.kill()
    system.expect(lambda: leads(successor), "a failover")
    assert increment(system, successor) == 1
    successor.kill()
    start_anew(system, system.sentinels)
    former.start()
    system.world.run(20_000)
    assert f"start {successor.address}:{NODE_PORT}" in str(system.call(former, "GET", KEY))
    successor.start()
    assert increment(system, primary_of(system)) == 2


def test_with_replace_lost_voters_no_only_an_operator_changes_the_voters(simulate):
    system = simulate(Deployment(sentinel_lines=(f"sentinel replace-lost-voters {GROUP} no",)))
    before = system.info(system.nodes[0])["sync_record_version"]
    start_anew(system, system.sentinels)
    system.world.run(10_000)
    assert system.info(system.nodes[0])["sync_record_version"] == before


def test_async_ends_the_mode_after_the_sentinels_have_gone_for_good(simulate):
    system = simulate(BY_HAND)
    assert increment(system, system.nodes[0]) == 1
    for server in system.servers:
        server.kill()
    for node in system.nodes:
        node.settings["replication-mode"] = "async"
        node.start()
    system.change_mode("async")
    system.wait_until_whole(without=frozenset(system.sentinels))
    assert increment(system, system.nodes[0]) == 2


@pytest.mark.parametrize("first", ["promote", "demote"])
def test_an_operator_exchanges_the_roles_with_replicaof(simulate, first):
    system = simulate(BY_HAND)
    primary, replica = system.nodes
    assert increment(system, primary) == 1
    steps = [(replica, "NO", "ONE"), (primary, replica.address, NODE_PORT)]
    for node, *target in steps if first == "promote" else steps[::-1]:
        assert system.call(node, "REPLICAOF", *target).startswith(b"OK")
        system.world.run(20)
    assert increment(system, replica) == 2
    assert primary_of(system) is replica


def test_a_promotion_without_voters_names_the_command_that_needs_none(simulate):
    system = simulate(BY_HAND)
    primary, replica = system.nodes
    assert increment(system, primary) == 1
    for server in (*system.sentinels, primary):
        server.kill()
    assert "FAILOVER ACCEPT-LOSS" in str(system.call(replica, "REPLICAOF", "NO", "ONE", limit_ms=5000))
    demand(system, replica, "FAILOVER", "ACCEPT-LOSS")
    assert increment(system, replica) == 2
    system.heal()
    assert increment(system, primary_of(system)) == 3


def test_a_primary_without_its_replica_and_its_voters_serves_after_an_accepted_loss(simulate):
    system = simulate(BY_HAND)
    primary, replica = system.nodes
    for server in (*system.sentinels, replica):
        server.kill()
    system.ask(primary, "SET", "other", "1")
    system.world.run(2500)
    assert "FAILOVER ACCEPT-LOSS" in system.info(primary)["sync_reason"]
    demand(system, primary, "FAILOVER", "ACCEPT-LOSS")
    assert increment(system, primary) == 1


@pytest.mark.parametrize("command", ["FAILOVER", "SENTINEL FAILOVER"])
def test_the_mode_gives_way_to_a_handover_to_a_server_that_cannot_be_a_member(simulate, command):
    system = simulate(BY_HAND)
    primary, replica = system.nodes
    configure(system, [replica], "replica-priority", 0)
    outsider = system.add_node(system.shards[0])
    outsider.settings |= {"appendonly": "no"}
    outsider.start()
    system.world.run(12_000)
    counter = Counter(system, primary)
    system.world.run(100)
    assert system.info(primary)["sync_members"] == "2"
    if command == "FAILOVER":
        demand(system, primary, "FAILOVER", "TO", outsider.address, NODE_PORT, "TIMEOUT", 10_000)
    else:
        demand(system, system.sentinels[0], "SENTINEL", "FAILOVER", GROUP)
    system.change_mode("async")
    system.expect(lambda: outsider.is_primary, "the handover")
    system.wait_until_whole()
    assert increment(system, outsider) == counter.acknowledged[-1] + 1


@pytest.mark.parametrize("step", [1, -1], ids=["primary first", "replica first"])
@pytest.mark.parametrize("setting", [("appendonly", "no"), ("replica-read-only", "no")])
def test_the_mode_gives_way_to_a_setting_that_excludes_it(simulate, setting, step):
    system = simulate(BY_HAND)
    primary, _ = system.nodes
    assert increment(system, primary) == 1
    system.change_mode("async")
    for node in system.nodes[::step]:
        assert system.call(node, "CONFIG", "SET", *setting) == b"OK"
    system.world.run(10_000)
    assert setting[0] in system.info(primary)["sync_reason"]
    assert increment(system, primary) == 2
    configure(system, system.nodes, setting[0], "yes")
    run_until_info(system, primary, sync_state="active", sync_members="2")


@pytest.mark.parametrize("command", [("CONFIG", "SET", "appendonly", "no"), ("REPLICAOF", "10.9.9.9", NODE_PORT)])
def test_a_command_that_excludes_the_mode_is_refused_while_the_mode_cannot_end(simulate, command):
    system = simulate(BY_HAND)
    primary, replica = system.nodes
    for server in (*system.sentinels, replica):
        server.kill()
    assert "has not run" in str(system.call(primary, *command, limit_ms=5000))
    system.heal()
    system.wait_until_whole()
    run_until_info(system, primary, sync_state="active", sync_members="2")
    assert primary.server.config.appendonly


def test_a_replica_cannot_switch_its_file_off_while_its_primary_may_count_on_it(simulate):
    system = simulate(BY_HAND)
    primary, replica = system.nodes
    system.world.cut([replica], system.servers)
    assert "has not run" in str(system.call(replica, "CONFIG", "SET", "appendonly", "no", limit_ms=5000))
    assert replica.server.config.appendonly
    assert leads(primary)


def test_a_mode_that_a_user_has_named_for_the_primary_does_not_give_way_to_a_replica(simulate):
    system = simulate(BY_HAND)
    primary, replica = system.nodes
    configure(system, [primary], "replication-mode", "sync")
    reply = system.call(replica, "CONFIG", "SET", "appendonly", "no", limit_ms=5000)
    assert "set replication-mode async on all nodes" in str(reply)
    assert system.info(primary)["sync_members"] == "2"


@pytest.mark.parametrize("shape", [BY_HAND, THREE_NODES], ids=["two members", "three members"])
@pytest.mark.parametrize("pause_ms", [0, 3000])
def test_a_promotion_needs_no_sentinel_while_all_members_run(simulate, shape, pause_ms):
    system = simulate(shape)
    primary, replica = system.nodes[:2]
    assert increment(system, primary) == 1
    for sentinel in system.sentinels:
        demand(system, sentinel, "SENTINEL", "REMOVE", GROUP)
    system.world.run(pause_ms)
    assert system.call(replica, "REPLICAOF", "NO", "ONE", limit_ms=5000) == b"OK"
    assert increment(system, replica) == 2
    system.expect(lambda: not primary.is_primary, "the former primary to follow")


@pytest.mark.parametrize("promoted", ["primary", "replica", "replica of a restarted primary"])
def test_a_promotion_while_the_sentinels_are_down_loses_nothing_when_they_return(simulate, promoted):
    system = simulate(BY_HAND)
    node = system.nodes[promoted != "primary"]
    assert increment(system, system.nodes[0]) == 1
    for sentinel in system.sentinels:
        sentinel.kill()
    if "restarted" in promoted:
        system.nodes[0].kill()
        system.nodes[0].start()
    system.world.run(2500)
    assert system.call(node, "REPLICAOF", "NO", "ONE", limit_ms=5000) == b"OK"
    system.world.run(2500)
    assert leads(node)
    assert increment(system, node, 5) == 6
    system.heal()
    assert increment(system, primary_of(system)) == 7


@pytest.mark.parametrize("index", [0, 1], ids=["primary", "replica"])
def test_an_operator_cannot_promote_older_files_while_the_sentinels_are_down(simulate, index):
    system = simulate(BY_HAND)
    node = system.nodes[index]
    assert increment(system, system.nodes[0]) == 1
    roll_back = node.storage.snapshot()
    assert increment(system, system.nodes[0]) == 2
    system.world.run(1500)
    for server in system.servers:
        server.kill()
    roll_back()
    for each in system.nodes:
        each.start()
    system.world.run(2500)
    assert "FAILOVER ACCEPT-LOSS" in str(system.call(node, "REPLICAOF", "NO", "ONE", limit_ms=5000))
    system.heal()
    assert increment(system, primary_of(system)) == 3


def test_the_members_notice_that_the_hosts_of_all_sentinels_have_vanished(simulate):
    system = simulate(BY_HAND)
    system.world.cut(system.sentinels, system.world.machines)
    system.world.run(18_000)
    assert system.call(system.nodes[1], "REPLICAOF", "NO", "ONE", limit_ms=5000) == b"OK"


def test_the_members_decide_no_promotion_while_the_primary_has_its_voters(simulate):
    system = simulate(BY_HAND)
    primary, replica = system.nodes
    system.world.cut([replica], system.sentinels)
    system.world.run(10_000)
    assert "have not agreed" in str(system.call(replica, "REPLICAOF", "NO", "ONE", limit_ms=5000))
    assert (leads(primary), replica.is_primary) == (True, False)


@pytest.mark.parametrize("has_followed", [False, True])
def test_an_operator_promotes_a_primary_that_has_restarted_without_its_sentinels(simulate, has_followed):
    system = simulate(BY_HAND)
    primary, replica = system.nodes
    assert increment(system, primary) == 1
    for server in (*system.sentinels, primary):
        server.kill()
    primary.start()
    system.world.run(2000)
    if has_followed:
        demand(system, primary, "REPLICAOF", primary.address, NODE_PORT + 1)
    assert system.call(primary, "REPLICAOF", "NO", "ONE", limit_ms=5000) == b"OK"
    assert increment(system, primary) == 2
    system.wait_until_whole(without=frozenset(system.sentinels))
    assert system.call(replica, "GET", KEY) == b"2"


@pytest.mark.parametrize("fault", ["cut", "restart"])
def test_sentinels_that_are_away_for_long_do_not_end_the_mode(simulate, fault):
    """Their subscriptions outlast their votes, and return before them."""
    system = simulate(BY_HAND)
    repair = system.world.cut(system.sentinels, system.nodes)
    for each in system.sentinels if fault == "restart" else ():
        each.kill()
        each.start()
    system.world.run(25_000)
    repair()
    system.world.run(5000)
    assert not any(logged_at(node, "Synchronous replication has ended") for node in system.nodes)


def test_the_mode_ends_when_only_sentinels_that_cannot_vote_watch_the_shard(simulate):
    system = simulate(BY_HAND)
    demand(system, system.nodes[0], "ACL", "SETUSER", "watcher", "on", ">word", "allchannels", "+@all", "-replconf")
    for each in system.sentinels:
        demand(system, each, "SENTINEL", "SET", GROUP, "auth-user", "watcher", "auth-pass", "word")
        each.kill()
        each.start()
    system.expect(lambda: logged_at(system.nodes[0], "Synchronous replication has ended"), "the end", 10_000)


def test_a_reader_leaves_a_primary_that_an_operator_has_made_a_replica(simulate):
    """The mode has given way, and the sentinels go on naming that node until their failover."""
    system = simulate(BY_HAND)
    former, successor = system.nodes
    demand(system, former, "REPLICAOF", successor.address, NODE_PORT)

    async def read():
        async with system.operator.connection(former) as connection:
            await connection.call("CLIENT", "SETNAME", "reader")
            await system.operator.sleep(60_000)

    system.operator.begin(read())
    system.world.run(100)
    assert b"name=reader" in system.call(former, "CLIENT", "LIST")
    system.expect(lambda: leads(successor), "the failover", 20_000)
    system.world.run(3000)
    assert b"name=reader" not in system.call(former, "CLIENT", "LIST")

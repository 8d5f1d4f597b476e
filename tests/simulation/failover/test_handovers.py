"""A primary that works hands over, at SIGTERM or on command, and no acknowledged write is lost."""

import contextlib

import attrs
import pytest

from tests.simulation.operating import (
    KEY,
    MESSAGES_MS,
    TICK_MS,
    Counter,
    at,
    between,
    configure,
    demand,
    logged_at,
    run_until_logged,
    send,
)
from trivet_deploy import LocalSentinels
from trivet_deploy.errors import LocalServerError
from trivet_deploy.internal.selftest.system import GROUP, Deployment
from trivet_deploy.model.info import pairs

pytestmark = pytest.mark.long

# No failure is detected during a test, so only a handover can change the roles.
GROUP_OF_THREE = Deployment(
    replicas=2,
    mode="async",
    settings={"shutdown-on-sigterm": "failover", "cluster-node-timeout": 120_000, "repl-timeout": 120},
    sentinel_lines=(f"sentinel down-after-milliseconds {GROUP} 120000",),
)
CLUSTER = attrs.evolve(GROUP_OF_THREE, shards=1, sentinels=0)
WATCHED_CLUSTER = attrs.evolve(GROUP_OF_THREE, shards=2, replicas=1, sentinels=1)
PAIR = attrs.evolve(GROUP_OF_THREE, replicas=1, sentinels=0)
WATCHED_PAIR = attrs.evolve(PAIR, sentinels=1)
SYNCHRONOUS_PAIR = attrs.evolve(GROUP_OF_THREE, replicas=1, mode="sync")


def primary_of(system):
    (primary,) = [node for node in system.shards[0] if node.is_primary]
    return primary


@contextlib.contextmanager
def replaced_under_writes(system):
    """Yield the primary. After the block, another primary must have all that this one has acknowledged."""
    old = primary_of(system)
    writer = Counter(system, old)
    system.world.run(200)
    yield old
    system.expect(lambda: writer.has_ended, "a redirection")
    system.expect(lambda: not old.is_primary, "a handover")
    system.wait_until_whole(without={old})
    assert int(system.call(primary_of(system), "GET", KEY)) == writer.acknowledged[-1]


def request_failover(system, primary, *options):
    groups = map(pairs, system.call(system.sentinels[0], "SENTINEL", "MASTERS"))
    (name,) = [fields["name"] for fields in groups if fields["ip"] == primary.address]
    demand(system, system.sentinels[0], "SENTINEL", "FAILOVER", name, *options)


@pytest.mark.parametrize("shape", [CLUSTER, WATCHED_CLUSTER, GROUP_OF_THREE], ids=str)
def test_a_primary_hands_over_at_sigterm(simulate, shape):
    system = simulate(shape)
    with replaced_under_writes(system) as old:
        old.terminate()
    system.expect(lambda: old.exit_status == 0, "the end")
    assert len(logged_at(old, "A replica has taken over")) == 1


@pytest.mark.release
@pytest.mark.parametrize("shape", [WATCHED_CLUSTER, GROUP_OF_THREE], ids=str)
def test_sentinel_failover_loses_no_write(simulate, shape):
    system = simulate(shape)
    for _ in range(3):
        with replaced_under_writes(system) as old:
            request_failover(system, old)
        system.world.run(2000)


@pytest.mark.parametrize("mode", ["async", "sync"])
@pytest.mark.parametrize("shards", [0, 2])
def test_a_coordinated_failover_loses_no_write(simulate, shards, mode):
    system = simulate(attrs.evolve(GROUP_OF_THREE, shards=shards, mode=mode))
    for _ in range(2):
        with replaced_under_writes(system) as old:
            request_failover(system, old, "coordinated")
        system.world.run(2000)


@pytest.mark.release
@pytest.mark.parametrize(
    ("shards", "mode", "cut_off"),
    [(0, "async", "primary"), (0, "sync", "sentinel"), (2, "async", "sentinel"), (2, "sync", "primary")],
)
def test_a_coordinated_failover_that_fails_changes_nothing(simulate, shards, mode, cut_off):
    system = simulate(attrs.evolve(GROUP_OF_THREE, shards=shards, mode=mode))
    (old, *replicas), (leader, *voters) = system.shards[0], system.sentinels
    system.world.run(200)
    heal = system.world.cut([old], [leader, *replicas]) if cut_off == "primary" else system.world.cut([leader], voters)
    request_failover(system, old, "COORDINATED")
    system.world.run(12_000)
    assert logged_at(leader, "-failover-abort")
    heal()
    system.world.run(20_000)
    assert primary_of(system) is old
    with replaced_under_writes(system):
        request_failover(system, old, "COORDINATED")


def test_the_time_of_a_failover_excludes_a_requested_one_that_has_failed(simulate):
    system = simulate(GROUP_OF_THREE)
    old, (leader, *voters) = system.nodes[0], system.sentinels
    system.world.run(200)
    heal = system.world.cut([leader], voters)
    request_failover(system, old, "COORDINATED")
    run_until_logged(system, leader, "-failover-abort")
    heal()
    system.world.run(10_000)
    request_failover(system, old, "COORDINATED")
    run_until_logged(system, leader, " ms: +try-failover=0")
    assert not logged_at(leader, "-failover-abort-not-elected=")


def test_a_coordinated_failover_has_the_errors_of_valkey(simulate):
    def answer(*words):
        return str(system.call(system.sentinels[0], "SENTINEL", "FAILOVER", *words))

    system = simulate(WATCHED_PAIR)
    old, new = system.nodes
    assert answer("other", "a", "b") == "ERR wrong number of arguments for 'sentinel|failover' command"
    assert answer("other", "a") == "ERR No such master with that name"
    assert answer(GROUP, "a") == "ERR Unknown failover option specified"
    system.world.cut([old], system.sentinels)
    request_failover(system, old, "COORDINATED")
    assert answer(GROUP, "COORDINATED") == "INPROG Failover already in progress"
    system.world.network.heal()
    old.kill()
    system.world.run(6000)
    assert answer(GROUP, "COORDINATED") == "NOGOODPRIMARY Primary does not support FAILOVER command"
    assert not new.is_primary


def test_sentinels_soon_subscribe_again_after_a_promotion(simulate):
    system = simulate(WATCHED_PAIR)
    old, new = system.nodes
    system.world.run(11_000)
    request_failover(system, old)
    system.world.run(500)
    assert new.is_primary
    assert system.call(new, "PUBSUB", "NUMSUB", "__sentinel__:hello")[1] == 1


@pytest.mark.parametrize("obstacle", ["no right to send FAILOVER", "no masterauth"])
def test_sentinel_failover_replaces_a_primary_that_cannot_hand_over(simulate, obstacle):
    settings = {**PAIR.settings, "requirepass": "secret", "masterauth": "secret"}
    lines = (*PAIR.sentinel_lines, f"sentinel auth-pass {GROUP} secret")
    system = simulate(attrs.evolve(WATCHED_PAIR, settings=settings, sentinel_lines=lines))
    old, new = system.nodes
    changes = {"no masterauth": ("CONFIG", "SET", "masterauth", "")}
    replies = send(system, old, ("AUTH", "secret"), changes.get(obstacle, ("ACL", "SETUSER", "default", "-failover")))
    system.world.run(200)
    assert [reply for reply, _ in replies] == [b"OK", b"OK"]
    request_failover(system, old, "COORDINATED")
    system.world.run(6000)
    assert primary_of(system) is old
    request_failover(system, old)
    system.expect(lambda: logged_at(system.sentinels[0], "+switch-master"), "a failover")
    assert new.is_primary


@pytest.mark.release
def test_a_replica_with_priority_0_does_not_take_over(simulate):
    system = simulate(CLUSTER)
    unwanted, wanted = sorted(system.nodes[1:], key=lambda node: node.state.myself.id)
    configure(system, [unwanted], "replica-priority", 0)
    with replaced_under_writes(system) as old:
        old.terminate()
    assert wanted.is_primary


def test_a_primary_ends_if_no_replica_takes_over(simulate):
    system = simulate(attrs.evolve(CLUSTER, replicas=1, settings={**CLUSTER.settings, "replica-priority": 0}))
    primary, replica = system.nodes
    asked_ms = system.world.now_ms
    primary.terminate()
    system.expect(lambda: primary.exit_status == 0, "the end")
    limit_ms = asked_ms + 1000 * primary.settings["shutdown-timeout"]
    assert logged_at(primary, "without a failover: no replica has taken over") == [
        between(limit_ms, limit_ms + TICK_MS)
    ]
    primary.start()
    system.wait_until_whole()
    replica.kill()
    system.world.run(MESSAGES_MS)
    asked_ms = system.world.now_ms
    primary.terminate()
    system.expect(lambda: primary.exit_status == 0, "the end")
    assert logged_at(primary, "without a failover: no replica is reachable") == [at(asked_ms)]


def state_and_role(system, node):
    fields = system.info(node, "replication")
    return fields["master_failover_state"], fields["role"]


@pytest.fixture
def lagging(simulate):
    """A primary, and a paused replica that lacks a write."""
    system = simulate(PAIR)
    primary, replica = system.nodes
    replica.pause()
    demand(system, primary, "SET", KEY, "old")
    return system, primary, replica


def check_replica_goes_on(system, primary, replica):
    assert state_and_role(system, primary) == ("no-failover", "master")
    demand(system, primary, "SET", KEY, "last")
    replica.resume()
    system.expect(lambda: system.call(replica, "GET", KEY) == b"last", "the replica to follow")


def test_failover_abort_lets_waiting_writes_run(lagging):
    system, primary, replica = lagging
    demand(system, primary, "FAILOVER", "TO", replica.address, replica.port)
    assert str(system.call(primary, "FAILOVER")) == "ERR FAILOVER already in progress."
    assert str(system.call(primary, "REPLICAOF", "NO", "ONE")) == "ERR REPLICAOF not allowed while failing over."
    replies = send(system, primary, ("SET", KEY, "new"))
    system.world.run(60_000)
    assert state_and_role(system, primary) == ("waiting-for-sync", "master")
    assert (system.info(primary)["blocked_clients"], system.call(primary, "GET", KEY)) == ("1", b"old")
    aborted_ms = system.world.now_ms
    demand(system, primary, "FAILOVER", "ABORT")
    assert str(system.call(primary, "FAILOVER", "ABORT")) == "ERR No failover in progress."
    assert replies == [(b"OK", at(aborted_ms))]
    check_replica_goes_on(*lagging)


def test_failover_ends_at_its_timeout(lagging):
    system, primary, _ = lagging
    limit_ms = system.world.now_ms + 1000
    replies = send(system, primary, ("FAILOVER", "TIMEOUT", 1000), ("SET", KEY, "new"))
    system.world.run(2000)
    assert replies[1] == (b"OK", between(limit_ms, limit_ms + TICK_MS))
    check_replica_goes_on(*lagging)


def test_a_forced_failover_can_be_aborted(lagging):
    system, primary, replica = lagging
    limit_ms = system.world.now_ms + 1000
    demand(system, primary, "FAILOVER", "TO", replica.address, replica.port, "FORCE", "TIMEOUT", 1000)
    system.world.run(2000)
    assert logged_at(primary, "role: a primary has become a replica") == [between(limit_ms, limit_ms + TICK_MS)]
    assert state_and_role(system, primary) == ("failover-in-progress", "slave")
    assert str(system.call(primary, "SET", KEY, "new")).startswith("READONLY")
    demand(system, primary, "FAILOVER", "ABORT")
    check_replica_goes_on(*lagging)


@pytest.mark.release
@pytest.mark.parametrize("delay_ms", range(0, 80, 10))
def test_failover_ends_if_synchronous_replication_begins_meanwhile(simulate, delay_ms):
    system = simulate(Deployment(mode="async"))
    primary, replica = system.nodes
    system.world.run(11_000)
    demand(system, replica, "CONFIG", "SET", "replication-mode", "sync")
    demand(system, primary, "SET", KEY, "kept")
    system.world.run(1000)
    system.world.network.latency_us = 30_000
    system.mode = "sync"
    system.ask(primary, "CONFIG", "SET", "replication-mode", "sync")
    system.world.run(delay_ms)
    system.ask(primary, "FAILOVER")
    system.world.run(3000)
    system.wait_until_whole()
    assert {system.info(node)["master_failover_state"] for node in system.nodes} == {"no-failover"}
    assert {system.call(node, "GET", KEY) for node in system.nodes} == {b"kept"}


@pytest.mark.release
@pytest.mark.parametrize(("shards", "down_after_ms", "delay_ms"), [(0, 1000, 150), (0, 1000, 400), (2, 2000, 400)])
def test_a_distant_member_has_the_time_to_take_over(simulate, shards, down_after_ms, delay_ms):
    lines = (f"sentinel down-after-milliseconds {GROUP} {down_after_ms}",)
    # With less than a round trip, the distant node would regard itself as cut off again and again.
    settings = {**SYNCHRONOUS_PAIR.settings, "cluster-isolation-timeout": down_after_ms}
    system = simulate(attrs.evolve(SYNCHRONOUS_PAIR, shards=shards, settings=settings, sentinel_lines=lines))
    system.world.network.delay(system.shards[0][1].address, delay_ms)
    with replaced_under_writes(system) as old:
        request_failover(system, old)
    assert logged_at(old, "aborted") == []


@pytest.mark.release
@pytest.mark.parametrize("delay_ms", [0, 150, 400])
def test_the_successor_serves_before_the_former_primary_refuses_a_write(simulate, delay_ms):
    system = simulate(Deployment())
    old, new = system.nodes
    writer = Counter(system, old)
    system.world.run(200)
    for sentinel in system.sentinels:
        demand(system, sentinel, "SENTINEL", "SET", GROUP, "auth-pass", "secret")
    for node in system.nodes:
        demand(system, node, "CONFIG", "SET", "masterauth", "secret")
    demand(system, old, "CONFIG", "SET", "requirepass", "secret")
    system.world.network.delay(new.address, delay_ms)
    system.world.run(5000)
    send(system, old, ("AUTH", "secret"), ("FAILOVER",))
    assert system.world.run_until(lambda: writer.has_ended, 5000, 1)
    assert new.is_primary


@pytest.mark.release
@pytest.mark.parametrize(
    ("death", "limit_ms", "reason"),
    [("kill", 1000, "Failover manually aborted"), ("lose_power", 3500, "The voters have not recorded the target")],
)
def test_the_primary_serves_again_if_the_invited_member_dies(simulate, death, limit_ms, reason):
    system = simulate(SYNCHRONOUS_PAIR)
    primary, replica = system.nodes
    system.world.network.delay(replica.address, 100)
    request_failover(system, primary)
    system.expect(lambda: logged_at(primary, "is synced, failing over"), "the invitation")
    getattr(replica, death)()
    writer = Counter(system, primary)
    system.world.run(limit_ms)
    assert logged_at(primary, reason)
    assert writer.acknowledged
    assert not writer.has_ended


@pytest.mark.release
def test_the_primary_serves_again_if_the_invited_member_reaches_no_sentinel(simulate):
    system = simulate(Deployment())
    primary, replica = system.nodes
    system.world.cut([replica], system.sentinels)
    demand(system, primary, "FAILOVER", "TIMEOUT", 1000)
    system.expect(lambda: logged_at(primary, "is synced, failing over"), "the invitation")
    writer = Counter(system, primary)
    system.world.run(3500)
    assert writer.acknowledged
    system.heal()
    system.wait_until_whole()
    system.world.run(2000)
    assert primary_of(system) is primary
    assert not writer.has_ended


def test_the_kit_raises_if_the_primary_is_replaced_without_a_handover():
    with LocalSentinels(server="simulated") as group:
        old = group.primary
        group.partition(old)
        with pytest.raises(LocalServerError, match="before it could hand over"):
            group.failover()


@pytest.mark.release
def test_no_handover_follows_the_error_of_the_kit():
    with LocalSentinels(server="simulated") as group:
        old = group.primary
        with group.replicas_lagging():
            group.servers[0].call("SET", "last", "1")
            with pytest.raises(LocalServerError, match="hand"):
                group.failover()
        group.environment.sleep(5)
        assert group.primary == old
        assert group.failover() != old


def test_a_coordinated_failover_without_a_majority_is_refused(simulate):
    system = simulate(attrs.evolve(PAIR, sentinels=3))
    leader, *voters = system.sentinels
    for voter in voters:
        voter.kill()
    system.world.run(6000)
    assert str(system.call(leader, "SENTINEL", "FAILOVER", GROUP, "COORDINATED")).startswith("NOQUORUM 1 usable")
    assert leader.state.current_epoch == 0


def test_a_replica_does_not_count_on_a_pause_that_its_primary_has_forgotten_in_a_restart(simulate):
    system = simulate(attrs.evolve(CLUSTER, replicas=1))
    primary, replica = system.nodes
    demand(system, replica, "CLIENT", "PAUSE", 500, "WRITE")
    demand(system, primary, "SET", KEY, 0)
    demand(system, replica, "CLUSTER", "FAILOVER")
    system.expect(lambda: logged_at(replica, "The primary has paused writes"), "the pause")
    primary.kill()
    primary.start()
    writer = Counter(system, primary)
    system.expect(lambda: replica.is_primary, "the handover")
    system.wait_until_whole()
    assert int(system.call(replica, "GET", KEY)) == writer.acknowledged[-1]

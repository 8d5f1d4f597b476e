"""A replica is chosen as the next primary, and then restarts with older data. That data must not replace newer data."""

import attrs
import pytest

from tests.simulation.operating import KEY, demand, logged_at, promoted_at, run_until_logged, send
from trivet_deploy.internal.selftest.system import GROUP, Deployment

pytestmark = pytest.mark.long

# A node that restarts has only the snapshot of its first synchronization.
FORGETFUL = Deployment(mode="async", appendfsync="", settings={"save": "3600 1"})
WITH_PASSWORD = attrs.evolve(
    FORGETFUL,
    settings={**FORGETFUL.settings, "requirepass": "secret", "masterauth": "secret"},
    sentinel_lines=(f"sentinel auth-pass {GROUP} secret",),
)
STEPPED_DOWN = "FAILOVER: the primary is a replica, and has not promoted the target"
TOOK_OVER = "FAILOVER: the target is the primary, and has not replied"


def restart_at(system, step, choose):
    """At `step`, restart the node that `choose` returns."""

    def watch(_machine, reached):
        if reached == step:
            system.world.step_watchers.remove(watch)
            node = choose()
            node.kill()
            system.world.after(100, node.start)

    system.world.step_watchers.append(watch)


def test_the_target_of_failover_refuses(simulate):
    system = simulate(attrs.evolve(FORGETFUL, sentinels=0))
    primary, target = system.nodes
    demand(system, primary, "SET", KEY, "kept")
    restart_at(system, STEPPED_DOWN, lambda: target)
    demand(system, primary, "FAILOVER")
    run_until_logged(system, primary, "aborted: Failover target rejected psync request")
    system.wait_until_whole()
    system.world.run(100)
    assert primary.is_primary
    assert [system.call(node, "GET", KEY) for node in system.nodes] == [b"kept"] * 2


def test_a_forced_failover_still_promotes_a_target_that_only_lags(simulate):
    system = simulate(attrs.evolve(FORGETFUL, sentinels=0))
    primary, target = system.nodes
    heal = system.world.cut([primary], [target])
    demand(system, primary, "SET", KEY, "lost")
    demand(system, primary, "FAILOVER", "TO", target.address, target.port, "FORCE", "TIMEOUT", 100)
    run_until_logged(system, primary, STEPPED_DOWN)
    for connection in target.interface.connections():
        connection.reset()
    heal()
    system.expect(lambda: target.is_primary, "the promotion")
    assert system.call(target, "GET", KEY) is None


def test_sentinel_failover_does_not_take_the_refusal_for_a_missing_password(simulate):
    system = simulate(WITH_PASSWORD)
    primary, target = system.nodes
    send(system, primary, ("AUTH", "secret"), ("SET", KEY, "kept"))
    system.world.run(100)
    restart_at(system, STEPPED_DOWN, lambda: target)
    demand(system, system.sentinels[0], "SENTINEL", "FAILOVER", GROUP)
    system.world.run(6000)
    system.wait_until_whole()
    assert logged_at(system.sentinels[0], "without a pause") == []
    replies = [send(system, node, ("AUTH", "secret"), ("GET", KEY)) for node in system.nodes]
    system.world.run(100)
    assert [each[1][0] for each in replies] == [b"kept"] * 2


@pytest.mark.release
@pytest.mark.parametrize("shards", [0, 1])
def test_sentinels_select_another_replica(simulate, shards):
    system = simulate(attrs.evolve(FORGETFUL, replicas=2, shards=shards))
    primary, *replicas = system.nodes
    demand(system, primary, "SET", KEY, "kept")
    system.world.run(100)

    def selected():
        line = next(line for line in reversed(system.world.timeline) if "+selected-slave" in line.text)
        (node,) = [node for node in replicas if f"slave {node.address}:" in line.text]
        replicas.remove(node)
        return node

    restart_at(system, "sentinel failover: the leader has selected a replica", selected)
    primary.kill()
    system.wait_until_whole(without={primary})
    (other,) = replicas
    assert [node for node in system.nodes if promoted_at(node)] == [other]
    assert system.call(other, "GET", KEY) == b"kept"


@pytest.mark.parametrize("fault", ["the reply is lost", "the target restarts as a primary"])
def test_failover_leaves_one_primary_if_the_target_is_one_already(simulate, fault):
    system = simulate(attrs.evolve(FORGETFUL, sentinels=0))
    target, former = system.nodes
    # The configuration file of the target still has its first role.
    demand(system, target, "FAILOVER")
    system.expect(lambda: former.is_primary, "the first failover")
    demand(system, former, "SET", KEY, "kept")
    system.wait_until_whole()

    def lose_reply(machine, step):
        if step == TOOK_OVER:
            system.world.step_watchers.remove(lose_reply)
            for connection in machine.interface.connections():
                connection.reset()

    if fault == "the reply is lost":
        system.world.step_watchers.append(lose_reply)
    else:
        restart_at(system, TOOK_OVER, lambda: target)
    demand(system, former, "FAILOVER")
    system.world.run(3000)
    assert [node.is_primary for node in system.nodes] == [True, False]
    assert system.info(former)["master_failover_state"] == "no-failover"
    assert system.call(target, "GET", KEY) == b"kept"
    demand(system, target, "SET", KEY, "next")
    system.expect(lambda: system.call(former, "GET", KEY) == b"next", "the former primary to follow")


def test_a_restarted_target_of_failover_wins_against_a_lagging_replica(simulate):
    """The sentinels have not seen its new replication ID. Only the previous one shows that it is up to date."""
    system = simulate(Deployment(mode="async", replicas=2, appendfsync="always"))
    system.world.run(100)
    primary, target, lagging = system.nodes
    system.world.cut([primary, target], [lagging])
    demand(system, primary, "SET", KEY, "kept")
    demand(system, primary, "FAILOVER", "TO", target.address, target.port)
    run_until_logged(system, primary, "Successful partial resynchronization")
    target.kill()
    primary.kill()
    target.start()
    system.expect(lambda: any(node.is_running and node.is_primary for node in system.nodes), "a promotion")
    assert promoted_at(lagging) == []
    assert system.call(target, "GET", KEY) == b"kept"


@pytest.mark.release
@pytest.mark.parametrize("returns", [True, False])
def test_a_successor_that_has_lost_its_disk_waits_for_the_former_primary(simulate, returns):
    system = simulate(Deployment(mode="async"))
    (former, successor), sentinel = system.nodes, system.sentinels[0]
    demand(system, former, "SET", KEY, "kept")
    former.kill()
    system.wait_until_whole(without=frozenset([former]))
    successor.kill()
    successor.storage.wipe()
    successor.start()
    system.world.run(15_000)
    assert not successor.is_primary
    if returns:
        former.start()
    else:
        assert logged_at(sentinel, "To accept the loss")
        demand(system, sentinel, "SENTINEL", "FAILOVER", GROUP)
    system.wait_until_whole(without=frozenset([] if returns else [former]))
    assert system.call(successor, "GET", KEY) == (b"kept" if returns else None)

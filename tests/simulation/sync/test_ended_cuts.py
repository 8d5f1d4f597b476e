"""After a cut, a node is a member again within two seconds, however long TCP waits before it sends again."""

import attrs
import pytest

from tests.simulation.sync.stage import REACTION_MS, REPLY_MS, Stage, leads
from tests.simulation.sync.timing import CLUSTER, PAIR, Caller, begin, block
from trivet_deploy.internal.selftest.system import GROUP
from trivet_deploy.servers.simulated_host.network import Network

pytestmark = pytest.mark.long

RETURN_MS = 2000
REPLACED = "replacing the silent connection"


@pytest.fixture(autouse=True)
def longest_backoff(monkeypatch) -> None:
    """What a cut has held up waits for as long again."""

    def repeat(network: Network) -> None:
        for pipe, since_us in list(network._stalled.items()):
            if network.lets_pass(pipe):
                del network._stalled[pipe]
                network.scheduler.call_later(network.scheduler.now_us - since_us, pipe.deliver)

    monkeypatch.setattr(Network, "_repeat", repeat)


def cut_host(stage: Stage, node):
    gone = [node, stage.sentinels[0]]
    return stage.cut(gone, stage.system.others(*gone))


def members(node) -> int:
    return len(node.server.synchronous.in_sync.members())


@pytest.mark.interpreted
@pytest.mark.parametrize(
    ("shape", "cut_ms"),
    [(PAIR, 5200), (PAIR, 30_000), (PAIR, 76_000), (CLUSTER, 12_000)],
    ids=lambda each: f"{each!s:.9}",
)
def test_a_replica_is_a_member_again(simulate, shape, cut_ms) -> None:
    """The longest cut outlasts `repl-timeout`, and so meets the replica while it connects."""
    stage = begin(simulate, shape)
    end = cut_host(stage, stage.replica)
    stage.write(stage.primary)
    stage.run(cut_ms)
    assert members(stage.primary) == 1
    end()
    stage.expect(lambda: members(stage.primary) == 2, "the member", RETURN_MS)
    stage.write(stage.primary)
    # The old connection ends only now, and must not take the new one with it.
    stage.system.world.timeline.clear()
    stage.run(min(cut_ms, 30_000) + REACTION_MS)
    assert not stage.has_logged("has removed a member")
    stage.check()


@pytest.mark.interpreted
@pytest.mark.parametrize(
    ("shape", "cut_ms"), [(PAIR, 30_000), (PAIR, 31_300), (CLUSTER, 12_000)], ids=lambda each: f"{each!s:.9}"
)
def test_a_former_primary_is_a_member_again(simulate, shape, cut_ms) -> None:
    stage = begin(simulate, shape)
    end = cut_host(stage, stage.primary)
    stage.run(cut_ms)
    assert leads(stage.replica)
    end()
    stage.expect(lambda: members(stage.replica) == 2, "the member", RETURN_MS)
    stage.check()


@pytest.mark.interpreted
def test_a_link_that_fails_again_and_again_seldom_stops_writes(simulate) -> None:
    stage = begin(simulate)
    writer = Caller(stage, "SET", "b", "1")
    for _ in range(4):
        end = cut_host(stage, stage.replica)
        stage.run(2500)
        end()
        stage.run(1000)
    assert sum(gap for gap in writer.gaps_ms() if gap > REPLY_MS) < 0.15 * 4 * 3500
    stage.expect(lambda: members(stage.primary) == 2, "the member", RETURN_MS)


def test_a_link_that_was_opened_during_a_cut_gets_no_more_patience(simulate) -> None:
    stage = begin(simulate)
    end = stage.cut(stage.sentinels[1:2], [stage.primary])
    link = stage.sentinels[1].state.groups[GROUP].primary.link
    stage.expect(lambda: link.is_opening, "a new connection")
    stage.run(500)
    end()
    stage.run(2 * REACTION_MS)
    assert link.opening_ms >= 500
    cut_host(stage, stage.primary)
    stage.expect(lambda: leads(stage.replica), "the failover", 900)


def test_a_replica_keeps_its_link_to_a_primary_that_is_only_blocked(simulate) -> None:
    stage = begin(simulate, attrs.evolve(PAIR, sentinel_lines=(f"sentinel down-after-milliseconds {GROUP} auto:9000",)))
    block(stage.primary, 6000)
    stage.run(8000)
    assert not stage.has_logged(REPLACED)
    assert members(stage.primary) == 2


def test_a_replica_keeps_its_link_for_a_chosen_down_after(simulate) -> None:
    stage = begin(simulate, attrs.evolve(PAIR, sentinel_lines=(f"sentinel down-after-milliseconds {GROUP} 20000",)))
    end = stage.cut([stage.primary], [stage.replica])
    stage.append(stage.primary)
    stage.run(4000)
    end()
    stage.run(8000)
    assert not stage.has_logged(REPLACED)
    assert not stage.has_logged("has removed a member")

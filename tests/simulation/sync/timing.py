"""Helpers of the tests that measure how soon a shard acts, and the shipped deployments, whose limits are derived."""

import itertools

from tests.simulation.sync.stage import REACTION_MS, REPLY_MS, Stage
from trivet_deploy.internal.selftest.rules import watch_rules
from trivet_deploy.internal.selftest.system import Deployment

CLUSTER = Deployment(3, appendfsync="always", shipped="trivet up")
PAIR = Deployment(appendfsync="always", shipped="trivet up --no-cluster")
PROXY = Deployment(appendfsync="always", shipped="deploy/proxy")


class Caller:
    """Sends a request every 5 ms, to the first node of the first shard that accepts it."""

    def __init__(self, stage: Stage, *request: str) -> None:
        self.system, self.request = stage.system, request
        self.successes_ms = [self.system.world.now_ms]
        self.system.operator.begin(self._run())
        stage.run(5 * REPLY_MS)

    async def _run(self) -> None:
        while True:
            for node in self.system.shards[0]:
                if node.is_running and isinstance(await self.system.operator.call(node, *self.request), bytes):
                    self.successes_ms.append(self.system.world.now_ms)
                    break
            await self.system.operator.sleep(5)

    def gaps_ms(self) -> list[float]:
        return [end - begin for begin, end in itertools.pairwise([*self.successes_ms, self.system.world.now_ms])]


def ms_until(stage, condition) -> float:
    world = stage.system.world
    start_ms = world.now_ms
    assert world.run_until(condition, REACTION_MS, every_ms=1)
    return world.now_ms - start_ms


def is_named_by_all(stage, node) -> bool:
    named = ([group.current_primary().address.host for group in each.state.groups.values()] for each in stage.sentinels)
    return all(node.address in hosts for hosts in named)


def begin(simulate, shape: Deployment = PAIR) -> Stage:
    stage = Stage(simulate(shape))
    watch_rules(stage.system)
    stage.run(REACTION_MS)
    stage.system.world.timeline.clear()
    return stage


def block(server, duration_ms: int) -> None:
    async def work() -> None:
        server.host.block(duration_ms / 1000)

    server.host.start_task(work())

"""Deployments and steps for the tests of which copy of a shard's data leads."""

import attrs
import pytest

from tests.simulation.operating import KEY, pipeline
from trivet_deploy.internal.selftest.system import Deployment
from trivet_wire.reply_parsing import as_dict

ALONE = Deployment(mode="async", appendfsync="always")
WATCHED = attrs.evolve(ALONE, shards=3)
VOTING = attrs.evolve(WATCHED, sentinels=0)
KEYS = 100


def each(*shapes):
    return pytest.mark.parametrize("shape", shapes, ids=lambda shape: f"{shape}{shape.settings or ''}")


def fill(system, node, name="first", tag=KEY):
    assert set(pipeline(system, node, *[("SET", f"{{{tag}}}{name}{n}", n) for n in range(KEYS)])) == {b"OK"}
    system.world.run(100)


def sizes(system, shard):
    system.wait_until_whole()
    system.world.run(100)
    return [system.call(node, "DBSIZE") for node in shard]


def reported_wait(system, replica):
    """Return who reports the wait, the awaited address, and the command."""
    if not system.sentinels:
        fields = system.info(replica)
        return replica, fields["waits_for"], fields["wait_command"]
    sentinel = system.sentinels[0]
    (fields,) = [each for each in map(as_dict, system.call(sentinel, "SENTINEL", "MASTERS")) if b"waits-for" in each]
    return sentinel, fields[b"waits-for"].decode(), fields[b"wait-command"].decode()
